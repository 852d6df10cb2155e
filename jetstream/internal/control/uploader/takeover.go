package uploader

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/formats/backuprepo"
)

// A refused server keeps trying, so it would be the first to claim a repository that "backup adopt" has freed. It therefore remembers
// the refusal, and then claims only if it has one of the repository's streams, or if the command has named it.

// takeover is the state for that rule.
type takeover struct {
	refused bool
	// unrelated has the times of creation of the streams that the repository has lacked before the succession unrelatedTo.
	unrelated   map[backuprepo.Key]int64
	unrelatedTo uint64
}

// repositoryID stands for the present repository in Config.RefusalFile and Config.ClaimFile.
func (s *session) repositoryID() int64 {
	return int64(xxhash.Sum64String(s.settings.Load().Repository)>>1 | 1)
}

func (s *session) setRefused(refused bool) {
	if refused == s.refused {
		return
	}
	s.refused = refused
	var id int64
	if refused {
		id = s.repositoryID()
	}
	if err := s.RefusalFile.Write(id); err != nil {
		s.Env.Log.Warnf("Backup to %s: cannot record who owns the repository: %v", s.settings.Load().Repository, err)
	}
}

// checkTakeover returns the reason why a server that was refused may not claim a free repository, or nil.
func (s *session) checkTakeover(a backuprepo.Access) error {
	if a.NextOwner == s.quick.Owner {
		return nil
	}
	if !a.Adopted() {
		if used, err := s.repository.HasPacks(s.ctx); !used {
			return err
		}
		return fmt.Errorf("%w, although the folder meta no longer names it. To give it to this one, "+
			"run `peregrine backup adopt --owner %016x`", backuprepo.ErrForeign, s.quick.Owner)
	}
	created := map[backuprepo.Key]int64{}
	for key, t := range s.streams {
		created[key] = t.created
	}
	if s.unrelatedTo != a.NextSuccession() || !maps.Equal(created, s.unrelated) { // the search reads all indexes
		c, err := s.repository.ReadCatalog(s.ctx, backuprepo.ReadOptions{
			Selected: func(p *backuprepo.Point) bool { return !p.Deleted && p.Created == created[p.Key] },
			Newest:   func(backuprepo.Key) int { return 1 },
		})
		if err != nil || len(c.Streams) > 0 {
			return err
		}
		s.unrelated = created
		s.unrelatedTo = a.NextSuccession()
	}
	return fmt.Errorf("%w: `peregrine backup adopt` has freed it for a server with its streams. "+
		"To give it to this one, run that command with --owner %016x", backuprepo.ErrForeign, s.quick.Owner)
}

// formerKeepDefault stands in for the keep of an owner that has not recorded it, as release 0.2.0 does not.
const formerKeepDefault = 7 * 24 * time.Hour

// formerKeep returns the keep of the former owner that has written a head.
func (s *session) formerKeep(h *backuprepo.Head) time.Duration {
	recorded := s.access.KeepOf(h.Writer&^3 | 1) // the quick writer announces the start, see prepare
	if h.Deleted {
		return recorded
	}
	return cmp.Or(recorded, formerKeepDefault)
}

// holdFormerStreams preserves the keep of a former owner before a round ends the history of one of its streams.
func (s *session) holdFormerStreams(changed []*tracked, gone []*backuprepo.Head) error {
	var keep time.Duration
	ends := func(h *backuprepo.Head) {
		if h.Owner != s.quick.Owner {
			keep = max(keep, s.formerKeep(h))
		}
	}
	for _, h := range gone {
		ends(h)
	}
	for _, t := range changed {
		if h := s.table.Head(t.key); h != nil && s.lacks(h) {
			ends(h)
		}
	}
	if keep == 0 {
		return nil
	}
	return s.repository.Hold(s.ctx, s.access, keep, s.wall(), s.Env.Random)
}

// lacks reports whether this server or cluster lacks the stream of a head. Another stream of the same name does not count.
func (s *session) lacks(h *backuprepo.Head) bool {
	if t := s.streams[h.Key]; t != nil {
		return t.created != h.Created
	}
	if s.View == nil {
		return true
	}
	assigned := s.View.Stream(h.Account, []byte(h.Name))
	return assigned == nil || assigned.Created.UnixNano() != h.Created
}

// pruningKeep returns the option keep, or the longer one of a former owner while the repository has a stream that this owner lacks.
func (s *session) pruningKeep(now int64) time.Duration {
	keep := max(s.settings.Load().Keep, s.access.Held(now))
	for _, h := range s.table.Select(func(h *backuprepo.Head) bool { return h.Owner != s.quick.Owner && s.lacks(h) }) {
		keep = max(keep, s.formerKeep(h))
	}
	return keep
}
