package leader_test

import (
	"strings"
	"testing"

	"peregrine/internal/formats/natsstate"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/store"
)

func TestDeliveryIsTakenBackIfItsReaderLeavesDuringTheFsync(t *testing.T) {
	for _, policy := range []string{"explicit", "all", "none"} {
		for _, restart := range []bool{false, true} {
			interest := func(c *api.StreamConfig) { c.Retention = api.RetentionInterest }
			s, st := withConsumer(t, interest, `,"max_deliver":1,"ack_policy":"`+policy+`"`)
			s.Pull(st, "gone", "")
			s.HoldSyncs = true
			s.Publish(st, "", "1")
			s.Want()
			st.Handle().Account.Namespace.(*shardtest.Namespace).Subscribed["gone"] = false
			s.Publish(st, "", "2")
			s.HoldSyncs = false
			s.Want()
			if restart {
				st = s.Recover(s.Restart()[0])
			}
			wantMessages(t, st, 2)
			s.Pull(st, "next", "")
			s.Want("next: 1")
			if reply := s.Last["next"].Reply; !strings.Contains(reply, ".C.1.1.1.") || !strings.HasSuffix(reply, ".1") {
				t.Errorf("%s: %s is not the first delivery with one message left", policy, reply)
			}
			if policy != "none" {
				s.Ack(st, "next", "")
			}
			s.Want()
			wantMessages(t, st, 1)
		}
	}
}

func TestArchiveKeepsAnUnsentMessageUnsent(t *testing.T) {
	whole := store.ConsumerChange{
		Delivered: store.Position{Delivery: 2, Stream: 2}, AckFloor: store.Position{Delivery: 1, Stream: 1},
		Pending: []store.PendingMessage{{Stream: 2, Delivery: 2}},
	}
	if got := natsstate.Export(whole, 2); got.Delivered.Stream != 1 || got.Whole == nil || !got.Whole.Equal(&whole) {
		t.Errorf("archived as %+v", got)
	}
}
