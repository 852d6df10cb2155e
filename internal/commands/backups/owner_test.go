package backups

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/testworld/poll"
)

func TestNewOwnerKeepsTheStreamsThatItLacks(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"TEST", "ORDERS"} {
		t.Run(name, func(t *testing.T) { takeOverWith(t, name) })
	}
}

func takeOverWith(t *testing.T, name string) {
	t.Parallel()
	_, settings := newPlace()
	settings.Keep = 3 * time.Second
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "ORDERS"})
	s.settle()
	s.server.Shutdown()
	must(s.reader().Repository.Adopt(s.ctx, 1))
	hasty := *settings
	hasty.Keep = 100 * time.Millisecond
	next := start(t, t.TempDir(), &hasty)
	begun := time.Now()
	next.create(natsjs.StreamConfig{Name: name})
	poll.Until(t, patience, "pruning", func() bool { return must(s.reader().List(s.ctx)).Streams[0].First.After(begun) })
	if kept := time.Since(begun); kept < settings.Keep {
		t.Errorf("the stream is gone after %v", kept)
	}
}

func TestOriginalGetsItsRepositoryBackFromAClone(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	id := s.awaitPoint("S", time.Time{}).Owner
	repository := s.reader().Repository
	clone := must(repository.Access(s.ctx, id, false, nil))
	must(0, repository.Reclaim(s.ctx, clone, id, 1))
	s.fill("S", 1, 1, 10)
	s.awaitLog("adopt --owner")
	must(repository.AdoptFor(s.ctx, id+1, 1)) // a typing error
	must(repository.AdoptFor(s.ctx, id, 1))
	s.verify("S")
	if _, err := repository.AccessAfter(s.ctx, id, clone.NextSuccession(), true, rand.Uint64); !errors.Is(err, backuprepo.ErrForeign) {
		t.Errorf("the clone may go on: %v", err)
	}
}

// copyOf copies a data directory. The copy has other inodes and times of creation.
func copyOf(t *testing.T, dir string) string {
	target := t.TempDir()
	must(0, os.CopyFS(target, os.DirFS(dir)))
	return target
}

func TestMovedDirectoryKeepsItsRepository(t *testing.T) {
	t.Parallel()
	for name, absent := range map[string][]string{"present": nil, "0.4.0": {"backup.owner", "backup.generation"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, settings := newPlace()
			s := start(t, t.TempDir(), settings)
			s.create(natsjs.StreamConfig{Name: "S"})
			owner := s.awaitPoint("S", time.Time{}).Owner
			s.server.Shutdown()
			for _, file := range absent {
				must(0, os.RemoveAll(filepath.Join(s.dir, "jetstream", file)))
			}
			for _, object := range must(b.List(s.ctx, "meta")) {
				if absent != nil && strings.Contains(object.Name, "start") { // those of 0.4.0 have no generation
					must(0, b.Delete(s.ctx, []string{object.Name}))
				}
			}
			for range 2 {
				s = start(t, copyOf(t, s.dir), settings)
				s.fill("S", 1, 1, 10)
				s.server.Shutdown()
				must(0, s.server.BackupErr())
			}
			if l := must(s.reader().List(s.ctx)); l.Streams[0].Messages != 2 || l.Owner != fmt.Sprintf("%016x", owner) {
				t.Errorf("the repository has %+v", l)
			}
		})
	}
}

func TestOutdatedCopyIsRefused(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.server.Shutdown()
	dir := copyOf(t, s.dir)
	s = start(t, s.dir, settings)
	s.fill("S", 1, 1, 10)
	s.awaitPoint("S", time.Time{})

	other := start(t, dir, settings)
	other.fill("S", 2, 1, 10)
	other.awaitLog("another copy of this data directory")
	s.verify("S")
	s.server.Shutdown()

	must(s.reader().Repository.Adopt(s.ctx, 1))
	other.awaitLog("the upload works again")
	other.verify("S")
	start(t, s.dir, settings).awaitLog("another copy of this data directory")
}

// The original is idle, so only its last round shows it that the newest restore point is not its own.
func TestIdleOriginalPrevailsOverARunningCopy(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.fill("S", 1, 1, 10)
	s.server.Shutdown()
	dir := copyOf(t, s.dir)
	s = start(t, s.dir, settings)
	s.settle()
	want := s.describe("S")
	const note = "jetstream/backup.generation" // as in a copy that is made while the original runs
	must(0, os.WriteFile(filepath.Join(dir, note), must(os.ReadFile(filepath.Join(s.dir, note))), 0o600))

	other := start(t, dir, settings)
	other.fill("S", 2, 1, 10)
	other.awaitPoint("S", time.Time{})
	s.server.Shutdown()
	must(0, s.server.BackupErr())
	other.fill("S", 1, 1, 10)
	other.awaitLog("runs on a clone")
	restored, _ := s.restored(Selection{}, nil)
	s.same("the restore", restored.describe("S"), want)
}
