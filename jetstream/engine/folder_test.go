package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/store"
)

// A new stream costs one sync. After a power cut before it has a folder, it is there with its
// limits, first sequence, messages and consumer, also if the key has changed.
func TestNewStreamCostsOneSync(t *testing.T) {
	disk, syncs := simfs.NewMem(), 0
	w := newSim(1)
	w.options.Shards, w.options.Keys, w.stream = 1, nil, StreamOptions{}
	w.options.Log.SegmentBytesMin, w.options.Log.SegmentBytesMax = 1<<20, 1<<20
	w.options.Log.PressureBytes, w.options.Log.LiveBytesMax = 8<<20, 32<<20
	_, err := w.open(simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		if c.Op.Syncs() {
			syncs++
		}
		return simfs.Fault{}
	}))
	must(t, err)
	s := w.e.shards[0]
	var st *StreamAsset
	create := func() {
		o := StreamOptions{Options: store.Options{Limits: store.Limits{MaxMsgs: 3}, FirstSeq: 100}}
		s.CreateStream([]byte("s"), o, func(made *StreamAsset, err error) { must(t, err); st = made })
		must(t, w.settle())
	}
	create() // the first change of the catalog is saved at once
	syncs = 0
	for range 20 {
		create()
	}
	if syncs != 20 {
		t.Errorf("%d syncs for 20 streams", syncs)
	}
	fill(t, w, st, 5)
	_, err = s.CreateConsumer(st, []byte("c"))
	must(t, err)
	must(t, w.settle())
	want, err := s.dump()
	must(t, err)
	for _, keys := range [][]store.Key{nil, {store.DeriveKey(store.AES, "new", "x", "")}} {
		w.options.Keys, w.stream.Keys = keys, keys
		crashed := disk.Clone()
		for _, idle := range []time.Duration{0, 0, 5 * time.Second, 0} {
			crashed = crashed.Crash(w.r, simfs.CrashOptions{})
			report, err := w.open(crashed)
			must(t, err)
			must(t, clean(report))
			if got, err := w.e.shards[0].dump(); err != nil || got != want || len(report.Quarantined) > 0 {
				t.Fatalf("%s, %v, %+v", difference(want, got), err, report)
			}
			must(t, w.pass(idle))
		}
	}
}

// killedFolderScenario kills the process in each call while it makes the folder of a stream. The
// next process sees names that are not on disk, saves the catalog and loses power.
func killedFolderScenario(skip func(simfs.Call) bool) error {
	for n, last := int64(1), false; !last; n++ {
		w, disk := newSim(1), simfs.NewMem()
		w.options.Shards = 1
		var killed *simfs.Mem
		from := int64(-1)
		fsys := simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
			if from >= 0 && c.Number == from+n {
				killed = disk.Clone()
			}
			return simfs.Fault{}
		})
		if _, err := w.open(fsys); err != nil {
			return err
		}
		w.e.shards[0].CreateStream([]byte("s"), w.stream, func(*StreamAsset, error) {})
		w.e.shards[0].flush()
		w.e.log.Step()
		from = fsys.Calls()
		if err := w.settle(); err != nil {
			return err
		}
		if last = killed == nil; last {
			killed = disk.Clone()
		}
		skipping := simfs.NewFaulty(killed, func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs() && skip(c)} })
		if _, err := w.open(skipping); err != nil {
			return err
		}
		if err := w.settle(); err != nil {
			return err
		}
		report, err := w.open(killed.Crash(rand.New(rand.NewPCG(3, uint64(n))), simfs.CrashOptions{}))
		if err != nil || report.Streams != 1 {
			return fmt.Errorf("killed at call %d: %+v, %v", n, report, err)
		}
	}
	return nil
}

func TestKilledWhileMakingFolder(t *testing.T) {
	must(t, killedFolderScenario(func(simfs.Call) bool { return false }))
}

// A folder that could not be made durable is removed again. A power cut may keep any part of that removal.
func TestPowerCutAfterAFailedFolder(t *testing.T) {
	w, disk, failing := newSim(1), simfs.NewMem(), false
	w.options.Shards = 1
	_, err := w.open(simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		if failing && c.Op.Syncs() && c.Name == streamsDir {
			return simfs.Fault{Err: syscall.EIO}
		}
		return simfs.Fault{}
	}))
	must(t, err)
	failing = true
	w.e.shards[0].CreateStream([]byte("s"), w.stream, func(*StreamAsset, error) {})
	if err := errors.Join(w.settle(), w.e.shards[0].Err()); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the folder has not failed: %v", err)
	}
	for seed := range uint64(300) {
		crashed := disk.Clone()
		for start := range 2 { // the first start makes the folder
			crashed = crashed.Crash(rand.New(rand.NewPCG(seed, 3)), simfs.CrashOptions{Survive: 0.5})
			w = newSim(1)
			report, err := w.open(crashed)
			if err != nil || report.Streams != 1 {
				t.Fatalf("seed %d, start %d: %+v, %v", seed, start, report, err)
			}
			must(t, w.settle())
		}
	}
}

// Under a load, folders take a small part of the disk's time, unless the log needs the catalog.
func TestFoldersYieldToALoad(t *testing.T) {
	w := newSim(1)
	w.options.Shards, w.options.Keys, w.stream = 1, nil, StreamOptions{}
	w.options.Log.SegmentBytesMin, w.options.Log.SegmentBytesMax = 1<<20, 1<<20
	w.options.Log.PressureBytes, w.options.Log.LiveBytesMax = 8<<20, 32<<20
	_, err := w.open(simfs.NewMem())
	must(t, err)
	s := w.e.shards[0]
	var streams []*StreamAsset
	for range 50 {
		s.CreateStream([]byte("s"), w.stream, func(st *StreamAsset, err error) { must(t, err); streams = append(streams, st) })
		must(t, w.settle())
	}
	s.app = quiet{player: w.apps[0]}
	load := func(d time.Duration) {
		for range d / (10 * time.Millisecond) {
			_, err := streams[0].Messages.Append(&store.Message{Time: w.now, Subject: []byte("a")})
			must(t, err)
			s.Step(w.now)
			for w.e.turn() { // the shard hears of each job in its next step
			}
			w.now += int64(10 * time.Millisecond)
		}
	}
	load(time.Duration(saveEvery) + time.Second)
	if left := len(s.folders.list); left < 40 || left == 49 {
		t.Errorf("%d of 49 folders are left after a second", left)
	}
	s.asked(ask{owner: catalogOwner})
	load(2 * time.Second)
	if left := len(s.folders.list); left > 0 {
		t.Errorf("%d folders are left although the log waits", left)
	}
}
