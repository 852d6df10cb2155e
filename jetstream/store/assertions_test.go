package store

import (
	"errors"
	"strings"
	"testing"

	"peregrine/internal/base/invariant"
)

// assertionLog counts records, and keeps the report of a failed assertion.
type assertionLog struct {
	Log
	records int
	failure error
}

func (l *assertionLog) Append(uint8, []byte, []byte) { l.records++ }
func (l *assertionLog) End() uint64                  { return 0 }
func (l *assertionLog) Committed() uint64            { return 0 }
func (l *assertionLog) AssertionFailed(err error)    { l.failure = err }

func TestSequenceInvariantsStopTheStream(t *testing.T) {
	for name, use := range map[string]func(*Messages) (refused bool){
		"append": func(s *Messages) bool { return s.AppendAt(&Message{Seq: s.last + 1, Subject: []byte("s.0")}) != nil },
		"batch":  func(s *Messages) bool { return s.Together(2) != nil },
		"skip":   func(s *Messages) bool { return s.Skip(s.last+5, 1) != nil },
		"remove": func(s *Messages) bool { return s.Remove(3) != nil },
		"purge": func(s *Messages) bool {
			_, err := s.Compact(s.last + 1)
			return err != nil
		},
		"checkpoint": func(s *Messages) bool {
			s.Checkpoints().Request()
			return s.Work() == nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, disk := outageStream(t, 0, true)
			log := &assertionLog{}
			s.Relog(log)
			s.last-- // the next message would reuse a sequence
			if invariant.Enabled {
				defer func() {
					if err, _ := recover().(error); !errors.Is(err, invariant.ErrFailed) {
						t.Errorf("panic: %v", err)
					}
				}()
			}
			if !use(s) || !errors.Is(s.Stopped(), invariant.ErrFailed) || log.failure == nil || log.records != 0 {
				t.Fatalf("stopped by %v, log %+v", s.Stopped(), log)
			}
			reopened, _, err := Open(Options{}, Files{FS: disk, Dir: "s", Foreground: true})
			if err != nil {
				t.Fatal(err)
			}
			defer reopened.Close()
			if reopened.last != coldMessages || reopened.msgs != coldMessages {
				t.Errorf("the files have %d messages up to %d", reopened.msgs, reopened.last)
			}
		})
	}
}

func TestInvalidCheckpointIsNotWritten(t *testing.T) {
	begin := func(s *Messages) *Job {
		s.Checkpoints().Request()
		return s.Work()
	}
	for want, work := range map[string]func(*Messages) *Job{
		"I2": func(s *Messages) *Job { return s.checkpoints.stateJob(&checkpoint{position: 1}) },
		"I6": func(s *Messages) *Job {
			s.blockFiles.addGarbage(garbage{file: s.blocks[0].key()})
			return begin(s)
		},
		"I8": func(s *Messages) *Job {
			s.Together(2)
			return begin(s)
		},
	} {
		t.Run(want, func(t *testing.T) {
			s, _ := outageStream(t, 0, true)
			log := &assertionLog{}
			s.Relog(log)
			check := func(err error) {
				if !errors.Is(err, invariant.ErrFailed) || !strings.Contains(err.Error(), want) {
					t.Errorf("got error %v", err)
				}
			}
			if invariant.Enabled {
				defer func() {
					err, _ := recover().(error)
					check(err)
				}()
			}
			if work(s) != nil {
				t.Error("the checkpoint has a job")
			}
			check(s.Stopped())
			check(log.failure)
		})
	}
}
