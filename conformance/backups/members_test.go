package backups

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/commands/backups"
)

func TestOnlyOneCopyOfAClusterGoesOn(t *testing.T) {
	t.Parallel()
	repository := filepath.Join(t.TempDir(), "repository")
	c := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3,
		Config: fmt.Sprintf("peregrine { backup { to: %q, every: 1s } }", repository)})
	js := connect(t, c.URL(c.All()...))
	harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Replicas: 3}))
	publish(t, js, "S", 1, 1)
	awaitListed(t, "S=1", repository)
	c.Stop(c.All()...)
	for _, i := range c.All() {
		harness.Value(0, os.Rename(c.Dir(i), c.Dir(i)+".original"))
		harness.Value(0, os.CopyFS(c.Dir(i), os.DirFS(c.Dir(i)+".original")))
	}
	exchange := func() {
		for _, i := range c.All() {
			harness.Value(0, os.Rename(c.Dir(i), c.Dir(i)+".next"))
			harness.Value(0, os.Rename(c.Dir(i)+".original", c.Dir(i)))
			harness.Value(0, os.Rename(c.Dir(i)+".next", c.Dir(i)+".original"))
		}
		c.Start(c.All()...)
	}
	awaitAll := func(text string) {
		for _, s := range c.Servers {
			s.Await(text)
		}
	}
	c.Start(c.All()...)
	c.AwaitHealth(c.All()...)
	publish(t, js, "S", 2, 2)
	awaitListed(t, "S=2", repository)
	c.Stop(c.All()...)

	exchange()
	awaitAll("another copy of this data directory")
	run(t, "adopt", repository)
	publish(t, js, "S", 2, 3)
	awaitListed(t, "S=3", repository)
	awaitAll("the upload works again")
	c.Kill(c.All()...)

	exchange()
	awaitAll("belongs to another server or cluster")
}

// The member that goes on writing has lost nothing itself.
func TestPlaceOfAClusterGoesBack(t *testing.T) {
	t.Parallel()
	repository := filepath.Join(t.TempDir(), "repository")
	c := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3,
		Config: fmt.Sprintf("peregrine { backup { to: %q, every: 1s } }", repository)})
	js := connect(t, c.URL(c.All()...))
	idle := harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "IDLE"})).CachedInfo().Cluster.Leader
	harness.Poll(t, "a stream on another member", func() bool {
		if harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "BUSY", MaxMsgs: 1})).CachedInfo().Cluster.Leader != idle {
			return true
		}
		harness.Value(0, js.DeleteStream(t.Context(), "BUSY"))
		return false
	})
	publish(t, js, "BUSY", 1, 1)
	awaitListed(t, "BUSY=1 IDLE=0", repository)
	indexes := func() []string { return harness.Value(filepath.Glob(filepath.Join(repository, "points", "index-*"))) }
	snapshot := indexes()
	publish(t, js, "IDLE", 1, 1)
	awaitListed(t, "BUSY=1 IDLE=1", repository)
	for _, name := range indexes() {
		if !slices.Contains(snapshot, name) {
			harness.Value(0, os.Remove(name))
		}
	}
	harness.Poll(t, "the lost point", func() bool {
		_, _ = js.Publish(t.Context(), "BUSY", nil) // the next attempt publishes again
		var l backups.Listing
		command(t, &l, "list", repository)
		return len(l.Streams) == 2 && l.Streams[1].Messages == 1
	})
	run(t, "check", repository)
}

// The account gets JetStream late, as one does whose JWT is pushed after the start. Its client is faster than the next offer.
func TestNewStreamDoesNotDisplaceARestoredOne(t *testing.T) {
	t.Parallel()
	const on, off = "accounts { A { jetstream: enabled, users: [{user: a, password: a}] } }\nno_auth_user: a\n", "jetstream: disabled"
	c := harness.NewCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 2,
		Config: strings.Replace(on, "jetstream: enabled", off, 1)})
	alone := harness.Start(t, harness.Peregrine, "-c", harness.File(t, "alone", fmt.Sprintf("%sjetstream { store_dir: %q }", on, c.Dir(0))))
	js := connect(t, alone.URL())
	harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}))
	publish(t, js, "S", 1, 1)
	alone.Stop()

	for _, i := range c.All() {
		c.Launch(i)
	}
	c.Servers[0].Await("'A > S' stays on the disk")
	for i, s := range c.Servers {
		text := strings.Replace(string(harness.Value(os.ReadFile(c.Dir(i)+".conf"))), off, "jetstream: enabled", 1)
		harness.Value(0, os.WriteFile(c.Dir(i)+".conf", []byte(text), 0o600))
		s.Signal(syscall.SIGHUP)
	}
	js = connect(t, c.URL(1))
	harness.Poll(t, "the stream", func() bool {
		s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"})
		if err == nil && s.CachedInfo().State.Msgs != 1 {
			t.Fatal("a new stream has taken the name")
		}
		return err == nil
	})
}
