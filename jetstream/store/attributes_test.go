package store

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store/internal/consumerstate"
)

// The attributes are the same after a crash at any moment, and in each kind of copy.
func TestAttributesModel(t *testing.T) {
	seeds.Each(t, 10, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 7))
		disk, log := simfs.NewMem(), &memoryLog{}
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		open := func() *ConsumerState {
			c, from, err := OpenConsumer(log, &Files{FS: disk, Dir: "."}, "c")
			must(err)
			for _, record := range log.records[from:] {
				must(c.Replay(record.kind, record.payload))
			}
			return c
		}
		c, model := open(), map[string]string{}
		follower, restored := NewMemoryConsumer(nil), NewMemoryConsumer(nil)
		for step := range 300 {
			for range r.IntN(4) {
				key, value := string([]byte{0xfe, byte(r.IntN(3))}), "\x00\xffvalue"[:r.IntN(8)]
				if r.IntN(2) == 0 {
					c.SetAttribute(key, nil)
					delete(model, key)
				} else {
					c.SetAttribute(key, []byte(value))
					model[key] = value
				}
			}
			if r.IntN(10) == 0 {
				c.Clear() // concerns only the pending messages
			}
			must(c.Commit())
			switch r.IntN(6) {
			case 0:
				c.Checkpoint()
			case 1:
				log.committed = log.End()
				if j := c.Work(); j != nil {
					j.Run()
					c.Finish(j)
				}
			case 2:
				disk = disk.Crash(r, simfs.CrashOptions{Survive: 0.5})
				c = open()
			}
			must(follower.Replay(c.AppendRecord(nil)))
			text, err := json.Marshal(c.Whole())
			must(err)
			var whole ConsumerChange
			must(json.Unmarshal(text, &whole))
			must(restored.Replace(&whole))
			for name, state := range map[string]*ConsumerState{"the consumer": c, "a follower": follower, "a backup": restored} {
				got := map[string]string{}
				for _, a := range state.Attributes() {
					got[a.Key] = string(a.Value)
				}
				if !maps.Equal(got, model) || (state.AttributeBytes() == 0) != (len(model) == 0) {
					t.Fatalf("step %d: %s has %q in %d bytes, want %q", step, name, got, state.AttributeBytes(), model)
				}
			}
		}
	})
}

// Earlier releases read a state that has no attributes any more. They take one with attributes for a later version.
func TestOnlyAttributesChangeTheFormat(t *testing.T) {
	for _, value := range [][]byte{{1}, nil} {
		c := NewConsumer(nil, &Files{FS: simfs.NewMem(), Dir: "."}, "c")
		c.SetAttribute("k", []byte{2})
		c.SetAttribute("k", value)
		if err := c.Commit(); err != nil {
			t.Fatal(err)
		}
		c.Checkpoint()
		kind, _ := c.AppendRecord(nil)
		if old := value == nil; (kind == consumerstate.Kind(&ConsumerChange{}, true)) != old ||
			(c.next.version == consumerstate.VersionMin) != old {
			t.Errorf("value %v: record of kind %d, file of version %d", value, kind, c.next.version)
		}
	}
}
