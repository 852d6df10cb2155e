package consumer

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"peregrine/internal/testworld/filled"
	"peregrine/jetstream/store"
)

func TestWholeStateLosesOnlyItsDeliveriesWhenRewound(t *testing.T) {
	whole, want := filled.Struct[store.ConsumerChange]("Settled"), filled.Struct[store.ConsumerChange]("Settled", "Pending")
	whole.Attributes = append(whole.Attributes, store.Attribute{Key: numberedKey(attrFailure, 1), Value: []byte{1}})
	want.Delivered.Stream = want.AckFloor.Stream
	if got := Rewound(whole); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

// A restore brings any attributes and positions. The consumer must come to rest, and still deliver a new message.
func FuzzRestoredAttributes(f *testing.F) {
	for _, key := range []string{"ks.0.*", "k", "k..>", "b", numberedKey(attrPage, 0), numberedKey(attrFailure, 2),
		numberedKey(attrReturned, returnedFirst)} {
		f.Add(key, []byte{2, 1, 1, 1, 0, 's'}, "b", []byte{4, 1}, uint64(2), uint8(3), uint8(0))
	}
	f.Fuzz(func(t *testing.T, key1 string, value1 []byte, key2 string, value2 []byte, pending uint64, delivered, keys uint8) {
		msgs, state := store.NewMemory(store.Options{}), store.NewMemoryConsumer(nil)
		publish := func(subject string) store.Seq {
			seq, err := msgs.Append(&store.Message{Subject: []byte(subject), Time: 1})
			if err != nil {
				t.Fatal(err)
			}
			return seq
		}
		for _, subject := range []string{"s.0.0", "s.0.1", "s.1.0", "s.0.0", "s.1.1"} {
			publish(subject)
		}
		err := state.Replace(&store.ConsumerChange{
			Delivered:  store.Position{Delivery: 9, Stream: store.Seq(delivered % 6)},
			Pending:    []store.PendingMessage{{Stream: store.Seq(pending), Delivery: 1, Time: 1, Deliveries: 1}},
			Attributes: []store.Attribute{{Key: key1, Value: bytes.Clone(value1)}, {Key: key2, Value: bytes.Clone(value2)}},
		})
		if err != nil {
			t.Fatal(err)
		}
		cfg := &Config{Stream: "S", Ack: AckExplicit, AckWait: time.Second, MaxAckPending: 100, MaxWaiting: 10, DeadLetters: true,
			Keys: modelKeys[int(keys)%len(modelKeys)]}
		port, now := new(subjectPort), int64(time.Hour)
		c := New(Options{Name: "C", Config: cfg, Start: Start{Next: 1}, Messages: &msgs.Queries, State: state, Port: port}, now)
		c.Stored(publish("t.new"), now)
		c.Pull(&Request{To: "r", Batch: 100}, now)
		c.Tick(now)
		for turn := 0; c.Run(now, 10); turn++ {
			if turn == 100 {
				t.Fatal("the consumer does not rest")
			}
		}
		c.Info(now)
		c.Update(&Config{Stream: "S", Ack: AckExplicit, AckWait: time.Second, MaxAckPending: 100, MaxWaiting: 10}, c.Start(), now)
		c.Run(now, 100)
		if !port.seen["t.new"] && pending != 6 {
			t.Errorf("the new message is not among %v", port.seen)
		}
	})
}

// subjectPort is a port that notes the subjects of its deliveries.
type subjectPort struct {
	idle
	seen map[string]bool
}

func (p *subjectPort) Deliver(d *Delivery) {
	if p.seen == nil {
		p.seen = map[string]bool{}
	}
	p.seen[string(d.Message.Subject)] = true
}
