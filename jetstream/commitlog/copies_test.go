package commitlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// A crash can leave one copy of the metadata or of a segment header torn, outdated or not yet synced. A second crash must
// not then destroy the other copy.
func TestTwoCrashesLeaveAValidCopy(t *testing.T) {
	for _, l := range lives(t) {
		must(t, l.crashesTwice())
	}
}

// crashesTwice crashes in each write of a copy, and again in each such write after the restart.
func (l life) crashesTwice() (failed error) {
	mem := l.disk()
	var first *world
	fsys := l.atCopyWrites(mem, &failed, func(c simfs.Call) error {
		random := rand.New(rand.NewPCG(l.seed, uint64(c.Number)))
		afterKill := mem.Clone()
		afterPowerCut := mem.Clone().Crash(random, simfs.CrashOptions{Survive: 0.5})
		return errors.Join(
			l.killsRepair(first.fork(random), afterPowerCut.Clone()),
			l.crashesAgain(first.fork(random), afterKill),
			l.crashesAgain(first.fork(random), afterPowerCut),
		)
	})
	first = newWorld(fsys, l.options, l.seed)
	err := first.script(l.openings, l.acts)
	return errors.Join(failed, err)
}

// killsRepair restarts on disk, and kills the process in each write of a first header. Whenever the next start writes the second
// header of that file, the first one must be valid on disk.
func (l life) killsRepair(w *world, disk *simfs.Mem) (failed error) {
	w.fs = l.atCopyWrites(disk, &failed, func(repair simfs.Call) (err error) {
		if repair.Off != 0 || !strings.HasSuffix(repair.Name, segmentSuffix) {
			return nil
		}
		afterKill := disk.Clone()
		next := w.fork(w.random)
		next.fs = l.atCopyWrites(afterKill, &err, func(c simfs.Call) error {
			if c.Name != repair.Name || c.Off == 0 {
				return nil
			}
			return checkFirstHeader(afterKill.Clone().Crash(w.random, simfs.CrashOptions{}), c.Name)
		})
		opened := next.open()
		return errors.Join(err, opened)
	})
	err := w.open()
	return errors.Join(failed, err)
}

func checkFirstHeader(disk *simfs.Mem, name string) error {
	file, err := disk.Open(name, vfs.Write)
	if err != nil {
		return err
	}
	defer file.Close()
	block := make([]byte, vfs.BlockSize)
	if _, err := file.ReadAt(block, 0); err != nil {
		return err
	}
	if _, ok := segmentHeadOf(block, 0); !ok {
		return errors.New("the first header is not valid on disk")
	}
	return nil
}

// After a failed sync, a restart reads a copy from the page cache that the disk may have only in part.
func TestFailedSyncAndCrashLeaveAValidCopy(t *testing.T) {
	for _, l := range lives(t) {
		must(t, l.failsAndCrashes())
	}
}

// failsAndCrashes fails the sync of each write of a copy, and crashes in each such write after the restart.
func (l life) failsAndCrashes() (failed error) {
	mem := l.disk()
	var first *world
	fsys := l.atCopyWrites(mem, &failed, func(c simfs.Call) error {
		disk := mem.Clone()
		name := strings.TrimSuffix(c.Name, freshSuffix) // an open file keeps the name that it was created with
		if err := failSync(disk, name); err != nil {
			return err
		}
		return l.crashesAgain(first.fork(rand.New(rand.NewPCG(l.seed, uint64(c.Number)))), disk)
	})
	first = newWorld(fsys, l.options, l.seed)
	err := first.script(l.openings, l.acts)
	return errors.Join(failed, err)
}

// failSync lets a sync of a file fail, so that no later sync makes its pending writes durable.
func failSync(disk *simfs.Mem, name string) error {
	file, err := simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		if c.Op.Syncs() {
			return simfs.Fault{Err: syscall.EIO}
		}
		return simfs.Fault{}
	}).Open(name, vfs.Write)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := file.SyncData(); !errors.Is(err, syscall.EIO) {
		return fmt.Errorf("the sync of %s returned %v, want EIO", name, err)
	}
	return nil
}

// crashesAgain restarts on disk, and cuts the power in each write of a copy.
func (l life) crashesAgain(w *world, disk *simfs.Mem) (failed error) {
	w.fs = l.atCopyWrites(disk, &failed, func(c simfs.Call) error {
		random := rand.New(rand.NewPCG(w.random.Uint64(), uint64(c.Number)))
		last := w.fork(random)
		last.fs = disk.Clone().Crash(random, simfs.CrashOptions{Survive: 0.5})
		if err := last.open(); err != nil {
			return err
		}
		if last.report.MetadataLost {
			return errors.New("the metadata are lost")
		}
		return last.finish(true)
	})
	err := w.open()
	for acts := 0; acts < 40 && err == nil; acts++ {
		err = w.act()
	}
	return errors.Join(failed, err)
}

// atCopyWrites returns disk with a hook that calls crash between each write of a copy and its sync. It sets failed to the first error.
func (l life) atCopyWrites(disk *simfs.Mem, failed *error, crash func(simfs.Call) error) vfs.FS {
	return simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		fault := simfs.Fault{Skip: l.skip != nil && c.Op.Syncs() && l.skip(c)}
		if *failed != nil || c.Op != simfs.OpWriteSync || c.Off >= segmentHead {
			return fault
		}
		fault.Crash = true
		fault.After = func() error {
			if err := crash(c); err != nil {
				*failed = fmt.Errorf("seed %d, crash in %s at offset %d (call %d): %w", l.seed, c.Name, c.Off, c.Number, err)
			}
			return nil
		}
		return fault
	})
}
