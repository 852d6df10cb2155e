package commitlog

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// holders are the files of the log that contain something.
func holders(t *testing.T, fsys vfs.FS, what []byte) (names []string) {
	t.Helper()
	entries, err := fsys.List(testDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	must(t, err)
	for _, e := range entries {
		if e.Dir {
			continue
		}
		b, err := vfs.ReadFile(fsys, path.Join(testDir, e.Name), 1<<30)
		must(t, err)
		if bytes.Contains(b, what) {
			names = append(names, e.Name)
		}
	}
	return names
}

// erasing returns functions that append a record of one owner, and that do all there is to
// do, with the checkpoints that the log asks for.
func (w *world) erasing(t *testing.T) (put func([]byte), work func()) {
	o := &modelOwner{id: 1, handle: w.writer.Owner(1)}
	w.owners[1] = o
	put = func(data []byte) {
		var b Batch
		b.Add(o.handle, 1, data)
		_, err := w.submit(&b, []*modelRecord{{owner: 1, kind: 1, data: data}})
		must(t, err)
	}
	work = func() {
		for w.log.Step() || w.log.Prepare() {
			if _, asked := w.asked[1]; asked {
				delete(w.asked, 1)
				o.need = w.log.Committed()
				o.handle.Need(o.need)
			}
		}
	}
	return put, work
}

// forgetScenario has a log forget something. A power cut afterwards does not bring it
// back.
func forgetScenario(t *testing.T, skip func(simfs.Call) bool) error {
	disk, secret := simfs.NewMem(), []byte("SECRET-4711-SECRET")
	skipping := simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs() && skip(c)} })
	w := newWorld(skipping, smallOptions(), 1)
	if err := w.open(); err != nil {
		return err
	}
	put, work := w.erasing(t)
	put(secret)
	work()
	w.log.Forget()
	work()
	if names := holders(t, disk.Crash(w.random, simfs.CrashOptions{}), secret); len(names) > 0 {
		return fmt.Errorf("it is in %v again", names)
	}
	return nil
}

// Wherever the log is when something is erased, after Forget and the checkpoints that it
// asks for no file holds a record of before: not the segments that were needed, nor those
// that were free or ready, which may have been used before. A restart does not stop that.
func TestForget(t *testing.T) {
	secret := []byte("SECRET-4711-SECRET")
	for filled := range 14 {
		disk, options := simfs.NewMem(), smallOptions()
		options.SettleAfter = -1
		w := newWorld(disk, options, 1)
		must(t, w.open())
		put, work := w.erasing(t)
		put(secret)
		work()
		for range filled {
			put(make([]byte, 9<<10))
			work()
		}
		if filled == 0 && len(holders(t, disk, secret)) != 1 {
			t.Fatal("the record is not in the log")
		}
		w.log.Forget()
		if filled%3 == 1 { // the process ends before anything is done
			must(t, w.log.Close())
		} else if filled%3 == 2 {
			for range filled {
				w.log.Prepare()
			}
			w.synced = w.log.Committed()
			disk = disk.Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{})
			w.fs = disk
		}
		if filled%3 > 0 {
			must(t, w.open())
			if filled%3 == 2 {
				w.log.Forget() // its owner has the erasure in the log, or forgot it after this
			}
		}
		work()
		if names := holders(t, disk, secret); len(names) > 0 || w.log.Forgetting() {
			t.Errorf("%d records later: found in %v, forgetting %v", filled, names, w.log.Forgetting())
		}
		put([]byte("more"))
		work()
		must(t, w.log.Close())
		must(t, w.open())
		if w.log.Forgetting() {
			t.Error("a restart forgets again")
		}
	}
}
