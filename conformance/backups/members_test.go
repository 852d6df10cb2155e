package backups

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestCopyOfAClusterRefusesToWrite(t *testing.T) {
	t.Parallel()
	place := filepath.Join(t.TempDir(), "place")
	c := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3,
		Config: fmt.Sprintf("peregrine { backup { to: %q, every: 1s } }", place)})
	js := connect(t, c.URL(c.All()...))
	must(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Replicas: 3}))
	publish(t, js, "S", 1, 1)
	awaitListed(t, "S=1", place)
	home := func(i int) string { return filepath.Join(c.Dir(i), "jetstream", "backup.home") }
	for _, i := range c.All() {
		harness.Poll(t, "a round of each member", func() bool { _, err := os.Stat(home(i)); return err == nil })
	}
	c.Kill(c.All()...)
	for _, i := range c.All() {
		must(0, os.Rename(c.Dir(i), c.Dir(i)+".original"))
		must(0, os.CopyFS(c.Dir(i), os.DirFS(c.Dir(i)+".original")))
	}
	c.Start(c.All()...)
	for _, s := range c.Servers {
		s.Await("are copies of its owner's")
	}

	run(t, "adopt", place)
	publish(t, js, "S", 2, 2)
	awaitListed(t, "S=2", place)
	for _, s := range c.Servers {
		s.Await("the upload works again")
	}

	c.Kill(c.All()...)
	for _, i := range c.All() {
		must(0, os.RemoveAll(c.Dir(i)))
		must(0, os.Rename(c.Dir(i)+".original", c.Dir(i)))
	}
	c.Start(c.All()...)
	for _, s := range c.Servers {
		s.Await("has taken it from this one")
	}
}
