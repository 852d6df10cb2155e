package stream

import (
	"maps"
	"slices"
	"testing"
	"time"

	"peregrine/jetstream/store"
)

// testKeeper keeps values and no ids.
type testKeeper map[string][]byte

func (testKeeper) KeepID([]byte, store.Seq, int64, int64) {}
func (testKeeper) KeptFrom() store.Seq                    { return 1 }
func (testKeeper) KeptIDs(func([]byte, store.Seq, int64)) {}

func (k testKeeper) SetValue(name string, value []byte) {
	k[name] = value
	if value == nil {
		delete(k, name)
	}
}

func (k testKeeper) Values(visit func(string, []byte)) {
	for _, name := range slices.Sorted(maps.Keys(k)) {
		visit(name, k[name])
	}
}

// A fast batch goes on with the next leader, and leaves no value and no slot behind.
func TestFastIngestWithAnotherLeader(t *testing.T) {
	h, kept, slots := begin(t, fastStream), testKeeper{}, &Slots{Most: 1}
	nextLeader := func() {
		h.s.batches.Save()
		h.s.Close()
		var err error
		if h.s, err = New(Options{Config: h.s.config, Messages: h.s.messages, IDs: kept, Batches: BatchLimits{FastSlots: slots}},
			h.now); err != nil {
			t.Fatal(err)
		}
	}
	nextLeader()
	h.fast(`{"type":"ack","seq":0,"msgs":2}`, 2, "fail", 1, fastStart)
	h.fast(`{"type":"ack","seq":2,"msgs":2}`, 2, "fail", 2, fastAppend)
	h.fast("", 2, "fail", 3, fastAppend)
	nextLeader()
	h.fast(`{"type":"ack","seq":2,"msgs":2}`, 2, "fail", 3, fastPing)
	h.fast(`{"seq":4,"batch":"u","count":4}`, 2, "fail", 4, fastCommit)
	nextLeader()
	if len(kept) > 0 {
		t.Errorf("values after the commit: %q", kept)
	}
	h.fast(`{"type":"ack","seq":0,"msgs":2}`, 2, "fail", 1, fastStart)
	nextLeader()
	h.pass(time.Minute, time.Second)
	h.s.batches.Save()
	if len(kept) > 0 || !slots.take(1) {
		t.Errorf("an abandoned batch keeps its slot, or the values %q", kept)
	}
}
