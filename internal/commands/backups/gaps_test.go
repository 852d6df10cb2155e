package backups

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/testworld/bucket"
	"peregrine/internal/testworld/poll"
	"peregrine/jetstream"
)

func removeMatching(b *bucket.Bucket, text string) {
	for name := range b.Contents() {
		if strings.Contains(name, text) {
			b.Replace(name, nil)
		}
	}
}

func TestCommandsWarnOfPossibleLosses(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.fill("S", 1, 1, 10)
	s.server.Shutdown()
	f := func(lost, warning string) {
		t.Helper()
		for _, want := range []bool{false, true} {
			r := s.reader()
			restored := must(r.Into(s.ctx, Selection{}, t.TempDir(), new(jetstream.Options)))
			for _, result := range []any{must(r.Check(s.ctx)), restored} {
				if strings.Contains(fmt.Sprint(result), warning) != want || Damaged(result, nil) {
					t.Errorf("%s is lost: %v; the result is %+v", lost, want, result)
				}
			}
			removeMatching(b, lost)
		}
	}
	f("copies/", "folder copies")
	f("meta/", "folder meta")
}

func TestLossOfTheNewestIndexAndItsCopyNeedsConsent(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	newest := slices.Max(s.added(b, "points", func() { s.fill("S", 1, 1, 10) }))
	s.server.Shutdown()
	removeMatching(b, path.Base(newest))
	s.demandConsent(Selection{}, "has no index")
	if l := must(s.reader().Check(s.ctx)); !strings.Contains(fmt.Sprint(l.Warnings), "has no index") {
		t.Errorf("the check gives %+v", l)
	}
}

func TestSalvageReportsTheRestoredSize(t *testing.T) {
	t.Parallel()
	for _, storage := range []natsjs.StorageType{natsjs.FileStorage, natsjs.MemoryStorage} {
		b, settings := newPlace()
		s := start(t, t.TempDir(), settings)
		stream := s.create(natsjs.StreamConfig{Name: "S", Storage: storage})
		s.fill("S", 2, 1, 10)
		must(s.Publish(s.ctx, "S.plain", nil))
		want := must(stream.Info(s.ctx)).State.Bytes
		lost := s.added(b, "packs", func() { s.fill("S", 1, 1, 1000) })[0]
		s.server.Shutdown()
		b.Replace(lost, nil)
		r := must(s.reader().Into(s.ctx, Selection{AcceptLoss: true}, t.TempDir(), new(jetstream.Options)))
		if got := r.Streams[0].Bytes; got != want {
			t.Errorf("%v: %d bytes instead of %d", storage, got, want)
		}
	}
}

func TestMirrorAheadOfItsOriginNeedsConsentInAllParts(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "OTHER"})
	s.fill("OTHER", 1, 1, 100)
	s.create(natsjs.StreamConfig{Name: "ORIGIN"})
	mirror := must(s.CreateStream(s.ctx, natsjs.StreamConfig{Name: "MIRROR", Mirror: &natsjs.StreamSource{Name: "ORIGIN"}}))
	s.settle()
	behind := s.awaitPoint("ORIGIN", time.Time{})
	s.fill("ORIGIN", 1, 1, 1000)
	poll.Until(t, patience, "the mirror", func() bool { return must(mirror.Info(s.ctx)).State.Msgs == 1 })
	s.settle()
	s.server.Shutdown()

	// The origin's empty state becomes its newest point, so the mirror is ahead.
	behind.Parent = behind.ID
	behind.ID++
	behind.Number += 100
	behind.Whole = true
	repository := s.reader().Repository
	table := must(repository.ReadTable(s.ctx))
	now := time.Now().UnixNano()
	w := backuprepo.Writer{ID: 1, Owner: behind.Owner}
	round := w.Begin(repository, table, new(backuprepo.Buffers), 1<<20, now, 1)
	round.Include(behind, nil, true)
	must(0, round.Seal(s.ctx))
	must(0, w.Finish(s.ctx, repository, table, now))

	var restored []string
	for _, o := range []Selection{{Part: Part{1, 2}}, {Part: Part{2, 2}}} {
		s.demandConsent(o, "which only its mirror")
		o.AcceptLoss = true
		for _, stream := range must(s.reader().Into(s.ctx, o, t.TempDir(), new(jetstream.Options))).Streams {
			restored = append(restored, fmt.Sprint(stream.Stream, "=", stream.Last))
		}
	}
	slices.Sort(restored)
	s.same("the cluster", fmt.Sprint(restored), "[MIRROR=1 ORIGIN=1 OTHER=1]")
}

func TestRefusedServerStaysOutAfterTheLossOfMeta(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "ORDERS"})
	s.settle()
	s.server.Shutdown()
	stranger := start(t, t.TempDir(), settings)
	stranger.create(natsjs.StreamConfig{Name: "TEST"})
	stranger.awaitLog("belongs to another server")
	stranger.server.Shutdown()
	removeMatching(b, "meta/")
	stranger = start(t, stranger.dir, settings)
	poll.Until(t, patience, "a refusal", func() bool {
		if l := must(s.reader().List(s.ctx)); l.Owner != "" {
			t.Fatalf("the stranger has the repository: %+v", l)
		}
		return strings.Contains(stranger.log.String(), "--owner ")
	})
	_, text, _ := strings.Cut(stranger.log.String(), "--owner ")
	var id uint64
	must(fmt.Sscanf(text, "%16x", &id))
	must(s.reader().Repository.AdoptFor(s.ctx, id, 1))
	stranger.verify("TEST")
}
