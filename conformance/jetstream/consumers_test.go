package jetstream

import (
	"flag"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

var steps = flag.String("steps", "testdata/consumers/*.txt", "`files` with steps to play")

// TestConsumers plays testdata/consumers on both servers and compares all that comes back. The
// cases of one server run at the same time, each in an account of its own.
func TestConsumers(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob(*steps)
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts, %v", err)
	}
	var cases []stepCase
	for _, file := range files {
		if filepath.Base(file) != "README.txt" {
			cases = append(cases, readCases(t, file)...)
		}
	}
	playBoth(t, cases)
}

// TestRestarts does the same around a restart of the servers.
func TestRestarts(t *testing.T) {
	t.Parallel()
	playBoth(t, readCases(t, "testdata/restarts.txt"))
}

// stepCase is a part of a script: a title that states the behaviour, and steps.
type stepCase struct {
	file, title string
	lines       []string
}

func readCases(t *testing.T, file string) (cases []stepCase) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		if title, ok := strings.CutPrefix(line, "== "); ok {
			cases = append(cases, stepCase{file: strings.TrimSuffix(filepath.Base(file), ".txt"), title: title})
			continue
		}
		if line == "" || strings.HasPrefix(line, "//") {
			continue
		}
		if len(cases) == 0 {
			t.Fatalf("%s: %q is before the first case", file, line)
		}
		c := &cases[len(cases)-1]
		c.lines = append(c.lines, line)
	}
	return cases
}

// playBoth plays cases on both servers at the same time, and compares the outcomes. A case that differs gets servers of its own for the
// further rounds of its harness.Verdict.
func playBoth(t *testing.T, cases []stepCase) {
	t.Helper()
	verdicts := make([]harness.Verdict[string], len(cases))
	wants, gots := playRound(t, cases, verdicts)
	for i, c := range cases {
		t.Run(c.file+"/"+c.title, func(t *testing.T) {
			t.Parallel()
			verdicts[i].Margin = marginOf(c.lines...)
			want, got := wants[i:], gots[i:]
			for verdicts[i].Again(t, judge(want[0], got[0])) {
				want, got = playRound(t, cases[i:i+1], verdicts[i:i+1])
			}
			if *transcripts {
				t.Log(want[0])
			}
		})
	}
}

// judge returns what is wrong with the outcomes of a case.
func judge(want, got string) string {
	switch {
	case want != got:
		return "outcomes differ\n" + difference(want, got)
	case strings.Contains(want, broken):
		return "the script does not work\n" + want
	}
	return ""
}

// playRound returns the outcomes of both servers. Either all verdicts stand, or none.
func playRound(t *testing.T, cases []stepCase, verdicts []harness.Verdict[string]) (want, got []string) {
	want, got = make([]string, len(cases)), make([]string, len(cases))
	var ours []func() string
	if !verdicts[0].Stands() {
		ours = prepareCases(startCases(t, harness.Peregrine, len(cases)), cases)
	}
	theirs := prepareCases(startCases(t, harness.Reference, len(cases)), cases)
	var played sync.WaitGroup
	for i := range cases {
		time.Sleep(20 * time.Millisecond) // if all cases began at once, the test itself would stall the machine
		played.Go(func() { want[i] = theirs[i]() })
		played.Go(func() { got[i] = verdicts[i].Outcome(func() string { return ours[i]() }) })
	}
	played.Wait()
	return want, got
}

// prepareCases starts a server, and returns a function that plays each case. All of them must run at the same time: at a line with
// three dots the cases wait for each other, and the server restarts.
func prepareCases(server func() *harness.Server, cases []stepCase) (plays []func() string) {
	type phase struct {
		playing sync.WaitGroup
		restart sync.Once
		addr    string
	}
	phases := []*phase{{addr: server().Addr}}
	for i, c := range cases {
		parts := slices.Collect(c.parts())
		for n := range parts {
			if n == len(phases) {
				phases = append(phases, &phase{})
			}
			phases[n].playing.Add(1)
		}
		plays = append(plays, func() string {
			s := newStepper(fmt.Sprint("case", i))
			defer s.close()
			going := true
			for n, lines := range parts {
				if n > 0 {
					phases[n-1].playing.Wait()
					var restarted sync.WaitGroup // a failed start ends its goroutine, and other cases wait for this one
					restarted.Go(func() { phases[n].restart.Do(func() { phases[n].addr = server().Addr }) })
					restarted.Wait()
				}
				going = going && s.play(phases[n].addr, lines)
				phases[n].playing.Done()
			}
			return s.outcome()
		})
	}
	return plays
}

// parts are the lines between those with three dots.
func (c *stepCase) parts() iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		from := 0
		for i, line := range c.lines {
			if line == "..." {
				if !yield(c.lines[from:i]) {
					return
				}
				from = i + 1
			}
		}
		yield(c.lines[from:])
	}
}

// startCases prepares a server with an account for each case, and a partner that imports from it.
// Each call of the function returned starts the server, or stops it and starts it again.
func startCases(t *testing.T, seat harness.Seat, n int) func() *harness.Server {
	t.Helper()
	dir := t.TempDir()
	config := filepath.Join(dir, "server.conf")
	if err := os.WriteFile(config, []byte("server_name: one\nport: -1\n"+caseAccounts(n)), 0o600); err != nil {
		t.Fatal(err)
	}
	var server *harness.Server
	return func() *harness.Server {
		if server != nil {
			server.Stop()
		}
		server = harness.Start(t, seat, "-c", config, "-js", "-sd", dir)
		return server
	}
}

// caseAccounts returns the part of a configuration with the accounts of n cases.
func caseAccounts(n int) string {
	var text strings.Builder
	text.WriteString("max_payload: 4MB\naccounts {\n")
	for i := range n {
		fmt.Fprintf(&text, `case%[1]d {
  jetstream: enabled
  users: [{user: case%[1]d, password: case%[1]d}, {user: case%[1]d-guest, password: case%[1]d-guest, permissions: {
    publish: ["$JS.API.CONSUMER.CREATE.S.mine.s.1", "$JS.API.CONSUMER.MSG.NEXT.S.mine", "$JS.ACK.S.mine.>"], subscribe: "I.>"}}]
  exports: [{service: "$JS.API.>", response: stream}, {service: "$JS.ACK.>"}, {stream: "out.>"}]
}
partner%[1]d {
  users: [{user: case%[1]d-partner, password: case%[1]d-partner}]
  imports: [
    {service: {account: case%[1]d, subject: "$JS.API.>"}}
    {service: {account: case%[1]d, subject: "$JS.ACK.>"}}
    {stream: {account: case%[1]d, subject: "out.>"}, to: "in.>"}
  ]
}
`, i)
	}
	text.WriteString("}\n")
	return slowLogins + text.String()
}

// difference shows two outcomes from a little before their first difference on, with -transcripts from their
// beginning.
func difference(want, got string) string {
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	same := 0
	for same < min(len(w), len(g)) && w[same] == g[same] {
		same++
	}
	show := func(lines []string, from, most int) string {
		return strings.Join(lines[from:min(len(lines), from+most)], "\n")
	}
	before := max(same-4, 0)
	if *transcripts {
		before = 0
	}
	return fmt.Sprintf("%s\n── reference\n%s\n── peregrine\n%s", show(w, before, same-before), show(w, same, 6), show(g, same, 6))
}
