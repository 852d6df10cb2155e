package origin

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
)

// An answer of nats-server may count deliveries that the link has never seen, even without pending
// acknowledgements. The link neither skips nor acknowledges their messages.
func TestAnswerCountsMissedDeliveries(t *testing.T) {
	for _, mirror := range []bool{false, true} {
		for _, policy := range []api.AckPolicy{api.AckFlowControl, api.AckNone} {
			w := newWorld(t, 1, &api.StreamSource{Name: "O"}, mirror)
			w.loss = 1
			w.run(time.Second)
			r := w.requests[0]
			r.body.Config.AckPolicy = policy
			info := api.ConsumerInfo{Name: r.body.Config.Name, Config: &r.body.Config, Delivered: api.SequenceInfo{Consumer: 200, Stream: 200}}
			if policy == api.AckNone {
				info.AckFloor = info.Delivered
			}
			body, _ := json.Marshal(&api.ConsumerInfoResponse{ConsumerInfo: &info})
			w.link.Answered(r.number, nil, body, w.now)
			w.link.Received(&Message{Reply: []byte("$JS.FC.O.c.1"), Header: []byte("NATS/1.0 100 FlowControl Request\r\n\r\n")}, w.now)
			if len(w.sent) != 1 || !strings.Contains(w.sent[0], "Nats-Last-Stream: 0\r") || w.end != 0 {
				t.Errorf("mirror %v, %v: the link has sent %q, and the stream is at %d", mirror, policy, w.sent, w.end)
			}
		}
	}
}

// A request that is lost just before a new link between servers is repeated within seconds.
func TestLinkedAfterRequest(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O"}, false)
	w.publish("a")
	w.loss = 1
	w.run(time.Second)
	w.loss = 0
	w.link.Linked(w.now)
	w.run(5 * time.Second)
	w.whole()
}

func TestLinkBacksOffAfterEachRefusal(t *testing.T) {
	w := newWorld(t, 1, &api.StreamSource{Name: "O"}, false)
	w.loss = 1
	refusal, _ := json.Marshal(&api.Response{Error: api.ErrStreamNotFound.Err()})
	w.run(time.Second)
	for n := 1; n <= 14; n++ {
		w.link.Answered(w.requests[len(w.requests)-1].number, nil, refusal, w.now)
		w.requests = nil
		waited, want := time.Duration(0), min(time.Duration(n)*10*time.Second, 2*time.Minute)
		for ; len(w.requests) == 0 && waited < time.Hour; waited += time.Second {
			w.run(time.Second)
		}
		if waited < want || waited > want+4*time.Second {
			t.Fatalf("the link waits %v after refusal %d, want about %v", waited, n, want)
		}
	}
}
