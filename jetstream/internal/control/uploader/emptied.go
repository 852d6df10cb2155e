package uploader

import "peregrine/internal/formats/backuprepo"

// A folder that is not mounted looks like an empty repository, typically after a reboot. So the data directory remembers which
// repository it has claimed, and for how long the mounted one may return.

// claimMemory is the state for that rule.
type claimMemory struct {
	claimed   bool  // Config.ClaimFile names this repository
	waryUntil int64 // steady time until which also an idle round looks at the repository
}

func (s *session) recallClaim() {
	s.claimed = s.ClaimFile.Read() == s.repositoryID()
	if at := s.EmptiedFile.Read(); s.claimed && at != 0 {
		s.waryUntil = s.Env.Now() + int64(s.settings.Load().Keep) - max(s.wall()-at, 0)
	}
}

// noteClaim compares a permitted access with the one before it, which may be from an earlier run.
func (s *session) noteClaim(access backuprepo.Access) {
	exchanged := s.access.Claim != "" && access.Claim != s.access.Claim && !access.Displaces(s.access)
	emptied := s.claimed && s.access.Claim == "" && (access.Free || access.Taken) && !access.Adopted()
	if exchanged || emptied {
		settings := s.settings.Load()
		s.Env.Log.Warnf("Backup to %s: the repository was emptied or exchanged, or has gone back, so it gets all that it lacks again. "+
			"If it is a folder, check that it is mounted (see docs/backup.md#when-it-fails)", settings.Repository)
		s.totals.damage.Add(1)
		s.totals.failures.Add(1)
		s.waryUntil = s.Env.Now() + int64(settings.Keep)
		_ = s.EmptiedFile.Write(s.wall()) // a full disk must not stop the backup
	}
	claimed := access.Claim != ""
	if claimed == s.claimed {
		return
	}
	var id int64
	if claimed {
		id = s.repositoryID()
	}
	if s.ClaimFile.Write(id) == nil || !claimed { // the next access tries again
		s.claimed = claimed
	}
}
