package queues

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

func TestUpdateDoesNotMakeADurableConsumerExpire(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream("")
		put := func(more, want string) {
			s.Helper()
			c := s.api("CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"name":"C","ack_policy":"explicit"`+more+`}}`).Config
			s.same("name and threshold", fmt.Sprintf("%q %v", c.Durable, c.InactiveThreshold), want)
		}
		put("", `"" 5s`)
		put(`,"durable_name":"C"`, `"C" 0s`)
		put(`,"inactive_threshold":3600000000000`, `"C" 1h0m0s`)
		put("", `"C" 0s`)
		s.api("CONSUMER.DELETE.S.C", "")
		put("", `"" 5s`)
		put(`,"durable_name":"C","inactive_threshold":5000000000`, `"C" 0s`) // the client sends the default back
	})
}

func TestWiderFilterSkipsWhatAPullHasPassed(t *testing.T) {
	everywhere(t, func(s *site) {
		for retention, want := range map[string]string{"limits": "b4", "workqueue": "b1 b2 b3 b4"} { // jobs wait for a worker
			s.stream(`"retention":"` + retention + `"`)
			s.consumer(`"filter_subject":"s.a"`)
			s.take("")
			s.publish("b1 b2")
			s.take("")
			s.publish("b3")
			s.consumer(`"filter_subjects":["s.a","s.b"]`)
			s.publish("b4")
			s.take(want)
			s.api("STREAM.DELETE.S", "")
		}
	})
}

func startsAt(at time.Time) string {
	return fmt.Sprintf(`"opt_start_time":%q`, at.Format(time.RFC3339Nano))
}

func TestStartTimeInTheFutureSkipsEarlierMessages(t *testing.T) {
	everywhere(t, func(s *site) {
		s.stream(`"retention":"interest"`)
		s.consumer(`"deliver_policy":"by_start_time",` + startsAt(time.Now().Add(time.Hour)))
		s.publish("a1 a2")
		s.same("pending", s.api("CONSUMER.INFO.S.C", "").NumPending, "0")
		s.take("")
		s.becomes("the stream", s.streamState("S"), "messages 0, last 2")
	})
}

func TestInfoFollowsTheDeliveriesThatItCounts(t *testing.T) {
	t.Setenv("GOMAXPROCS", "16")
	for _, s := range []*site{alone(t), clustered(t, harness.ClusterOptions{})} {
		s.stream("")
		s.publish("a1 b1 c1 d1 e1")
		for round := range 300 {
			if s.cluster != nil && round%100 == 0 {
				s = s.connect(s.cluster.Servers[round/100])
			}
			inbox := nats.NewInbox()
			sub := harness.Value(s.nc.SubscribeSync(inbox)) // a wildcard would not start a push consumer
			name := fmt.Sprint("C", round)
			s.api("CONSUMER.CREATE.S."+name, `{"stream_name":"S","config":{"deliver_subject":"`+inbox+`","ack_policy":"none"}}`)
			harness.Must(s, s.nc.PublishRequest("$JS.API.CONSUMER.INFO.S."+name, inbox, nil))
			for received := uint64(0); ; received++ {
				m := harness.Value(sub.NextMsg(harness.Patience))
				if m.Reply != "" {
					continue
				}
				var info answer
				harness.Must(s, json.Unmarshal(m.Data, &info))
				if info.Delivered.Consumer > received {
					t.Fatalf("round %d: the info counts %d deliveries, but follows %d", round, info.Delivered.Consumer, received)
				}
				break
			}
			harness.Must(s, sub.Unsubscribe())
		}
	}
}
