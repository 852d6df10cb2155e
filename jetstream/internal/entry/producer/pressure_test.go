package producer

import (
	"testing"
	"time"

	"peregrine/internal/base/backpressure"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
)

type noTimers struct{ port.Runtime }

func (noTimers) After(time.Duration, func()) func() { return func() {} }

type openNamespace struct{ port.CaptureNamespace }

func (openNamespace) RoutesExport([]byte) bool { return true }

// countingCore counts the answers. Without a leader, all of them are refusals.
type countingCore struct {
	port.Core
	answers int
}

func (c *countingCore) Batch() port.Batch                     { return c }
func (c *countingCore) Add(port.Outgoing)                     { c.answers++ }
func (c *countingCore) Answer(port.Namespace, []byte, []byte) { c.answers++ }
func (c *countingCore) Send(int, func())                      {}

type connection struct {
	port.Client
	paused bool
}

func (c *connection) Pause() func() {
	c.paused = true
	return func() { c.paused = false }
}

type targetQueue struct{ full bool }

func (q *targetQueue) Pressure() backpressure.Distance { return backpressure.LocalIf(q.full) }

func (q *targetQueue) reported(assignment.ID) backpressure.Cause {
	if q.full {
		return q
	}
	return nil
}

func TestLinkWaitsForDownstreamPressureForALimitedTime(t *testing.T) {
	now := time.Hour
	core := new(countingCore)
	target := new(targetQueue)
	set := &Set{loops: make([]loopBatches, 1),
		Env: &port.Env{Runtime: noTimers{}, Core: core}, Clock: func() time.Duration { return now },
		Budget: budget.New(1<<30, 1, func() {}), Reported: target.reported}
	st := &stream{set: set, account: new(directory.Account), namespace: openNamespace{}}
	st.assigned.Store(&assignment.Stream{Config: &api.StreamConfig{Name: "S"}})
	var link, client connection
	publish := func() {
		for _, c := range []*connection{&link, &client} {
			receiver{stream: st}.Take(&port.Incoming{Subject: []byte("S"), Reply: []byte("inbox"), Client: c, Linked: c == &link})
		}
	}
	after := func(d time.Duration, linkPaused bool, refusals int) {
		t.Helper()
		now += d
		st.producer().review()
		if link.paused != linkPaused || client.paused != target.full || core.answers != refusals {
			t.Fatalf("link paused: %t, client paused: %t, refusals: %d; want %t, %t, %d",
				link.paused, client.paused, core.answers, linkPaused, target.full, refusals)
		}
	}
	for round := range 2 {
		target.full = true
		publish()
		after(linkPatience-1, true, round)
		after(1, false, round)
		publish()
		after(0, false, round+1)
		target.full = false
		after(0, false, round+1)
	}
}

func TestOnlyAnOverflowingStreamShedsRetriedRequests(t *testing.T) {
	credit := budget.Credit{Queue: 1 << 20, Overrun: 8 << 20}
	f := func(own, all int64, in port.Incoming, want bool) {
		t.Helper()
		p := &producer{stream: &stream{set: new(Set)}}
		p.queued.Add(own)
		p.set.queued.Add(all)
		if got := p.sheds(&in, &credit); got != want {
			t.Errorf("shed: %t, want %t", got, want)
		}
	}
	retried := port.Incoming{Retried: true}
	f(4*credit.Queue, credit.Overrun, retried, true)
	f(4*credit.Queue, credit.Overrun-1, retried, false)
	f(4*credit.Queue-1, 10*credit.Overrun, retried, false)                      // the backlog belongs to other streams
	f(credit.Overrun, credit.Overrun, port.Incoming{Reply: []byte("r")}, false) // as a will with a response topic
}
