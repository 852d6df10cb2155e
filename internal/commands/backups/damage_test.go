package backups

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/commands/storeimport"
	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/protocols/objectstore"
	"peregrine/internal/seams/objects"
	"peregrine/internal/testworld/bucket"
	"peregrine/internal/testworld/poll"
	"peregrine/jetstream"
)

// added returns the names of the objects that the backup of a change adds to a folder.
func (s *site) added(b *bucket.Bucket, folder string, change func()) (names []string) {
	s.settle()
	before := b.Contents()
	change()
	s.settle()
	for name := range b.Contents() {
		if before[name] == nil && strings.HasPrefix(name, folder) {
			names = append(names, name)
		}
	}
	return names
}

func TestSalvage(t *testing.T) {
	t.Parallel()
	f := func(folder string, step int, messages uint64, loss string) {
		t.Helper()
		b, settings := newPlace()
		s := start(t, t.TempDir(), settings)
		s.create(natsjs.StreamConfig{Name: "SOUND"})
		s.fill("SOUND", 3, 1, 10)
		var stream natsjs.Stream
		publish := func() { s.fill("S", 1, 1, 10) }
		var victims []string
		for i, change := range []func(){func() { stream = s.create(natsjs.StreamConfig{Name: "S"}) }, publish, publish, publish,
			func() { must(0, stream.DeleteMsg(s.ctx, 1)) }} {
			names := s.added(b, folder, change)
			if i == step {
				victims = names
			}
		}
		for _, name := range victims {
			b.Replace(name, nil)
			b.Replace("copies/"+path.Base(name), nil)
		}
		dir := t.TempDir()
		if _, err := s.reader().Into(s.ctx, Selection{}, dir, new(jetstream.Options)); !Damaged(nil, err) || len(must(os.ReadDir(dir))) > 0 {
			t.Errorf("without AcceptLoss: %v", err)
		}
		other, whole := s.restored(Selection{AcceptLoss: true}, nil)
		s.same("the sound stream", other.describe("SOUND"), s.describe("SOUND"))
		for name, r := range map[string]*Result{"S": whole, "COPY": must(s.send(Selection{Stream: "S", AcceptLoss: true}, other, "COPY"))} {
			state := must(other.Stream(s.ctx, name)).CachedInfo().State
			if !Damaged(r, nil) || !strings.Contains(fmt.Sprint(r.Losses), loss) || r.Streams[0].Messages != messages || state.Msgs != messages {
				t.Errorf("%s has %d messages after %+v", name, state.Msgs, r)
			}
		}
	}
	for _, folder := range []string{"packs", "points"} {
		f(folder, 0, 2, "has lost its configuration")
		f(folder, 2, 1, "lost 1 messages, with the sequences 2")
	}
}

func TestAgeIsThatOfTheLastSoundPoint(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.settle()
	sound := time.Now()
	victim := s.added(b, "packs", func() { s.fill("S", 1, 1, 10) })[0]
	s.server.Shutdown()
	b.Replace(victim, []byte("short"))
	b.SetFault(func(_ context.Context, op, name string, do func() error) error {
		if op == "put" && strings.HasPrefix(name, "packs") {
			return errors.New("refused")
		}
		return do()
	})
	s = start(t, s.dir, settings)
	s.awaitLog(victim + " is damaged")
	s.awaitLog("refused")
	if least, got := time.Since(sound), s.survey(); got.Age < least || got.DamagedStreams != 1 || got.Damage != 1 {
		t.Errorf("%v after the last sound point: %+v", least, got)
	}
	b.SetFault(nil)
	s.settle()
	other, _ := s.restored(Selection{}, nil)
	s.same("the healed stream", other.describe("S"), s.describe("S"))
}

func TestReadBackFindsAFlippedBit(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	settings.Keep = 400 * time.Millisecond
	settings.NoReadBack = true
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.fill("S", 1, 1, 100)
	s.settle()
	poll.Until(t, patience, "pruning", func() bool { return len(must(b.List(s.ctx, "points"))) == 0 })
	for name, data := range b.Contents() {
		if strings.HasPrefix(name, "packs") {
			data = bytes.Clone(data)
			data[len(data)/2] ^= 1
			b.Corrupt(name, data)
		}
	}
	passes := map[string]bool{}
	poll.Until(t, patience, "passes for longer than keep", func() bool {
		for name := range b.Contents() {
			if strings.HasPrefix(name, "meta/verified") {
				passes[name] = true
			}
		}
		return len(passes) > 4
	})
	if s.survey().Damage > 0 {
		t.Error("packs are read although that is turned off")
	}
	s.reload(func(b *objects.Backup) { b.NoReadBack = false })
	s.awaitLog("wrong checksum")
	poll.Until(t, patience, "a sound backup", func() bool { return len(must(s.reader().Check(s.ctx)).Damage) == 0 })
	s.verify("S")
}

func TestFullBackupOnRequest(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.settle()
	for i := range 3 {
		if i == 1 {
			must(s.reader().Repository.RequestFull(s.ctx, new(Selection).Wanted, time.Now().UnixNano(), 1))
		}
		s.fill("S", 1, 1, 10)
		s.settle()
	}
	l := must(s.reader().ListOf(s.ctx, Selection{Stream: "S"}))
	got := ""
	for _, p := range l.Streams[0].History {
		got += fmt.Sprint(p.Messages, p.Full, ";")
	}
	s.same("the history", got, "0 true;1 false;2 true;3 false;")
	for _, late := range []time.Duration{0, time.Hour} {
		l.DemandAge(time.Hour, time.Now().Add(late))
		if Damaged(l, nil) != (late > 0) {
			t.Errorf("after %v: %q", late, l.Outdated)
		}
	}
}

func TestRepositoryWithoutPointsFailsTheCheck(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	r := must(NewReader(settings))
	must(r.Repository.Access(t.Context(), 1, true, func() uint64 { return 1 }))
	if _, err := r.Check(t.Context()); !errors.Is(err, backuprepo.ErrEmpty) {
		t.Errorf("the check gives %v", err)
	}
}

func TestRestoreResumes(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	stream := s.create(natsjs.StreamConfig{Name: "S"})
	s.create(natsjs.StreamConfig{Name: "EMPTY", FirstSeq: 100})
	early := s.added(b, "packs", func() { s.fill("S", 1, 1, 10) })[0]
	s.fill("S", 20, 3, 300_000)
	late := s.added(b, "packs", func() { s.fill("S", 1, 1, 10) })[0]
	s.work(stream, 3)
	s.settle()
	restore := func(dir, refused string, o Selection, progress func(doing string)) (*Result, error) {
		b.SetFault(func(_ context.Context, _, name string, do func() error) error {
			if name == refused {
				return errors.New("the network is down")
			}
			return do()
		})
		r := s.reader()
		r.Progress = func(_, _ int64, doing string) { progress(doing) }
		return r.Into(s.ctx, o, dir, new(jetstream.Options))
	}
	dir, killed, other := t.TempDir(), t.TempDir(), t.TempDir()
	kill := sync.OnceFunc(func() { _ = os.CopyFS(killed, os.DirFS(dir)) }) // files change meanwhile, and any part of them must do
	_, err := restore(dir, late, Selection{}, func(doing string) {
		if strings.HasPrefix(doing, "restoring") {
			kill()
		}
	})
	if !errors.Is(err, storeimport.ErrResumable) {
		t.Fatalf("the first attempt gives %v", err)
	}
	must(0, os.CopyFS(other, os.DirFS(dir)))
	quiet := func(string) {}
	must(restore(killed, "", Selection{}, quiet))
	if !must(restore(dir, early, Selection{}, quiet)).Resumed || must(restore(other, "", Selection{NoExpiry: true}, quiet)).Resumed {
		t.Error("the same restore does not resume, or another one does")
	}
	for _, dir := range []string{dir, killed, other} {
		restored := start(t, dir, nil)
		s.same("the result", restored.describe("S")+restored.describe("EMPTY"), s.describe("S")+s.describe("EMPTY"))
	}
}

func TestSalvageResumesAndRemembersItsLosses(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	var packs []string
	for range 4 {
		packs = append(packs, s.added(b, "packs", func() { s.fill("S", 1, 1, 10) })...)
	}
	s.server.Shutdown()
	b.Replace(packs[1], nil)
	dir := t.TempDir()
	restore := func(refused string) (*Result, error) {
		b.SetFault(func(_ context.Context, _, name string, do func() error) error {
			if name == refused {
				return errors.New("the network is down")
			}
			return do()
		})
		return s.reader().Into(s.ctx, Selection{AcceptLoss: true}, dir, new(jetstream.Options))
	}
	if _, err := restore(packs[3]); !errors.Is(err, storeimport.ErrResumable) {
		t.Fatalf("the first attempt gives %v", err)
	}
	r := must(restore(packs[0]))
	held := must(start(t, dir, nil).Stream(s.ctx, "S")).CachedInfo().State.Msgs
	s.same("the result", fmt.Sprint(r.Resumed, r.Streams[0].Lost, held), "true [[2 2]] 3")
}

func TestCopiesOfLostIndexesDoNotHideLaterPoints(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	var indexes []string
	for range 6 {
		indexes = append(indexes, s.added(b, "points", func() { s.fill("S", 1, 1, 10) })...)
	}
	s.server.Shutdown()
	for _, name := range indexes {
		b.Replace(name, nil)
	}
	s = start(t, s.dir, settings)
	s.awaitLog("is damaged")
	s.fill("S", 1, 1, 10)
	s.settle()
	other, _ := s.restored(Selection{AcceptLoss: true}, nil)
	s.same("the salvaged stream", other.describe("S"), s.describe("S"))
}

// The saved repository has notices, a hold, a mark of verification and copies. The index of a former owner's stream is lost.
func TestSavedBackupWithDamage(t *testing.T) {
	t.Parallel()
	dir := filepath.Join("testdata", "v1-damaged")
	repository, name, err := objectstore.Open(objectstore.Options{To: dir})
	must(0, err)
	settings := &objects.Backup{Repository: name, Store: repository, Every: testEvery, Keep: time.Hour}
	if *update {
		must(0, os.RemoveAll(dir))
		saveDamagedBackup(t, settings)
	}
	s := &site{T: t, ctx: t.Context(), settings: settings}
	p := s.reader().Repository
	table := must(p.ReadTable(s.ctx))
	head := table.Head(backuprepo.Key{Account: "$G", Name: "S"})
	access := must(p.Access(s.ctx, head.Owner, false, nil))
	s.same("the marks", fmt.Sprint(access.Held(head.Time), access.Verified(), table.NeedsFull(head)), "1h0m0s {1 2} true")
	_, whole := s.restored(Selection{}, nil) // only the notice of damage allows that
	_, salvaged := s.restored(Selection{AcceptLoss: true, At: timeOf(head.Created)}, nil)
	s.same("the restores", fmt.Sprint(whole.Streams[0].Messages, salvaged.Streams[0].Messages, len(salvaged.Recovered)), "0 1 1")
}

func saveDamagedBackup(t *testing.T, settings *objects.Backup) {
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.settle()
	lost := must(settings.Store.List(s.ctx, "points"))[0].Name
	s.fill("S", 1, 1, 10)
	s.settle()
	s.server.Shutdown()
	must(0, settings.Store.Delete(s.ctx, []string{lost}))
	p := s.reader().Repository
	must(p.Adopt(s.ctx, 1))
	s = start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.awaitLog("is damaged")
	s.settle()
	s.server.Shutdown()
	must(p.RequestFull(s.ctx, new(Selection).Wanted, time.Now().UnixNano(), 1))
	must(0, p.MarkVerified(s.ctx, backuprepo.Access{}, backuprepo.Verified{Wall: 1, Pruning: 2}, 1))
}

func TestCommandsReadEachObjectOnce(t *testing.T) {
	t.Parallel()
	b, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	for range 5 {
		for i := range 8 {
			s.create(natsjs.StreamConfig{Name: fmt.Sprint("S", i), Storage: natsjs.MemoryStorage})
			s.fill(fmt.Sprint("S", i), 1, 1, 100)
		}
		s.settle()
	}
	s.server.Shutdown()
	f := func(command func(*Reader)) {
		t.Helper()
		var read sync.Map
		b.SetFault(func(_ context.Context, op, name string, do func() error) error {
			if _, again := read.LoadOrStore(name, true); again && op == "get" {
				t.Errorf("%s is read again", name)
			}
			return do()
		})
		store, done := Remote(b, new(Selection), nil)
		defer done()
		command(must(NewReader(&objects.Backup{Store: store})))
		b.SetFault(nil)
	}
	f(func(r *Reader) { must(r.Check(s.ctx)) })
	f(func(r *Reader) { must(r.Into(s.ctx, Selection{}, t.TempDir(), new(jetstream.Options))) })

	small := &cache{Store: b, entries: map[string]*cached{}, ring: make(memoryRing, 3000), size: 3000}
	for pass := range 3 {
		if pass == 2 {
			small.free = func() int64 { return freeMin - 1 }
		}
		for name, want := range b.Contents() {
			if !bytes.Equal(must(small.Get(s.ctx, name, 0, 0)), want) {
				t.Errorf("a full cache changes %s", name)
			}
		}
	}
	if small.size != cacheMemory {
		t.Error("the cache stays on a full disk")
	}
}

func TestCommandsRetry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, _ := newPlace()
		var reports atomic.Int64
		store := &retrying{Store: b, report: func(error, time.Duration) { reports.Add(1) }}
		f := func(cause error, outage time.Duration, retries, succeeds bool) {
			t.Helper()
			end := time.Now().Add(outage)
			b.SetFault(func(_ context.Context, _, _ string, do func() error) error {
				if time.Now().Before(end) {
					return cause
				}
				return do()
			})
			_, err := store.List(t.Context(), "meta")
			if n := reports.Swap(0); (n > 0) != retries || (err == nil) != succeeds {
				t.Errorf("after %d retries: %v", n, err)
			}
		}
		network := errors.New("connection refused")
		f(network, time.Second, false, false)
		f(objects.ErrBusy, 5*time.Minute, true, true)
		f(network, 5*time.Minute, true, true)
		f(objects.ErrRefused, time.Second, false, false)
		f(objects.ErrBusy, time.Hour, true, false)
	})
}
