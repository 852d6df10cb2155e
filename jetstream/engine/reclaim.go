package engine

import (
	"cmp"
	"slices"

	"peregrine/jetstream/store"
)

// The space of removed messages returns to the disk in two steps. A block without messages is
// garbage, which a checkpoint removes. Removed messages between existing ones are dead bytes,
// which compaction turns into garbage. A sweep does both for one stream.
//
//	state      checkpoint for garbage    compaction                 log
//	load       see garbageMax            of half-dead blocks        keeps free segments
//	low space  sooner                    sweeps from 1/8 dead on    is as small as possible
//	idle       part of a sweep           sweeps from 1/16 dead on   shrinks
//
// Space is low if little is free (room.go), or if the dead bytes of all streams are more
// than an eighth of Options.RoomBytes.
type reclaimer struct {
	shard *Shard

	at      int64 // time of the next survey, Unix nanoseconds; 0: after the next change
	last    int64 // time of the last survey that was triggered by at
	mark    Mark  // of the shard at that time
	logged  uint64
	calm    int    // number of timed surveys since the log was last under load
	written int64  // bytes that the log has taken from this shard since any survey
	alarms  uint64 // value of diskRoom.alarms at that time
	dead    int64  // this shard's part of diskRoom.dead

	queue    []*StreamAsset // wait for a sweep, the most wasteful one last
	sweeping []*StreamAsset
	holding  bool  // the application gets no turn, see hold
	holdEnd  int64 // Unix nanoseconds
}

// streamSpace is what a shard knows about the disk space of a stream.
type streamSpace struct {
	usage    store.Usage
	measured Mark  // mark of the stream's newest record when usage was taken
	known    bool  // usage was taken after the last sweep
	seen     Mark  // mark of the stream's newest record at the last timed survey
	still    uint8 // number of timed surveys without a change, up to calmSurveys
	light    bool  // it has logged less than calmBytes between the last two of those
	futile   bool  // a sweep has ended and nothing has changed since
	share    uint8 // of its sweep, see store.Compactor.Reclaim; 0: none
	logged   int   // bytes of records since the last timed survey
}

const (
	surveyEvery = int64(1e9)
	calmBytes   = 32 << 10 // the most that an idle log writes between two surveys
	calmSurveys = 2        // surveys without load after which the log or a stream is idle

	// A stream is swept if more than one part in idleShare or lowSpaceShare is dead. Blocks are
	// rewritten a little earlier, so that the next sweep is not due at once.
	idleShare     = 16
	lowSpaceShare = 8

	wasteMin     = 16 << 10  // waste of a stream that is not worth a sweep
	wasteAllowed = 2 << 20   // waste of all streams that is not worth sweeps
	wasteLarge   = 4 << 20   // waste at which a stream is swept even under light load
	sweepsMax    = 8         // of a shard at the same time
	overdueBytes = 128 << 10 // written since a measurement of the free space was due
	holdMax      = int64(250e6)
)

// garbageMax returns the size of a stream's garbage that causes a checkpoint. It grows with the
// stream, like the cost of a checkpoint.
func (r *reclaimer) garbageMax(st *StreamAsset) int64 {
	e := r.shard.engine
	switch {
	case e.DiskFull():
		return 1
	case e.room.low.Load():
		return min(e.room.bytes.Load()/128, 16<<20) + 1
	}
	least := int64(16 << 20)
	if g := st.group; g != nil && g.flooded() { // the checkpoint has the entries in flight, in two copies
		least = directCheckpoint / 2
	}
	return min(max(st.space.usage.Live/16, least), e.room.bytes.Load()/32+1)
}

// waste returns the bytes that a stream holds beyond the allowed part of dead ones.
func (p *streamSpace) waste(share int64) int64 {
	return p.usage.Garbage + max(p.usage.Dead-p.usage.Live/share, 0)
}

// step surveys the streams if that is due, and starts and ends sweeps.
func (r *reclaimer) step(now int64) {
	s := r.shard
	room := &s.engine.room
	if s.closing || s.failed != nil {
		r.holding = false
		return
	}
	if r.at == 0 && (r.mark != s.writer.mark || r.last == 0) {
		r.at = now + surveyEvery
	}
	timed := r.at != 0 && (now >= r.at || r.at-now > surveyEvery) // the clock may be set back
	if alarms := room.alarms.Load(); timed || alarms != r.alarms || r.written > max(room.bytes.Load()/16, 1<<20) {
		r.survey(now, timed, alarms != r.alarms)
		r.alarms = alarms
		r.written = 0
	}
	if len(r.queue)+len(r.sweeping) > 0 {
		r.advanceSweeps(now)
	}
	r.hold(now)
}

// nextAt returns the time of the reclaimer's next work if that is between now and next, else
// next.
func (r *reclaimer) nextAt(now, next int64) int64 {
	s := r.shard
	if r.at > now {
		next = min(next, r.at)
	} else if r.at == 0 && r.mark != s.writer.mark && s.failed == nil { // records were written between two steps
		next = min(next, now+surveyEvery)
	}
	if r.holding {
		next = min(next, r.holdEnd)
	}
	return next
}

// survey measures the streams that have changed, and chooses those to sweep. alarm means that
// a measurement has found space low.
func (r *reclaimer) survey(now int64, timed, alarm bool) {
	s := r.shard
	e := s.engine
	if timed {
		r.timeSurvey(now)
	}
	dead := int64(0)
	blockMax := e.blockMax()
	for _, st := range s.list {
		p := &st.space
		if st.owner == nil {
			continue
		}
		if st.paused() {
			r.at = cmp.Or(r.at, now+surveyEvery)
		}
		if timed {
			p.light = p.logged < calmBytes
			p.logged = 0
			p.still = min(p.still+1, calmSurveys)
			if p.seen != st.marked {
				p.seen = st.marked
				p.still = 0
			}
		}
		if changed := p.measured != st.marked; !st.paused() && (changed || !p.known || p.usage.Garbage != st.Messages.Garbage()) {
			p.usage = st.Messages.Compactor().Usage()
			p.measured = st.marked
			p.known = true
			p.futile = p.futile && !changed
			st.Messages.Compactor().LimitBlocks(blockMax)
		}
		p.futile = p.futile && !alarm
		dead += p.usage.Dead
	}
	all := e.room.dead.Add(dead - r.dead)
	r.dead = dead
	lowSpace := e.room.low.Load() || e.DiskFull() || all > max(e.room.bytes.Load()/8, 1<<20)
	if lowSpace || timed {
		r.chooseSweeps(now, lowSpace)
	}
}

// timeSurvey finds out whether the log is under load, and schedules the next survey unless everything is idle.
func (r *reclaimer) timeSurvey(now int64) {
	s := r.shard
	log := s.engine.log
	logged := log.Stats().Bytes
	r.calm++
	if logged-r.logged > calmBytes {
		r.calm = 0
	}
	rests := s.engine.room.bytes.Load() != noBound
	waits := rests && s.engine.erased.Load()
	if rests && r.calm >= calmSurveys {
		r.restLog(now)
	}
	r.at = 0
	if r.calm < calmSurveys || r.mark != s.writer.mark || waits {
		r.at = now + surveyEvery
	}
	r.last = now
	r.mark = s.writer.mark
	r.logged = logged
}

// restLog lets the log shrink. A removed file cannot be overwritten any more, so the overwriting
// of erased messages begins first, earlier than usual. The first shard does both, in this order.
func (r *reclaimer) restLog(now int64) {
	s := r.shard
	e := s.engine
	switch {
	case s.index != 0:
		e.shards[0].Do(func(first *Shard) { first.reclaimer.restLog(now) })
	case !e.erased.Load():
		e.log.Rest()
	case e.log.Oversized():
		s.forgets.at = now
	}
}

// chooseSweeps fills the queue. Under load, only one idle stream per second is swept, so that many streams with rare
// messages do not keep the disk busy.
func (r *reclaimer) chooseSweeps(now int64, lowSpace bool) {
	clear(r.queue)
	r.queue = r.queue[:0]
	total := int64(0)
	s := r.shard
	for _, st := range s.list {
		p := &st.space
		waste := p.waste(idleShare)
		if waste <= wasteMin || p.share != 0 || p.futile {
			continue
		}
		total += waste
		switch {
		case p.still >= calmSurveys || (p.light && waste > wasteLarge) || (lowSpace && p.waste(lowSpaceShare) > p.usage.Garbage+wasteMin):
			r.queue = append(r.queue, st)
		case r.at == 0:
			r.at = now + surveyEvery // it may be idle then
		}
	}
	if !lowSpace && total <= min(wasteAllowed, s.engine.room.bytes.Load()/16)/int64(len(s.engine.shards)) {
		clear(r.queue)
		r.queue = r.queue[:0]
	}
	slices.SortFunc(r.queue, func(a, b *StreamAsset) int {
		return cmp.Or(cmp.Compare(a.space.waste(idleShare), b.space.waste(idleShare)), cmp.Compare(a.id, b.id))
	})
	if n := len(r.queue); n > 1 && !lowSpace && r.calm == 0 {
		r.queue = slices.Delete(r.queue, 0, n-1)
	}
}

// advanceSweeps removes the sweeps that have ended, and begins others.
func (r *reclaimer) advanceSweeps(now int64) {
	r.sweeping = slices.DeleteFunc(r.sweeping, func(st *StreamAsset) bool {
		if !st.removed && st.stopped() == nil && st.space.share != 0 &&
			(st.Messages.Compactor().Reclaiming() || st.want || st.queued || st.busy) {
			return false
		}
		st.space.share = 0
		st.space.known = false
		st.space.futile = true
		r.at = cmp.Or(r.at, now+surveyEvery)
		return true
	})
	s := r.shard
	for n := len(r.queue); n > 0 && len(r.sweeping) < sweepsMax; n-- {
		st := r.queue[n-1]
		r.queue = slices.Delete(r.queue, n-1, n)
		if st.removed {
			continue
		}
		if st.paused() {
			r.at = cmp.Or(r.at, now+surveyEvery)
			continue
		}
		p := &st.space
		p.share = idleShare + idleShare/4
		if !p.light && p.still == 0 {
			p.share = lowSpaceShare + lowSpaceShare/4
		}
		st.Messages.Compactor().Reclaim(int(p.share))
		r.sweeping = append(r.sweeping, st)
		s.enqueue(&st.asset)
		s.bell.Ring()
	}
}

// sweep is called between the checkpoints of a stream. It requests a checkpoint if garbage
// calls for one. Otherwise it returns the next job of a sweep, or nil. That job comes before a
// checkpoint for the log, because a busy log would never leave time for compaction.
func (r *reclaimer) sweep(st *StreamAsset) *store.Job {
	p := &st.space
	if r.shard.closing {
		st.Messages.Compactor().Reclaim(0)
		return nil
	}
	if st.Messages.Garbage() >= r.garbageMax(st) {
		st.want = true
		return nil
	}
	if p.share == 0 {
		return nil
	}
	if st.Messages.Compactor().Reclaiming() {
		if j := st.Messages.Work(); j != nil {
			return j
		}
	}
	if !p.light && p.still == 0 {
		p.share = 0 // a stream under load always has jobs
	}
	st.want = st.want || st.Messages.Garbage() > 0
	return nil
}

// hold suspends the application's turns while a busy stream is swept for lack of space, and while a measurement of the free
// space is overdue. Publishers then wait instead of being refused. After holdMax the application gets one turn.
func (r *reclaimer) hold(now int64) {
	s := r.shard
	e := s.engine
	busy := func(st *StreamAsset) bool {
		return (!st.space.light && st.space.still == 0) || st.space.logged >= calmBytes
	}
	wanted := (len(r.sweeping) > 0 && e.room.low.Load() && slices.ContainsFunc(r.sweeping, busy)) || e.room.left.Load() < -overdueBytes
	was := r.holding
	r.holding = wanted && !e.DiskFull() && (!was || (now < r.holdEnd && r.holdEnd-now <= holdMax))
	switch {
	case r.holding && !was:
		r.holdEnd = now + holdMax
	case was && !r.holding:
		s.bell.Ring()
	}
}

// blockMax returns the size limit of new blocks.
func (e *Engine) blockMax() int { return int(min(max(e.room.bytes.Load()/32, 256<<10), 1<<30)) }
