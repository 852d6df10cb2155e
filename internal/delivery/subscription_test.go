package delivery

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"testing"

	"peregrine/codec"
)

// drain does what a server does for UNSUB and PING. sent is closed when the loop has written the output of that turn.
func (g *guest) drain(sid string) (sent chan struct{}) {
	sent = make(chan struct{})
	g.Dispatcher.Loop.Post(func() {
		if sub := g.Subs[sid]; sub != nil {
			g.DropSub(sub)
		}
		pong := func() { g.Send([]byte("PONG\r\n")) }
		if !g.AwaitDeliveries(pong) {
			pong()
		}
		g.Dispatcher.Loop.AfterFlush(func() { close(sent) })
	})
	return sent
}

// I3, also for a subscription that its maximum has ended before the drain.
func TestDrainWaitsForTheOutputOfAnotherLoop(t *testing.T) {
	for _, limit := range []string{"", "UNSUB 1 2\r\n"} {
		h := newHouse(t)
		p := h.connect("A")
		p.send("SUB inbox 1\r\n" + limit)
		p.sync()
		g := h.newest.Load()
		queued, release := make(chan struct{}), make(chan struct{})
		var b Batch
		b.Add(&Outgoing{Account: h.accounts["A"], Subject: []byte("inbox")})
		b.AddLater(1, func(*Batch) { // stops the loop between the delivery and the end of its turn
			close(queued)
			<-release
		})
		h.hub.Dispatchers()[1-g.Dispatcher.Index].Deliver(&b, nil)
		recv(t, queued)
		if limit != "" {
			p.send("PUB inbox 0\r\n\r\n")
			p.expect("MSG inbox 1 0", "")
		}
		recv(t, g.drain("1"))
		close(release)
		p.expect("MSG inbox 1 0", "", "PONG")
		p.sync()
	}
}

// I3 for a message that another loop keeps for several turns.
func TestDrainWaitsForTheLastPart(t *testing.T) {
	h := newHouse(t)
	p := h.connect("A")
	g := h.newest.Load()
	var publisher *peer
	for publisher == nil || h.newest.Load().Dispatcher == g.Dispatcher {
		publisher = h.connect("A")
	}
	var lines strings.Builder
	for sid := range 4 * partsMin {
		fmt.Fprintf(&lines, "SUB many %d\r\n", sid)
	}
	p.send(lines.String())
	p.sync()
	var drain sync.Once
	h.onPart(func(d *Dispatcher) bool {
		more := d.deliverPart()
		drain.Do(func() { <-g.drain(d.parts.queue[0].to[0].SID) })
		return more
	})
	publisher.send("PUB many 0\r\n\r\n")
	for n := range 4 * partsMin {
		if line := p.line(); !strings.HasPrefix(line, "MSG many ") {
			t.Fatalf("got %q after %d messages", line, n)
		}
		p.expect("")
	}
	p.expect("PONG")
}

// The end of a subscription without messages needs no other loop. A loop that has just found it open gets no message through.
func TestDrainOfAnUnusedSubscriptionDoesNotWait(t *testing.T) {
	h := newHouse(t)
	p := h.connect("A")
	p.send("SUB inbox 1\r\n")
	p.sync()
	g := h.newest.Load()
	subs, release := make(chan *Subscription, 1), make(chan struct{})
	defer close(release)
	g.Dispatcher.Loop.Post(func() { subs <- g.Subs["1"] })
	sub := recv(t, subs)
	h.hub.Dispatchers()[1-g.Dispatcher.Index].Loop.Post(func() { <-release })
	g.drain("1")
	p.expect("PONG")
	sub.closed.Store(false)
	if _, ok := sub.admit(); ok {
		t.Error("the subscription takes a message")
	}
}

func TestSparseSubscriptionsAreCopiedInSteps(t *testing.T) {
	h := newHouse(t)
	p := h.connect("A")
	const subs = 2000
	var lines strings.Builder
	for i := range subs {
		fmt.Fprintf(&lines, "SUB s.%d %d\r\n", i, i)
	}
	p.send(lines.String())
	p.sync()
	g := h.newest.Load()
	done := make(chan struct{})
	g.Dispatcher.Loop.Post(func() {
		defer close(done)
		want := maps.Clone(g.Subs)
		copying := 0
		for i := range subs {
			sid := strconv.Itoa(i)
			g.DropSub(want[sid])
			delete(want, sid)
			if g.subsCopy != nil {
				copying++
				added := "new" + sid
				g.Subscribe(&codec.Frame{Subject: []byte(added), SID: []byte(added)})
				want[added] = g.Subs[added]
			}
			if !maps.Equal(g.Subs, want) {
				t.Errorf("after %d removals: %d subscriptions, want %d", i+1, len(g.Subs), len(want))
				return
			}
		}
		if copying < 10 || g.subsPeak >= subs {
			t.Errorf("the copies have taken %d steps, and the map has held %d entries", copying, g.subsPeak)
		}
	})
	recv(t, done)
}
