package backups

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/objects"
	"peregrine/internal/testworld/poll"
	"peregrine/jetstream"
)

func TestCopyOfTheDirectoryIsAnotherServer(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s, drill := start(t, t.TempDir(), settings), t.TempDir()
	s.create(natsjs.StreamConfig{Name: "S"})
	s.settle()
	s.server.Shutdown()
	must(0, os.CopyFS(drill, os.DirFS(s.dir)))
	s = start(t, s.dir, settings)
	s.create(natsjs.StreamConfig{Name: "NEW"})
	s.settle()
	start(t, drill, settings).awaitLog("belongs to another server")
	s.verify("S", "NEW")
}

// The folder is away for a while, and the server is idle when it returns.
func TestPlaceThatReturns(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.settle()
	first := b.Contents()
	for name := range first {
		b.Replace(name, nil)
	}
	s.fill("S", 5, 1, 10)
	s.awaitPoint("S", time.Time{})
	s.awaitLog("was emptied or exchanged")
	s.reload(func(o *objects.Backup) {
		other, _ := newPlace()
		for name, data := range first {
			other.Replace(name, data)
		}
		o.Store = other
	})
	s.awaitPoint("S", time.Time{})
}

func TestPlaceThatGoesBack(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "IDLE"})
	s.create(natsjs.StreamConfig{Name: "BUSY"})
	s.fill("IDLE", 5, 1, 10)
	s.settle()
	snapshot := b.Clone()
	s.fill("IDLE", 5, 1, 10)
	s.settle()
	s.reload(func(o *objects.Backup) { o.Store = snapshot })
	s.fill("BUSY", 1, 1, 10)
	s.awaitLog("has gone back")
	s.awaitPoint("IDLE", time.Time{})
	s.verify("IDLE", "BUSY")
}

func TestKeyThatIsGone(t *testing.T) {
	t.Parallel()
	const first, second = "the first key of the test", "the second key of the test"
	_, settings := newPlace()
	settings.Key = first
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.fill("S", 5, 1, 10)
	s.settle()
	s.reload(func(b *objects.Backup) { b.Key = second })
	s.awaitLog("encrypted with a key")
	s.reload(func(b *objects.Backup) { b.PreviousKeys = []string{first} })
	s.settle()

	restore := func(key string) (*Result, error) {
		r := must(NewReader(&objects.Backup{Store: settings.Store, Key: key}))
		return r.Into(s.ctx, Selection{}, t.TempDir(), new(jetstream.Options))
	}
	if r := must(restore(second)); r.Streams[0].Messages != 5 || !strings.Contains(fmt.Sprint(r.Warnings), "encrypted with a key") {
		t.Errorf("with the new key alone: %+v", r)
	}
	if _, err := restore(first); !errors.Is(err, backuprepo.ErrKey) {
		t.Errorf("with the former key alone: %v", err)
	}
}

func TestConsumersOfACopy(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "DLQ", Subjects: []string{"$DLQ.>"}})
	stream := s.create(natsjs.StreamConfig{Name: "S", Retention: natsjs.InterestPolicy})
	config := withLetters
	config.InactiveThreshold = time.Hour
	must(stream.CreateConsumer(s.ctx, config))
	must(stream.CreatePushConsumer(s.ctx, natsjs.ConsumerConfig{Durable: "push", DeliverSubject: "workers"}))
	s.fill("S", 1, 1, 10)
	s.settle()
	if r := must(s.send(Selection{Stream: "S"}, s, "FIRST")); !strings.Contains(fmt.Sprint(r.Warnings), "expire without clients") {
		t.Errorf("the warnings are %q", r.Warnings)
	}
	must(s.send(Selection{Stream: "S", NoExpiry: true}, s, "COPY"))
	pull, push := must(s.Consumer(s.ctx, "COPY", "w")).CachedInfo(), must(s.PushConsumer(s.ctx, "COPY", "push")).CachedInfo()
	if pull.Config.InactiveThreshold != 0 || pull.Config.Metadata[deadLetters] != "false" || !push.Paused {
		t.Errorf("the consumers of the copy are %+v and %+v", pull, push)
	}
}

func TestTimeBeforeKeep(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	settings.Keep = 100 * time.Millisecond
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "IDLE"})
	s.create(natsjs.StreamConfig{Name: "BUSY"})
	s.settle()
	at := time.Now()
	s.fill("BUSY", 1, 1, 10)
	s.settle()
	poll.Until(t, patience, "pruning", func() bool { return len(must(settings.Store.List(s.ctx, "points"))) == 0 })
	if _, err := s.reader().Into(s.ctx, Selection{At: at}, t.TempDir(), new(jetstream.Options)); !strings.Contains(fmt.Sprint(err),
		"before keep") {
		t.Errorf("a restore without the busy stream: %v", err)
	}
}

func TestFullPlaceRecovers(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "OLD"})
	s.fill("OLD", 10, 1, 10_000)
	s.settle()
	must(0, s.DeleteStream(s.ctx, "OLD"))
	s.create(natsjs.StreamConfig{Name: "S"})
	s.settle()
	b.SetFault(func(_ context.Context, op, _ string, do func() error) error {
		size := 0
		for _, data := range b.Contents() {
			size += len(data)
		}
		if op == "put" && size > 50_000 {
			return objects.ErrFull
		}
		return do()
	})
	s.fill("S", 1, 1, 10)
	s.awaitLog("the repository is full")
	s.reload(func(o *objects.Backup) { o.Keep = time.Second })
	s.awaitPoint("S", time.Time{})
}

func TestAgeOutlastsARestart(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.settle()
	b.SetFault(func(_ context.Context, op, _ string, do func() error) error {
		if op == "put" {
			return errors.New("refused")
		}
		return do()
	})
	s.fill("S", 1, 1, 10)
	since := time.Now()
	s.awaitLog("refused")
	for range 2 {
		s.server.Shutdown()
		s = start(t, s.dir, settings)
		s.awaitLog("refused")
		if least, age := time.Since(since), s.survey().Age; age < least-time.Millisecond {
			t.Errorf("the age is %v, but the repository has lacked a message for %v", age, least)
		}
	}
	b.SetFault(nil)
	s.verify("S")
	poll.Until(t, patience, "the end of the note", func() bool {
		_, err := os.Stat(filepath.Join(s.dir, "jetstream", "backup.behind"))
		return err != nil
	})
}

func TestCloneOfTheVolumeIsLockedOut(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.fill("S", 1, 1, 10)
	p := s.awaitPoint("S", time.Time{})
	s.settle()

	// A clone has the ids of the original, and begins as each server does.
	repository, random := s.reader().Repository, rand.Uint64
	must(repository.Announce(s.ctx, must(repository.Access(s.ctx, p.Owner, true, random)), backuprepo.Start{Writer: p.Writer}, random))
	s.fill("S", 1, 1, 10)
	s.awaitLog("is now locked out")
	s.verify("S")
	if _, err := repository.Access(s.ctx, p.Owner, true, random); !errors.Is(err, backuprepo.ErrForeign) {
		t.Errorf("the clone may go on: %v", err)
	}

	s.server.Shutdown()
	s = start(t, s.dir, settings)
	s.fill("S", 1, 1, 10)
	s.verify("S")
	starts := slices.DeleteFunc(must(b.List(s.ctx, "meta")), func(o objects.Info) bool { return !strings.Contains(o.Name, "start") })
	if len(starts) != 1 || strings.Contains(s.log.String(), "clone") {
		t.Errorf("a restart counts as a clone, or leaves the starts %v", starts)
	}
}
