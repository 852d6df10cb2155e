package migrate

import (
	"testing"
	"time"

	"peregrine/jetstream/api"
)

var cutTime = time.Unix(1000, 0)

func TestMessagesInFlight(t *testing.T) {
	check := func(recordedLeader, leader string, sinceCut time.Duration, want bool) {
		t.Helper()
		recorded := recordedCopy{Leader: recordedLeader, Time: cutTime}
		st := &stream{Cluster: &api.ClusterInfo{Leader: leader}}
		if got := recorded.wasInFlight(st, &api.StoredMsg{Time: cutTime.Add(sinceCut)}); got != want {
			t.Errorf("in flight: %v", got)
		}
	}
	check("a", "a", -1, true)
	check("a", "a", 0, false)
	check("a", "b", -1, false)
	check("", "", -1, false)
}

func TestWorkersBesideStalePullRequests(t *testing.T) {
	check := func(maxDeliver int, ackFloor uint64, sinceCut time.Duration, want bool) {
		t.Helper()
		recorded := recordedCopy{Consumers: map[string]recordedConsumer{
			"C": {Deliveries: 5, StreamSeq: 5, StaleUntil: cutTime.Add(stalePullTime)},
		}}
		info := &api.ConsumerInfo{Name: "C", Config: &api.ConsumerConfig{Durable: "C", AckPolicy: api.AckExplicit, MaxDeliver: maxDeliver},
			Delivered: api.SequenceInfo{Consumer: 900, Stream: 6, Last: new(cutTime.Add(sinceCut))}, AckFloor: api.SequenceInfo{Stream: ackFloor}}
		if got := recorded.wasPulled(new(stream), info); got != want {
			t.Errorf("pulled: %v", got)
		}
	}
	check(-1, 4, time.Second, false)
	check(-1, 5, time.Second, false) // an acknowledgement from before the client check
	check(-1, 6, time.Second, true)
	check(1, 6, time.Second, false) // max_deliver moves the ack floor
	check(1, 4, time.Minute, true)
}
