package server

import (
	"strings"
	"testing"

	"peregrine/jetstream"
)

// briefQueue is full after each message, and has room again before the loop has seen the verdict.
type briefQueue struct{ core jetstream.Core }

func (q briefQueue) Take(*jetstream.Incoming) jetstream.Verdict {
	q.core.Room()
	return jetstream.TakenFull
}

func TestRoomBeforeHold(t *testing.T) {
	s, _ := startServer(t, func(o *Options) {
		o.JetStream = &jetstream.Options{Dir: t.TempDir(), MaxMemory: 1 << 30, MaxStorage: 1 << 30}
	})
	j := s.jetStream.Load()
	for _, p := range j.namespaces.Range {
		if _, err := p.(*namespace).Join("brief", briefQueue{j}); err != nil {
			t.Fatal(err)
		}
	}
	c := connect(t, s)
	c.send("PUB brief 0\r\n\r\n")
	c.sync()
}

// A client that has filled a queue of one element is read again when the queue is empty.
func TestSmallestQueues(t *testing.T) {
	s, _ := startServer(t, func(o *Options) {
		o.JetStream = &jetstream.Options{Dir: t.TempDir(), MaxMemory: 1 << 30, MaxStorage: 1 << 30, RequestsMax: 1, BufferedMsgs: 1,
			BufferedBytes: 1}
	})
	c := connect(t, s)
	answer := func(want string) {
		t.Helper()
		c.line()
		if got := c.line(); !strings.Contains(got, want) {
			t.Fatalf("%s, want %s", got, want)
		}
	}
	c.send("SUB answers 1\r\nPUB $JS.API.STREAM.CREATE.S answers 12\r\n{\"name\":\"S\"}\r\n")
	answer(`"did_create":true`)
	c.send(strings.Repeat("PUB S 0\r\n\r\n", 2000) + "PUB S answers 0\r\n\r\n")
	answer(`"seq":2001`)
}
