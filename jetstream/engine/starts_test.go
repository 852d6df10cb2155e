package engine

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
)

// badDisk is a file system whose syncs fail from some moment on until it is good again.
// Data of a failed sync stays readable until a power cut, and never becomes durable.
type badDisk struct {
	bad   bool
	match string // the first sync that fails is of such a name, or of such a directory if it ends with /
	after int    // and the so manyth of them
	hits  int
}

func (b *badDisk) hook(c simfs.Call) simfs.Fault {
	if !c.Op.Syncs() {
		return simfs.Fault{}
	}
	name := c.Name
	if c.Op == simfs.OpSyncDir {
		name += "/"
	}
	hit := strings.Contains(name, b.match)
	if strings.HasSuffix(b.match, "/") {
		hit = strings.HasSuffix(name, b.match)
	}
	if !b.bad && b.after > 0 && hit {
		b.after--
		b.bad = b.after == 0
	}
	if b.bad {
		b.hits++
		return simfs.Fault{Err: syscall.EIO}
	}
	return simfs.Fault{}
}

// A disk stops to sync in the middle of the work. The server is started several times
// while it does, then once with the disk good again, works, and loses power: everything
// that was ever told to be durable is there. It makes no difference which file was hit.
func TestBadStarts(t *testing.T) {
	places := []string{"catalog", "state.a", "state.b", "messages/", "consumers/", "consumers/0", ".blk", "log/seg", "log/meta", "streams/"}
	hits := map[string]int{}
	seeds.Each(t, seeds.Count[uint64](10, 45), func(t *testing.T, seed uint64) { // fewer seeds miss a place
		place := places[int(seed)%len(places)]
		if err := badStarts(seed, place, hits); err != nil {
			t.Errorf("seed %d, first %s: %v", seed, place, err)
		}
	})
	for _, place := range places {
		if hits[place] == 0 && len(hits) > 1 && !testing.Short() { // a single seed has one place
			t.Errorf("no sync of %s failed", place)
		}
	}
}

func badStarts(seed uint64, place string, hits map[string]int) error {
	w, disk, bad := newSim(seed), simfs.NewMem(), &badDisk{match: place}
	r := rand.New(rand.NewPCG(seed, 21))
	w.options.Log.SyncInterval = 0
	open := func() error {
		_, err := w.open(simfs.NewFaulty(disk, bad.hook))
		return err
	}
	if err := open(); err != nil {
		return err
	}
	if err := w.play(20 + r.IntN(60)); err != nil {
		return err
	}
	for round := range 3 {
		bad.after = 1 + r.IntN(4)
		w.play(60) // until something fails
		if w.doubt == nil && w.e.log.Err() == nil {
			bad.bad = true
		}
		if r.IntN(3) == 0 {
			w.e.Close()
		}
		want := w.want()
		for range r.IntN(4) { // a supervisor starts it again and again
			w.doubt = nil
			disk = disk.Clone()
			if err := open(); err != nil {
				continue
			}
			if err := w.same(want); err != nil {
				return fmt.Errorf("round %d, bad disk: %w", round, err)
			}
			w.play(r.IntN(5))
			want = w.want()
		}
		hits[place] += bad.hits
		*bad = badDisk{match: place}
		w.doubt = nil
		disk = disk.Clone()
		if err := open(); err != nil {
			return fmt.Errorf("round %d, good disk: %w", round, err)
		}
		if err := w.same(want); err != nil {
			return fmt.Errorf("round %d, good disk: %w", round, err)
		}
		w.idle = map[ID]bool{} // what they wrote before the fault is all there is of them
		for _, x := range w.e.catalog.all() {
			w.idle[x.id] = r.IntN(3) > 0
		}
		if err := w.play(r.IntN(300)); err != nil {
			return fmt.Errorf("round %d: %w", round, err)
		}
		w.idle = nil
		if r.IntN(2) == 0 {
			if err := w.e.Close(); err != nil {
				return err
			}
		}
		want = w.want()
		disk = disk.Crash(r, simfs.CrashOptions{Survive: float64(r.IntN(3)) / 2})
		report, err := w.open(disk)
		if err == nil {
			err = clean(report)
		}
		if err == nil {
			err = w.same(want)
		}
		if err != nil {
			return fmt.Errorf("round %d, power cut: %w", round, err)
		}
		disk = disk.Clone()
		if err := open(); err != nil {
			return err
		}
	}
	return nil
}

// clean returns an error if a report tells of damage. A file whose removal has failed may
// return after a power cut; then it goes to quarantine.
func clean(r *Report) error {
	bad := len(r.Broken) + len(r.Log.Damages)
	for _, st := range r.Stores {
		bad += len(st.Lost) + len(st.Damage)
	}
	if bad == 0 {
		return nil
	}
	return fmt.Errorf("report %+v", r)
}

// The records of a broken stream cannot be moved to a tail, because the disk does not sync
// it or a folder above it. The server works on and is started again: none of the records is
// lost, although the other streams use the log.
func TestBadStartsWithTail(t *testing.T) {
	whole := simfs.NewMem()
	w, victim, _ := pairOf(t, whole, 1)
	id := victim.id
	w.options.Log.LiveBytesMax = 8 << 20 // it has to keep the records meanwhile
	whole = whole.Crash(w.r, simfs.CrashOptions{})
	restore := hide(t, whole, id)
	for _, refused := range []string{tailFile(id, 0) + ".new", streamDir(id), "streams"} {
		hits := 0
		hook := func(c simfs.Call) simfs.Fault {
			if !c.Op.Syncs() || c.Name != refused {
				return simfs.Fault{}
			}
			hits++
			return simfs.Fault{Err: syscall.EIO}
		}
		disk := whole.Clone()
		for range 3 {
			if _, err := w.open(simfs.NewFaulty(disk, hook)); err == nil {
				fill(t, w, w.e.shards[0].list[0], 100)
			}
			disk = disk.Clone()
		}
		if hits == 0 {
			t.Errorf("no sync of %s", refused)
		}
		disk = disk.Crash(w.r, simfs.CrashOptions{})
		restore(disk)
		_, err := w.open(disk)
		must(t, err)
		if err := intact(w.e.shards[0], id, 40); err != nil {
			t.Errorf("no sync of %s succeeds: %v", refused, err)
		}
	}
}
