package engine

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
)

const middleSize = 16 << 10

func middlePayload(seq store.Seq) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%8d", seq), middleSize/8)
}

// flood appends n messages of middle size in one turn.
func (w *sim) flood(t *testing.T, st *StreamAsset, n int) {
	for range n {
		_, last := st.Messages.Bounds()
		_, err := st.Messages.Append(&store.Message{Time: w.now, Subject: []byte("a"), Payload: middlePayload(last + 1)})
		must(t, err)
	}
}

// checkFlood opens a disk whose only stream must have n messages of flood.
func checkFlood(t *testing.T, disk vfs.FS, n store.Seq) {
	t.Helper()
	messages := roomy(t, disk, 1<<30).e.shards[0].list[0].Messages
	for seq := store.Seq(1); seq <= n; seq++ {
		var m store.Message
		if err := messages.Load(seq, &m); err != nil || !bytes.Equal(m.Payload, middlePayload(seq)) {
			t.Fatalf("message %d differs: %v", seq, err)
		}
	}
}

// filedStream returns a new stream that has its folder.
func (w *sim) filedStream(t *testing.T, limits store.Limits) *StreamAsset {
	st := w.newStream(t, limits)
	must(t, w.pass(5*time.Second))
	return st
}

func TestFloodIsWrittenOnce(t *testing.T) {
	var written, syncs int64
	disk := simfs.NewMem()
	w := roomy(t, simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		switch {
		case !strings.HasSuffix(c.Name, ".blk"):
		case c.Op == simfs.OpWrite:
			written += c.Len
		case c.Op == simfs.OpSyncData:
			syncs++
		}
		return simfs.Fault{}
	}), 1<<30)
	st := w.filedStream(t, store.Limits{})
	const turns, each = 6, 100
	for range turns {
		w.flood(t, st, each)
		must(t, w.settle())
	}
	if all := written + int64(w.e.log.Stats().Bytes); all > turns*each*middleSize*23/20 || syncs == 0 {
		t.Errorf("%d bytes and %d syncs for %d bytes", all, syncs, turns*each*middleSize)
	}
	syncs = 0
	for range 10 {
		w.flood(t, st, 1)
		must(t, w.settle())
	}
	if syncs > 0 {
		t.Errorf("awaited messages have caused %d syncs of blocks", syncs)
	}
	checkFlood(t, disk.Crash(w.r, simfs.CrashOptions{}), turns*each+10)
}

func TestFloodWaitsForAFullDisk(t *testing.T) {
	disk, full := simfs.NewMem(), false
	w := roomy(t, simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		if full && c.Op == simfs.OpWrite && strings.HasSuffix(c.Name, ".blk") {
			return simfs.Fault{Err: syscall.ENOSPC}
		}
		return simfs.Fault{}
	}), 1<<30)
	st := w.filedStream(t, store.Limits{})
	s := st.shard
	full = true
	w.flood(t, st, 60)
	if w.settle() == nil || s.Durable() == s.Mark() || s.Err() != nil {
		t.Fatalf("%d of %d records are durable: %v", s.Durable(), s.Mark(), s.Err())
	}
	full = false
	w.now += int64(5 * time.Second)
	must(t, w.pass(5*time.Second))
	checkFlood(t, disk.Crash(w.r, simfs.CrashOptions{}), 60)
}

// Power cuts follow each other while shared chunks mix with other messages, erasures, truncations and checkpoints.
func TestCrashesDuringFloods(t *testing.T) {
	seeds.Each(t, max(2, 6/stride), func(t *testing.T, seed uint64) {
		w, disk := newSim(6*seed+1), simfs.NewMem()
		w.options.Shards, w.stream.DirectBytes = 1, 900
		w.stream.Options.ChunkBytes, w.stream.Options.BlockBytes = 2<<10, 12<<10
		var want [][]moment
		shared := 0
		for round := range 8 {
			var crashed *simfs.Mem
			left := -1 // changing calls until the crash
			report, err := w.open(simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
				if !c.Op.Changes() {
					return simfs.Fault{}
				}
				left--
				if left == 0 {
					want, crashed = w.want(), disk.Clone().Crash(w.r, simfs.CrashOptions{Survive: 0.8})
				}
				return simfs.Fault{}
			}))
			must(t, err)
			if err := cmp.Or(clean(report), w.same(want)); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			if round == 0 {
				w.filedStream(t, store.Limits{MaxMsgs: 50})
				w.apps[0].note()
			}
			s := w.e.shards[0]
			left = 1 + w.r.IntN(60)
			for crashed == nil {
				for range 40 {
					w.changeFlood(t, s.list[0].Messages)
				}
				shared += len(s.writer.sharing)
				s.list[0].want = w.r.IntN(3) == 0
				s.enqueue(&s.list[0].asset)
				must(t, w.settle())
			}
			disk = crashed
		}
		if shared == 0 {
			t.Error("no chunk was shared")
		}
	})
}

// changeFlood appends a message, and sometimes removes it again.
func (w *sim) changeFlood(t *testing.T, messages *store.Messages) {
	m := store.Message{Time: w.now, Subject: []byte{'a' + byte(w.r.IntN(6))}, Payload: make([]byte, 50+w.r.IntN(850))}
	seeds.Bytes{R: w.r}.Read(m.Payload)
	seq, err := messages.Append(&m)
	must(t, err)
	w.apps[0].note()
	switch w.r.IntN(40) {
	case 0:
		must(t, messages.Erase(seq))
	case 1:
		must(t, messages.Remove(seq))
	case 2:
		must(t, messages.Truncate(seq-1))
	default:
		return
	}
	w.apps[0].note()
}

var saveShared = flag.Bool("save-shared", false, "write testdata/shared.zip; never after its release")

// The log of this directory has references to shared chunks that are in no checkpoint.
func TestSavedDirectoryWithSharedChunks(t *testing.T) {
	const name, messages = "testdata/shared.zip", 50
	if *saveShared {
		disk := simfs.NewMem()
		w := roomy(t, disk, 1<<30)
		w.flood(t, w.filedStream(t, store.Limits{}), messages)
		must(t, w.settle())
		pack(t, name, contents(t, disk.Crash(w.r, simfs.CrashOptions{}), "."))
	}
	checkFlood(t, unpack(t, name, "."), messages)
}

// The memory of a flood is reused as soon as it is on disk. Messages that were read before that, even from an open chunk, stay intact.
func TestFloodIsReadBeforeItIsWritten(t *testing.T) {
	disk := simfs.NewMem()
	w := roomy(t, disk, 1<<30)
	st := w.filedStream(t, store.Limits{})
	var read []store.Message
	runs := int32(0)
	for range 4 {
		for i := range 12 {
			w.flood(t, st, i+1)
			runs = max(runs, w.e.room.runs.Load())
			var m store.Message
			_, last := st.Messages.Bounds()
			must(t, st.Messages.Load(last-store.Seq(i%3*i/2), &m))
			read = append(read, m)
		}
		must(t, w.settle())
	}
	if left := w.e.room.runs.Load(); runs == 0 || left != 0 {
		t.Errorf("the flood has used %d runs, and keeps %d", runs, left)
	}
	for _, m := range read {
		if !bytes.Equal(m.Payload, middlePayload(m.Seq)) {
			t.Fatalf("message %d has changed", m.Seq)
		}
	}
	_, last := st.Messages.Bounds()
	checkFlood(t, disk.Crash(w.r, simfs.CrashOptions{}), last)
}
