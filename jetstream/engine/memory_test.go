package engine

import (
	"fmt"
	"runtime"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
)

// heap is what the program holds, in bytes.
func heap() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc + m.StackInuse
}

// An idle stream and an idle consumer that have worked before are cheap to hold.
func TestIdleMemory(t *testing.T) {
	const streams, consumers, streamMax, consumerMax = 100, 500, 8 << 10, 3 << 10
	fsys, err := vfs.OpenDisk(t.TempDir(), vfs.DiskOptions{})
	must(t, err)
	e, _, err := Open(fsys, Options{Workers: 4, ScrubRate: -1})
	must(t, err)
	defer e.Close()
	s, now := e.shards[0], int64(1e18)
	work := func(seconds int) {
		for range seconds {
			now += 1e9
			s.Step(now)
			for e.turn() {
				s.Step(now)
			}
		}
	}
	work(5)
	before := heap()
	for range streams {
		s.CreateStream([]byte("a stream's configuration"), StreamOptions{}, func(_ *StreamAsset, err error) { must(t, err) })
	}
	work(5)
	for _, st := range s.list {
		for range 20 {
			_, err := st.Messages.Append(&store.Message{Time: now, Subject: []byte("orders.new"), Payload: make([]byte, 100)})
			must(t, err)
		}
	}
	work(5)
	for _, st := range s.list {
		st.want = true
		s.enqueue(&st.asset)
	}
	work(40)
	with := heap()
	perStream := (with - min(with, before)) / streams
	for range consumers {
		_, err := s.CreateConsumer(s.list[0], []byte("a consumer's configuration"))
		must(t, err)
	}
	work(2)
	seq := store.Seq(0)
	for range 3 {
		for _, c := range s.consumers {
			for seq = range 10 {
				c.State.Put(store.PendingMessage{Stream: seq, Delivery: 1, Time: now, Deliveries: 1})
			}
			for seq = range 10 {
				c.State.Settle(seq)
			}
			must(t, c.State.Commit())
		}
		work(5)
	}
	work(40)
	after := heap()
	perConsumer := (after - min(after, with)) / consumers
	t.Logf("an idle stream holds %d bytes, an idle consumer %d", perStream, perConsumer)
	if perStream > streamMax || perConsumer > consumerMax {
		t.Errorf("more than %d and %d", streamMax, consumerMax)
	}
}

// An idle key-value bucket keeps its columns for a minute, while their budget has room. Other streams free them.
func TestIdleBucketKeepsColumns(t *testing.T) {
	fsys, err := vfs.OpenDisk(t.TempDir(), vfs.DiskOptions{})
	must(t, err)
	memory := int64(1 << 30)
	e, _, err := Open(fsys, Options{Shards: 1, ScrubRate: -1, Memory: func() int64 { return memory }})
	must(t, err)
	defer e.Close()
	s, now := e.shards[0], int64(1e18)
	work := func(seconds int) {
		for range seconds {
			now += 1e9
			for s.Step(now); e.turn(); {
				s.Step(now)
			}
		}
	}
	filled := func(history int64) (st *StreamAsset) {
		options := StreamOptions{Options: store.Options{Limits: store.Limits{MaxMsgsPerSubject: history}}}
		s.CreateStream([]byte("{}"), options, func(created *StreamAsset, err error) { must(t, err); st = created })
		work(2)
		for key := range 10_000 {
			_, err := st.Messages.Append(&store.Message{Time: now, Subject: fmt.Append(nil, "key.", key), Payload: make([]byte, 2000)})
			must(t, err)
		}
		return st
	}
	bucket, other := filled(1), filled(0)
	work(40)
	columns := bucket.Messages.Footprint().Columns
	if kept := other.Messages.Footprint().Columns; columns == 0 || kept != 0 {
		t.Fatalf("the bucket has %d bytes of columns and the other stream %d", columns, kept)
	}
	work(50)
	if kept := bucket.Messages.Footprint().Columns; kept != 0 {
		t.Errorf("the bucket keeps %d bytes of columns after 90 s", kept)
	}
	bucket = filled(1)
	memory = int64(columns) * 16 // the divisor of memory.BlockIndexes
	work(40)
	if kept := bucket.Messages.Footprint().Columns; kept > columns/2 {
		t.Errorf("the bucket keeps %d bytes of columns with a budget of %d", kept, columns)
	}
}

// A stream that has become idle does not keep its last messages in memory until the next checkpoint.
func TestIdleStreamWritesItsChunks(t *testing.T) {
	e, _, err := Open(simfs.NewMem(), Options{Shards: 1, ScrubRate: -1})
	must(t, err)
	defer e.Close()
	s, now := e.shards[0], int64(1e18)
	work := func(seconds int) {
		for range seconds {
			now += 1e9
			for s.Step(now); e.turn(); {
				s.Step(now)
			}
		}
	}
	var st *StreamAsset
	s.CreateStream([]byte("{}"), StreamOptions{}, func(created *StreamAsset, err error) { must(t, err); st = created })
	work(2)
	const messages, size = 200, 1000
	for range messages {
		_, err := st.Messages.Append(&store.Message{Time: now, Subject: []byte("orders.new"), Payload: make([]byte, size)})
		must(t, err)
	}
	work(5)
	if recent := st.Messages.Footprint().Recent; recent < messages*size {
		t.Fatalf("after a short pause, the stream has only %d bytes in memory", recent)
	}
	work(30)
	if recent := st.Messages.Footprint().Recent; recent != 0 {
		t.Errorf("the idle stream keeps %d bytes of messages", recent)
	}
}

// The fixed limits of many shards fit into the memory together. Few shards keep theirs.
func TestLimitsOfManyShards(t *testing.T) {
	f := func(shards int, memory, want int64) {
		t.Helper()
		e, _, err := Open(simfs.NewMem(), Options{Shards: shards, Memory: func() int64 { return memory }})
		if err != nil {
			t.Fatal(err)
		}
		e.Start(nil)
		defer e.Close()
		if got := e.Shards()[shards-1].Limit(queuedBytes); got != want {
			t.Errorf("%d shards in %d MiB: each may queue %d bytes, want %d", shards, memory>>20, got, want)
		}
	}
	f(4, 64<<20, queuedBytes)
	f(8, 1<<30, queuedBytes)
	f(64, 256<<20, 2<<20)
}
