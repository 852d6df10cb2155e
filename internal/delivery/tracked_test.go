package delivery

import (
	"testing"

	"peregrine/internal/base/tracking"
)

// deliverTracked has a loop deliver n messages to the subject "inbox", and waits for that.
func (h *house) deliverTracked(t *testing.T, tracker *tracking.Tracker, n int) {
	var b Batch
	for range n {
		b.Add(&Outgoing{Account: h.accounts["A"], Subject: []byte("inbox"), Reply: []byte("ack"), Tracker: tracker})
	}
	done := make(chan struct{})
	h.hub.Dispatchers()[0].Deliver(&b, func() { close(done) })
	recv(t, done)
}

func TestTrackerCountsUpToTheFirstFailure(t *testing.T) {
	for _, subscribe := range []string{"SUB inbox 1\r\n", "SUB inbox group 1\r\n"} {
		h := newHouse(t)
		p := h.connect("A")
		p.send(subscribe + "UNSUB 1 2\r\n")
		p.sync()
		wakes := 0
		tracker := &tracking.Tracker{Sender: &tracking.Sender{Wake: func() { wakes++ }}}
		h.deliverTracked(t, tracker, 5)
		p.expect("MSG inbox 1 ack 0", "", "MSG inbox 1 ack 0", "")
		p.send("SUB inbox 2\r\n")
		p.sync()
		h.deliverTracked(t, tracker, 1) // this message would overtake those that are taken back
		p.sync()
		if tracker.Count() != 2 || !tracker.Failed() || wakes != 1 {
			t.Errorf("count %d, failed %v, %d wake-ups", tracker.Count(), tracker.Failed(), wakes)
		}
	}
}
