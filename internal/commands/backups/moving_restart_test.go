package backups

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/objects"
	"peregrine/internal/testworld/poll"
)

func (s *site) suspendBackup() {
	s.settle()
	s.reload(func(b *objects.Backup) { b.Every = 1e6 * time.Hour })
}

// slowDownRecovery gives a stream so many message IDs that several frequent rounds pass while it recovers.
func (s *site) slowDownRecovery(subject string) {
	for i := range 200_000 {
		must(0, s.Conn().PublishMsg(&nats.Msg{Subject: subject, Header: nats.Header{natsjs.MsgIDHeader: {fmt.Sprint(i)}}}))
	}
	must(s.Publish(s.ctx, subject, nil))
}

func (s *site) restartWithFrequentRounds() *site {
	s.stopWithoutBackup()
	settings := *s.settings
	settings.Every = 2 * time.Millisecond
	return start(s.T, s.dir, &settings)
}

// choicesAt returns the points that a restore at the given time uses, by stream.
func (s *site) choicesAt(at int64) map[string]*backuprepo.Choice {
	_, list, err := s.reader().Repository.Choose(s.ctx, backuprepo.ReadOptions{}, at)
	must(0, err)
	choices := map[string]*backuprepo.Choice{}
	for _, choice := range list {
		choices[choice.Name] = choice
	}
	return choices
}

// A server that starts serves its accounts and streams one by one.
func TestStreamThatIsNotServedStaysATarget(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings, twoAccounts)
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	s.sourceJobsInOtherAccount()
	must(s.Publish(s.ctx, "JOBS.new", job(1)))
	s.awaitMessages(jobs, 0)
	s.settle()
	s.server.Shutdown()

	s = start(t, s.dir, settings, strings.Replace(twoAccounts, "B { jetstream: enabled,", "B {", 1))
	must(s.Publish(s.ctx, "JOBS.new", job(2)))
	s.settle()
	all := must(s.reader().Repository.ReadCatalog(s.ctx, backuprepo.ReadOptions{}))
	p := all.At(backuprepo.Key{Account: "A", Name: "JOBS"}, math.MaxInt64)
	if p.Last != 2 || len(p.Targets) != 1 {
		t.Errorf("the point ends at %d, and has the targets %v", p.Last, p.Targets)
	}
}

func TestDeadLettersInARecoveringStreamAreNeverLost(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "Z_DLQ", Subjects: []string{"$DLQ.>", "filler"}, Duplicates: time.Hour})
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	worker := must(jobs.CreateConsumer(s.ctx, withLetters))
	must(s.Publish(s.ctx, "JOBS.new", job(1)))
	s.suspendBackup()
	s.slowDownRecovery("filler")
	must(0, must(worker.Next(natsjs.FetchMaxWait(patience))).Term())
	s.awaitMessages(jobs, 0)
	s.restartWithFrequentRounds().losesNoJob()
}

// redriveAfterLastPoint suspends the backup and redrives a dead letter. It returns the last point of JOBS.
func (s *site) redriveAfterLastPoint() *backuprepo.Point {
	letters := s.backUpOneLetter()
	s.suspendBackup()
	before := s.awaitPoint("JOBS", time.Time{})
	s.redrive("JOBS")
	s.awaitMessages(letters, 0)
	return before
}

func TestDeadLetterRedrivenBeforeARestartIsNeverLost(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	before := s.redriveAfterLastPoint()
	s.slowDownRecovery("JOBS.filler")

	restarted := time.Now().UnixNano()
	s = s.restartWithFrequentRounds()
	poll.Until(t, patience, "a restore without the letter", func() bool { return s.choicesAt(math.MaxInt64)["DLQ"].Msgs == 0 })
	all := must(s.reader().Repository.ReadCatalog(s.ctx, backuprepo.ReadOptions{}))
	for _, p := range all.Streams[backuprepo.Key{Account: "$G", Name: "DLQ"}] {
		choices := s.choicesAt(max(p.Time, restarted))
		if choices["DLQ"].Msgs == 0 && choices["JOBS"].ID == before.ID {
			t.Fatalf("a restore at point %d of DLQ has neither the letter nor its redrive", p.Number)
		}
	}
}

// The upload of the dead letters lasts for many points of the jobs.
func TestDeadLettersOfAFormerConsumerStayATargetUntilTheyAreUploaded(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "DLQ", Subjects: []string{"$DLQ.>", "DLQ.>"}})
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	must(s.Publish(s.ctx, "JOBS.new", job(1)))
	s.suspendBackup()
	must(0, must(must(jobs.CreateConsumer(s.ctx, withLetters)).Next(natsjs.FetchMaxWait(patience))).Term())
	s.awaitMessages(jobs, 0)
	must(0, jobs.DeleteConsumer(s.ctx, "w"))
	s.fill("DLQ", 400, 1, 100_000)
	s.stopWithoutBackup()

	slow := *settings
	slow.Rate = 4_000_000
	s = start(t, s.dir, &slow)
	s.awaitPoint("JOBS", time.Time{})
	must(s.Publish(s.ctx, "JOBS.new", job(2)))
	s.awaitPoint("JOBS", time.Time{})
	choices := s.choicesAt(math.MaxInt64)
	if choices["DLQ"].Msgs == 0 && choices["JOBS"].Msgs < choices["JOBS"].Last {
		t.Error("a restore has neither the first job nor its letter")
	}
	s.stopWithoutBackup()
}

// The job has left JOBS, and its copy cannot be uploaded. Going back would lose all later jobs instead.
func TestRestoreNeedsConsentWhileADestinationIsUnavailable(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings, twoAccounts)
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	s.sourceJobsInOtherAccount()
	s.suspendBackup()
	must(s.Publish(s.ctx, "JOBS.new", job(1)))
	s.awaitMessages(jobs, 0)
	s.more = []string{strings.Replace(twoAccounts, "B { jetstream: enabled,", "B {", 1)}
	s.reload(func(*objects.Backup) {})
	s.reload(func(b *objects.Backup) { b.Every = testEvery })
	poll.Until(t, patience, "a usable point of JOBS", func() bool { return s.choicesAt(math.MaxInt64)["JOBS"].Last == 1 })

	s.demandConsent(Selection{}, "from 'A > JOBS' to 'B > COPY' may be in neither")
	before := s.choicesAt(math.MaxInt64)["JOBS"]
	s.settle()
	s.settle()
	if s.choicesAt(math.MaxInt64)["JOBS"].ID != before.ID {
		t.Error("the unchanged stream gets further points")
	}

	s.more = []string{twoAccounts}
	s.reload(func(*objects.Backup) {})
	poll.Until(t, patience, "a restore with the job and without a warning", func() bool {
		choices := s.choicesAt(math.MaxInt64)
		return choices["COPY"].Msgs == 1 && choices["JOBS"].Last == 1 && choices["JOBS"].Risk == ""
	})
}
