package backups

import (
	"math"
	"strings"
	"testing"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/seams/objects"
	"peregrine/internal/testworld/poll"
)

var lettersConfig = natsjs.StreamConfig{Name: "DLQ", Subjects: []string{"$DLQ.>", "DLQ.>"}, Duplicates: time.Hour}

// backUpOneLetter creates the streams JOBS and DLQ, and lets the only job fail.
func (s *site) backUpOneLetter() (letters natsjs.Stream) {
	letters = s.create(lettersConfig)
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy, Duplicates: time.Hour})
	worker := must(jobs.CreateConsumer(s.ctx, withLetters))
	must(s.Publish(s.ctx, "JOBS.new", job(1)))
	must(0, must(worker.Next(natsjs.FetchMaxWait(patience))).Term())
	s.awaitMessages(jobs, 0)
	s.settle()
	return letters
}

// A restore cannot rely on the deletion mark of the target. Pruning removes it, and a stream without a point gets none.
func TestIdleStreamDropsATargetThatIsGone(t *testing.T) {
	t.Parallel()
	excluded := lettersConfig
	excluded.Metadata = map[string]string{"peregrine.backup": "false"}
	for name, remove := range map[string]func(*site){
		"deleted":  func(s *site) { must(0, s.DeleteStream(s.ctx, "DLQ")) },
		"excluded": func(s *site) { must(s.UpdateStream(s.ctx, excluded)) },
	} {
		t.Run(name, func(t *testing.T) {
			_, settings := newPlace()
			s := start(t, t.TempDir(), settings)
			s.backUpOneLetter()
			remove(s)
			s.settle()
			if p := s.awaitPoint("JOBS", time.Time{}); len(p.Targets) > 0 {
				t.Errorf("the newest point still needs %v", p.Targets)
			}
		})
	}
}

// Each stream gets a full backup with the new key, and that of JOBS takes many rounds.
func TestDeadLetterRedrivenBeforeAKeyRotationIsNeverLost(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	settings.Key = strings.Repeat("a", 32)
	s := start(t, t.TempDir(), settings)
	before := s.redriveAfterLastPoint()
	s.fill("JOBS", 400, 1, 100_000)
	s.stopWithoutBackup()

	rotated := *settings
	rotated.Rate = 4_000_000
	rotated.Key = strings.Repeat("b", 32)
	rotated.PreviousKeys = []string{settings.Key}
	s = start(t, s.dir, &rotated)
	s.awaitPoint("DLQ", time.Time{})
	if choices := s.choicesAt(math.MaxInt64); choices["DLQ"].Msgs == 0 && choices["JOBS"].ID == before.ID {
		t.Error("a restore has neither the letter nor its redrive")
	}
	s.reload(func(b *objects.Backup) { b.Rate = 0 })
	poll.Until(t, patience, "a restore without the letter", func() bool { return s.choicesAt(math.MaxInt64)["DLQ"].Msgs == 0 })
}

func TestDeadLettersInARecreatedAndRecoveringStreamAreNeverLost(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	letters := lettersConfig
	letters.Name = "Z_DLQ"
	s.create(letters)
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	must(s.Publish(s.ctx, "JOBS.new", job(1)))
	s.settle()
	must(0, s.DeleteStream(s.ctx, letters.Name))
	s.suspendBackup()
	s.create(letters)
	s.slowDownRecovery("DLQ.filler")
	must(0, must(must(jobs.CreateConsumer(s.ctx, withLetters)).Next(natsjs.FetchMaxWait(patience))).Term())
	s.awaitMessages(jobs, 0)
	must(0, jobs.DeleteConsumer(s.ctx, "w"))
	s.restartWithFrequentRounds().losesNoJob()
}
