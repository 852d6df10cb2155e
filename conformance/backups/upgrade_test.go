package backups

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// The key has other line ends than `od` has given it.
func TestMixedClusterSharesItsRepository(t *testing.T) {
	t.Parallel()
	previous, ok := harness.PreviousBinary(t)
	if !ok {
		t.Fatal("this checkout has no history with the last release: name its program in PREVIOUS_BIN")
	}
	repository := t.TempDir()
	key := harness.File(t, "key", strings.Repeat(strings.Repeat(" 5a", 16)+"\r\n", 2))
	binaries := []string{previous, previous, previous}
	c := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3,
		Config:  fmt.Sprintf("peregrine { backup { to: %q, every: 1s, key_file: %q } }", repository, key),
		Command: func(i int) []string { return []string{binaries[i]} }, Edit: withTag})
	js := connect(t, c.URL(2))
	createOn(t, js, "t0", jetstream.StreamConfig{Name: "NEW"})
	createOn(t, js, "t1", jetstream.StreamConfig{Name: "OLD"})
	count := 0
	step := func() {
		t.Helper()
		count++
		publish(t, js, "NEW", count, count)
		publish(t, js, "OLD", count, count)
		awaitListed(t, fmt.Sprintf("NEW=%d OLD=%[1]d", count), repository, "--key-file", key)
	}
	restart := func(i int, binary string) {
		c.Stop(i)
		binaries[i] = binary
		c.Start(i)
		c.AwaitHealth(c.All()...)
	}
	current := harness.Binary(t, harness.Peregrine)
	step()
	early := filesOf(repository, "packs/pack-*")
	restart(0, current)
	run(t, "full", repository, "--key-file", key, "--stream", "NEW")
	step()
	if out, err := exec.Command(previous, "backup", "check", repository, "--key-file", key).CombinedOutput(); err != nil {
		t.Fatalf("the previous release cannot read the repository: %v\n%s", err, out)
	}

	// Members of both releases heal their streams.
	for _, name := range early {
		harness.Value(0, os.Remove(name))
	}
	restart(0, current)
	c.Servers[0].Await("is damaged")
	step()
	restart(1, current)
	step()
	restart(0, previous)
	step()
	for _, binary := range []string{previous, current} {
		out, err := exec.Command(binary, "backup", "restore", repository, "--key-file", key, "--into", t.TempDir()).CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v\n%s", binary, err, out)
		}
	}
}
