package moving

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// A standalone nats-server can crash if two restores of one account overlap.
func TestRestoresDoNotOverlapOnOneServer(t *testing.T) {
	t.Parallel()
	const streams = 30
	single := &trial{t: t, size: 1}
	ours := single.servers(harness.Peregrine, "").Servers[0]
	source := connect(t, ours, accounts[0])
	for i := range streams {
		name := fmt.Sprint("S", i)
		source.stream(name, "")
		source.send(name+".x", "job")
	}
	back := single.servers(harness.Reference, "").Servers[0]
	finish(t, startMigrate(t, login(ours, accounts[0]), login(back, accounts[0])), 0, "Both sides are equal")
	back.Stop()

	running, completed := "", 0
	events := regexp.MustCompile(`(Starting restore|Completed restore|Restore failed).* stream '([^']+)'`)
	for _, event := range events.FindAllStringSubmatch(strings.Join(back.Log.Lines(), "\n"), -1) {
		switch kind, stream := event[1], event[2]; kind {
		case "Starting restore":
			if running != "" {
				t.Fatalf("the restore of %s started during that of %s", stream, running)
			}
			running = stream
		case "Completed restore":
			completed++
			running = ""
		default: // migrate has probed the kind of the target
			running = ""
		}
	}
	if completed != streams {
		t.Errorf("the log shows %d completed restores, want %d", completed, streams)
	}
}
