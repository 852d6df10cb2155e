//go:build unix

package engine

import (
	"flag"
	"fmt"
	"os"
	"path"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

var saveGrowth = flag.Bool("save-growth", false, "write testdata/v2-growth.zip and testdata/v2-growth.txt; never after their release")

// The power has failed in the two middle steps of a growth:
//
//	checkpoint   the checkpoint has an attachment, and the catalog has no group
//	entry        the catalog has the group, and the consumers still have their files
func TestSavedDirectoriesInTheMiddleOfAGrowth(t *testing.T) {
	if *saveGrowth {
		saveGrowthSteps(t)
	}
	want, err := os.ReadFile("testdata/v2-growth.txt")
	must(t, err)
	for step, grouped := range map[string]bool{"checkpoint": false, "entry": true} {
		c, n := alone(t, unpack(t, "testdata/v2-growth.zip", step))
		st := n.s.list[0]
		if (st.Group() != nil) != grouped || len(n.report.Broken)+len(n.report.Quarantined) > 0 {
			t.Fatalf("%s: group %v, %+v", step, st.Group() != nil, n.report)
		}
		if !grouped {
			n.grow(st)
		}
		c.until("a leader", func() bool { return n.replicas[1] != nil && n.replicas[1].g.Leads() })
		for range 2 {
			if got := dumpGroup(t, n.replicas[1].g); got != string(want) {
				t.Fatal(step, ": ", difference(string(want), got))
			}
			n.close()
			n.open()
		}
	}
}

// grow makes a stream the group 1.
func (n *node) grow(st *StreamAsset) {
	self := raft.NewReplicaID(n.id, 0)
	n.do(func() {
		n.s.GrowGroup(st, GroupSpec{Group: 1, Replica: self, Voters: []raft.ReplicaID{self}}, n.c.stream, func(g *Group, err error) {
			must(n.c.t, err)
			n.serve(g)
		})
	})
}

func saveGrowthSteps(t *testing.T) {
	disk := simfs.NewMem()
	c, n := alone(t, disk)
	change := func(st *StreamAsset, seq store.Seq) {
		_, err := st.Messages.Append(&store.Message{Subject: []byte("a"), Time: c.now, Payload: fmt.Append(nil, "message ", seq)})
		must(t, err)
		x, err := n.s.CreateConsumer(st, fmt.Append(nil, "consumer ", seq))
		must(t, err)
		x.State.Put(store.PendingMessage{Stream: seq, Delivery: 1, Time: c.now, Deliveries: 1})
		x.State.Stand(store.Position{Delivery: 1, Stream: seq}, store.Position{})
		must(t, x.State.Commit())
	}
	n.do(func() { n.s.CreateStream([]byte("stream"), c.stream, func(st *StreamAsset, _ error) { change(st, 1) }) })
	c.run(time.Second)
	n.close() // the first consumer gets files, and the second one is only in the log
	n.open()
	st := n.s.list[0]
	n.do(func() { change(st, 2) })
	c.run(time.Second)

	// The two directories are those just before and just after the entry of the group is durable.
	steps := map[string]*simfs.Mem{}
	n.grow(st)
	for i := 0; steps["entry"] == nil; i++ {
		if i == 1000 {
			t.Fatal("the stream does not grow")
		}
		if !c.step() {
			c.now += int64(time.Millisecond)
		}
		left := disk.Clone().Crash(c.r, simfs.CrashOptions{})
		e, _, err := Open(left.Clone(), c.options)
		must(t, err)
		steps[map[bool]string{false: "checkpoint", true: "entry"}[e.shards[0].list[0].group != nil]] = left
	}
	files := map[string]string{}
	for step, left := range steps {
		for name, content := range contents(t, left, ".") {
			files[path.Join(step, name)] = content
		}
	}
	must(t, os.WriteFile("testdata/v2-growth.txt", []byte(dumpGroup(t, st.group)), 0o644))
	pack(t, "testdata/v2-growth.zip", files)
}
