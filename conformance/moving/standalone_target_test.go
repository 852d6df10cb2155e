package moving

import (
	"fmt"
	"regexp"
	"testing"

	"peregrine/conformance/harness"
)

// A standalone nats-server can crash if two restores of one account overlap.
func TestRestoresDoNotOverlapOnOneServer(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]string{"plain": "", "with a cluster name": "cluster: { name: edge }"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const streams = 30
			from := sourceWithStreams(t, streams)
			back := (&trial{t: t, size: 1, config: config}).servers(harness.Reference, "").Servers[0]
			finish(t, startMigrate(t, from, login(back, accounts[0])), 0, "Both sides are equal")
			back.Stop()
			if completed, peak := countRestores(back); completed != streams || peak != 1 {
				t.Errorf("%d restores completed, up to %d at a time; want %d, one at a time", completed, peak, streams)
			}
		})
	}
}

// nats-server gives a restored stream a new creation time. A second run must still recognize the copy.
func TestRerunKeepsTheCopiesOnOneServer(t *testing.T) {
	t.Parallel()
	const streams = 3
	from := sourceWithStreams(t, streams)
	back := (&trial{t: t, size: 1}).servers(harness.Reference, "").Servers[0]
	for range 2 {
		finish(t, startMigrate(t, from, login(back, accounts[0])), 0, "Both sides are equal")
	}
	back.Stop()
	if completed, _ := countRestores(back); completed != streams {
		t.Errorf("%d restores completed, want %d", completed, streams)
	}
}

// sourceWithStreams starts a Peregrine whose streams have one message each, and returns its URL.
func sourceWithStreams(t *testing.T, streams int) string {
	ours := (&trial{t: t, size: 1}).servers(harness.Peregrine, "").Servers[0]
	source := connect(t, ours, accounts[0])
	for i := range streams {
		name := fmt.Sprint("S", i)
		source.stream(name, "")
		source.send(name+".x", "job")
	}
	return login(ours, accounts[0])
}

var restoreEvent = regexp.MustCompile(`(Starting restore|Completed restore|Restore failed).* stream '\w+ > S\d+'`)

// countRestores reads the log of a stopped nats-server. peak is the largest number of simultaneous restores.
func countRestores(server *harness.Server) (completed, peak int) {
	running := 0
	for _, line := range server.Log.Lines() {
		switch event := restoreEvent.FindStringSubmatch(line); {
		case event == nil:
		case event[1] == "Starting restore":
			running++
			peak = max(peak, running)
		case event[1] == "Completed restore":
			running--
			completed++
		default: // migrate has probed the kind of the target
			running--
		}
	}
	return completed, peak
}
