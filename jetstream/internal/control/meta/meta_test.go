package meta_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/control/meta"
	"peregrine/jetstream/internal/entry/front"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/state/replica"
)

const requestsMax = 8

// server is a single server whose account A has JetStream.
type server struct {
	*shardtest.Shard
	controller *meta.Controller
	front      *front.Front
	diskFull   bool
}

func newServer(t *testing.T) *server {
	s := &server{Shard: shardtest.New(t)}
	s.attach(nil)
	s.enable(s.Namespace, shardtest.Unlimited())
	s.Want("ready: <nil>")
	return s
}

func (s *server) attach(stored []*replica.Stored) {
	steps := func() {
		for s.controller.Step() {
		}
	}
	s.controller = meta.New(meta.Config{
		Env: s.Env, Directory: s.Directory, Health: s.Config.Health, RequestsMax: requestsMax, BytesMax: 1 << 20,
		Memory:   s.Config.Budget.Tree(),
		DiskFull: func() bool { return s.diskFull }, Wake: func() { s.Env.Go(steps) },
	})
	s.front, s.Meta, s.Config.Controller = front.New(s.Env, s.controller, 1), s.controller, s.controller.Do
	s.controller.Attach([]*host.Shard{s.Host}, s.front, stored)
}

func (s *server) enable(namespace port.Namespace, limits *directory.Limits) {
	s.controller.Enable(namespace, limits, func(err error) { s.Record("ready: %v", err) })
}

// send publishes a message. That no receiver takes it is an effect.
func (s *server) send(subject, reply, body string, headerLines ...string) port.Verdict {
	defer s.front.EndTurn(0)
	verdict := s.Namespace.Deliver(shardtest.Incoming(subject, reply, body, headerLines...))
	if verdict == port.Passed {
		s.Record("%s: no responders", reply)
	}
	return verdict
}

// change sends STREAM.CREATE or STREAM.UPDATE. The answer goes to "create S", for example.
func (s *server) change(verb, name, subject, settings string) port.Verdict {
	body := fmt.Sprintf(`{"name":%q,"subjects":[%q]%s}`, name, subject, settings)
	return s.send("$JS.API.STREAM."+verb+"."+name, strings.ToLower(verb)+" "+name, body)
}

func (s *server) delete(name string) { s.send("$JS.API.STREAM.DELETE."+name, "delete "+name, "") }

func (s *server) addConsumer(name, settings string) {
	s.send("$JS.API.CONSUMER.CREATE.S."+name, name, fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q%s}}`, name, settings))
}

// I2
func TestChangesAreAnsweredAndServedAfterTheirSync(t *testing.T) {
	s := newServer(t)
	s.HoldSyncs = true
	s.change("CREATE", "S", "a", "")
	s.Want()
	s.send("a", "p", "")
	s.Want("p: no responders")
	s.HoldSyncs = false
	s.Want("create S: ok")

	s.HoldSyncs = true
	s.change("UPDATE", "S", "b", "")
	s.Want()
	s.HoldSyncs = false
	s.Want("update S: ok")
	s.send("a", "old", "")
	s.send("b", "new", "")
	s.Want("old: no responders", "new: ack 1")

	s.HoldSyncs = true
	s.delete("S")
	s.Want()
	s.send("b", "p", "")
	s.Want("p: no responders")
	s.HoldSyncs = false
	s.Want("delete S: ok")
}

// I1
func TestRulesSeeTheChangesUnderWay(t *testing.T) {
	s := newServer(t)
	s.change("CREATE", "S", "a", "")
	s.Want("create S: ok")
	s.HoldSyncs = true
	s.change("UPDATE", "S", "b", "")
	s.change("CREATE", "T", "c", `,"max_bytes":600000000`)
	s.change("CREATE", "U", "b", "")
	s.change("CREATE", "V", "c", "")
	s.change("CREATE", "W", "d", `,"max_bytes":600000000`)
	s.Want("create U: error 10065", "create V: error 10065", "create W: error 10047")
	s.HoldSyncs = false
	s.Want("update S: ok", "create T: ok")

	s.delete("T")
	s.Want("delete T: ok")
	s.change("CREATE", "W", "c", `,"max_bytes":600000000`)
	s.Want("create W: ok")
}

func TestRequestsAboutAChangingStreamWaitInOrder(t *testing.T) {
	s := newServer(t)
	s.HoldSyncs = true
	s.change("CREATE", "S", "a", "")
	s.addConsumer("C", "")
	s.change("UPDATE", "S", "b", "")
	s.delete("S")
	s.change("UPDATE", "S", "c", "")
	s.change("UPDATE", "T", "d", "")
	s.Want("update T: error 10059")
	s.HoldSyncs = false
	got := strings.Join(s.Take(), ", ")
	// The controller answers a deletion itself, so that answer may overtake those of the shard.
	got = strings.Replace(got, "delete S: ok, ", "", 1)
	if want := "create S: ok, C: ok, update S: ok, update S: error 10059"; got != want || s.Last["delete S"].Payload == "" {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

// I3: requests count also while they wait for a change.
func TestWaitingRequestsAreBounded(t *testing.T) {
	s := newServer(t)
	s.HoldSyncs = true
	s.change("CREATE", "S", "a", "")
	for n := 1; n <= requestsMax; n++ {
		s.Want()
		if full := s.change("CREATE", "S", "a", "") == port.TakenFull; full != (n == requestsMax) {
			t.Fatalf("request %d: full is %v", n, full)
		}
	}
	s.Want()
	s.HoldSyncs = false
	got := strings.Join(s.Take(), ", ")
	if strings.Count(got, "room") != 1 || strings.Count(got, "create S: ok") != requestsMax+1 || s.controller.Waiting() != 0 {
		t.Errorf("%d requests wait after %s", s.controller.Waiting(), got)
	}
}

func TestStoppedControllerRunsOnlyFunctions(t *testing.T) {
	s := newServer(t)
	s.change("CREATE", "S", "a", "")
	s.controller.Do(func() {
		s.Record("function")
		s.controller.Stop()
	})
	s.Want("function")
}

func TestFullDiskRefusesOnlyStreamsInFiles(t *testing.T) {
	s := newServer(t)
	s.diskFull = true
	s.change("CREATE", "S", "a", "")
	s.change("CREATE", "S", "a", `,"storage":"memory"`)
	s.Want("create S: error 10047", "create S: ok")
}

const withdrawn = "warning: JetStream account 'A' has streams that are not served any more: the account is gone, or has no JetStream. " +
	"Their data is kept (see docs/operations.md#data-is-kept-and-not-served)"

func TestAccountWithoutJetStreamKeepsItsStreams(t *testing.T) {
	s := newServer(t)
	s.change("CREATE", "S", "a", "")
	s.Want("create S: ok")
	s.send("a", "p", "")
	s.Want("p: ack 1")

	s.HoldSyncs = true
	s.change("CREATE", "T", "b", "") // it ends after the withdrawal
	s.Want()
	s.enable(s.Namespace, nil)
	s.Want(withdrawn, "ready: <nil>")
	s.HoldSyncs = false
	s.Take()
	s.send("a", "p", "")
	s.send("b", "p", "")
	s.delete("S")
	s.Want("p: no responders", "p: no responders", "delete S: error 10039")

	s.enable(s.Namespace, shardtest.Unlimited())
	s.Want("ready: <nil>")
	s.send("a", "p", "")
	s.send("b", "p", "")
	s.Want("p: ack 2", "p: ack 1")
}

// I1: the rules do not know a stream before its recovery.
func TestRequestsWaitForTheRecovery(t *testing.T) {
	s := newServer(t)
	s.change("CREATE", "S", "a", `,"max_consumers":1`)
	s.addConsumer("C", "")
	s.Want("create S: ok", "C: ok")
	s.send("a", "p", "", "Nats-Msg-Id: x")
	s.Want("p: ack 1")

	s.attach(s.Restart())
	s.HoldReads = true // the leader looks for message ids
	s.enable(s.Namespace, nil)
	s.enable(s.Namespace, shardtest.Unlimited())
	s.Want("ready: <nil>")
	s.addConsumer("D", "")
	s.change("CREATE", "T", "a", "")
	s.Want()
	s.HoldReads = false
	s.Want("ready: <nil>", "D: error 10026", "create T: error 10065")
}

func TestAccountsCannotBePromisedMoreThanTheServerHas(t *testing.T) {
	s, other, limits := newServer(t), shardtest.NewNamespace("B"), shardtest.Unlimited()
	limits.MaxStorage = 600 << 20
	s.enable(s.Namespace, limits)
	s.enable(s.Namespace, limits) // its own promise does not count twice
	s.enable(other, limits)
	got := s.Take()
	refused := len(got) == 3 && got[1] == "ready: <nil>" && strings.Contains(got[2], "insufficient storage")
	if !refused || s.Directory.Account("B").Enabled() {
		t.Errorf("effects %q", got)
	}
	s.enable(s.Namespace, shardtest.Unlimited())
	s.enable(other, limits)
	s.Want("ready: <nil>", "ready: <nil>")
}

func TestConsumersCountFromTheirRequestToTheirEnd(t *testing.T) {
	s := newServer(t)
	s.change("CREATE", "S", "a", `,"max_consumers":1`)
	s.Want("create S: ok")
	s.HoldSyncs = true
	s.addConsumer("C", `,"inactive_threshold":1000000000`)
	s.addConsumer("D", "")
	s.Want("D: error 10026")
	s.HoldSyncs = false
	s.Pass(5 * time.Second)
	s.addConsumer("D", "")
	s.Want("C: ok", "D: ok")
}

func TestConfigurationsAreState(t *testing.T) {
	s := newServer(t)
	budget := s.Config.Budget.Tree()
	budget.Resize(4<<20, true)
	change := func(verb, name string, size int, want string) {
		t.Helper()
		s.change(verb, name, name, fmt.Sprintf(`,"metadata":{"a":%q}`, strings.Repeat("x", size)))
		s.Want(strings.ToLower(verb) + " " + name + ": " + want)
	}
	change("CREATE", "A", 1, "ok")
	change("CREATE", "B", 120_000, "ok")
	change("CREATE", "C", 120_000, "ok")
	change("CREATE", "D", 1, "error 10023")
	change("UPDATE", "A", 120_000, "error 10023")
	change("UPDATE", "B", 1, "ok")
	change("UPDATE", "A", 120_000, "ok")
}
