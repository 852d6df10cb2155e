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
	var cases []*behaviour
	for _, file := range files {
		cases = append(cases, readBehaviours(t, file)...)
	}
	playBoth(t, cases)
}

// TestRestarts does the same around a restart of the servers.
func TestRestarts(t *testing.T) {
	t.Parallel()
	playBoth(t, readBehaviours(t, "testdata/restarts.txt"))
}

// A recovering test turns a fatal error into a panic that failureOf takes, so a broken case ends neither its goroutine nor other cases.
type recovering struct{ testing.TB }

type failure string

func (recovering) Fatal(args ...any)                 { panic(failure(fmt.Sprint(args...))) }
func (recovering) Fatalf(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }

// failureOf calls f, and returns the first line of its fatal error, if there is one.
func failureOf(f func()) (line string) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case failure:
			line, _, _ = strings.Cut(string(r), "\n")
		default:
			panic(r)
		}
	}()
	f()
	return ""
}

// broken begins the last line of a case that could not be played to its end.
const broken = "BROKEN: "

// newVerbatimPlayer returns a player for playUntilBroken that notes messages as they came.
func newVerbatimPlayer(t testing.TB, server *harness.Server, user string) *player {
	p := newPlayer(recovering{t}, server, user)
	p.steady.ids = map[string]string{"account": accountHash(user)}
	return p
}

// playUntilBroken takes steps until one fails, and notes the reason.
func (p *player) playUntilBroken(steps []string) {
	for i := 0; i < len(steps) && !p.stuck; i++ {
		if reason := failureOf(func() { p.play(steps[i : i+1]) }); reason != "" || p.stuck {
			p.note("%s%s", broken, reason)
			p.stuck = true
		}
	}
}

// outcome returns the steps and their answers without the account, which differs between rounds.
func (p *player) outcome() (steps []string) {
	anyAccount := strings.NewReplacer(p.user, "<user>", p.steady.ids["account"], "<account>")
	for _, step := range p.out {
		steps = append(steps, anyAccount.Replace(step))
	}
	return steps
}

// playBoth plays cases on both servers at the same time, and compares the outcomes. A case that differs gets servers of its own for the
// further rounds of its harness.Verdict.
func playBoth(t *testing.T, cases []*behaviour) {
	t.Helper()
	verdicts := make([]harness.Verdict[string], len(cases))
	wants, gots := playRound(t, cases, verdicts)
	for i, c := range cases {
		t.Run(c.file+"/"+c.title, func(t *testing.T) {
			t.Parallel()
			verdicts[i].Margin = marginOf(c.steps...)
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
func playRound(t *testing.T, cases []*behaviour, verdicts []harness.Verdict[string]) (want, got []string) {
	want, got = make([]string, len(cases)), make([]string, len(cases))
	var ours []func() string
	if !verdicts[0].Stands() {
		ours = prepareCases(t, startCases(t, harness.Peregrine, len(cases)), cases)
	}
	theirs := prepareCases(t, startCases(t, harness.Reference, len(cases)), cases)
	var played sync.WaitGroup
	for i := range cases {
		time.Sleep(20 * time.Millisecond) // if all cases began at once, the test itself would stall the machine
		played.Go(func() { want[i] = theirs[i]() })
		played.Go(func() { got[i] = verdicts[i].Outcome(func() string { return ours[i]() }) })
	}
	played.Wait()
	return want, got
}

// prepareCases starts a server, and returns a function that plays each case. All of them must run at the same time: at the step
// restart, the cases wait for each other, and the server restarts.
func prepareCases(t *testing.T, server func() *harness.Server, cases []*behaviour) (plays []func() string) {
	type phase struct {
		playing sync.WaitGroup
		restart sync.Once
		server  *harness.Server
	}
	phases := []*phase{{server: server()}}
	for i, c := range cases {
		parts := slices.Collect(c.parts())
		for n := range parts {
			if n == len(phases) {
				phases = append(phases, &phase{})
			}
			phases[n].playing.Add(1)
		}
		plays = append(plays, func() string {
			p := newVerbatimPlayer(t, phases[0].server, fmt.Sprint("case", i))
			defer p.hangUp()
			for n, lines := range parts {
				if n > 0 {
					phases[n-1].playing.Wait()
					var restarted sync.WaitGroup // a failed start ends its goroutine, and other cases wait for this one
					restarted.Go(func() { phases[n].restart.Do(func() { phases[n].server = server() }) })
					restarted.Wait()
					p.hangUp()
					p.server = phases[n].server
				}
				if p.server != nil { // a failed start has failed the test
					p.playUntilBroken(lines)
				}
				phases[n].playing.Done()
			}
			return strings.Join(p.outcome(), "\n")
		})
	}
	return plays
}

// parts are the steps between restarts.
func (c *behaviour) parts() iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		from := 0
		for i, line := range c.steps {
			if line == "restart" {
				if !yield(c.steps[from:i]) {
					return
				}
				from = i + 1
			}
		}
		yield(c.steps[from:])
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
    publish: ["$JS.API.CONSUMER.CREATE.S.mine.s.1", "$JS.API.CONSUMER.MSG.NEXT.S.mine", "$JS.ACK.S.mine.>"],
    subscribe: ["I.>", "_INBOX.>"]}}]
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
