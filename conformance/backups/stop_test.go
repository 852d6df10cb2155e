package backups

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// No interval ends in this test. If the members stop together, a publisher works until its connection ends.
func TestStopOfAClusterLeavesNoMessageBehind(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"together", "in turn", "lame duck"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			repository := t.TempDir()
			c := startTagged(t, fmt.Sprintf(`peregrine { backup { to: %q, every: "1000h" } }
				system_account: SYS, no_auth_user: a
				accounts { A { jetstream: on, users: [{user: a}] }, SYS { users: [{user: s, password: s}] } }`,
				repository), nil)
			js := connect(t, c.URL(c.All()...))
			acknowledged := map[string]uint64{}
			for i := range c.Size {
				single := fmt.Sprint("ONE", i)
				replicated := fmt.Sprint("THREE", i)
				createOn(t, js, fmt.Sprint("t", i), jetstream.StreamConfig{Name: single})
				harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: replicated, Replicas: 3}))
				for _, name := range []string{single, replicated} {
					publish(t, js, name, 1, 5)
					acknowledged[name] = 5
				}
			}
			js.Conn().Close()
			switch how {
			case "together":
				busy := harness.Value(jetstream.New(harness.Value(nats.Connect(c.URL(0), nats.NoReconnect()))))
				var publisher sync.WaitGroup
				publisher.Go(func() {
					for !busy.Conn().IsClosed() {
						if ack, err := busy.Publish(t.Context(), "THREE0", nil); err == nil {
							acknowledged["THREE0"] = ack.Sequence
						}
					}
				})
				c.Stop(c.All()...)
				publisher.Wait()
			case "in turn":
				c.StopInTurn()
			default:
				for _, s := range c.Servers {
					s.Signal(syscall.SIGUSR2)
					s.Exit()
				}
			}
			var r restoreResult
			if status := command(t, &r, "restore", repository, "--into", t.TempDir()); status != 0 || len(r.Streams) != len(acknowledged) {
				t.Fatalf("the restore ends with %d: %+v", status, r)
			}
			for _, s := range r.Streams {
				if s.Messages < acknowledged[s.Stream] {
					t.Errorf("%s has %d of %d messages", s.Stream, s.Messages, acknowledged[s.Stream])
				}
			}
			for _, s := range c.Servers {
				if status := s.Exit(); status != 0 {
					t.Errorf("a member exits with %d:\n%s", status, s.Log.Tail(10))
				}
			}
		})
	}
}

func TestStopWithoutARepositoryFails(t *testing.T) {
	t.Parallel()
	obstacle := filepath.Join(t.TempDir(), "file")
	harness.Value(0, os.WriteFile(obstacle, nil, 0o600))
	s := startBackedUp(t, t.TempDir(), fmt.Sprintf("to: %q", filepath.Join(obstacle, "backup")))
	harness.Value(s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}))
	if status := s.Stop(); status != 1 {
		t.Errorf("the server exits with %d", status)
	}
	s.Await("The last backup before the shutdown has failed")
}
