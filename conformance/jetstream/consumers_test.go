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
	ours        *verdict[string] // set by playBoth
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

// playBoth plays cases on both servers and compares the outcomes. What differs is played again, see attempts.
func playBoth(t *testing.T, cases []stepCase) {
	t.Helper()
	cases = slices.Clone(cases)
	for i, c := range cases {
		cases[i].ours = newVerdict[string](c.lines...)
	}
	for attempt := 1; len(cases) > 0; attempt++ {
		outcomes := map[harness.Seat][]string{}
		var played sync.WaitGroup
		for _, seat := range harness.Seats {
			outcomes[seat] = make([]string, len(cases))
			start := startCases(t, seat, len(cases))
			played.Go(func() { playCases(start, cases, outcomes[seat]) })
		}
		played.Wait()
		var again []stepCase
		for i, c := range cases {
			want, got := outcomes[harness.Reference][i], c.ours.counted(outcomes[harness.Peregrine][i])
			want, got = harness.SameVersion(want), harness.SameVersion(got)
			if (want != got || strings.Contains(want, broken)) && attempt < attempts { // a pause of the machine can break a script on both
				again = append(again, c)
				continue
			}
			t.Run(c.file+"/"+c.title, func(t *testing.T) {
				switch {
				case want != got:
					t.Errorf("outcomes differ\n%s", difference(want, got))
				case strings.Contains(want, broken):
					t.Errorf("the script does not work\n%s", want)
				case testing.Verbose():
					t.Log(want)
				}
			})
		}
		cases = again
	}
}

// playCases plays all cases on a server at the same time. Those that have a line with three dots
// wait there for each other, and the server begins again.
func playCases(server func() *harness.Server, cases []stepCase, outcomes []string) {
	steppers := make([]*stepper, len(cases))
	going := make([]bool, len(cases))
	for part, left := 0, true; left; part++ {
		addr := server().Addr
		var played sync.WaitGroup
		left = false
		for i, c := range cases {
			parts := slices.Collect(c.parts())
			if steppers[i] == nil {
				steppers[i], going[i] = newStepper(fmt.Sprint("case", i)), true
			}
			if going[i] && part < len(parts) {
				played.Go(func() { going[i] = steppers[i].play(addr, parts[part]) })
			}
			left = left || part+1 < len(parts)
		}
		played.Wait()
	}
	for i, s := range steppers {
		s.close()
		outcomes[i] = s.out.String()
	}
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

// difference shows two outcomes from a little before their first difference on, with -v from their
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
	if testing.Verbose() {
		before = 0
	}
	return fmt.Sprintf("%s\n── reference\n%s\n── peregrine\n%s", show(w, before, same-before), show(w, same, 6), show(g, same, 6))
}
