package backups

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestAdoptPassesOverARefusedStranger(t *testing.T) {
	t.Parallel()
	repository, strangerDir, restored := t.TempDir(), t.TempDir(), t.TempDir()
	block := fmt.Sprintf("to: %q", repository)
	owner := startBackedUp(t, t.TempDir(), block)
	owner.add("S", 10, "S=1")
	id := awaitListed(t, "S=1", repository).Owner
	stranger := startBackedUp(t, strangerDir, block)
	harness.Value(stranger.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}))
	stranger.Await("belongs to another server")
	stranger.Stop()

	run(t, "restore", repository, "--into", restored)
	run(t, "adopt", repository)
	startBackedUp(t, strangerDir, block).Await("has freed it for a server with its streams")
	startBackedUp(t, restored, block).add("S", 10, "S=2")

	run(t, "adopt", repository, "--owner", id)
	owner.add("T", 10, "S=1 T=1")
}
