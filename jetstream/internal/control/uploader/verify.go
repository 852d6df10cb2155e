package uploader

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/objects"
)

// verifier schedules the verification of the repository. A pass is an audit, after which the job reads back the packs whose turn has
// come, one at a time. A mark in the repository tells all members and later runs when the last pass began. Further audits follow a
// start, and any read that looks like damage.
type verifier struct {
	begun   bool      // the table has been read
	wanted  bool      // an audit is due, whatever the schedule says
	auditAt int64     // steady time before which no audit begins
	last    int64     // the wall time of this server's last pass, whose mark the repository may have refused
	pass    *readBack // nil between passes

	auditedAt int64           // steady time of the start of the last finished audit
	unread    map[string]bool // the packs that the last pass has failed to read; they get a turn in the next one
}

// readBack is the second part of a pass.
type readBack struct {
	begun    backuprepo.Verified
	packs    []backuprepo.Pack
	rate     float64 // bytes in a second
	nextAt   int64   // steady time
	err      error   // of the first pack that was skipped
	failures int     // of the first pack
}

const (
	// readBackRate is the rate of reading back in bytes a second, unless a pass would then take over a quarter of passEvery.
	readBackRate = 16 << 20
	// failuresMax is the number of attempts to read an object.
	failuresMax = 3
)

// begin is called after each reading of the table. The repository may have been copied or damaged while no server has watched it.
func (v *verifier) begin(s *session) {
	if !v.begun {
		v.begun = true
		v.wanted = s.table.Bytes() > 0
	}
}

// lastPass returns the wall time of the last pass of any member. It ignores the time of a clock that was far ahead.
func (s *session) lastPass() (at int64) {
	for _, t := range [...]int64{s.access.Verified().Wall, s.verifier.last} {
		if t <= s.wall()+int64(s.passEvery()) {
			at = max(at, t)
		}
	}
	return at
}

func (s *session) untilPass() time.Duration {
	if s.verifier.pass != nil {
		return math.MaxInt64
	}
	return time.Duration(s.lastPass() - s.wall() + s.staggered(s.passEvery()))
}

func (s *session) untilAudit() time.Duration {
	v := &s.verifier
	earliest := time.Duration(v.auditAt - s.Env.Now())
	switch {
	case !v.begun:
		return math.MaxInt64
	case v.wanted || s.table.NeedsAudit():
		return earliest
	case v.pass != nil: // max_rate may make a pass take any time
		return max(earliest, time.Duration(v.auditedAt-s.Env.Now())+s.passEvery())
	}
	return max(earliest, s.untilPass())
}

func (s *session) untilVerifying() time.Duration {
	if pass := s.verifier.pass; pass != nil {
		return min(s.untilAudit(), time.Duration(pass.nextAt-s.Env.Now()))
	}
	return s.untilAudit()
}

// verify takes the next step of verification.
func (s *session) verify() {
	v := &s.verifier
	var err error
	if s.untilAudit() <= 0 {
		err = s.audit()
	} else if v.pass != nil {
		err = s.readBack(v.pass)
	}
	switch {
	case !v.begun: // the repository is another one, which the next round reports
	case errors.Is(err, backuprepo.ErrChanged):
		v.auditAt = max(v.auditAt, s.Env.Now()+int64(s.settings.Load().Every))
	case err != nil:
		v.auditAt = max(v.auditAt, s.Env.Now()+int64(min(s.passEvery()/4, idleLookEvery)))
		s.report(&s.verifying, "verification", err)
	case v.pass == nil && len(v.unread) == 0:
		s.report(&s.verifying, "verification", nil)
	}
}

func (s *session) audit() error {
	v := &s.verifier
	if err := s.checkAccess(false); err != nil || !v.begun {
		return err
	}
	if err := s.checkIndexes(); err != nil || s.untilAudit() > 0 { // another member may have made the pass
		return err
	}
	settings := s.settings.Load()
	started := s.Env.Now()
	roundBefore := s.lastRound
	scheduled := s.untilPass() <= 0
	begun := backuprepo.Verified{Wall: s.wall(), Pruning: s.pruner.now(started, s.wall(), settings.Keep)}
	audit := backuprepo.Audit{Repository: s.repository, Table: &s.table, Reads: auditStore{pacedStore{s}}, Now: s.wall, Keep: settings.Keep,
		Random: s.Env.Random, Damage: s.reportDamage}
	packs, err := audit.Run(s.ctx)
	now := s.Env.Now()
	v.auditAt = now + (now - started) // audits take at most half of the time
	if s.lastRound != roundBefore {   // a round within other work leaves large uploads out
		s.retryAt = now
	}
	if err != nil || !v.begun {
		return err
	}
	v.wanted = false
	v.auditedAt = started
	if scheduled {
		v.pass = s.planReadBack(begun, packs)
	}
	return nil
}

func (s *session) reportDamage(err error, streams int) {
	s.measureDamage()
	s.retryAt = s.Env.Now()
	s.totals.damage.Add(1)
	s.totals.failures.Add(1)
	s.Env.Log.Errorf("Backup to %s: %v. Streams that now get a full backup: %d (see docs/backup.md#damage)", s.settings.Load().Repository, err,
		streams)
}

// planReadBack chooses the packs of a pass. Their cycle is shorter than keep by the longest time between two passes.
func (s *session) planReadBack(begun backuprepo.Verified, packs []backuprepo.Pack) *readBack {
	settings := s.settings.Load()
	cycle := max(settings.Keep-2*s.passEvery(), s.passEvery())
	from := s.lastPass()
	packs = slices.DeleteFunc(packs, func(k backuprepo.Pack) bool {
		return settings.NoReadBack || (!k.Due(from, begun.Wall, cycle) && !s.verifier.unread[k.Name])
	})
	s.verifier.unread = map[string]bool{}
	var bytes float64
	for _, k := range packs {
		bytes += float64(k.Bytes)
	}
	rate := max(readBackRate, 4*bytes/max(s.passEvery(), min(time.Duration(begun.Wall-from), cycle)).Seconds())
	if settings.Rate > 0 { // uploads keep the other half
		rate = min(rate, float64(settings.Rate)/2)
	}
	return &readBack{begun: begun, packs: packs, rate: rate}
}

// readBack reads the next pack of a pass, or ends the pass.
func (s *session) readBack(pass *readBack) error {
	v := &s.verifier
	if len(pass.packs) == 0 || s.settings.Load().NoReadBack {
		v.pass = nil
		v.last = pass.begun.Wall
		if err := s.checkAccess(false); err != nil || !v.begun {
			return err
		}
		return cmp.Or(s.repository.MarkVerified(s.ctx, s.access, pass.begun, s.Env.Random()), pass.err)
	}
	pack := pass.packs[0]
	pass.nextAt = s.Env.Now() + int64(float64(pack.Bytes)/pass.rate*float64(time.Second))
	err := s.table.ReadBack(s.ctx, s.repository, pack)
	if err != nil {
		pass.failures++
		pass.nextAt += int64(min(s.settings.Load().Every, s.passEvery()/4))
		if pass.failures < failuresMax {
			return err
		}
		pass.err = cmp.Or(pass.err, err)
		v.unread[pack.Name] = true
	}
	pass.failures = 0
	pass.packs = pass.packs[1:]
	return err
}

// auditStore lets rounds run between the many reads of an audit, and repeats a failed one.
type auditStore struct{ pacedStore }

func (s auditStore) Get(ctx context.Context, name string, offset, size int64) (data []byte, err error) {
	for range failuresMax {
		if err := s.between(); err != nil {
			return nil, err
		}
		data, err = s.pacedStore.Get(ctx, name, offset, size)
		if err == nil || errors.Is(err, objects.ErrNotFound) {
			break
		}
	}
	return data, err
}
