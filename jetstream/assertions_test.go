//go:build !invariants

package jetstream

import (
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/store"
)

func (c *testCore) lowerLastSequence(stream string) {
	c.withAsset(stream, func(s *engine.StreamAsset) {
		last := (*store.Seq)(reflect.ValueOf(s.Messages).Elem().FieldByName("last").Addr().UnsafePointer())
		*last--
	})
}

func TestAssertionStopsOneStreamAndKeepsItsFiles(t *testing.T) {
	for name, violate := range map[string]func(*testCore){
		"sequence": func(c *testCore) {
			c.lowerLastSequence("S")
			c.ask("S", "refused")
		},
		"ack floor": func(c *testCore) {
			ack, _ := api.ParseAck([]byte(c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", "").Reply))
			s := c.stream("S")
			s.Do(func() { // one task, so that no checkpoint stores the planted value
				c.asset(s).Consumers(func(x *engine.ConsumerAsset) {
					floor := (*store.Position)(reflect.ValueOf(x.State).Elem().FieldByName("floor").Addr().UnsafePointer())
					floor.Stream = 2
				})
				acked := leader.Acked{StreamSeq: 1, ConsumerSeq: 1, Deliveries: 1, Time: ack.Time}
				leader.ConsumerOf(s.Handle().Consumer([]byte("C"))).Ack(acked, "", 0, nil)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCore(t, 1)
			var logged atomic.Bool
			c.logged = func(line string) {
				if strings.Contains(line, "#an-assertion-has-failed") {
					logged.Store(true)
				}
			}
			disk := simfs.NewMem()
			c.start(disk)
			defer c.stop()
			c.create(api.StreamConfig{Name: "S", Retention: api.RetentionWorkQueue})
			c.create(api.StreamConfig{Name: "T"})
			c.consumer("S", "C", api.ConsumerConfig{AckPolicy: api.AckExplicit})
			c.stored("S", "one")
			c.stored("S", "two")

			violate(c)
			c.eventually("the failure is logged", logged.Load)
			found := c.js.Load().Troubles("", "", "")
			if len(found) != 1 || found[0].Stream != "S" || !strings.Contains(found[0].Text, "assertion failed") {
				t.Errorf("troubles %+v", found)
			}
			if got := c.ask("S", "refused").Payload; !strings.Contains(got, `"err_code":10077`) {
				t.Errorf("the stream answers %s", got)
			}
			c.stored("T", "other")

			c.reboot(disk)
			c.stored("S", "three")
			if got := c.payloads("S"); !slices.Equal(got, []string{"one", "two", "three"}) || c.trouble() != "" {
				t.Errorf("after a restart: messages %q, trouble %q", got, c.trouble())
			}
			var info api.ConsumerInfoResponse
			c.succeeds(c.call("CONSUMER.INFO.S.C", nil, &info))
			if info.AckFloor.Stream != 0 {
				t.Errorf("after a restart: ack floor %+v", info.AckFloor)
			}
		})
	}
}

func TestAssertionPreventsTheLastCheckpoint(t *testing.T) {
	c := newTestCore(t, 1)
	disk := simfs.NewMem()
	c.start(disk)
	defer c.stop()
	c.create(api.StreamConfig{Name: "S"})
	c.stored("S", "one")
	c.stored("S", "two")
	c.lowerLastSequence("S")
	c.reboot(disk)
	if got := c.payloads("S"); !slices.Equal(got, []string{"one", "two"}) {
		t.Errorf("messages %q", got)
	}
}
