package backups

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"peregrine/internal/seams/objects"
)

func TestStopWritesALastRestorePoint(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "DELETED"})
	stream := s.create(natsjs.StreamConfig{Name: "OLD"})
	s.suspendBackup()
	must(0, s.DeleteStream(s.ctx, "DELETED"))
	s.create(natsjs.StreamConfig{Name: "NEW", Storage: natsjs.MemoryStorage})
	s.fill("OLD", 10, 2, 10)
	s.fill("NEW", 10, 2, 10)
	s.work(stream, 3)
	want := s.describe("OLD") + s.describe("NEW")
	s.server.Shutdown()
	must(0, s.server.BackupErr())
	other, result := s.restored(Selection{}, nil)
	s.same("the restore", other.describe("OLD")+other.describe("NEW"), want)
	if len(result.Streams) != 2 {
		t.Errorf("the restore has %+v", result.Streams)
	}
}

func TestStopReportsAFailedLastRound(t *testing.T) {
	t.Parallel()
	failures := 0
	for want, fault := range map[string]func(ctx context.Context) error{
		"unreachable": func(context.Context) error { return errors.New("unreachable") },
		"has not ended in time": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
		"<nil>": func(context.Context) error {
			if failures++; failures == 1 {
				return errors.New("only once")
			}
			return nil
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			b, settings := newPlace()
			s := start(t, t.TempDir(), settings, `peregrine { stop_timeout: "5s" }`)
			s.create(natsjs.StreamConfig{Name: "S"})
			s.suspendBackup()
			s.fill("S", 1, 1, 10)
			b.SetFault(func(ctx context.Context, op, _ string, do func() error) error {
				if op != "put" {
					return do()
				}
				if err := fault(ctx); err != nil {
					return err
				}
				return do()
			})
			s.server.Shutdown()
			err := s.server.BackupErr()
			logged := strings.Contains(s.log.String(), "The last backup before the shutdown has failed")
			if !strings.Contains(fmt.Sprint(err), want) || logged != (err != nil) || s.server.Abandoned() {
				t.Errorf("the stop ends with %v; abandoned: %t", err, s.server.Abandoned())
			}
		})
	}
}

// The server restarts twice while its folder is not mounted, and is idle when the folder returns.
func TestEmptyRepositoryIsNoticedAfterARestart(t *testing.T) {
	t.Parallel()
	share, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	s.create(natsjs.StreamConfig{Name: "S"})
	s.server.Shutdown()
	s = start(t, s.dir, settings)
	s.settle()
	if figures := s.survey(); figures.Failures+figures.Damage > 0 {
		t.Errorf("after an ordinary restart: %+v", figures)
	}
	s.server.Shutdown()

	_, unmounted := newPlace()
	s = start(t, s.dir, unmounted)
	s.fill("S", 5, 1, 10)
	s.awaitPoint("S", time.Time{})
	if figures := s.survey(); figures.Failures != 1 || figures.Damage != 1 || !strings.Contains(s.log.String(), "is mounted") {
		t.Fatalf("with an empty repository: %+v", figures)
	}
	s.server.Shutdown()
	s = start(t, s.dir, unmounted)
	s.settle()
	s.reload(func(o *objects.Backup) { o.Store = share })
	s.awaitPoint("S", time.Time{})
}
