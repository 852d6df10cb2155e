package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// scrubber reads the files of a shard in the background, one piece at a time and
// slowly enough not to disturb. The store fences damage that it finds. The damage
// is recorded in a checkpoint, logged and passed to Options.Damaged.
type scrubber struct {
	shard *Shard

	at      int64 // time of the next piece, Unix nanoseconds; 0: now
	round   []*asset
	next    int // index in round
	scrub   *store.Scrub
	log     *commitlog.Scrub // only in the first shard, after its assets
	running bool
}

// scrubLater is the time after which a busy asset is tried again.
const scrubLater = int64(50 * time.Millisecond)

// step starts the next piece if it is due.
func (c *scrubber) step(now int64) {
	s := c.shard
	o := &s.engine.options
	if o.ScrubRate < 0 || s.closing || s.failed != nil || c.running || now < c.at {
		return
	}
	if c.round == nil {
		c.beginRound(now)
		return
	}
	for ; c.next < len(c.round); c.next++ {
		a := c.round[c.next]
		if c.scrub == nil {
			c.scrub = &store.Scrub{}
		}
		if !a.removed {
			if a.busy || a.paused() || s.running >= o.Workers {
				c.at = now + scrubLater
				return
			}
			if j := a.store.scrub(c.scrub); j != nil {
				c.scrubPiece(a, j, now)
				return
			}
		}
		c.scrub = nil
	}
	if c.log != nil {
		c.scrubLog(now)
		return
	}
	clear(c.round)
	c.round, c.next = nil, 0
	c.at = now + int64(o.ScrubRest)
}

// beginRound lists the files to read. The first round also starts after a rest,
// because the opening has just read most of the data.
func (c *scrubber) beginRound(now int64) {
	s := c.shard
	if c.at == 0 {
		c.at = now + int64(s.engine.options.ScrubRest)
		return
	}
	c.round = []*asset{}
	for _, st := range s.list {
		if st.owner != nil && st.unfiled == nil {
			c.round = append(c.round, &st.asset)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.consumers)) {
		if a := &s.consumers[id].asset; a.owner != nil {
			c.round = append(c.round, a)
		}
	}
	if s.index == 0 {
		c.log = s.engine.log.NewScrub()
		s.saver.scrub()
	}
}

// scrubPiece runs a piece on a worker. The next one follows when the rate allows
// it.
func (c *scrubber) scrubPiece(a *asset, j *store.Job, now int64) {
	sc, before := c.scrub, c.scrub.Bytes
	c.running = true
	c.shard.runScrub(a, j, sc, func() {
		c.running = false
		c.scrubbed(now, sc.Bytes-before)
	})
}

// runScrub runs a job of sc on a worker, calls done, and reports the damage.
func (s *Shard) runScrub(a *asset, j *store.Job, sc *store.Scrub, done func()) {
	a.busy = true
	var finish func()
	finish = func() {
		if a.paused() {
			s.postpone(a.stream, finish)
			return
		}
		damage, lost := len(sc.Damage), len(sc.Lost)
		s.done(a, j)
		done()
		if len(sc.Damage) == damage || a.removed {
			return
		}
		s.enqueue(a) // its files should be written again
		if a.groupOf() != nil {
			lost = len(sc.Lost) // other replicas have these messages
		}
		s.damage.report(Damage{a.id, sc.Damage[damage:], sc.Lost[lost:]})
		if g := a.groupOf(); g != nil {
			g.scrubbed()
		}
	}
	s.submit(j.Run, finish)
}

// scrubbed schedules the next piece such that the rate is kept.
func (c *scrubber) scrubbed(now, bytes int64) {
	s := c.shard
	rate := max(s.engine.options.ScrubRate/int64(len(s.engine.shards)), 1)
	c.at = now + bytes*int64(time.Second)/rate
}

// scrubLog checks a piece of the log. If it is damaged, the log asks for
// checkpoints that make the damaged records unnecessary. So data are lost only
// if a crash comes first.
func (c *scrubber) scrubLog(now int64) {
	s := c.shard
	if s.running >= s.engine.options.Workers {
		c.at = now + scrubLater
		return
	}
	c.running = true
	before, more := c.log.Bytes, false
	var found []commitlog.Damage
	s.submit(func() { found, more = c.log.Next() }, func() {
		c.running = false
		c.scrubbed(now, c.log.Bytes-before)
		if !more {
			c.log = nil
		}
		var errs []error
		for _, d := range found {
			errs = append(errs, fmt.Errorf("engine: %s: %w", d, ErrCorrupt))
		}
		if len(errs) > 0 {
			s.engine.options.Damaged(Damage{Errors: errs})
		}
	})
}

// scrub checks both copies of the catalog. A damaged one is written
// again.
func (w *catalogSaver) scrub() {
	s := w.shard
	e := s.engine
	if w.saving || w.snapshot != nil {
		return
	}
	w.saving = true // so that the files are not written meanwhile
	generation := e.catalog.written()
	var damage []error
	s.submit(func() {
		for _, name := range catalogNames {
			b, err := vfs.ReadFile(e.fs, name, catalogMax)
			found, ring := newCatalog(), *e.ring
			if err == nil {
				err = found.decode(b, &ring)
			}
			if err == nil && found.generation != generation {
				err = fmt.Errorf("it is of writing %d, not %d: %w", found.generation, generation, ErrCorrupt)
			}
			if machine.IsSystemError(err) && !machine.IsIOFailure(err) && !errors.Is(err, fs.ErrNotExist) {
				continue // such as a lack of file descriptors; the next round reads the file
			}
			if err != nil {
				damage = append(damage, fmt.Errorf("engine: %s: %w", name, err))
			}
		}
	}, func() {
		w.saving = false
		if len(damage) == 0 {
			return
		}
		e.options.Logf("engine: scrub: %v", errors.Join(damage...))
		e.catalog.touch()
		e.options.Damaged(Damage{Errors: damage})
	})
}
