package backups

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/commands/storeimport"
	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/objects"
	"peregrine/internal/testworld/bucket"
	"peregrine/internal/testworld/poll"
	"peregrine/jetstream/store"
)

var withLetters = natsjs.ConsumerConfig{Durable: "w", Metadata: map[string]string{"peregrine.dead_letters": "true"}}

func job(n uint64) []byte { return fmt.Appendf(nil, "<job %d>", n) }

// losesNoJob demands that a restore at the time of any point has each job that the stream JOBS has got, as a message or in the state of
// a consumer. Only the points of the first round may come with a risk.
func (s *site) losesNoJob() {
	s.Helper()
	s.settle()
	repository := s.reader().Repository
	all := must(repository.ReadCatalog(s.ctx, backuprepo.ReadOptions{}))
	for _, k := range all.Keys() {
		for _, p := range all.Streams[k] {
			c, choices, err := repository.Choose(s.ctx, backuprepo.ReadOptions{}, p.Time)
			must(0, err)
			var content []byte
			var published uint64
			for i, source := range must(openAll(s.ctx, c, choices, new(Selection))) {
				must(0, source.Messages(s.ctx, storeimport.Held{}, func(m *store.Message) error {
					content = append(content, m.Payload...)
					return nil
				}))
				for _, state := range source.States {
					for _, a := range state.Attributes {
						content = append(content, a.Value...)
					}
				}
				if ch := choices[i]; ch.Risk != "" && p.Number > 2 {
					s.Fatalf("a restore at point %d of %s: %s", p.Number, k, ch.Risk)
				} else if ch.Name == "JOBS" && ch.Risk == "" {
					published = ch.Last
				}
			}
			for n := range published {
				if !bytes.Contains(content, job(n+1)) {
					s.Fatalf("a restore at point %d of %s loses job %d of %d", p.Number, k, n+1, published)
				}
			}
		}
	}
}

// publishJobs calls between after each job, for some rounds.
func (s *site) publishJobs(between func()) {
	for n, begun := uint64(1), s.survey().Requests; n <= 50 || s.survey().Requests < begun+30; n++ {
		must(s.Publish(s.ctx, "JOBS.new", job(n)))
		between()
	}
}

// inOneInterval makes changes between two points.
func (s *site) inOneInterval(change func()) {
	s.suspendBackup()
	change()
	s.reload(func(b *objects.Backup) { b.Every = testEvery })
	s.settle()
}

func (s *site) awaitMessages(stream natsjs.Stream, n uint64) {
	s.Helper()
	poll.Until(s.T, patience, fmt.Sprint(n, " messages"), func() bool { return must(stream.Info(s.ctx)).State.Msgs == n })
}

func (s *site) redrive(stream string) {
	var answer struct{ Error any }
	must(0, json.Unmarshal(must(s.Conn().Request("$JS.API.CONSUMER.REDRIVE."+stream+".w", nil, patience)).Data, &answer))
	if answer.Error != nil {
		s.Fatal(answer.Error)
	}
}

// Jobs move to a stream that sources them, and fail there into dead letters, while the server takes points.
func TestMovingMessagesAreNeverLost(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "A_DLQ", Subjects: []string{"$DLQ.>"}})
	s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	middle := s.create(natsjs.StreamConfig{Name: "B", Retention: natsjs.WorkQueuePolicy, Sources: []*natsjs.StreamSource{{Name: "JOBS"}}})
	defer must(must(middle.CreateConsumer(s.ctx, withLetters)).Consume(func(m natsjs.Msg) { _ = m.Term() })).Stop()
	s.settle()
	s.publishJobs(func() {})
	s.losesNoJob()
}

// Each job fails again after each redrive.
func TestCirclingDeadLettersAreNeverLost(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "DLQ", Subjects: []string{"$DLQ.>"}})
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	defer must(must(jobs.CreateConsumer(s.ctx, withLetters)).Consume(func(m natsjs.Msg) { _ = m.Term() })).Stop()
	s.settle()
	s.publishJobs(func() { s.redrive("JOBS") })
	s.losesNoJob()
}

// The stream is so much larger than the rate that its point comes in a later index than that of the dead letters.
func TestRedrivenDeadLetterIsNeverLost(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	letters := s.create(natsjs.StreamConfig{Name: "DLQ", Subjects: []string{"$DLQ.>"}})
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	worker := must(jobs.CreateConsumer(s.ctx, withLetters))
	must(s.Publish(s.ctx, "JOBS.new", job(1)))
	must(0, must(worker.Next(natsjs.FetchMaxWait(patience))).Term())
	s.awaitMessages(jobs, 0)
	s.inOneInterval(func() {
		s.reload(func(b *objects.Backup) { b.Rate = 100_000 })
		s.redrive("JOBS")
		s.awaitMessages(letters, 0)
		must(s.Publish(s.ctx, "JOBS.new", append(job(2), make([]byte, 10_000)...)))
	})
	s.losesNoJob()
	s.stopWithoutLastIndex(b, "JOBS")
	other, result := s.restored(Selection{AcceptLoss: true}, nil)
	other.awaitMessages(must(other.Stream(s.ctx, "DLQ")), 1)
	if !strings.Contains(fmt.Sprint(result.Warnings), "'$G > DLQ' is from") {
		t.Errorf("the warnings are %q", result.Warnings)
	}
}

// The dead letter stream is lost with its last index, so its origin can keep either the failed job or the newer ones.
func TestRollbackIsReportedAndOptional(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(lettersConfig)
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	worker := must(jobs.CreateConsumer(s.ctx, withLetters))
	must(s.Publish(s.ctx, "JOBS.new", job(1)))
	s.inOneInterval(func() {
		s.reload(func(b *objects.Backup) { b.Rate = 100_000 })
		must(0, must(worker.Next(natsjs.FetchMaxWait(patience))).Term())
		s.awaitMessages(jobs, 0)
		s.fill("DLQ", 1, 1, 10_000)
		s.fill("JOBS", 3, 1, 10)
	})
	s.stopWithoutLastIndex(b, "DLQ")
	expect := func(o Selection, messages uint64, omission string) {
		s.demandConsent(o, omission)
		o.AcceptLoss = true
		other, result := s.restored(o, nil)
		other.awaitMessages(must(other.Stream(s.ctx, "JOBS")), messages)
		if !strings.Contains(fmt.Sprint(result.Omissions), omission) || Status(result, nil) != StatusSound {
			t.Errorf("the result %+v lacks %q", result, omission)
		}
	}
	expect(Selection{}, 1, "omits up to 3 newer messages; --no-rollback")
	expect(Selection{NoRollback: true}, 3, "may be in neither. The destination is from")
}

// stopWithoutLastIndex leaves the repository as if the site was lost before the newest index of a stream.
func (s *site) stopWithoutLastIndex(b *bucket.Bucket, stream string) {
	last := indexOf(b.Contents(), s.awaitPoint(stream, time.Time{}))
	s.stopWithoutBackup()
	removeMatching(b, strings.TrimPrefix(last, "points/index-")[:33]) // its writer and round, which its copy and its packs also have
}

func indexOf(repository map[string][]byte, p *backuprepo.Point) string {
	for name := range repository {
		if strings.HasPrefix(name, fmt.Sprintf("points/index-%016x-%016x", p.Writer, p.Round)) {
			return name
		}
	}
	return ""
}

func TestDeadLettersOfAFormerConsumerAreNeverLost(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		_, settings := newPlace()
		s := start(t, t.TempDir(), settings)
		s.create(natsjs.StreamConfig{Name: "Z_DLQ", Subjects: []string{"$DLQ.>"}})
		jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
		must(s.Publish(s.ctx, "JOBS.new", job(1)))
		s.settle()
		s.reload(func(b *objects.Backup) { b.Every = 1e6 * time.Hour })
		must(0, must(must(jobs.CreateConsumer(s.ctx, withLetters)).Next(natsjs.FetchMaxWait(patience))).Term())
		s.awaitMessages(jobs, 0)
		must(0, jobs.DeleteConsumer(s.ctx, "w"))
		if restart {
			s.stopWithoutBackup()
			s = start(t, s.dir, settings)
		} else {
			s.reload(func(b *objects.Backup) { b.Every = testEvery })
		}
		s.losesNoJob()
	}
}

// The point that follows a change of the setting may lack jobs that have become dead letters before.
func TestFormerDeadLettersStayATarget(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "DLQ", Subjects: []string{"$DLQ.>"}})
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	must(jobs.CreateConsumer(s.ctx, withLetters))
	s.settle()
	must(jobs.UpdateConsumer(s.ctx, natsjs.ConsumerConfig{Durable: "w"}))
	for i := range 3 {
		s.fill("JOBS", 1, 1, 10)
		if p := s.awaitPoint("JOBS", time.Time{}); len(p.Targets) != 1 {
			t.Errorf("point %d has the targets %v", p.Number, p.Targets)
		}
		if i == 0 {
			s.server.Shutdown()
			s = start(t, s.dir, settings)
		}
	}
}

const twoAccounts = `no_auth_user: a, accounts {
	A { jetstream: enabled, users: [{user: a, password: a}],
		exports: [{service: "$JS.API.CONSUMER.>", response_type: stream}, {service: "$JS.FC.>"}, {stream: "copies.>"}] }
	B { jetstream: enabled, users: [{user: b, password: b}],
		imports: [{service: {account: A, subject: "$JS.API.CONSUMER.>"}, to: "a.API.CONSUMER.>"},
			{service: {account: A, subject: "$JS.FC.>"}}, {stream: {account: A, subject: "copies.>"}}] }
}`

func (s *site) sourceJobsInOtherAccount() {
	conn := must(nats.Connect(s.url(), nats.UserInfo("b", "b")))
	defer conn.Close()
	must(must(natsjs.New(conn)).CreateStream(s.ctx, natsjs.StreamConfig{Name: "COPY",
		Sources: []*natsjs.StreamSource{{Name: "JOBS", External: &natsjs.ExternalStream{APIPrefix: "a.API", DeliverPrefix: "copies"}}}}))
}

func TestJobsForAnotherAccountAreNeverLost(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings, twoAccounts)
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	must(s.Publish(s.ctx, "JOBS.new", job(1)))
	s.inOneInterval(func() {
		s.sourceJobsInOtherAccount()
		s.awaitMessages(jobs, 0)
	})
	s.losesNoJob()
	if result := must(s.reader().Into(s.ctx, Selection{Account: "A"}, t.TempDir(),
		optionsOf(s.dir, nil).JetStream)); len(result.Warnings) > 0 {
		t.Errorf("a restore of one account: %q", result.Warnings)
	}
}

func TestDeadLettersInARecreatedStreamAreNeverLost(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	letters := natsjs.StreamConfig{Name: "DLQ", Subjects: []string{"$DLQ.>"}}
	s.create(letters)
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	worker := must(jobs.CreateConsumer(s.ctx, withLetters))
	must(s.Publish(s.ctx, "JOBS.new", job(1)))
	s.settle()
	must(0, s.DeleteStream(s.ctx, "DLQ"))
	s.inOneInterval(func() {
		s.create(letters)
		must(0, must(worker.Next(natsjs.FetchMaxWait(patience))).Term())
		s.awaitMessages(jobs, 0)
	})
	s.losesNoJob()
}
