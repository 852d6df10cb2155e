package backups

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/protocols/objectstore"
	"peregrine/internal/seams/objects"
	"peregrine/internal/seams/survey"
	"peregrine/internal/testworld/poll"
	"peregrine/jetstream/store"
)

func messageOf(payload []byte) *store.Message { return &store.Message{Payload: payload} }

func (s *site) survey() *survey.Backup { return s.server.JetStream().(surveyor).Survey().Backup }

type surveyor interface{ Survey() *survey.JetStream }

// work takes n messages of a durable consumer, and acknowledges all but the first.
func (s *site) work(stream natsjs.Stream, n int) {
	c := must(stream.CreateOrUpdateConsumer(s.ctx, natsjs.ConsumerConfig{Durable: "worker", AckWait: 100 * 365 * 24 * time.Hour}))
	for i := range n {
		m := must(c.Next(natsjs.FetchMaxWait(patience)))
		if i > 0 {
			must(0, m.DoubleAck(s.ctx))
		}
	}
}

func TestRestoresToAPointInTime(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	orders := s.create(natsjs.StreamConfig{Name: "ORDERS"})
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy, Compression: natsjs.S2Compression})
	s.create(natsjs.StreamConfig{Name: "KEYS", MaxMsgsPerSubject: 1, Storage: natsjs.MemoryStorage})
	s.create(natsjs.StreamConfig{Name: "EMPTY", FirstSeq: 100})
	s.create(natsjs.StreamConfig{Name: "LEFT", Metadata: map[string]string{"peregrine.backup": "false"}})
	names := []string{"ORDERS", "JOBS", "KEYS", "EMPTY"}
	for round, size := range []int{10, 20_000, 300_000} { // the three ways into a block file
		for _, name := range names[:3] {
			s.fill(name, 12, 5, size)
		}
		must(0, orders.DeleteMsg(s.ctx, uint64(3+round)))
		s.work(orders, 3)
		s.work(jobs, 4)
		s.settle()
	}
	before, at := map[string]string{}, time.Now()
	for _, name := range names {
		before[name] = s.describe(name)
	}
	must(0, orders.Purge(s.ctx))
	must(0, s.DeleteStream(s.ctx, "JOBS"))
	s.verify("ORDERS", "KEYS", "EMPTY")

	old, result := s.restored(Selection{At: at}, nil)
	empty := start(t, t.TempDir(), nil)
	for _, name := range names {
		s.same("the earlier "+name, old.describe(name), before[name])
		must(s.send(Selection{Stream: name, At: at}, empty, ""))
		s.same("the sent "+name, empty.describe(name), before[name])
	}
	if len(result.Streams) != len(names) || result.Time.After(at) || !strings.Contains(fmt.Sprint(result.Warnings), "is in memory") {
		t.Errorf("the result is %+v", result)
	}
	if _, err := s.send(Selection{Stream: "ORDERS", At: at}, s, ""); err == nil || !strings.Contains(err.Error(), "never replaces") {
		t.Errorf("a restore over a stream: %v", err)
	}
	must(s.send(Selection{Stream: "ORDERS", At: at}, s, "COPY"))
	s.same("the copy", s.describe("COPY"), before["ORDERS"])
	if _, err := s.send(Selection{Stream: "JOBS", At: time.Now()}, s, ""); err == nil || !strings.Contains(err.Error(), "was deleted") {
		t.Errorf("a restore after the deletion: %v", err)
	}
	must(s.send(Selection{Stream: "JOBS"}, s, ""))
	s.same("the deleted stream", s.describe("JOBS"), before["JOBS"])
	s.verify("JOBS", "COPY")
	_, err := s.CreateStream(s.ctx, natsjs.StreamConfig{Name: "BAD", Metadata: map[string]string{"peregrine.backup": "no"}})
	if err == nil || !strings.Contains(err.Error(), `must be "false"`) {
		t.Errorf("a bad value of the metadata: %v", err)
	}
}

func TestOnlyAnErasureMarksItsPoint(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	stream := s.create(natsjs.StreamConfig{Name: "S"})
	s.fill("S", 5, 1, 10)
	s.settle()
	f := func(remove func(context.Context, uint64) error, seq uint64, want bool) {
		t.Helper()
		must(0, remove(s.ctx, seq))
		if p := s.awaitPoint("S", time.Time{}); p.Erased != want {
			t.Errorf("after the removal of %d, the point has the mark %v", seq, p.Erased)
		}
	}
	f(stream.DeleteMsg, 1, false)
	f(stream.SecureDeleteMsg, 2, true)
	f(stream.DeleteMsg, 3, false)
	s.reload(func(b *objects.Backup) { b.Every = 1e6 * time.Hour })
	f(func(ctx context.Context, seq uint64) error {
		must(0, stream.SecureDeleteMsg(ctx, seq))
		s.server.Shutdown()
		s = start(t, s.dir, settings)
		return nil
	}, 4, true)
}

func TestExpiry(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S", MaxAge: time.Hour, AllowMsgTTL: true})
	must(s.Publish(s.ctx, "S.a", nil))
	must(s.Publish(s.ctx, "S.b", nil, natsjs.WithMsgTTL(10*time.Minute)))
	s.settle()
	for later, want := range map[time.Duration]string{0: "[]", 20 * time.Minute: "[1 messages", 2 * time.Hour: "[2 messages"} {
		result := must(s.reader().Into(s.ctx, Selection{Now: time.Now().Add(later)}, t.TempDir(), optionsOf(s.dir, nil).JetStream))
		if !strings.HasPrefix(fmt.Sprint(result.Warnings), want) {
			t.Errorf("after %v: %q", later, result.Warnings)
		}
	}
	must(s.send(Selection{Stream: "S", NoExpiry: true}, s, "COPY"))
	if c := must(s.Stream(s.ctx, "COPY")).CachedInfo().Config; c.MaxAge != 0 || c.AllowMsgTTL {
		t.Errorf("the copy expires: %+v", c)
	}
}

func TestCosts(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "KEYS", MaxMsgsPerSubject: 1})
	s.fill("KEYS", 5000, 5000, 100)
	for i := range 20 {
		s.create(natsjs.StreamConfig{Name: fmt.Sprint("S", i), Storage: natsjs.MemoryStorage})
	}
	s.settle()
	// f returns the cost of changes that fall into one interval.
	f := func(change func()) (requests int, bytes int64) {
		s.reload(func(b *objects.Backup) { b.Every = 1e6 * time.Hour })
		requestsBefore, bytesBefore := b.Counts()
		change()
		s.reload(func(b *objects.Backup) { b.Every = testEvery })
		s.settle()
		s.settle()
		requests, bytes = b.Counts()
		return requests - requestsBefore, bytes - bytesBefore
	}
	s.settle()
	if requests, _ := f(func() {}); requests > 0 {
		t.Errorf("an idle server makes %d requests", requests)
	}
	if _, bytes := f(func() { s.fill("KEYS", 100, 100, 100) }); bytes > 16_000 {
		t.Errorf("100 changes of a bucket cost %d bytes", bytes)
	}
	requests, bytes := f(func() {
		for i := range 20 {
			s.fill(fmt.Sprint("S", i), 10, 1, 1000)
		}
	})
	if requests > 10 || bytes > 220_000 {
		t.Errorf("200 messages in 20 streams cost %d requests and %d bytes", requests, bytes)
	}

	s.server.Shutdown()
	_, before := b.Counts()
	s = start(t, s.dir, settings)
	s.fill("KEYS", 1, 1, 100)
	s.settle()
	if _, after := b.Counts(); after-before > 10_000 {
		t.Errorf("a restart costs %d bytes", after-before)
	}
}

func TestFailingStores(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	stream := s.create(natsjs.StreamConfig{Name: "S"})
	refuse := func(ops string, after bool, text string) func(context.Context, string, string, func() error) error {
		return func(_ context.Context, op, name string, do func() error) error {
			if !strings.HasPrefix(op+" "+name, ops) {
				return do()
			} else if after {
				_ = do()
			}
			return errors.New(text)
		}
	}
	for i, c := range []struct {
		ops   string
		after bool
		text  string
	}{
		{"", false, "connection refused"}, {"list", false, "403 InvalidAccessKeyId"}, {"put", false, "507 the bucket is full"},
		{"put points", false, "503 SlowDown"}, {"put packs", true, "the answer for a pack is lost"}, {"put points", true, "the answer is lost"},
	} {
		s.settle()
		b.SetFault(refuse(c.ops, c.after, c.text))
		s.fill("S", 5, 5, 100)
		s.awaitLog(c.text)
		must(0, stream.DeleteMsg(s.ctx, uint64(5*i+1)))
		poll.Until(t, patience, "a growing age", func() bool { b := s.survey(); return b.Age > 4*testEvery && strings.Contains(b.Error, c.text) })
		b.SetFault(nil)
		s.awaitPoint("S", time.Time{})
		poll.Until(t, patience, "the end of the failure", func() bool { return s.survey().Error == "" })
	}
	s.verify("S")

	var hangs atomic.Bool
	b.SetFault(func(ctx context.Context, op, _ string, do func() error) error {
		if op != "put" {
			return do()
		}
		hangs.Store(true)
		<-ctx.Done()
		return ctx.Err()
	})
	s.fill("S", 1, 1, 100)
	poll.Until(t, patience, "a request that hangs", hangs.Load)
	s.fill("S", 100, 1, 100) // neither publishers nor a stop wait for it
	s.server.Shutdown()
	b.SetFault(nil)
	start(t, s.dir, settings).verify("S")
}

// The pin keeps the messages of a point that a purge removes in mid-upload, and other streams get their points meanwhile.
func TestLargeUpload(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), nil)
	large := s.create(natsjs.StreamConfig{Name: "LARGE"})
	s.create(natsjs.StreamConfig{Name: "SMALL"})
	s.fill("LARGE", 150, 5, 10_000)
	want := s.describe("LARGE")
	begun, purged := make(chan struct{}), make(chan struct{})
	var packs atomic.Int64
	b.SetFault(func(_ context.Context, op, name string, do func() error) error {
		if op == "put" && strings.HasPrefix(name, "packs/") && packs.Add(1) == 2 {
			close(begun)
			<-purged
		}
		return do()
	})
	s.settings = settings
	started := time.Now()
	s.reload(func(b *objects.Backup) { b.Rate = 500_000 })
	<-begun
	at := time.Now()
	must(0, large.Purge(s.ctx))
	s.fill("SMALL", 1, 1, 10)
	close(purged)
	small := s.awaitPoint("SMALL", at)
	if last := s.awaitPoint("LARGE", at); last.Round <= small.Round || time.Since(started) < 2*time.Second {
		t.Errorf("the small stream has waited, or 1.5 MB have taken only %v", time.Since(started))
	}
	old, _ := s.restored(Selection{At: at}, nil)
	s.same("the large stream", old.describe("LARGE"), want)
}

func TestBreaksInHistory(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	names := []string{"REUSED", "SHORTER", "BACK", "GONE", "AGAIN", "SAME"}
	for _, name := range names {
		s.create(natsjs.StreamConfig{Name: name})
		s.fill(name, 5, 5, 10)
	}
	s.settle()
	s.server.Shutdown()
	volume := t.TempDir()
	must(0, os.CopyFS(volume, os.DirFS(s.dir)))

	s = start(t, s.dir, settings)
	for _, name := range []string{"REUSED", "SHORTER", "GONE"} {
		s.fill(name, 5, 5, 10)
	}
	must(0, must(s.Stream(s.ctx, "BACK")).DeleteMsg(s.ctx, 2))
	s.settle()
	s.server.Shutdown()

	s = start(t, volume, nil)
	s.fill("REUSED", 7, 5, 10)
	s.fill("GONE", 7, 5, 10)
	must(0, must(s.Stream(s.ctx, "GONE")).DeleteMsg(s.ctx, 10))
	must(0, s.DeleteStream(s.ctx, "AGAIN"))
	s.create(natsjs.StreamConfig{Name: "AGAIN"})
	s.fill("AGAIN", 6, 5, 10)
	s.fill("SAME", 1, 1, 10)
	s.settings = settings
	must(s.reader().Repository.Adopt(s.ctx, 1)) // the volume is an outdated copy
	s.reload(func(*objects.Backup) {})
	s.verify(names...)
	for _, name := range names {
		if p := s.awaitPoint(name, time.Time{}); (p.Parent == 0) == (name == "SAME") {
			t.Errorf("the last point of %s has the parent %d", name, p.Parent)
		}
	}
	if result := must(s.send(Selection{Stream: "SHORTER"}, s, "COPY")); !strings.Contains(fmt.Sprint(result.Warnings), "had 10 messages") {
		t.Errorf("a stream that has gone back: %q", result.Warnings)
	}
}

func TestRestoredServerBesideItsOriginal(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.fill("S", 5, 5, 10)
	s.settle()
	second, _ := s.restored(Selection{}, settings)
	second.awaitLog("belongs to another server")
	second.fill("S", 2, 2, 10)
	s.fill("S", 3, 3, 10)
	s.verify("S")

	must(s.reader().Repository.Adopt(s.ctx, 1))
	s.fill("S", 1, 1, 10)
	s.awaitLog("belongs to another server")
	second.verify("S")
	if age := s.survey().Age; age < testEvery {
		t.Errorf("the former owner reports an age of %v", age)
	}

	s.server.Shutdown()
	for name := range b.Contents() { // an emptied repository gets everything again
		b.Replace(name, nil)
	}
	second.fill("S", 1, 1, 10)
	second.verify("S")
}

func TestPruningAndANewKey(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	settings.Keep, settings.Key = 300*time.Millisecond, "the first key of the test"
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "ALL"})
	s.create(natsjs.StreamConfig{Name: "GONE"})
	s.fill("GONE", 100, 1, 1000)
	jobs := s.create(natsjs.StreamConfig{Name: "JOBS", Retention: natsjs.WorkQueuePolicy})
	for range 5 {
		s.fill("ALL", 20, 5, 1000)
		s.fill("JOBS", 50, 5, 1000)
		s.settle()
		must(0, jobs.Purge(s.ctx))
	}
	must(0, s.DeleteStream(s.ctx, "GONE"))
	s.reload(func(b *objects.Backup) { b.Key, b.PreviousKeys = "the second key of the test", []string{b.Key} })
	s.settle()
	poll.Until(t, patience, "pruning", func() bool {
		all := b.Contents()
		size := len(slices.Concat(slices.Collect(maps.Values(all))...))
		return size < 130_000 && !strings.Contains(fmt.Sprint(slices.Collect(maps.Keys(all))), "index")
	})
	s.reload(func(b *objects.Backup) { b.PreviousKeys = nil })
	s.verify("ALL", "JOBS")
	if l := must(s.reader().List(s.ctx)); len(l.Streams) != 2 || s.survey().Failures > 0 {
		t.Errorf("after %d failures the backup has %+v", s.survey().Failures, l.Streams)
	}
}

var update = flag.Bool("update", false, "write the saved backup; only for a new version of the format")

// The saved backup has a base, a pack from pruning, later rounds, a deletion, a consumer and encryption.
func TestSavedBackupOfVersion1(t *testing.T) {
	t.Parallel()
	dir := filepath.Join("testdata", "v1")
	repository, name, err := objectstore.Open(objectstore.Options{To: filepath.Join(dir, "place")})
	must(0, err)
	settings := &objects.Backup{Repository: name, Store: repository, Every: testEvery, Keep: 300 * time.Millisecond,
		Key: "the key of the saved backup"}
	if *update {
		must(0, os.RemoveAll(dir))
		s := start(t, t.TempDir(), settings)
		orders := s.create(natsjs.StreamConfig{Name: "ORDERS"})
		s.create(natsjs.StreamConfig{Name: "GONE"})
		s.fill("ORDERS", 10, 3, 20)
		s.settle()
		s.work(orders, 3)
		s.settle()
		poll.Until(t, patience, "pruning", func() bool { return len(must(repository.List(s.ctx, "points"))) == 0 })
		s.reload(func(b *objects.Backup) { b.Keep = time.Hour })
		must(0, orders.DeleteMsg(s.ctx, 6))
		must(0, s.DeleteStream(s.ctx, "GONE"))
		s.fill("ORDERS", 3, 3, 20)
		s.settle()
		must(0, os.WriteFile(filepath.Join(dir, "orders.txt"), []byte(s.describe("ORDERS")), 0o644))
		s.server.Shutdown()
	}
	s := &site{T: t, ctx: t.Context(), settings: settings}
	l := must(s.reader().Check(s.ctx))
	if len(l.Damage) > 0 || len(l.Streams) != 2 || l.Streams[0].Deleted == nil || l.Streams[1].Points < 2 {
		t.Errorf("the saved backup has %+v", l)
	}
	other, _ := s.restored(Selection{}, nil)
	s.same("the saved stream", other.describe("ORDERS"), string(must(os.ReadFile(filepath.Join(dir, "orders.txt")))))
	if _, err := must(NewReader(&objects.Backup{Store: repository})).List(s.ctx); !errors.Is(err, backuprepo.ErrKey) {
		t.Errorf("without its key: %v", err)
	}
}

// List reads the indexes, and no messages.
func (r *Reader) List(ctx context.Context) (*Listing, error) { return r.ListOf(ctx, Selection{}) }
