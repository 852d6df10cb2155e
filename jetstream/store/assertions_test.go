package store

import (
	"errors"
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
