package jetstream

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/store"
)

func holding(msgs uint64) func(*api.StreamInfo) bool {
	return func(i *api.StreamInfo) bool { return i.State.Msgs == msgs }
}

// The newest message of a stream says nothing about a source that has copied nothing.
func TestSourceWithoutCopiesBeginsAtItsStart(t *testing.T) {
	c, disk := newTestCore(t, 2), simfs.NewMem()
	c.start(disk)
	past := time.Unix(1e9, 0)
	all := api.StreamConfig{Name: "ALL", Subjects: []string{"own"},
		Sources: []*api.StreamSource{{Name: "QUIET"}, {Name: "TIMED", OptStartTime: &past}}}
	c.mute.Store(true)
	c.create(all)
	for _, name := range []string{"QUIET", "TIMED", "NEW"} {
		c.create(api.StreamConfig{Name: name})
		c.ask(name, name)
	}
	c.ask("own", "x")
	c.must("STREAM.PURGE.ALL", nil)
	c.reboot(disk)
	all.Sources = append(all.Sources, &api.StreamSource{Name: "NEW"})
	c.must("STREAM.UPDATE.ALL", &all)
	c.until("ALL", holding(3))
	c.stop()
}

// forgetRecords turns the positions of a stream into those of an earlier release.
func (c *testCore) forgetRecords(name string) {
	s, done := c.stream(name), make(chan bool)
	c.enable(nil)
	s.Do(func() {
		asset := c.asset(s)
		asset.Consumers(func(position *engine.ConsumerAsset) {
			e, _, _ := replica.ReadConsumer(position.Meta())
			e.Config = api.ConsumerConfig{}
			entry, _ := json.Marshal(e)
			asset.Shard().UpdateConsumer(position, append([]byte{replica.EntryVersion}, entry...))
		})
		s.Shard().AfterSafe(func() { close(done) })
	})
	<-done
}

// The name of a consumer does not depend on the other sources. After an earlier release, whose names did, the source removes
// the consumer that was left behind, and copies nothing twice.
func TestSourceKeepsOneConsumer(t *testing.T) {
	c, disk := newTestCore(t, 2), simfs.NewMem()
	c.start(disk)
	c.create(api.StreamConfig{Name: "OUT", Retention: api.RetentionInterest})
	all := api.StreamConfig{Name: "ALL", Sources: []*api.StreamSource{{Name: "OUT"}}}
	c.create(all)
	c.until("ALL", following)
	first := c.sourceConsumers("OUT")
	all.Sources = append(all.Sources, &api.StreamSource{Name: "OUT", External: &api.ExternalStream{APIPrefix: "$JS.away.API"}})
	c.must("STREAM.UPDATE.ALL", &all)
	for n, earlier := range []bool{false, true} {
		if earlier {
			c.forgetRecords("ALL")
		}
		c.reboot(disk)
		c.ask("OUT", fmt.Sprint(n))
		c.until("ALL", func(i *api.StreamInfo) bool { return i.State.Msgs > uint64(n) })
		c.eventually("the origin has one consumer", func() bool { return len(c.sourceConsumers("OUT")) == 1 })
		if got := c.sourceConsumers("OUT"); slices.Equal(got, first) == earlier {
			t.Errorf("the consumer was %v, and is %v", first, got)
		}
	}
	if got := c.payloads("ALL"); !slices.Equal(got, []string{"0", "1"}) {
		t.Errorf("the stream has %v", got)
	}
	c.stop()
}

// A start and a new source do not read old messages, although one source has never copied anything. The test hides a header
// among the old messages that would move that source.
func TestStartReadsOnlyAfterTheMark(t *testing.T) {
	c, disk := newTestCore(t, 2), simfs.NewMem()
	c.start(disk)
	all := api.StreamConfig{Name: "ALL", Subjects: []string{"own"}, Sources: []*api.StreamSource{{Name: "QUIET"}}}
	c.create(all)
	c.withAsset("ALL", func(a *engine.StreamAsset) {
		for n := range 5000 {
			header := fmt.Appendf(nil, "NATS/1.0\r\nNats-Stream-Source: %s 77 > > x\r\n\r\n", []string{"QUIET", "NEW"}[n%2])
			if _, err := a.Messages.Append(&store.Message{Subject: []byte("x"), Header: header, Time: time.Now().UnixNano()}); err != nil {
				t.Error(err)
			}
		}
	})
	c.ask("own", "x")
	c.eventually("the mark is stored", func() (stored bool) {
		c.withAsset("ALL", func(a *engine.StreamAsset) {
			a.Consumers(func(p *engine.ConsumerAsset) { stored = stored || p.State.Delivered().Delivery > 5000 })
		})
		return stored
	})
	c.stop()
	c.start(disk)
	all.Sources = append(all.Sources, &api.StreamSource{Name: "NEW"})
	c.must("STREAM.UPDATE.ALL", &all)
	for _, s := range c.until("ALL", holding(5001)).Sources {
		if s.Seq != 0 {
			t.Errorf("%s is at %d", s.Name, s.Seq)
		}
	}
	c.stop()
}

// A full stream shows why its source waits. The source goes on with each message that leaves, without another consumer.
func TestSourceWaitsForRoom(t *testing.T) {
	c := newTest(t)
	c.create(api.StreamConfig{Name: "O"})
	for n := range 20 {
		c.ask("O", fmt.Sprint(n+1))
	}
	c.create(api.StreamConfig{Name: "ALL", Discard: api.DiscardNew, MaxMsgs: 1, Sources: []*api.StreamSource{{Name: "O"}}})
	info := c.until("ALL", func(i *api.StreamInfo) bool { return i.Sources[0].Error != nil })
	if got := info.Sources[0].Error.Description; !strings.Contains(got, "maximum messages") {
		t.Errorf("the error is %q", got)
	}
	c.mute.Store(true)
	for seq := uint64(2); seq <= 20; seq++ {
		c.must("STREAM.PURGE.ALL", nil)
		c.until("ALL", last(seq))
	}
	c.until("ALL", func(i *api.StreamInfo) bool { return i.Sources[0].Error == nil && i.Sources[0].Lag == 0 })
}
