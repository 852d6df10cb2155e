package delivery

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"peregrine/internal/testworld/poll"
)

func TestInternalPublishReachesClientsInOrder(t *testing.T) {
	s := newHouse(t)
	c := s.connect("A")
	c.send("SUB a.* 1\r\nSUB a.h 2\r\n")
	c.sync()
	const n = 1000
	for i := range n {
		m := &OwnedMessage{Subject: "a.b", Reply: "r", Payload: fmt.Appendf(nil, "%d", i)}
		if err := s.hub.Publish(s.accounts["A"], m, nil); err != nil {
			t.Fatal(err)
		}
	}
	for i := range n {
		text := fmt.Sprint(i)
		c.expect(fmt.Sprintf("MSG a.b 1 r %d", len(text)), text)
	}
	reached := make(chan bool, 1)
	header := []byte("NATS/1.0\r\nA: b\r\n\r\n")
	if err := s.hub.Publish(s.accounts["A"], &OwnedMessage{Subject: "a.h", Header: header, Payload: []byte("xy")}, func(r bool) { reached <- r }); err != nil {
		t.Fatal(err)
	}
	got := []string{}
	for range 10 {
		got = append(got, c.line())
	}
	for _, sid := range []string{"1", "2"} {
		want := fmt.Sprintf("HMSG a.h %s  18 20", sid)
		if !strings.Contains(strings.Join(got, "\n"), want) {
			t.Errorf("no %q in %q", want, got)
		}
	}
	if !recv(t, reached) {
		t.Error("two clients got it, but it reached nobody")
	}
	if err := s.hub.Publish(s.accounts["A"], &OwnedMessage{Subject: "nobody"}, func(r bool) { reached <- r }); err != nil {
		t.Fatal(err)
	}
	if recv(t, reached) {
		t.Error("nobody listens, but it reached somebody")
	}
	poll.Stepping(t, timeout, "counters of pending messages back to zero", func() { c.sync() }, func() bool {
		return s.hub.msgs.Load() == 0 && s.hub.bytes.Load() == 0
	})
}

func TestInternalPublishLargePayload(t *testing.T) {
	s := newHouse(t)
	a, b := s.connect("A"), s.connect("A")
	for _, c := range []*peer{a, b} {
		c.send("SUB big 1\r\n")
		c.sync()
	}
	payload := bytes.Repeat([]byte("0123456789"), 1<<16)
	if err := s.hub.Publish(s.accounts["A"], &OwnedMessage{Subject: "big", Payload: payload}, nil); err != nil {
		t.Fatal(err)
	}
	for _, c := range []*peer{a, b} {
		c.expect(fmt.Sprintf("MSG big 1  %d", len(payload)), string(payload))
	}
}

func TestInternalPublishRefuses(t *testing.T) {
	s := newHouse(t)
	for _, m := range []OwnedMessage{
		{Subject: ""}, {Subject: "a.*"}, {Subject: "a b"}, {Subject: "a\r\nPUB b 0"}, {Subject: "a..b"},
		{Subject: "a", Reply: "b c"}, {Subject: "a", Reply: ">"},
	} {
		if err := s.hub.Publish(s.accounts["A"], &m, nil); !errors.Is(err, ErrSubject) {
			t.Errorf("%q reply %q: %v", m.Subject, m.Reply, err)
		}
	}
	s.end()
	if err := s.hub.Publish(s.accounts["A"], &OwnedMessage{Subject: "a"}, nil); !errors.Is(err, ErrStopped) {
		t.Errorf("after the end: %v", err)
	}
}

func TestInternalSubscription(t *testing.T) {
	s := newHouse(t)
	q := s.hub.NewQueue("test", 16, 1<<20)
	got := make(chan *OwnedMessage, 64)
	sub, err := q.Listen(s.accounts["A"], "in.>", "", func(m *OwnedMessage) { got <- m })
	if err != nil {
		t.Fatal(err)
	}
	if _, err := q.Listen(s.accounts["A"], "in..x", "", nil); err == nil {
		t.Error("a subject that cannot be subscribed to was taken")
	}
	c := s.connect("A")
	c.send("PUB in.a r 5\r\nhello\r\nHPUB in.b 12 14\r\nNATS/1.0\r\n\r\nhi\r\n")
	m := recv(t, got)
	if m.Subject != "in.a" || m.Reply != "r" || string(m.Payload) != "hello" || m.Header != nil || m.From == nil || m.Account != s.accounts["A"] {
		t.Errorf("got %+v", m)
	}
	if m = recv(t, got); m.Subject != "in.b" || m.Reply != "" || string(m.Payload) != "hi" || string(m.Header) != "NATS/1.0\r\n\r\n" {
		t.Errorf("got %+v", m)
	}
	// From the server to itself.
	if err := s.hub.Publish(s.accounts["A"], &OwnedMessage{Subject: "in.c", Payload: []byte("x")}, nil); err != nil {
		t.Fatal(err)
	}
	if m = recv(t, got); m.Subject != "in.c" || m.From != nil {
		t.Errorf("got %+v", m)
	}
	sub.Close()
	c.send("SUB rep 1\r\nPUB in.a rep 0\r\n\r\n")
	c.expect("HMSG rep 1 36 36", "NATS/1.0 503", "Nats-Subject: in.a", "", "")
	if n := InterestStats(s.accounts["A"]).Subscriptions; n != 1 {
		t.Errorf("%d subscriptions left", n)
	}
}

func TestInternalQueueFull(t *testing.T) {
	s := newHouse(t)
	check := func(msgs int, bytes int64, payload string, fits int) {
		t.Helper()
		q := s.hub.NewQueue("small", msgs, bytes)
		hold, begun, seen := make(chan bool), make(chan bool, 1), make(chan string, 64)
		sub, err := q.Listen(s.accounts["A"], "slow", "", func(m *OwnedMessage) {
			select {
			case begun <- true:
			default:
			}
			<-hold
			seen <- string(m.Payload)
		})
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		release := sync.OnceFunc(func() { close(hold) })
		defer release()
		c := s.connect("A")
		pub := func(reply string) {
			c.send(fmt.Sprintf("PUB slow %s %d\r\n%s\r\n", reply, len(payload), payload))
		}
		c.send("SUB rep 1\r\n")
		pub("rep") // taken by the handler
		recv(t, begun)
		for range fits {
			pub("rep")
		}
		c.sync() // each was taken: no 503 came
		pub("rep")
		c.expect("HMSG rep 1 36 36", "NATS/1.0 503", "Nats-Subject: slow", "", "")
		release()
		for range fits + 1 {
			if got := recv(t, seen); got != payload {
				t.Errorf("got %q", got)
			}
		}
		c.send("PUB slow rep 2\r\nok\r\n")
		if got := recv(t, seen); got != "ok" {
			t.Errorf("after it was full: %q", got)
		}
		if q.bytes.Load() != 0 || q.dropped.Load() != 1 {
			t.Errorf("%d bytes, %d dropped", q.bytes.Load(), q.dropped.Load())
		}
	}
	check(3, 1<<20, "x", 3)
	check(100, 100, strings.Repeat("y", 93), 1) // larger than a half: one waits
	if !s.log.has("Internal queue small is full") {
		t.Error("nothing logged")
	}
}
