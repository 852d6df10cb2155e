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
	for name, config := range map[string]string{"plain": "", "with a cluster name": "cluster: { name: edge }"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const streams = 30
			_, from := sourceWithStreams(t, streams)
			back := (&trial{t: t, size: 1, config: config}).servers(harness.Reference, "").Servers[0]
			finish(t, startMigrate(t, from, login(back, accounts[0])), 0, "Both sides are equal")
			back.Stop()
			if completed, peak := countRestores(back); completed != streams || peak != 1 {
				t.Errorf("%d restores completed, up to %d at a time; want %d, one at a time", completed, peak, streams)
			}
		})
	}
}

// A recreated stream can have the same sequences and sizes as its earlier copy.
func TestRerunReplacesTheCopiesOnNATS(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("servers=", size), func(t *testing.T) {
			t.Parallel()
			source, from := sourceWithStreams(t, 1)
			back := (&trial{t: t, size: size}).servers(harness.Reference, "").Servers[0]
			target, to := connect(t, back, accounts[0]), login(back, accounts[0])
			finish(t, startMigrate(t, from, to), 0, "Both sides are equal")
			names, err := target.Request("$JS.API.STREAM.NAMES", nil, harness.Patience)
			harness.Must(t, err)
			if !strings.Contains(string(names.Data), `"streams":["S0"]`) {
				t.Errorf("the target lists %s, want only S0", names.Data)
			}

			source.api("STREAM.DELETE.S0", "")
			source.stream("S0", "")
			source.send("S0.x", "new")
			finish(t, startMigrate(t, from, to), 3, "created at another time. --replace")
			finish(t, startMigrate(t, from, to, "--replace"), 0, "Both sides are equal")

			target.send("S0.x", "job")
			finish(t, startMigrate(t, from, to), 3, "has newer messages than the source")
		})
	}
}

// sourceWithStreams starts a Peregrine whose streams have one message each.
func sourceWithStreams(t *testing.T, streams int) (source *client, url string) {
	ours := (&trial{t: t, size: 1}).servers(harness.Peregrine, "").Servers[0]
	source = connect(t, ours, accounts[0])
	for i := range streams {
		name := fmt.Sprint("S", i)
		source.stream(name, "")
		source.send(name+".x", "job")
	}
	return source, login(ours, accounts[0])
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
