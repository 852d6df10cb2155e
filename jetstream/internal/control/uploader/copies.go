package uploader

import (
	"fmt"

	"peregrine/internal/formats/backuprepo"
)

// A data directory may be copied, moved or mounted elsewhere, and none of that shows reliably in the file system. So the repository
// decides which of several copies goes on: the first one that announces a start, or the one that was already running.

// lineage is the state for that rule.
type lineage struct {
	start      string // the name under which the repository knows this process
	generation uint64 // the highest that this data directory has announced or accepted
	succession uint64 // the last value of the succession file
	copied     bool   // another copy of this data directory has announced a later generation
}

var errCopy = fmt.Errorf("%w: it has gone on with another copy of this data directory. "+
	"If only some members have an outdated copy, this ends by itself. Otherwise give this one its own repository, "+
	"or run `peregrine backup adopt` if the other copy is gone", backuprepo.ErrForeign)

func (s *session) recallLineage() {
	s.generation = uint64(s.GenerationFile.Read())
	s.succession = uint64(s.SuccessionFile.Read())
}

// announce makes this process the newest start of its writer.
func (s *session) announce() (err error) {
	start := backuprepo.Start{Writer: s.quick.ID, Own: s.start, Keep: s.settings.Load().Keep}
	start.Advance = func(after uint64) uint64 {
		if s.noteGeneration(max(after, s.generation)+1) != nil {
			return 0 // a full disk must not stop the backup
		}
		return s.generation
	}
	s.start, err = s.repository.Announce(s.ctx, s.access, start, s.Env.Random)
	return err
}

func (s *session) noteGeneration(generation uint64) error {
	if generation <= s.generation {
		return nil
	}
	if err := s.GenerationFile.Write(int64(generation)); err != nil {
		return err
	}
	s.generation = generation
	return nil
}

// prevail makes the data directory count as the original of all copies that the repository knows.
func (s *session) prevail(a backuprepo.Access, succession uint64) error {
	if err := s.noteGeneration(a.Generation(s.quick.ID)); err != nil {
		return err
	}
	if succession != s.succession {
		if err := s.SuccessionFile.Write(int64(succession)); err != nil {
			return err
		}
	}
	s.copied = false
	s.succession = succession
	return nil
}

// succeeds reports whether this member may write although its cluster's id was the former owner. It may if another member does, or if
// all members are copies and the repository is still free. The original has no such member, and so refuses.
func (s *session) succeeds(a backuprepo.Access) bool {
	if a.Succession == 0 || a.Succession == s.succession {
		return false
	}
	if a.Free && a.NextOwner == s.quick.Owner { // the operator gives the repository back
		return true
	}
	return s.members.any(func(st status) bool { return !st.Copied && st.Succession == a.Succession }) ||
		(s.copied && a.Free && !s.members.any(func(st status) bool { return !st.Copied }))
}

// settle calls prevail, and checks the access again.
func (s *session) settle(a backuprepo.Access, succession uint64, take bool) error {
	if err := s.prevail(a, succession); err != nil {
		return err
	}
	return s.checkAccess(take)
}

// lockOutClone takes the repository back from a server with the same ids that has started while this one was running. The other members of
// this cluster hear of the succession, and the clone does not.
func (s *session) lockOutClone(a backuprepo.Access, take bool) error {
	if err := s.prevail(a, a.NextSuccession()); err != nil {
		return err
	}
	if err := s.repository.Reclaim(s.ctx, a, s.quick.Owner, s.Env.Random()); err != nil {
		return err
	}
	s.totals.failures.Add(1)
	s.Env.Log.Errorf("Backup to %s: a server on a clone of this one's data directory has written to the repository, and is now locked out. "+
		"The points since its start may have its data (see docs/backup.md#when-it-fails)", s.settings.Load().Repository)
	s.forget(backuprepo.Access{})
	return s.checkAccess(take)
}
