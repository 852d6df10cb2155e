package jetstream

import (
	"bytes"
	"fmt"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/replica"
)

// consume creates a durable pull consumer of stream S.
func (c *testCore) consume(name, filter string) *api.Error {
	c.t.Helper()
	cfg := api.ConsumerConfig{Durable: name, AckPolicy: api.AckExplicit, FilterSubject: filter}
	return c.call("CONSUMER.CREATE.S."+name, &api.CreateConsumerRequest{Stream: "S", Config: cfg}, nil)
}

func (c *testCore) succeeds(err *api.Error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// holds checks the number of messages of stream S. The first request lets a sweep of a few
// messages finish.
func (c *testCore) holds(when string, want uint64) {
	c.t.Helper()
	var r api.StreamInfoResponse
	for range 2 {
		c.succeeds(c.call("STREAM.INFO.S", nil, &r))
	}
	if r.State.Msgs != want {
		c.t.Errorf("%s: %d messages, want %d", when, r.State.Msgs, want)
	}
}

// spoil restarts JetStream such that consumer LOST of stream S cannot be opened: its files are
// damaged, or its entry in the catalog has no meaning. It returns the name that the consumer
// has then.
func (c *testCore) spoil(disk *simfs.Mem, entry bool) string {
	c.t.Helper()
	var id string
	c.withAsset("S", func(s *engine.StreamAsset) {
		s.Consumers(func(asset *engine.ConsumerAsset) {
			if Title(asset.Meta(), s.Meta()) != "A > S > LOST" {
				return
			}
			id = replica.UnknownName(asset.ID())
			if entry {
				s.Shard().UpdateConsumer(asset, []byte{replica.EntryVersion, '?'})
			}
		})
	})
	c.stop()
	defer c.start(disk)
	if entry {
		return id
	}
	streams, err := disk.List("streams")
	if err != nil || len(streams) != 1 {
		c.t.Fatal(streams, err)
	}
	dir, spoilt := "streams/"+streams[0].Name+"/consumers", 0
	files, _ := disk.List(dir)
	for _, f := range files {
		if bytes.Contains([]byte(f.Name), []byte(id)) &&
			disk.Corrupt(dir+"/"+f.Name, func(b []byte) []byte { return make([]byte, len(b)) }) == nil {
			spoilt++
		}
	}
	if spoilt == 0 {
		c.t.Fatalf("no file of %s in %v", id, files)
	}
	return "LOST"
}

// A consumer that cannot be opened keeps its messages, whatever else happens to the stream.
func TestLostConsumerKeepsInterest(t *testing.T) {
	for _, entry := range []bool{false, true} {
		for _, first := range []api.Retention{api.RetentionInterest, api.RetentionLimits} {
			t.Run(fmt.Sprint(first, " entry ", entry), func(t *testing.T) {
				c, disk := newTestCore(t, 1), simfs.NewMem()
				c.start(disk)
				defer c.stop()
				cfg := api.StreamConfig{Name: "S", Subjects: []string{"s.*"}, Retention: first}
				c.create(cfg)
				c.succeeds(c.consume("LOST", ""))
				c.succeeds(c.consume("OTHER", "s.both"))
				for _, subject := range []string{"s.own", "s.own", "s.both", "s.both", "s.both"} {
					c.ask(subject, "x")
				}
				c.ask("$JS.API.CONSUMER.MSG.NEXT.S.LOST", "")
				name := c.spoil(disk, entry)
				c.holds("after the start", 5)
				cfg.Retention = api.RetentionInterest
				c.succeeds(c.call("STREAM.UPDATE.S", &cfg, nil))
				c.holds("after an update", 5)
				c.ask("s.own", "x")
				c.holds("after a publish", 6)
				c.ask(c.ask("$JS.API.CONSUMER.MSG.NEXT.S.OTHER", "").Reply, "+ACK")
				c.holds("after an acknowledgement", 6)
				c.succeeds(c.call("CONSUMER.RESET.S.OTHER", &api.ConsumerResetRequest{Seq: 5}, nil))
				c.holds("after a reset", 6)
				c.succeeds(c.consume("OTHER", "s.none"))
				c.holds("after a change of a filter", 6)
				c.succeeds(c.call("CONSUMER.DELETE.S.OTHER", nil, nil))
				c.holds("without other consumers", 6)
				c.succeeds(c.consume("OTHER", "s.both"))
				c.restart(disk)
				c.holds("after another start", 6)
				if found := c.js.Load().Troubles("", "", ""); len(found) != 1 || found[0].Consumer != name {
					t.Errorf("troubles %+v", found)
				}
				archive, other := c.backup("S"), newTest(t)
				if r := other.restore(cfg, archive); r.Error != nil {
					t.Fatal(r.Error)
				}
				other.holds("in a restored backup", 6)
				c.succeeds(c.call("CONSUMER.DELETE.S."+name, nil, nil))
				c.holds("after its deletion", 3)
				c.restart(disk)
				if found := c.js.Load().Troubles("", "", ""); len(found) != 0 {
					t.Errorf("troubles %+v", found)
				}
			})
		}
	}
}

// No new consumer of a work queue takes the messages of one that cannot be opened. A consumer of
// the same name takes its place.
func TestLostConsumerKeepsItsQueue(t *testing.T) {
	c, disk := newTestCore(t, 1), simfs.NewMem()
	c.start(disk)
	defer c.stop()
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s.*"}, Retention: api.RetentionWorkQueue})
	c.succeeds(c.consume("LOST", "s.own"))
	c.ask("s.own", "x")
	c.ask("$JS.API.CONSUMER.MSG.NEXT.S.LOST", "")
	c.spoil(disk, false)
	refused := func(name, filter string) {
		t.Helper()
		if err := c.consume(name, filter); err == nil || err.Code != api.ErrConsumerWQConsumerNotUnique {
			t.Errorf("consumer %s of %q: %v", name, filter, err)
		}
	}
	refused("ALL", "")
	refused("SOME", "s.*")
	c.succeeds(c.consume("OTHER", "s.other"))
	refused("OTHER", "s.own")
	c.holds("with the lost consumer", 1)
	c.succeeds(c.consume("LOST", "s.own"))
	c.ask(c.ask("$JS.API.CONSUMER.MSG.NEXT.S.LOST", "").Reply, "+ACK")
	c.holds("after the acknowledgement", 0)
}
