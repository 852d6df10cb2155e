package engine

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
)

// run plays a seed on a file system and returns the first error.
func (w *sim) run(fsys vfs.FS) error {
	if _, err := w.open(fsys); err != nil {
		return err
	}
	if err := w.play(25); err != nil {
		return err
	}
	if w.r.IntN(2) == 0 {
		return w.e.Close()
	}
	return nil
}

// crashEverywhere plays a seed and cuts the power, for a copy of the disk, in each call of
// the file system that changes something. It returns the first thing that went wrong.
func crashEverywhere(seed uint64, survive float64, skip func(simfs.Call) bool) error {
	w, disk, crashes, failed := newSim(seed), simfs.NewMem(), 0, error(nil)
	next := int64(1)
	err := w.run(simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		fault := simfs.Fault{Skip: skip != nil && c.Op.Syncs() && skip(c)}
		if failed == nil && c.Number >= next && c.Op.Changes() {
			next = c.Number + stride
			crashes++
			fault.Crash = true
			fault.After = func() error {
				r := rand.New(rand.NewPCG(seed, uint64(c.Number)))
				if err := w.fork(r).verify(disk.Clone().Crash(r, simfs.CrashOptions{Survive: survive}), r); err != nil {
					failed = fmt.Errorf("seed %d, crash at call %d, %v survives: %w", seed, c.Number, survive, err)
				}
				return nil
			}
		}
		return fault
	}))
	if failed == nil && err == nil && crashes < 60/stride {
		err = fmt.Errorf("seed %d made only %d calls", seed, crashes)
	}
	return errors.Join(failed, err)
}

// After a crash at any call, what was told to be durable is there (I1), and
// nothing but what had been changed, in order.
func TestCrashAtEveryCall(t *testing.T) {
	seeds.Each(t, seeds.Count[uint64](1, 3), func(t *testing.T, seed uint64) {
		for _, survive := range []float64{0, 0.5, 1} {
			if err := crashEverywhere(seed, survive, nil); err != nil {
				t.Error(err)
			}
		}
	})
}

// A fault at any call is an error, never a lie: what was told to be durable is
// there afterwards. Without -whole, every third call fails.
func TestFaultAtEveryCall(t *testing.T) {
	step := int64(max(3, stride))
	if seeds.Whole() {
		step = 1
	}
	seeds.Each(t, 2, func(t *testing.T, seed uint64) {
		doubts := 0
		for _, fault := range []error{syscall.EIO, syscall.ENOSPC} {
			for n := int64(1); ; n += step {
				w, disk, hit := newSim(seed), simfs.NewMem(), false
				r := rand.New(rand.NewPCG(seed, uint64(n)))
				w.run(simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
					// A full disk refuses only what changes something.
					if !hit && c.Number >= n && (fault != syscall.ENOSPC || c.Op.Changes()) {
						hit, n = true, c.Number
						return simfs.Fault{Err: fault, Short: c.Len / 2}
					}
					return simfs.Fault{}
				}))
				if !hit {
					break
				}
				if w.doubt != nil {
					doubts++
				}
				if err := w.verify(disk.Crash(r, simfs.CrashOptions{Survive: 0.5}), r); err != nil {
					t.Fatalf("seed %d, %v at call %d: %v", seed, fault, n, err)
				}
			}
		}
		t.Logf("%d faults stopped a store or the log", doubts)
	})
}

// Crashes at random times, clean stops and another number of shards, again and
// again on one disk.
func TestManyRestarts(t *testing.T) {
	seeds.Each(t, max(2, seeds.Count[uint64](3, 10)/stride), func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 13))
		w, disk := newSim(seed), simfs.NewMem()
		for round := range 15 {
			if _, err := w.open(disk); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			if err := w.play(1 + r.IntN(150)); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			if w.unread != nil {
				t.Fatalf("round %d: %v", round, w.unread)
			}
			clean := r.IntN(3) == 0
			if clean {
				if err := w.e.Close(); err != nil {
					t.Fatalf("round %d: %v", round, err)
				}
			}
			disk = disk.Crash(r, simfs.CrashOptions{Survive: float64(r.IntN(3)) / 2})
			want := w.want()
			report, err := w.open(disk)
			if err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			if len(report.Stores)+len(report.Broken)+len(report.Log.Damages) > 0 || clean && report.Replayed > 0 {
				t.Fatalf("round %d, clean %v: report %+v", round, clean, report)
			}
			if err := w.same(want); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			disk = disk.Crash(r, simfs.CrashOptions{Survive: float64(r.IntN(3)) / 2})
		}
	})
}

// A log that is full most of the time refuses, lets checkpoints make room and goes
// on (I5): everything gets durable in the end.
func TestFullLog(t *testing.T) {
	full := 0
	seeds.Each(t, max(2, seeds.Count[uint64](3, 10)/stride), func(t *testing.T, seed uint64) {
		w := newSim(seed)
		w.options.Log.QueueBytes = 8 << 10
		w.options.Log.SegmentBytesMin, w.options.Log.SegmentBytesMax = 32<<10, 32<<10
		w.options.Log.PressureBytes, w.options.Log.LiveBytesMax = 40<<10, 96<<10
		if _, err := w.open(simfs.NewMem()); err != nil {
			t.Fatal(err)
		}
		for range 600 {
			if err := w.play(1); err != nil {
				t.Fatal(err)
			}
			for _, s := range w.e.shards {
				if s.Full() {
					full++
				}
			}
		}
		if err := w.settle(); err != nil {
			t.Fatalf("%v: full %d times", err, full)
		}
		if err := w.e.Close(); err != nil {
			t.Fatal(err)
		}
	})
	if full == 0 {
		t.Error("the log was never full")
	}
}

// catalogScenario repairs a catalog of which one file is lost, writes it again and
// crashes anywhere: it must be readable.
func catalogScenario(skip func(simfs.Call) bool) error {
	for seed := uint64(1); seed <= 8; seed++ {
		for n := int64(1); ; n++ {
			disk, r := simfs.NewMem(), rand.New(rand.NewPCG(seed, uint64(n)))
			c := newCatalog()
			for id := firstID; id < firstID+40; id++ {
				c.put(&entry{id: id, meta: make([]byte, 100)})
			}
			content, err := c.encode(1, 0, &keyring{})
			if err != nil {
				return err
			}
			if err := vfs.WriteFile(disk, catalogNames[0], content); err != nil {
				return err
			}
			var crashed *simfs.Mem
			fsys := simfs.NewFaulty(disk, func(call simfs.Call) simfs.Fault {
				if crashed == nil && call.Number >= n && call.Op.Changes() {
					n = call.Number
					return simfs.Fault{Crash: true, After: func() error {
						crashed = disk.Crash(r, simfs.CrashOptions{Survive: 0.5})
						return vfs.ErrCrashed
					}}
				}
				return simfs.Fault{Skip: call.Op.Syncs() && skip(call)}
			})
			logf := func(string, ...any) {}
			if c, _, err = readCatalog(fsys, &keyring{}, logf); err == nil {
				content, _ = c.encode(2, 0, &keyring{})
				if writeCatalog(fsys, content, false) == nil {
					content, _ = c.encode(3, 0, &keyring{})
					writeCatalog(fsys, content, true)
				}
			}
			if crashed == nil {
				break
			}
			if _, found, err := readCatalog(crashed, &keyring{}, logf); err != nil || !found {
				return fmt.Errorf("seed %d, call %d: found %v, %w", seed, n, found, err)
			}
		}
	}
	return nil
}

// consumerScenario deletes a consumer whose files are there and crashes after that:
// they must not come back.
func consumerScenario(skip func(simfs.Call) bool) error {
	disk, w := simfs.NewMem(), newSim(1)
	w.options.Shards = 1
	fsys := simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs() && skip(c)} })
	if _, err := w.open(fsys); err != nil {
		return err
	}
	s := w.e.shards[0]
	var c *ConsumerAsset
	s.CreateStream(nil, w.stream, func(st *StreamAsset, err error) {
		if err == nil {
			c, err = s.CreateConsumer(st, nil)
		}
		w.apps[0].check(err)
	})
	if err := w.settle(); err != nil {
		return err
	}
	w.apps[0].check(c.State.Apply(&store.ConsumerChange{}))
	c.want = true
	s.enqueue(&c.asset)
	if err := w.settle(); err != nil {
		return err
	}
	files, err := disk.List(streamDir(c.stream.id) + "/" + consumersDir)
	if len(files) != 2 || err != nil {
		return fmt.Errorf("files %v, %w", files, err)
	}
	s.DeleteConsumer(c)
	if err := w.settle(); err != nil {
		return err
	}
	report, err := w.open(disk.Crash(w.r, simfs.CrashOptions{}))
	if err == nil && len(report.Quarantined) > 0 {
		err = fmt.Errorf("quarantined %v", report.Quarantined)
	}
	return err
}

// orphanScenario opens a directory with a stream and a consumer that the catalog does not
// know, and crashes anywhere, in the end after another stream was made: what was moved is
// where it was told to be, or still where it had been.
func orphanScenario(skip func(simfs.Call) bool) error {
	base, w := simfs.NewMem(), newSim(1)
	w.options.Shards = 1
	if _, err := w.open(base); err != nil {
		return err
	}
	w.e.shards[0].CreateStream(nil, w.stream, func(*StreamAsset, error) {})
	if err := w.settle(); err != nil {
		return err
	}
	known := w.e.shards[0].list[0].id
	orphans := []string{path.Join(streamDir(known+50), "messages"), path.Join(streamDir(known), consumersDir, consumerName(known+51)+".a")}
	base = base.Crash(w.r, simfs.CrashOptions{})
	for _, name := range orphans {
		err := errors.Join(base.MkdirAll(path.Dir(name)), vfs.WriteFile(base, name, []byte(name)), base.SyncDir(streamsDir))
		if err != nil {
			return err
		}
	}
	for n, last := int64(1), false; !last; n++ {
		disk, crashed := base.Clone(), (*simfs.Mem)(nil)
		r := rand.New(rand.NewPCG(2, uint64(n)))
		report, err := w.open(simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
			if c.Number >= n && crashed == nil && c.Op.Changes() {
				n = c.Number
				return simfs.Fault{Crash: true, After: func() error {
					crashed = disk.Crash(r, simfs.CrashOptions{Survive: float64(n%3) / 2})
					return vfs.ErrCrashed
				}}
			}
			return simfs.Fault{Skip: c.Op.Syncs() && skip(c)}
		}))
		if last = crashed == nil; last {
			if err != nil {
				return err
			}
			crashed = disk.Crash(r, simfs.CrashOptions{})
			for _, name := range report.Quarantined {
				if _, err := crashed.Stat(name); err != nil {
					return fmt.Errorf("it was told to be moved: %w", err)
				}
			}
		}
		for _, name := range orphans {
			_, here := crashed.Stat(name)
			_, there := crashed.Stat(path.Join(quarantineDir, strings.TrimPrefix(name, streamsDir+"/")))
			_, deep := crashed.Stat(path.Join(quarantineDir, name))
			if here != nil && there != nil && deep != nil {
				return fmt.Errorf("crash at call %d: %s is gone", n, name)
			}
		}
	}
	return nil
}

// Each sync that this package makes is needed: without it a crash loses something.
func TestMutants(t *testing.T) {
	if raced {
		t.Skip("runs crash tests without goroutines, once per sync")
	}
	play := func(skip func(simfs.Call) bool) error {
		for seed := uint64(1); seed <= 3; seed++ {
			if err := crashEverywhere(seed, 0, skip); err != nil {
				return err
			}
		}
		return nil
	}
	sites := map[string]bool{}
	note := func(c simfs.Call) bool {
		if site := c.Site(); own(site) {
			sites[site+" "+c.Op.String()] = true
		}
		return false
	}
	scenarios := []func(func(simfs.Call) bool) error{spareScenario, catalogScenario, consumerScenario, killedFolderScenario, orphanScenario, func(skip func(simfs.Call) bool) error {
		return tailScenario(t, skip)
	}, play}
	for _, scenario := range scenarios[:len(scenarios)-1] {
		if err := scenario(note); err != nil {
			t.Fatal(err)
		}
	}
	for seed := uint64(1); seed <= 3; seed++ {
		err := newSim(seed).run(simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
			return simfs.Fault{Skip: c.Op.Syncs() && note(c)}
		}))
		if err != nil {
			t.Fatal(err)
		}
	}
	seeds.CheckSyncs(t, sites, "log.Sync()")
	for _, site := range slices.Sorted(maps.Keys(sites)) {
		found := error(nil)
		for _, scenario := range scenarios {
			if found == nil {
				found = scenario(func(c simfs.Call) bool { return c.Site()+" "+c.Op.String() == site })
			}
		}
		if found == nil {
			t.Errorf("nothing fails without the sync at %s", site)
			continue
		}
		text, _, _ := strings.Cut(found.Error(), "\n")
		t.Logf("without %s: %s", site, text)
	}
}

// own tells whether a call is made by this package, or for the log by a store.
func own(site string) bool {
	for _, file := range []string{"engine.go", "opening.go", "catalog.go", "tail.go", "spill.go", "direct.go", "folder.go", "spare.go"} {
		if strings.HasPrefix(site, file) {
			return true
		}
	}
	return false
}
