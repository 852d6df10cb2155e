package origin

import (
	"testing"
	"time"

	"peregrine/jetstream/api"
)

// reaching is a world whose server knows when the origin is away.
type reaching struct {
	*world
	away bool
}

func (r *reaching) Reaches(string) bool { return !r.away }

func newReaching(t *testing.T) *reaching {
	r := &reaching{world: newWorld(t, 1, &api.StreamSource{Name: "O"}, false)}
	r.link.o.Port = r
	r.publish("a")
	r.loss = 1
	return r
}

// A copy goes on within seconds after the origin is back, also if the news of the link comes too early or never.
func TestOriginComesBack(t *testing.T) {
	for _, away := range []time.Duration{time.Second, 5 * time.Second, 35 * time.Second, 10 * time.Minute} {
		for _, linked := range []bool{false, true} {
			r := newReaching(t)
			r.away = true
			r.run(away)
			if linked {
				r.link.Linked(r.now)
				r.run(time.Second)
			}
			r.away, r.loss = false, 0
			r.run(4 * time.Second)
			if len(r.copies) != 1 {
				t.Errorf("away for %v, linked %v: %+v", away, linked, r.link.Info(r.now))
			}
		}
	}
}

// A request that may be on a slow line is repeated only after that line has ended.
func TestRequestIsLostWithItsLine(t *testing.T) {
	r := newReaching(t)
	r.run(15 * time.Second)
	r.away = true
	r.run(2 * time.Second)
	if len(r.requests) != 1 {
		t.Fatalf("%d requests", len(r.requests))
	}
	r.away, r.loss = false, 0
	r.run(3 * time.Second)
	r.whole()
}

// The first request after a new link is repeated soon, also if another subscriber has taken it.
func TestRequestBeforeTheSubscriptions(t *testing.T) {
	r := newReaching(t)
	r.run(10 * time.Second)
	r.link.Linked(r.now)
	r.run(time.Second)
	r.loss = 0
	r.run(4 * time.Second)
	r.whole()
}

// The first request to another server is repeated soon, and needs no new reply subject. The answer to the earlier request counts,
// unless its consumer is durable and has moved with the repetition.
func TestRepetitionKeepsItsNumber(t *testing.T) {
	for earlier, policy := range []api.AckPolicy{api.AckFlowControl, api.AckNone} {
		w := newWorld(t, 1, &api.StreamSource{Name: "O", External: &api.ExternalStream{APIPrefix: "FAR"}}, false)
		w.loss = 1
		w.run(20 * time.Second)
		if len(w.requests) != 2 || w.requests[0].number != w.requests[1].number {
			t.Fatalf("the requests are %+v", w.requests)
		}
		w.loss = 0
		for _, r := range w.requests {
			r.body.Config.AckPolicy = policy
			w.answer(r)
		}
		w.run(time.Second)
		if want := w.requests[1-earlier].body.Config.DeliverSubject; w.listens != want {
			t.Errorf("%v: the link listens on %q, want %q", policy, w.listens, want)
		}
	}
}
