package engine

import (
	"errors"
	"math/rand/v2"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/raft"
)

// A record of an unknown kind stops a follower. It is no damage, so the replica stays for a later version, also after a restart.
func TestUnknownRecordOfAGroupIsALaterVersion(t *testing.T) {
	for name, r := range map[string]struct {
		owner uint64
		kind  uint8
		data  []byte
	}{
		"of a consumer":          {1, 40, []byte{1}},
		"of an unknown consumer": {9, 40, []byte{1}},
		"of the messages":        {0, 15, []byte{1}},
		"without content":        {0, 15, nil},
		"longer limits":          {0, 7, make([]byte, 42)},
		"of the group":           {0, 120, nil},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, nil)
			c.history = nil
			c.create(1)
			c.commit(1, func(g *Group) {
				c.publish(3, 10)(g)
				_, err := g.createConsumer([]byte("c"), false)
				must(t, err)
			})
			c.agree(1)
			m := c.follower(1)
			c.commit(1, func(g *Group) { g.content.capture(r.owner, r.kind, nil, r.data) })
			for _, when := range []string{"at once", "after a restart"} {
				g := m.n.replicas[1].g
				c.until("the stop", func() bool { return g.Err() != nil })
				if !errors.Is(g.Err(), ErrVersion) || errors.Is(g.Err(), raft.ErrLostState) || m.n.e.catalog.find(g.stream.id).lost {
					t.Fatalf("%s: %v", when, g.Err())
				}
				if _, last := g.Stream().Messages.Bounds(); last != 3 {
					t.Fatalf("%s: the messages end at %d", when, last)
				}
				m.n.crash(1)
				m.n.open()
			}
		})
	}
}

// Without a group, the stream or consumer is not opened, and the report has the reason.
func TestUnknownRecordIsALaterVersion(t *testing.T) {
	for _, ofConsumer := range []bool{false, true} {
		disk := simfs.NewMem()
		w, st := plain(t, disk)
		c, err := w.e.shards[0].CreateConsumer(st, nil)
		must(t, err)
		a := &st.asset
		if ofConsumer {
			a = &c.asset
		}
		a.Append(50, []byte{1}, nil)
		must(t, w.settle())
		report, err := w.open(disk.Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{Survive: 1}))
		must(t, err)
		if err := report.Broken[a.id]; !errors.Is(err, ErrVersion) {
			t.Errorf("consumer %v: %v", ofConsumer, err)
		}
	}
}

// The catalog counts its size across changes and restarts, and takes no stream when it is nearly too large for an opening.
func TestFullCatalogRefusesStreams(t *testing.T) {
	disk := simfs.NewMem()
	w, st := plain(t, disk)
	s := w.e.shards[0]
	c, err := s.CreateConsumer(st, make([]byte, 100))
	must(t, err)
	s.DeleteConsumer(c)
	s.UpdateStream(st, make([]byte, 1000))
	must(t, w.settle())
	for _, when := range []string{"at once", "after a restart"} {
		if got := w.e.catalog.bytes; got != 1000+entryHead {
			t.Fatalf("%s: %d bytes", when, got)
		}
		must(t, w.e.Close())
		_, err = w.open(disk)
		must(t, err)
	}
	w.e.catalog.bytes = catalogFull
	w.e.shards[0].CreateStream(nil, w.stream, func(_ *StreamAsset, refusal error) { err = refusal })
	if err != errCatalogFull {
		t.Fatal(err)
	}
}
