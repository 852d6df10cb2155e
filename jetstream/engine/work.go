package engine

import (
	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// task is a file job that a worker does for a shard.
type task struct {
	shard  *Shard
	run    func()
	finish func() // runs on the shard's goroutine afterwards
}

// enqueue records that an asset may have a job.
func (s *Shard) enqueue(a *asset) {
	if !a.queued && !a.removed && a.owner != nil {
		a.queued = true
		s.due = append(s.due, a)
	}
}

// work starts jobs of the assets that are due, as long as there are free
// workers.
func (s *Shard) work() {
	n := 0
	for ; n < len(s.due) && s.running < s.engine.options.Workers; n++ {
		s.start(s.due[n])
	}
	if n > 0 {
		rest := copy(s.due, s.due[n:])
		clear(s.due[rest:])
		s.due = s.due[:rest]
	}
}

// start starts the next job of an asset, if there is one.
//
// The position of a checkpoint is that of the shard's last batch, so the log must
// have all of the asset's records before one begins.
func (s *Shard) start(a *asset) {
	a.queued = false
	if a.removed || a.busy || s.failed != nil {
		return
	}
	if a.paused() {
		a.queued = true
		s.postpone(a.stream, func() { s.due = append(s.due, a) })
		return
	}
	g := a.groupOf()
	if g != nil && g.reloading() || s.folders.awaits(a) {
		return
	}
	if a.store.stopped() != nil {
		s.spillStopped(a)
		return
	}
	if g != nil && !g.mayWork() {
		return
	}
	if a.store.full() {
		return // see noRoom
	}
	going := a.store.unfinished()
	if !going {
		a.store.commit()
	}
	if st := a.stream; st != nil && !going {
		st.Messages.Compactor().LimitMerges(s.engine.mergeMax())
		if j := s.reclaimer.sweep(st); j != nil {
			s.runJob(a, j)
			return
		}
	}
	if a.want && !going {
		if a.marked > s.writer.handed && g == nil { // the checkpoint of a group replaces these records, too
			s.wait(a)
			return
		}
		a.want = false
		a.store.begin()
		going = true
	}
	j := a.store.job()
	if j == nil && !going && a.store.stale() {
		if a.marked > s.writer.handed && g == nil {
			a.want = true
			s.wait(a)
			return
		}
		a.store.begin()
		going = true
		j = a.store.job()
	}
	if j == nil {
		if a.store.stopped() != nil && g == nil {
			s.spillStopped(a)
		} else if going && (g == nil || g.live()) { // else the group reloads
			s.wait(a)
		}
		return
	}
	s.runJob(a, j)
}

// runJob gives a job of an asset to a worker.
func (s *Shard) runJob(a *asset, j *store.Job) {
	a.busy = true
	s.submit(j.Run, func() {
		if j.Err() == nil {
			s.engine.jobsDone.Add(1)
		}
		s.done(a, j)
	})
}

// wait makes an asset wait for the log's next progress.
func (s *Shard) wait(a *asset) {
	a.queued = true
	s.waiting = append(s.waiting, a)
}

// done handles a finished job.
func (s *Shard) done(a *asset, j *store.Job) {
	if a.paused() {
		s.postpone(a.stream, func() { s.done(a, j) })
		return
	}
	a.busy = false
	garbage := int64(0)
	if a.stream != nil {
		garbage = a.stream.Messages.Garbage()
	}
	a.store.finish(j)
	if a.removed {
		return
	}
	if g := a.groupOf(); g != nil {
		g.shedFlood()
	}
	if a.stream != nil {
		a.stream.Measure()
	}
	if err := a.store.stopped(); err != nil {
		s.assetFailed(a, err)
		s.enqueue(a) // the log may wait for it
		return
	}
	if a.store.full() {
		s.noRoom(a, j.Err())
		return
	}
	if a.store.unfinished() {
		s.enqueue(a)
		return
	}
	if a.stream != nil && a.stream.Messages.Garbage() < garbage {
		s.freed()
	}
	if oldest := a.owner.Oldest(); oldest != 0 && oldest < a.before {
		a.want = true
	}
	s.enqueue(a)
}

func (s *Shard) submit(run, finish func()) {
	s.running++
	s.engine.tasks.push(task{shard: s, run: run, finish: finish})
}

// saveEvery is the minimum time between two writes of the catalog's files. A catalog of more
// than saveMany entries is written more seldom, so that many changes of a large catalog do not
// cost more than those of a small one.
const (
	saveEvery = int64(2e9)
	saveMany  = 10_000
)

// catalogSaver writes and checks the catalog's files. Only that of the first shard has work.
type catalogSaver struct {
	shard *Shard

	snapshot *snapshot // new content for the files, waits for the log
	saving   bool      // the files are being written or checked
	saveAt   int64
	before   commitlog.Position // like asset.before, for the catalog
}

// step writes the catalog's files some time after a change, and at the end. Only
// the first shard does this. The write waits until all changes in it are on disk in the
// log, so that a crash cannot leave a change without the earlier ones. It also waits for the
// folders of its streams (I2).
func (w *catalogSaver) step(now int64) {
	s := w.shard
	e := s.engine
	c := e.catalog
	if s.index != 0 || w.saving || s.failed != nil {
		return
	}
	if w.snapshot == nil {
		if !c.changed() || now < w.saveAt && !s.closing {
			return
		}
		w.saveAt = now + saveEvery*int64(1+c.len()/saveMany)
		w.snapshot = c.snapshot(e.log.Synced(), len(e.shards), e.ring)
		e.snapshotWaits.Store(true)
		for _, other := range e.shards[1:] {
			other.bell.Ring() // the records for which it waits may be in that shard
		}
	}
	k := w.snapshot
	for i, other := range e.shards {
		if Mark(other.writer.safe.Load()) < k.marks[i] || !other.folders.filed(k.marks[i]) {
			return
		}
	}
	w.snapshot, w.saving = nil, true
	e.snapshotWaits.Store(false)
	s.submit(func() {
		if k.err == nil {
			k.err = e.verify()
		}
		if k.err == nil {
			k.err = writeCatalog(e.fs, k.content, k.proven)
		}
	}, func() {
		w.saving, k.content = false, nil // so that lean frees it
		if vfs.NoRoom(k.err) && !s.closing {
			s.engine.noRoom(k.err)
			c.touch()
			return
		}
		if k.err != nil {
			s.fail(k.err)
			return
		}
		raised := c.clustered()
		if c.saved(k); raised != c.clustered() {
			for _, other := range e.shards {
				other.bell.Ring() // see CreateGroup
			}
		}
		e.catalogOwner.Need(k.position)
		oldest := e.catalogOwner.Oldest()
		again := oldest != 0 && oldest < w.before
		e.catalogNeeded.Store(again || c.raising())
		if again {
			w.saveAt = 0
			c.touch()
		}
	})
}

const (
	trimEvery = int64(1e9)
	trimRound = 10  // number of ticks to reach every stream
	trimIdle  = 100 // streams that a tick reaches at least if there is no other work

	// After ticks without other work that have reached every stream restAfter times, a shard
	// wakes up only every restEvery.
	restAfter = 2
	restEvery = int64(10e9)
	restSteps = 5 // number of steps that the ticks themselves cause
	// restRecords bounds the records of a tick at rest. A shard that lacks CPU has few steps, too, but long ones.
	restRecords = 16
)

// pause returns the time until the next tick of a shard.
func (s *Shard) pause() int64 {
	if s.rested >= restAfter && s.tidied >= restAfter*len(s.list) && !s.engine.DiskFull() {
		return restEvery
	}
	return trimEvery
}

// restingSteps returns the most steps between two ticks of a shard at rest. Raft causes some in each second.
func (s *Shard) restingSteps() int {
	if s.groups.Raft == nil {
		return restSteps
	}
	return restSteps + restSteps*int(s.pause()/trimEvery)
}

// trim releases memory of some streams, a different part each time.
func (s *Shard) trim(now int64) {
	s.steps++
	if now < s.trimAt {
		return
	}
	s.rested++
	if s.steps > s.restingSteps() || s.writer.mark > s.tickMark+restRecords {
		s.rested, s.tidied = 0, 0
	}
	s.steps, s.tickMark = 0, s.writer.mark
	s.untrimmed += len(s.list)
	n := s.untrimmed / trimRound
	s.untrimmed -= n * trimRound
	if s.rested > 0 {
		n = max(n, min(trimIdle, len(s.list)))
		s.tidied += n
	}
	s.trimAt = now + s.pause()
	for ; n > 0; n-- {
		if s.trimmed >= len(s.list) {
			s.trimmed = 0
		}
		st := s.list[s.trimmed]
		s.trimmed++
		st.age(st.Messages.Read(), now)
		if st.group != nil {
			st.group.age(now + s.jumps.Offset())
		}
	}
}
