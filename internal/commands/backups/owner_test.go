package backups

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/base/machine/birth"
	"peregrine/internal/formats/backuprepo"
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
	poll(t, "pruning", func() bool { return must(s.reader().List(s.ctx)).Streams[0].First.After(begun) })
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

func TestCopyWithTheSameInodeIsRefused(t *testing.T) {
	t.Parallel()
	if birth.Of(t.TempDir()) == 0 {
		t.Skip("this system does not tell when a directory was created")
	}
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.settle()
	s.server.Shutdown()
	note := filepath.Join(s.dir, "jetstream", "backup.birth")
	must(0, os.WriteFile(note, must(os.ReadFile(note))[1:], 0o600)) // as if it came from an older directory
	s = start(t, s.dir, settings)
	s.awaitLog("are copies of its owner's")
	must(s.reader().Repository.Adopt(s.ctx, 1))
	s.fill("S", 1, 1, 10)
	s.verify("S")
}
