package consumer

import (
	"testing"

	"peregrine/internal/base/tracking"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// handOn lets the first loop pass its messages to a server that will report.
func (p *delayedPort) handOn() (sent []api.Ack) {
	for _, d := range p.loops[0] {
		d.tracker.NoteHandedOn()
		d.tracker.Add(1)
		sent = append(sent, d.ack)
	}
	p.loops[0] = nil
	p.turn()
	return sent
}

func (p *delayedPort) report(report tracking.Report, a api.Ack, rest string) {
	p.c.Collect(p.now)
	p.c.Report(report, &Ack{Seq: store.Seq(a.StreamSeq), Delivery: store.DeliverySeq(a.ConsumerSeq), Deliveries: uint32(a.Deliveries)},
		[]byte(rest), p.now)
	p.turn()
}

func (p *delayedPort) wantNeeded(want ...bool) {
	p.t.Helper()
	for i, needed := range want {
		if seq := store.Seq(i + 1); p.c.Needs(seq) != needed || (needed && p.c.Oldest() > seq) {
			p.t.Fatalf("message %d: needed is %v, and the oldest one is %d", seq, !needed, p.c.Oldest())
		}
	}
}

// A worker on the leader acknowledges message 3 while messages 1 and 2 are on their way to another server.
func TestCumulativeAckWaitsForReports(t *testing.T) {
	p := newDelayedPort(t, Config{Ack: AckAll})
	for range 3 {
		p.store("a")
	}
	p.subscribe("far", 0, 2)
	sent := p.handOn()
	p.subscribe("near", 1, 1)
	p.quiesce()
	p.acknowledge(p.received[0])
	p.wantNeeded(true, true, false)

	p.seen[2] = true
	p.report(tracking.Passed, sent[1], "2")
	p.report(tracking.Undelivered, sent[0], "")
	p.wantNeeded(true, false, false)
	p.subscribe("near", 1, 1)
	p.quiesce()
	if got := p.received[1]; got.StreamSeq != 1 || got.Deliveries != 1 {
		t.Fatalf("got %+v, want the first delivery of message 1", got)
	}
	p.acknowledge(p.received[1])
	if floor := p.state.AckFloor(); floor.Stream != 3 {
		t.Errorf("the ack floor is %+v", floor)
	}
}

// Permissions may block all reports. The stream must not keep the messages for ever.
func TestDeliveriesCountWithoutReports(t *testing.T) {
	p := newDelayedPort(t, Config{Ack: AckNone})
	p.seen = map[store.Seq]bool{1: true, 2: true}
	p.subscribe("far", 0, 5)
	next := func() api.Ack {
		p.store("a")
		p.turn()
		return p.handOn()[0]
	}
	first := next()
	p.wantNeeded(true)
	p.now += int64(reportWait)
	p.turn()
	next()
	p.wantNeeded(false, false)

	p.report(tracking.Passed, first, "1")
	next()
	p.wantNeeded(false, false, true)
}

func TestSlowReportPausesOneReader(t *testing.T) {
	p := newDelayedPort(t, Config{Ack: AckExplicit})
	p.subscribe("slow", 0, 5)
	p.subscribe("fast", 1, 2)
	p.report(tracking.Slow, api.Ack{}, "slow")
	for range 3 {
		p.store("a")
	}
	p.turn()
	if len(p.loops[0]) != 0 || len(p.loops[1]) != 2 {
		t.Fatalf("the slow reader gets %d messages, and the fast one %d", len(p.loops[0]), len(p.loops[1]))
	}
	p.now += int64(tracking.SlowFor) // its server has failed
	p.turn()
	if len(p.loops[0]) != 1 {
		t.Fatal("the report does not expire")
	}
}
