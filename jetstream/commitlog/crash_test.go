package commitlog

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// life is one generated script with crashes.
type life struct {
	seed     uint64
	options  Options
	openings int
	acts     int
	sector   int
	device   int64                 // the sector that the disk reports
	skip     func(simfs.Call) bool // syncs that a mutant leaves out
}

func lives(t testing.TB) []life {
	seed := seeds.Of(t, 3)
	always, interval := smallOptions(), smallOptions()
	interval.SyncInterval = time.Second
	all := []life{
		{seed: seed, options: always, openings: 3, acts: 90},
		{seed: seed + 1, options: interval, openings: 3, acts: 90, sector: 4096},
		{seed: seed + 3, options: always, openings: 2, acts: 90, device: 512},
		{seed: seed + 2, options: interval, openings: 4, acts: 40},
	}
	if testing.Short() || raced {
		all = all[:3]
		for i := range all {
			all[i].openings, all[i].acts = 2, 60
		}
	}
	return all
}

func (l life) disk() *simfs.Mem {
	mem := simfs.NewMem()
	mem.SetSector(l.device)
	return mem
}

// calls runs the script to its end and returns how many calls it makes.
func (l life) calls() (int64, error) {
	fsys := simfs.NewFaulty(l.disk(), nil)
	err := newWorld(fsys, l.options, l.seed).script(l.openings, l.acts)
	return fsys.Calls(), err
}

// killed is a survive that cuts no power: the process ends, all it wrote stays
// visible, and what was not synced is lost only by a later power cut.
const killed = -1

// crashes runs the script and cuts the power, for a copy of the disk, inside each call
// and at the end. It checks what the log is then and that it still works.
func (l life) crashes(survive float64) (failed error) {
	mem := l.disk()
	var w *world
	cut := func(n int64) error {
		if failed != nil {
			return nil
		}
		random := rand.New(rand.NewPCG(l.seed, uint64(n)))
		after := mem.Clone() // its locks are gone
		if survive != killed {
			after = after.Crash(random, simfs.CrashOptions{Survive: survive, Sector: l.sector})
		}
		if n%3 == 0 { // the directory goes on with either size
			after.SetSector(512)
		}
		if err := w.fork(random).goOn(after, n%2 == 0, l.skip); err != nil {
			failed = fmt.Errorf("crash at call %d of seed %d, %.0f %% survive: %w", n, l.seed, survive*100, err)
		}
		return nil
	}
	fsys := simfs.NewFaulty(mem, func(c simfs.Call) simfs.Fault {
		skip := l.skip != nil && c.Op.Syncs() && l.skip(c)
		return simfs.Fault{Skip: skip, Crash: true, After: func() error { return cut(c.Number) }}
	})
	w = newWorld(fsys, l.options, l.seed)
	if err := w.script(l.openings, l.acts); err != nil {
		return errors.Join(failed, fmt.Errorf("without a crash: %w", err))
	}
	cut(fsys.Calls() + 1)
	return failed
}

// goOn opens the log on what a crash left, uses it, and after a power cut that
// leaves only what was synced opens it once more. skip is as in life.
func (w *world) goOn(disk *simfs.Mem, clean bool, skip func(simfs.Call) bool) error {
	w.fs = simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		return simfs.Fault{Skip: skip != nil && c.Op.Syncs() && skip(c)}
	})
	if err := w.open(); err != nil {
		return fmt.Errorf("after the crash: %w", err)
	}
	for range 20 {
		if err := w.act(); err != nil {
			return fmt.Errorf("going on: %w", err)
		}
	}
	if err := w.checkFileSizes(); err != nil {
		return err
	}
	if clean {
		if err := w.finish(true); err != nil {
			return err
		}
	}
	w.fs = disk.Crash(w.random, simfs.CrashOptions{})
	if err := w.open(); err != nil {
		return fmt.Errorf("after the second crash: %w", err)
	}
	return w.finish(true)
}

// TestCrashAtEveryCall cuts the power inside every call of the file system.
func TestCrashAtEveryCall(t *testing.T) {
	for _, l := range lives(t) {
		for _, survive := range []float64{0, 0.5, 1, killed} {
			must(t, l.crashes(survive))
		}
	}
}

// TestFaultAtEveryCall fails every call once: the log may go on or stop, but what
// it said is committed must be there after a crash.
func TestFaultAtEveryCall(t *testing.T) {
	for _, l := range lives(t) {
		total, err := l.calls()
		must(t, err)
		for _, fault := range []simfs.Fault{
			{Err: syscall.EIO}, {Err: syscall.ENOSPC}, {Err: syscall.EIO, Short: vfs.BlockSize},
		} {
			for n := int64(1); n <= total; n++ {
				if err := l.fault(n, fault); err != nil {
					t.Fatalf("fault %+v at call %d of seed %d: %v", fault, n, l.seed, err)
				}
			}
		}
	}
}

func (l life) fault(n int64, fault simfs.Fault) error {
	mem := l.disk()
	fsys := simfs.NewFaulty(mem, func(c simfs.Call) simfs.Fault {
		if c.Number == n {
			return fault
		}
		return simfs.Fault{}
	})
	w := newWorld(fsys, l.options, l.seed)
	err := w.script(l.openings, l.acts)
	if err != nil && !errors.Is(err, fault.Err) {
		return fmt.Errorf("another error came out: %w", err)
	}
	random := rand.New(rand.NewPCG(l.seed, uint64(n)))
	survive := []float64{0, 0.5}[n%2]
	return w.goOn(mem.Crash(random, simfs.CrashOptions{Survive: survive, Sector: l.sector}), true, nil)
}

// evidenceScenario has a log set a damaged segment aside. Wherever the power is cut after
// that, the file is there.
func evidenceScenario(t *testing.T, skip func(simfs.Call) bool) error {
	x := newExhibit(t, 5, 8, true)
	name := x.fileOf(t, x.batches[0].from)
	must(t, x.disk.FlipBit(name, 8*(x.batches[0].from.Offset()+recordHead-1)))
	damaged, err := vfs.ReadFile(x.disk, name, 1<<20)
	must(t, err)
	log, _, err := openCorrupt(simfs.NewFaulty(x.disk, func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs() && skip(c)} }), x.options)
	if err != nil {
		return err
	}
	w := log.NewWriter(nil)
	for _, id := range log.Unclaimed() {
		w.Owner(id).Need(log.Committed())
	}
	log.DamageNoted()
	for log.Step() || log.Prepare() {
	}
	disk := x.disk.Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{})
	kept, err := disk.List(path.Join(testDir, quarantineDir))
	if err != nil || len(kept) != 1 {
		return fmt.Errorf("evidence: %v, %v", kept, err)
	}
	content, err := vfs.ReadFile(disk, path.Join(testDir, quarantineDir, kept[0].Name), 1<<20)
	if err == nil && !bytes.Equal(content[segmentHead:], damaged[segmentHead:]) {
		err = errors.New("the evidence is another")
	}
	return err
}

// TestEverySyncIsNeeded takes each sync of the code away in turn: the crash test
// must notice.
func TestEverySyncIsNeeded(t *testing.T) {
	if testing.Short() || raced {
		t.Skip("runs the crash test once per sync")
	}
	sites := map[string]bool{}
	note := func(c simfs.Call) bool {
		sites[siteOf(c)] = true
		return false
	}
	for _, l := range lives(t) {
		fsys := simfs.NewFaulty(l.disk(), func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs() && note(c)} })
		must(t, newWorld(fsys, l.options, l.seed).script(l.openings, l.acts))
	}
	must(t, evidenceScenario(t, note))
	must(t, forgetScenario(t, note))
	seeds.CheckSyncs(t, sites, "d.Sync()", "l.async.") // what records refer to: package engine; submitted writes: package aio
	for _, site := range slices.Sorted(maps.Keys(sites)) {
		if found := findMutant(t, site); found == nil {
			t.Errorf("without the sync at %s nothing fails", site)
		} else {
			t.Logf("%s: %v", site, found)
		}
	}
}

// siteOf tells syncs apart by line and by what is synced: one function writes
// both headers and metadata.
func siteOf(c simfs.Call) string {
	what := "directory"
	if c.Op != simfs.OpSyncDir {
		what = strings.TrimRight(path.Base(c.Name), "0123456789-.lognew")
	}
	return fmt.Sprintf("%s:%s of %s", c.Site(), c.Op, what)
}

// findMutant runs crash tests without the sync at site until one fails.
func findMutant(t *testing.T, site string) error {
	for _, scenario := range []func(*testing.T, func(simfs.Call) bool) error{evidenceScenario, forgetScenario} {
		if err := scenario(t, func(c simfs.Call) bool { return siteOf(c) == site }); err != nil {
			return err
		}
	}
	for _, l := range lives(t) {
		l.skip = func(c simfs.Call) bool { return siteOf(c) == site }
		for _, survive := range []float64{killed, 0, 0.5} {
			if err := l.crashes(survive); err != nil {
				return err
			}
		}
		if err := l.crashesTwice(); err != nil {
			return err
		}
	}
	return nil
}
