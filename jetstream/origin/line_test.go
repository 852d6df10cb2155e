package origin

import (
	"encoding/json"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/progress"
)

// A message that takes longer than any timeout is stored when it arrives.
func TestSlowMessage(t *testing.T) {
	for _, takes := range []time.Duration{11 * time.Second, 5 * time.Minute} {
		w := newWorld(t, 1, &api.StreamSource{Name: "O"}, false)
		w.run(time.Second)
		w.loss = 1 // all else waits behind the message
		w.run(takes)
		if w.listens != w.consumer.deliver {
			t.Fatalf("after %v the link listens on %q", takes, w.listens)
		}
		w.link.Received(&Message{Subject: []byte("a"), Reply: []byte("$JS.ACK.O." + w.consumer.name + ".1.1.1.1000.0")}, w.now)
		if info := w.link.Info(w.now); len(w.copies) != 1 || !w.link.Connected() || info.Error != nil {
			t.Errorf("after %v: %d copies, %+v", takes, len(w.copies), info)
		}
	}
}

func TestOriginThatDoesNotAnswerIsAnError(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O"}, false)
	w.run(time.Second)
	w.loss = 1
	w.run(45 * time.Second)
	if w.link.Connected() || w.link.Info(w.now).Error == nil {
		t.Errorf("%+v", w.link.Info(w.now))
	}
}

// A request resets a configured consumer, so the link waits longer each time that such a consumer has sent nothing of its backlog.
func TestPatienceWithGivenConsumer(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O", Consumer: &api.SourceConsumer{Name: "c", DeliverSubject: "to.me"}}, false)
	w.loss = 1
	body, _ := json.Marshal(&api.ConsumerInfoResponse{ConsumerInfo: &api.ConsumerInfo{Name: "c", NumPending: 1,
		Config: &api.ConsumerConfig{AckPolicy: api.AckFlowControl}}})
	w.run(time.Second)
	for _, waits := range []time.Duration{10 * time.Second, 20 * time.Second, 40 * time.Second} {
		asked := len(w.requests)
		w.link.Answered(w.requests[asked-1].number, nil, body, w.now)
		w.run(waits - time.Second)
		early := len(w.requests)
		w.run(2 * time.Second)
		if early != asked || len(w.requests) != asked+1 {
			t.Fatalf("%d requests before %v, and %d after", early-asked, waits, len(w.requests)-asked)
		}
	}
}

func TestGapsAreCounted(t *testing.T) {
	var state progress.State
	w := newWorld(t, 1, &api.StreamSource{Name: "O"}, false)
	w.begin(Options{Source: &api.StreamSource{Name: "O"}, Progress: &state})
	w.last = 4 // what the origin has removed before the source began is no gap
	w.publish("a")
	w.run(time.Second)
	w.last += 3
	w.publish("a")
	w.run(time.Second)
	if want := (progress.Gap{First: 6, Last: 8, Count: 3}); state.Gap != want || state.Missed != 3 {
		t.Errorf("%+v", state)
	}
}

// A message that the stream never takes stops the link only until the origin has deleted it.
func TestRefusedMessageIsDeleted(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O"}, false)
	w.publish("too large")
	w.publish("a")
	w.refuses = "too large"
	w.run(10 * time.Minute)
	if len(w.copies) != 0 || len(w.requests) > 20 {
		t.Fatalf("%d copies and %d requests", len(w.copies), len(w.requests))
	}
	w.msgs = w.msgs[1:]
	w.run(62 * time.Second)
	w.whole()
}

// An origin that does not pace its deliveries gets a window.
func TestWindowForOtherOrigins(t *testing.T) {
	for _, paces := range []bool{true, false} {
		w := newWorld(t, 1, &api.StreamSource{Name: "O", External: &api.ExternalStream{APIPrefix: "$JS.edge.API"}}, false)
		w.floods = !paces
		w.publish("a")
		w.run(time.Second)
		w.whole()
		c := w.requests[len(w.requests)-1].body.Config
		if limited := c.AckPolicy == api.AckFlowControl && c.MaxAckPending == windowFirst; limited == paces {
			t.Errorf("the origin paces: %v; the consumer is %+v", paces, c)
		}
	}
}

// The window settles where it keeps the line busy for about five round trips.
func TestWindowFitsTheLine(t *testing.T) {
	const trip = int64(100 * time.Millisecond)
	for perSecond, want := range map[int64][2]int{1: {2, 2}, 30: {12, 20}, 300: {100, 200}, 1e6: {0, 0}} {
		w, now := window{needed: true, pending: 1e6}, int64(1)
		w.restart()
		for range 20 {
			w.beginRound(now)
			w.noteTrip(trip)
			now += trip + int64(w.size)*1e9/perSecond
			for range w.size { // they arrive together
				w.delivered(1e6, now)
			}
			if w.endRound(now) {
				w.restart()
			}
		}
		if w.size < want[0] || w.size > want[1] {
			t.Errorf("%d messages a second: the window is %d, want %v", perSecond, w.size, want)
		}
	}
}
