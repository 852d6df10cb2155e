package leader_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/stream"
)

// addIdleConsumers adds more consumers of each kind than a light publish may visit.
func addIdleConsumers(s *shardtest.Shard, st *host.Stream, kinds ...string) {
	for i := range 260 * len(kinds) {
		name := fmt.Sprint("idle", i)
		config := `{"durable_name":"` + name + `","ack_policy":"explicit"` + kinds[i%len(kinds)] + `}`
		s.CallFor(st, name, leader.CreateConsumer, nil, `{"stream_name":"S","config":`+config+`}`)
		s.Want("api: ok")
	}
}

// neverSuspended is a kind for addIdleConsumers. Beside it, the stream suspends C whenever C agrees. Otherwise C would be among
// the few consumers that stay active.
const neverSuspended = `,"deliver_policy":"by_start_sequence","opt_start_seq":1000000`

func publishNumbers(s *shardtest.Shard, st *host.Stream, first, last int) {
	for i := first; i <= last; i++ {
		s.Publish(st, "", strconv.Itoa(i))
		s.Want()
	}
}

func TestPublishBesideIdleConsumersIsLight(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", func(c *api.StreamConfig) { c.Subjects = []string{"k"} }))
	st.Handle().Account.Namespace.(*shardtest.Namespace).Subscribed["nobody"] = false
	addIdleConsumers(s, st, "", `,"filter_subject":"k"`, `,"deliver_subject":"nobody"`, `,"metadata":{"peregrine.nak_delay":"1s"}`)
	publishNumbers(s, st, 1, 64)
	s.Do(st, func() {
		if !st.Leader().Light(&stream.Message{Subject: []byte("k")}) {
			t.Error("a publish still visits the consumers")
		}
	})
}

func TestSuspendedConsumerMissesNothing(t *testing.T) {
	for _, retention := range []api.Retention{api.RetentionLimits, api.RetentionInterest} {
		s, st := withConsumer(t, func(c *api.StreamConfig) {
			c.MaxMsgs = 100
			c.Retention = retention
		}, `,"max_ack_pending":1,"ack_wait":3600000000000`)
		addIdleConsumers(s, st, neverSuspended)
		pull := func(want, pending int) {
			t.Helper()
			s.Pull(st, "pull", "")
			s.Want(fmt.Sprint("pull: ", want))
			if reply := s.Last["pull"].Reply; !strings.HasSuffix(reply, fmt.Sprint(".", pending)) {
				t.Errorf("%v: %s does not report %d further messages", retention, reply, pending)
			}
		}
		publishNumbers(s, st, 1, 150)
		pull(51, 99)

		// The removal of the pending message makes room for the next one.
		publishNumbers(s, st, 151, 151)
		pull(52, 99)
		s.Ack(st, "pull", "")
		s.Pass(5 * time.Second)
		publishNumbers(s, st, 152, 300)
		pull(201, 99)
	}
}

func TestSuspendedConsumerLosesItsRemovedPendingMessage(t *testing.T) {
	s, st := withConsumer(t, func(c *api.StreamConfig) { c.MaxMsgs = 100 }, `,"max_ack_pending":1,"ack_wait":3600000000000`)
	addIdleConsumers(s, st, neverSuspended)
	s.Pull(st, "pull", "")
	s.Publish(st, "", "1")
	s.Want("pull: 1")
	s.Pass(5 * time.Second)
	publishNumbers(s, st, 2, 120)
	s.Pull(st, "pull", "")
	s.Want("pull: 21")
}

// An info counts the messages, so the stream has to report the later ones.
func TestInfoResumesAConsumer(t *testing.T) {
	s, st := withConsumer(t, nil, "")
	addIdleConsumers(s, st, neverSuspended)
	publishNumbers(s, st, 1, 50)
	s.Call(st, leader.ConsumerInfo, nil, "")
	s.Want("api: ok")
	publishNumbers(s, st, 51, 60)
	s.Pull(st, "pull", "")
	s.Want("pull: 1")
	if reply := s.Last["pull"].Reply; !strings.HasSuffix(reply, ".59") {
		t.Errorf("%s does not report 59 further messages", reply)
	}
}

// An event that is no progress ends the suspension, but not the time for which the consumer is stuck.
func TestSuspendedConsumerStaysStuck(t *testing.T) {
	s, st := withConsumer(t, nil, "")
	addIdleConsumers(s, st, neverSuspended)
	publishNumbers(s, st, 1, 2)
	s.Pass(time.Second)
	s.Pull(st, "pull", "")
	s.Want("pull: 1")
	s.Ack(st, "pull", "")
	s.Pass(time.Minute)
	publishNumbers(s, st, 3, 100)
	s.Pass(time.Hour)
	s.Pull(st, "pull", `{"idle_heartbeat":1}`)
	s.Want("pull: 400 Bad Request - heartbeat value too large")
	publishNumbers(s, st, 101, 101)
	s.Do(st, func() {
		for _, c := range st.Leader().Survey().Consumers {
			if c.Name == "C" && c.Stuck < time.Hour {
				t.Errorf("stuck for %v, want more than an hour", c.Stuck)
			}
		}
	})
}

// The stream takes no message during a survey, so that must not make up for all omitted reports.
func TestSuspensionsPostponeLittleWork(t *testing.T) {
	s := shardtest.New(t)
	st := s.Create(s.NewStream("S", nil))
	const consumers, batches, batch = 20, 60, 1000
	for i := range consumers {
		name := fmt.Sprint("idle", i)
		s.CallFor(st, name, leader.CreateConsumer, nil, `{"stream_name":"S","config":{"durable_name":"`+name+`","filter_subject":"*.0"}}`)
		s.Want("api: ok")
	}
	for i := range batches * batch {
		in := shardtest.Incoming(fmt.Sprint(i, ".", i%2), "", "")
		s.Post(func(b *host.Batch) port.Verdict { return b.AddPublish(st, in) })
		if i%batch == batch-1 {
			s.Want()
		}
	}
	s.Do(st, func() {
		before := st.Asset().Messages.Steps()
		for _, c := range st.Leader().Survey().Consumers {
			if c.Pending != batches*batch/2 {
				t.Errorf("%s has %d messages", c.Name, c.Pending)
			}
		}
		if steps := st.Asset().Messages.Steps() - before; steps > consumers*batches*batch/2 {
			t.Errorf("the survey has taken %d steps", steps)
		}
	})
}
