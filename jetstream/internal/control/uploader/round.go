package uploader

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/formats/backuprepo"
	"peregrine/jetstream/internal/state/assignment"
)

// round gives each changed stream a point. With requested, it looks at the repository even if nothing has changed.
func (s *session) round(nested, requested bool) (err error) {
	begun := s.Env.Now()
	defer func() { s.measure(begun, err != nil) }()
	if ready, err := s.prepare(nested); !ready {
		return err
	}
	answered, err := s.probeAll()
	if err != nil {
		return err
	}
	gone, err := s.deleted()
	if err != nil {
		return err
	}
	changed := s.changed(answered, begun)
	sure := s.looked && !s.quick.Unsure() && !s.large.Unsure() && s.uploading.text.Load() == nil && !(requested && s.access.Claim != "")
	if len(changed)+len(gone) == 0 && sure && !s.doubts() {
		if !nested {
			s.buffers = backuprepo.Buffers{}
		}
		return nil
	}
	if err := s.open(changed, len(gone) > 0); err != nil || s.access.Claim == "" {
		return err
	}
	for _, t := range answered {
		t.refreshed = true // open has read the table if one of them needed it
	}
	if gone, err = s.deleted(); err != nil {
		return err
	}
	if changed = s.changed(answered, begun); len(changed)+len(gone) > 0 || s.start == "" {
		if err := s.announce(); err != nil {
			return err
		}
	}
	return s.write(changed, answered, gone, nested)
}

// prepare applies the keys and the identity. It returns false while the server has no identity.
func (s *session) prepare(nested bool) (ready bool, err error) {
	if settings := s.settings.Load(); settings != s.applied && !nested {
		if s.repository, err = backuprepo.NewRepository(pacedStore{s}, settings.Key, settings.PreviousKeys); err != nil {
			return false, err
		}
		if before := s.applied; before != nil && before.Key != "" && before.Key != settings.Key &&
			!slices.Contains(settings.PreviousKeys, before.Key) { // the next reading fails, as it would after a restart
			s.forget(s.access)
			s.looked = false
		}
		s.repository = s.repository.Continuing(&s.table)
		s.applied = settings
	}
	return s.identify()
}

// identify applies the identity. It returns false while the server has none.
func (s *session) identify() (known bool, err error) {
	owner, server, err := s.Identity()
	if err != nil || owner == 0 {
		return false, err
	}
	id := func(lane uint64) uint64 {
		return xxhash.Sum64(little.AppendUint64(little.AppendUint64(nil, owner), server))<<2 | lane
	}
	if s.quick.ID != id(1) {
		s.quick = backuprepo.Writer{ID: id(1), Owner: owner}
		s.large = backuprepo.Writer{ID: id(2), Owner: owner}
		s.forget(backuprepo.Access{})
	}
	return true, nil
}

// forget drops all that the job knows about the content of the repository.
func (s *session) forget(access backuprepo.Access) {
	s.access = access
	s.table = backuprepo.Table{}
	s.pruner = pruner{}
	s.start = ""
	s.verifier = verifier{}
	s.verifying.text.Store(nil)
	s.quick.Forget()
	s.large.Forget()
	for _, t := range s.streams {
		t.head = 0
		t.own = false
		t.refreshed = false
	}
}

// changed returns the streams whose head is not their state. The others are covered up to now.
func (s *session) changed(answered []*tracked, now int64) (list []*tracked) {
	for _, t := range answered {
		h := s.table.Head(t.key)
		switch {
		case t.uploading:
		case t.excluded() && (h == nil || h.Gone()) && (t.refreshed || (s.looked && s.access.Claim == "")),
			!t.excluded() && s.isCurrent(t, h):
			t.covered = now
		default:
			list = append(list, t)
		}
	}
	return list
}

// isCurrent reports whether a stream needs no point after its head, which may be nil.
func (s *session) isCurrent(t *tracked, h *backuprepo.Head) bool {
	if h == nil || h.ID != t.head || t.stored != t.probed {
		return false
	}
	return !s.table.NeedsFull(h) && h.KeyID == s.repository.KeyID() && !slices.ContainsFunc(h.Targets, s.mayBeGone)
}

// checkAccess asks the repository whether this server may write.
func (s *session) checkAccess(take bool) error {
	access, err := s.repository.AccessAfter(s.ctx, s.quick.Owner, s.succession, take && !s.copied && !s.refused, s.Env.Random)
	if access.Owner != 0 && s.Recognize != nil && s.Recognize(access.Owner, s.refused) {
		if _, err := s.identify(); err != nil {
			return err
		}
		return s.checkAccess(take)
	}
	if access.Owner != 0 {
		s.setRefused(access.Owner != s.quick.Owner)
	}
	if err != nil && !errors.Is(err, backuprepo.ErrForeign) {
		return err
	}
	s.copied = s.start == "" && access.Generation(s.quick.ID) > s.generation
	switch {
	case s.succeeds(access):
		return s.settle(access, access.Succession, take)
	case err != nil && s.copied && access.Succession != 0:
		err = errCopy
	case err == nil && access.Claim == s.access.Claim && access.Cloned(s.start):
		return s.lockOutClone(access, take)
	case err == nil && access.Free && take && s.refused:
		if err = s.checkTakeover(access); err == nil {
			s.setRefused(false)
			return s.checkAccess(take)
		}
	case err != nil || !s.copied:
	case access.Claim != "" && !s.members.any(func(st status) bool { return st.Looked && !st.Copied }):
		access = backuprepo.Access{}
		err = errCopy
	default: // only this member has gone back to an earlier state, or the repository is free
		return s.settle(access, s.succession, take)
	}
	if err == nil {
		s.noteClaim(access)
	}
	if access.Claim != s.access.Claim {
		s.forget(access)
	}
	s.access = access
	s.looked = true
	s.lookedAt = s.Env.Now()
	return err
}

// open checks the access, stores an index whose fate is unknown, reads the table if it may be outdated, and checks it.
func (s *session) open(changed []*tracked, outdated bool) error {
	take := slices.ContainsFunc(changed, func(t *tracked) bool { return !t.excluded() })
	if err := s.checkAccess(take); err != nil || s.access.Claim == "" {
		return err
	}
	for _, w := range []*backuprepo.Writer{&s.quick, &s.large} {
		if err := w.Finish(s.ctx, s.repository, &s.table, s.wall()); err != nil {
			return err
		}
	}
	if !s.table.Current(s.access) {
		outdated = true
		s.unsaved.rounds = 0
		s.unsaved.bytes = 0
	}
	if outdated || slices.ContainsFunc(changed, func(t *tracked) bool { return !t.refreshed }) {
		if err := s.refresh(); err != nil {
			return err
		}
	}
	return s.checkIndexes()
}

var errGoneBack = errors.New("the repository has lost an index that it had stored")

// checkIndexes notices a repository that has gone back to an earlier state. It looks for this server's newest index, for the one before
// it, because the repository may have gone back in the middle of a round, and for one other writer's in turn, which may be idle.
func (s *session) checkIndexes() error {
	own := s.quick.Stored()
	others := s.members.indexes(s.access.Claim)
	if name := s.large.Stored()[0]; name != "" {
		others = append(others, name)
	}
	names := own[:]
	s.turn++
	if len(others) > 0 {
		names = append(names, others[s.turn%uint(len(others))])
	}
	for _, name := range names {
		if lost, err := s.table.Lost(s.ctx, s.repository, name); err != nil {
			return err
		} else if !lost {
			continue
		}
		s.table.PutBack(s.ctx, s.repository, name)
		if err := s.repository.Renew(s.ctx, s.access, s.Env.Random()); err != nil {
			return err
		}
		return cmp.Or(s.checkAccess(false), errGoneBack)
	}
	return nil
}

func (s *session) refresh() error {
	err := s.table.Refresh(s.ctx, s.repository)
	if errors.Is(err, backuprepo.ErrChanged) {
		err = s.table.Refresh(s.ctx, s.repository)
	}
	if err == nil {
		s.repository = s.repository.Continuing(&s.table)
		s.pruner.begin(s)
		s.verifier.begin(s)
		s.measureDamage()
	}
	return err
}

// deleted returns the heads of streams that no longer exist, as far as it is this server's job to mark them.
func (s *session) deleted() ([]*backuprepo.Head, error) {
	absent := func(h *backuprepo.Head) bool { return !h.Gone() && s.streams[h.Key] == nil }
	if v := s.View; v != nil {
		meta := v.Meta()
		return s.table.Select(func(h *backuprepo.Head) bool {
			known := h.Owner != s.quick.Owner || assignment.ID(h.Leadership[0]) <= v.Head().LastID // the view may lag
			return meta.Current && absent(h) && (meta.Leader == v.Self() || h.Writer == s.quick.ID || h.Writer == s.large.ID) && known &&
				v.Stream(h.Account, []byte(h.Name)) == nil
		}), nil
	}
	list := s.table.Select(absent)
	if len(list) == 0 {
		return nil, nil
	}
	var gone atomic.Pointer[[]*backuprepo.Head]
	answers := s.expect(1)
	s.Controller(func() {
		gone.Store(new(slices.DeleteFunc(list, func(h *backuprepo.Head) bool { return s.Has(h.Account, h.Name) })))
		answers.done()
	})
	if err := s.await(answers); err != nil || gone.Load() == nil {
		return nil, err
	}
	return *gone.Load(), nil
}

// deletionOf returns the mark that follows a head.
func (s *session) deletionOf(h *backuprepo.Head) *backuprepo.Point {
	p := &backuprepo.Point{Key: h.Key, ID: s.Env.Random() | 1, Number: h.Number + 1, Root: h.Number + 1, Time: s.wall(), Deleted: true,
		Whole: true}
	if s.View != nil && h.Owner == s.quick.Owner { // it follows a late point of that stream, but no point of its successor
		p.Leadership = [3]uint64{h.Leadership[0], math.MaxUint64}
	}
	return p
}

// largeBytes is the size of new messages from which a stream gets a round of its own kind.
const largeBytes = 256 << 20

// write captures and uploads the changed streams, and marks the deleted ones.
func (s *session) write(changed, answered []*tracked, gone []*backuprepo.Head, nested bool) error {
	changed = slices.DeleteFunc(changed, func(t *tracked) bool {
		h := s.table.Head(t.key)
		excluded := t.excluded()
		if excluded && h != nil && !h.Gone() {
			gone = append(gone, h)
		}
		return excluded
	})
	if err := s.holdFormerStreams(changed, gone); err != nil {
		return err
	}
	settings := s.settings.Load()
	limit := uint64(largeBytes)
	if settings.Rate > 0 {
		limit = uint64(min(float64(settings.Rate)*settings.Every.Seconds(), largeBytes))
	}
	all, err := s.captureInOrder(changed, answered)
	defer func() {
		for _, c := range all {
			c.release()
		}
	}()
	if err != nil {
		return err
	}
	var quick, large []*capture
	for _, c := range all {
		c.deferred = c.answered && c.bytesAhead > limit && nested
		switch {
		case !c.answered:
		case c.bytesAhead <= limit:
			quick = append(quick, c)
		case !nested:
			large = append(large, c)
		}
	}
	defer s.guard(slices.Concat(quick, large))()
	failed, err := s.upload(&s.quick, quick, gone, nil)
	if err == nil && len(large) > 0 {
		for _, c := range large {
			c.uploading = true
		}
		var more error
		more, err = s.upload(&s.large, large, nil, s.between)
		failed = errors.Join(failed, more)
		for _, c := range large {
			c.uploading = false
		}
	}
	if err == nil {
		err = s.saveTable()
	}
	return errors.Join(err, failed)
}

// The table is stored when that costs little beside the rounds since the last time, or after very many of them.
const (
	unsavedMin, unsavedMax = 32, 512
	unsavedShare           = 20
)

func (s *session) saveTable() error {
	u := &s.unsaved
	if u.rounds < unsavedMin || (u.rounds < unsavedMax && u.bytes < unsavedShare*s.table.Bytes()) {
		return nil
	}
	u.rounds, u.bytes = 0, 0
	if err := s.table.Save(s.ctx, s.repository, s.wall(), s.Env.Random()); !errors.Is(err, backuprepo.ErrChanged) {
		return err
	}
	return nil
}
