package migrate

import (
	"reflect"
	"testing"
	"time"

	"peregrine/internal/testworld/filled"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/store"
)

// The info of these consumers shows nothing that needs a snapshot.
func TestWholeStateComesFromTheSnapshot(t *testing.T) {
	want := new(filled.Struct[store.ConsumerChange]("Settled"))
	migrated := func(config api.ConsumerConfig) *store.ConsumerChange {
		c := &streamCopy{migration: new(migration), source: new(stream)}
		p := &consumerPlan{plan: &plan{streamCopy: c}, info: &api.ConsumerInfo{Name: "C", Config: &config}}
		err := p.findState(func() map[string]*backup.ConsumerState { return map[string]*backup.ConsumerState{"C": {Whole: want}} })
		if err != nil {
			t.Fatal(err)
		}
		return p.state.Whole
	}
	for _, key := range []string{"peregrine.order_by", "peregrine.dead_letters", "peregrine.of_a_later_version"} {
		if got := migrated(api.ConsumerConfig{Metadata: map[string]string{key: "true"}}); !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\ngot  %+v\nwant %+v", key, got, want)
		}
	}
	if migrated(api.ConsumerConfig{Metadata: map[string]string{"team": "a"}}) != nil {
		t.Error("a plain consumer costs a snapshot")
	}
}

// The server redelivers a refused message before this program sees the NAK.
func TestLateNAKDoesNotProveTheDeliveryCount(t *testing.T) {
	for _, redelivered := range []bool{false, true} {
		info := &api.ConsumerInfo{Name: "C", Config: &api.ConsumerConfig{AckWait: time.Hour}, NumAckPending: 1, NumRedelivered: 1}
		info.AckFloor = api.SequenceInfo{Consumer: 1, Stream: 1}
		info.Delivered = api.SequenceInfo{Consumer: 3, Stream: 2, Last: new(time.Now().Add(-time.Second))}
		if redelivered {
			info.Delivered.Consumer++
		}
		c := &streamCopy{migration: new(migration), source: new(stream)}
		c.held.Add(1, 2)
		p := &consumerPlan{plan: &plan{streamCopy: c}, info: info, answers: &answers{open: map[uint64]answer{}}}
		p.answers.add(&api.Ack{StreamSeq: 2, ConsumerSeq: 3, Deliveries: 2}, api.Reply{Verb: api.VerbNak})
		if err := p.findState(func() map[string]*backup.ConsumerState { return nil }); err != nil {
			t.Fatal(err)
		}
		if p.uncounted != redelivered {
			t.Errorf("redelivered: %t, but unknown count: %t", redelivered, p.uncounted)
		}
	}
}
