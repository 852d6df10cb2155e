package uploader

import "time"

// A NumberFile keeps a positive number across a restart. Its methods may wait for the disk.
type NumberFile interface {
	// Read returns 0 without a number.
	Read() int64
	// Write with 0 removes the number.
	Write(n int64) error
}

// savedAge is what the job knows about its AgeFile.
type savedAge struct {
	exists  bool
	covered int64 // the steady time that the file stands for
	// Streams begin with that time until this steady time, or until a round is stored. They may have no leader yet at the start.
	inheritedUntil int64
}

const (
	inheritedMax = time.Minute
	// behindMin is the least age that counts as behind without a failure.
	behindMin = 10 * time.Second
)

// recallAge goes on with the age of an earlier run. Otherwise it saves the start, because this run may end before its first round.
func (s *session) recallAge() {
	wall, now := s.AgeFile.Read(), s.Env.Now()
	if wall == 0 {
		s.saveAge(true)
		return
	}
	s.age = savedAge{exists: true, covered: now - max(s.wall()-wall, 0), inheritedUntil: now + int64(inheritedMax)}
	s.covered.Store(s.age.covered)
}

// saveAge updates the file. After an error, the next call tries again.
func (s *session) saveAge(failed bool) {
	a := &s.age
	now := s.Env.Now()
	covered := s.covered.Load()
	behind := failed || now-covered > int64(max(2*s.settings.Load().Every, behindMin))
	switch {
	case now < a.inheritedUntil || s.ctx.Err() != nil:
	case behind && (!a.exists || a.covered != covered):
		if s.AgeFile.Write(s.wall()-(now-covered)) == nil {
			a.exists = true
			a.covered = covered
		}
	case !behind && a.exists:
		a.exists = s.AgeFile.Write(0) != nil
	}
}

// firstCovered returns the steady time up to which the repository has the changes of a stream that this server begins to lead.
func (s *session) firstCovered() int64 {
	if s.Env.Now() < s.age.inheritedUntil {
		return s.age.covered
	}
	return s.covered.Load()
}

// measure publishes the time up to which the repository has all changes, after a round.
func (s *session) measure(begun int64, failed bool) {
	s.measureDamage()
	if s.quick.ID == 0 || s.quick.Unsure() || s.large.Unsure() || (s.access.Claim == "" && failed) || s.comparing.text.Load() != nil {
		return
	}
	if failed && begun < s.age.inheritedUntil { // the streams that were behind may have no leader yet
		return
	}
	covered := max(begun, s.covered.Load())
	for _, t := range s.streams {
		covered = min(covered, t.covered)
	}
	s.covered.Store(covered)
}

// measureDamage sets the age of each damaged stream back to its last sound point.
func (s *session) measureDamage() {
	var count int64
	for key, t := range s.streams {
		h := s.table.Head(key)
		if h == nil {
			continue
		}
		if soundAt, damaged := s.table.Damaged(h); damaged {
			count++
			t.covered = min(t.covered, s.Env.Now()-(s.wall()-soundAt))
			s.covered.Store(min(s.covered.Load(), t.covered))
		}
	}
	s.damagedStreams.Store(count)
}
