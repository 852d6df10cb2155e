package main

import (
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// A kind is the operation that a bystander times.
type kind struct {
	name, about string
	stream      streamConfig // has no name if the kind needs no JetStream
	user        string       // of another account than the workload's
	consumer    bool

	// script subscribes with join, and returns the timed operation. prepare may be nil. It runs a pause earlier, and is not timed.
	script func(k *kind, join func(subject string) *conn) (prepare, operation func())
}

func (k *kind) String() string { return k.name }

const (
	inbox     = "bystander-inbox"
	service   = "bystander-service"
	otherUser = "other"

	// twoAccounts is the configuration for a kind with a user. The workload's clients need no credentials.
	twoAccounts = `accounts {
		WORK { jetstream: enabled, users: [{user: work, password: p}] }
		OTHER { jetstream: enabled, users: [{user: other, password: p}] }
	}
	no_auth_user: work`
)

var payload = strings.Repeat("x", 128)

var (
	coreKind    = &kind{name: "core", about: "a core message to another connection", script: passMessage}
	requestKind = &kind{name: "request", about: "a core request and its reply", script: passRequest}
	streamKind  = &kind{name: "stream", about: "a publish to a stream in memory", script: store,
		stream: quietStream("0", jetstream.MemoryStorage)}
	diskKind = &kind{name: "disk", about: "a publish to a file-backed stream", script: store,
		stream: quietStream("disk", jetstream.FileStorage)}

	allKinds = []*kind{coreKind, requestKind, streamKind, diskKind,
		{name: "get", about: "a direct get from a file-backed stream", script: get, stream: quietStream("get", jetstream.FileStorage)},
		{name: "pull", about: "a publish to a stream in memory, until a waiting pull has it", script: pull, consumer: true,
			stream: quietStream("pull", jetstream.MemoryStorage)},
		{name: "account", about: "a publish to a stream in memory of another account", script: store, user: otherUser,
			stream: quietStream("account", jetstream.MemoryStorage)},
	}
)

func quietStream(suffix string, storage jetstream.StorageType) streamConfig {
	c := streamConfig{Name: "bystander" + suffix, Subjects: []string{"bystander." + suffix}, Storage: storage, MaxMsgs: 1}
	if storage == jetstream.FileStorage {
		c.MaxMsgs, c.AllowDirect = 0, true
	}
	return c
}

// inbox differs among the kinds, which run at the same time.
func (k *kind) inbox() string { return inbox + "." + k.name }

// hop returns an operation that sends a frame and awaits a message.
func hop(from *conn, frame []byte, to *conn) func() {
	return func() {
		from.send(frame)
		to.receive()
	}
}

func passMessage(k *kind, join func(string) *conn) (prepare, operation func()) {
	receiver := join(k.inbox())
	return nil, hop(join(k.inbox()+".sender"), publishFrame(k.inbox(), "", payload), receiver)
}

func passRequest(k *kind, join func(string) *conn) (prepare, operation func()) {
	client, responder := join(k.inbox()), join(service)
	ask := hop(client, publishFrame(service, k.inbox(), payload), responder)
	answer := hop(responder, publishFrame(k.inbox(), "", payload), client)
	return nil, func() {
		ask()
		answer()
	}
}

func store(k *kind, join func(string) *conn) (prepare, operation func()) {
	c := join(k.inbox())
	return nil, hop(c, publishFrame(k.stream.Subjects[0], k.inbox(), payload), c)
}

func get(k *kind, join func(string) *conn) (prepare, operation func()) {
	c := join(k.inbox())
	hop(c, publishFrame(k.stream.Subjects[0], k.inbox(), payload), c)()
	return nil, hop(c, publishFrame("$JS.API.DIRECT.GET."+k.stream.Name+"."+k.stream.Subjects[0], k.inbox(), ""), c)
}

func pull(k *kind, join func(string) *conn) (prepare, operation func()) {
	worker, next := join(k.inbox()), publishFrame("$JS.API.CONSUMER.MSG.NEXT."+k.stream.Name+"."+k.name, k.inbox(), "1")
	return func() { worker.send(next) }, hop(join(k.inbox()+".sender"), publishFrame(k.stream.Subjects[0], "", payload), worker)
}
