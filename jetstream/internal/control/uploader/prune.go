package uploader

import (
	"cmp"
	"errors"
	"math"
	"time"

	"peregrine/internal/formats/backuprepo"
)

// pruner decides when the job prunes, and by which time.
type pruner struct {
	due    int64         // wall time from which a pass has work; 0: unknown, or never
	keep   time.Duration // for which due was computed
	spread float64       // from 0 to 1; it keeps the servers of a cluster from pruning at once

	// The time for pruning has run steadily since it was anchorWall at anchorSteady. So a clock that is wrong at the
	// start, or that jumps ahead, makes no point old. The clock counts again after keep.
	anchorWall, anchorSteady int64
	offset                   int64 // of the wall time at the last look
}

// begin anchors the time at the last index or verification of earlier runs. It is called after each reading of the table.
func (p *pruner) begin(s *session) {
	if p.anchorWall == 0 {
		p.anchorWall, p.anchorSteady, p.offset = cmp.Or(s.table.Newest(), s.wall()), s.Env.Now(), s.wall()-s.Env.Now()
		p.resume(s.access.Verified(), s.wall(), 2*s.passEvery())
		p.spread = float64(s.Env.RandomBelow(1000)) / 1000
	}
}

// resume goes on from the time of the last verification, so that restarts of an idle server do not stop the time. The time since then
// counts only up to the usual gap between two verifications: a longer one may be a jump of the clock.
func (p *pruner) resume(last backuprepo.Verified, wall int64, gapMax time.Duration) {
	trusted := last.Pruning
	if gap := wall - last.Wall; gap > 0 && gap <= int64(gapMax) {
		trusted += gap
	}
	p.anchorWall = max(p.anchorWall, trusted)
}

func (p *pruner) now(steady, wall int64, keep time.Duration) int64 {
	trusted := func(wall int64) int64 {
		if elapsed := steady - p.anchorSteady; elapsed < int64(keep) {
			return min(wall, p.anchorWall+elapsed)
		}
		return wall
	}
	if wall-steady > p.offset+int64(time.Minute) {
		p.anchorWall, p.anchorSteady = trusted(steady+p.offset), steady
	}
	p.offset = wall - steady
	return trusted(wall)
}

// passEvery is the time between two passes of pruning or of verification, which have a fixed cost.
func (s *session) passEvery() time.Duration {
	settings := s.settings.Load()
	return max(settings.Keep/8, 4*min(settings.Every, settings.Keep/8))
}

// staggered lengthens a delay on all members but the meta leader, so that they take over only work that it leaves undone.
func (s *session) staggered(d time.Duration) int64 {
	if s.View != nil && s.View.Meta().Leader != s.View.Self() {
		return int64(float64(d) * (1.5 + s.pruner.spread/2))
	}
	return int64(d)
}

// slack is the time for which work for pruning collects.
func (s *session) slack() int64 {
	if s.full {
		return s.staggered(min(s.passEvery(), 4*s.settings.Load().Every))
	}
	return s.staggered(s.passEvery())
}

func (s *session) untilPruning() time.Duration {
	p := &s.pruner
	keep := s.settings.Load().Keep
	due := p.due
	if oldest, ok := s.table.Oldest(keep); ok && (due == 0 || p.keep != keep) {
		due = oldest + int64(keep)
	}
	if due == 0 || p.anchorWall == 0 {
		return math.MaxInt64
	}
	return time.Duration(min(due+s.slack()-p.now(s.Env.Now(), s.wall(), keep), int64(keep)))
}

// prune runs one pass. A member of a cluster prunes only while it has the meta state and a meta leader.
func (s *session) prune() error {
	p := &s.pruner
	keep := s.settings.Load().Keep
	allowed := func() bool { return s.View == nil || (s.View.Meta().Current && s.View.Meta().Leader != 0) }
	now := p.now(s.Env.Now(), s.wall(), keep)
	p.due, p.keep = now, keep // for the next attempt
	if !allowed() {
		return nil
	}
	if err := s.checkAccess(false); err != nil || p.anchorWall == 0 {
		return err
	}
	if err := s.checkIndexes(); errors.Is(err, errGoneBack) { // the next round mends it
		return nil
	} else if err != nil {
		return err
	}
	pass := backuprepo.Pruning{
		Repository: s.repository, Table: &s.table, Buffers: &s.buffers, PackBytes: s.packBytes(), Now: now, Keep: s.pruningKeep(now),
		Random: s.Env.Random, Between: s.between, Allowed: allowed,
	}
	due, err := pass.Run(s.ctx)
	if err == nil {
		p.due = due
	}
	return err
}
