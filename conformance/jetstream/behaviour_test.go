package jetstream

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

var transcripts = flag.Bool("transcripts", false, "log what the reference answers (with -v)")

// A behaviour is one case of a script.
type behaviour struct {
	file    string // without folder and extension
	title   string
	steps   []string
	account string // options of its account
	config  string // of a server of its own
}

// users returns the users of a case, one for each round. The name is the password, too, and that of the account.
func (b *behaviour) users(n int) (names []string) {
	for i := range harness.Rounds {
		names = append(names, fmt.Sprintf("case%d%c", n, 'a'+i))
	}
	return names
}

// readBehaviours returns the cases of a file.
func readBehaviours(t *testing.T, path string) []*behaviour {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var list []*behaviour
	var b *behaviour
	for i, line := range strings.Split(string(text), "\n") {
		trimmed := strings.TrimSpace(line)
		title, begins := strings.CutPrefix(line, "== ")
		switch {
		case trimmed == "" || strings.HasPrefix(line, "#"):
		case begins:
			if slices.ContainsFunc(list, func(other *behaviour) bool { return other.title == title }) {
				t.Fatalf("%s:%d: another case has this title", path, i+1)
			}
			b = &behaviour{file: strings.TrimSuffix(filepath.Base(path), ".txt"), title: strings.ReplaceAll(title, "/", "-")}
			list = append(list, b)
		case line != trimmed && line[0] == ' ': // a step goes on
			b.steps[len(b.steps)-1] += "\n" + trimmed
		default:
			b.steps = append(b.steps, strings.TrimLeft(line, " "))
		}
	}
	for _, b := range list {
		if rest, ok := strings.CutPrefix(b.steps[0], "account "); ok {
			b.account, b.steps = rest, b.steps[1:]
		} else if rest, ok := strings.CutPrefix(b.steps[0], "server"); ok {
			b.config, b.steps = ownServer+rest, b.steps[1:]
		}
	}
	return list
}

const (
	ownServer = "server_name: one\n"
	// The dynamic limits depend on the machine.
	sharedServer = ownServer + "jetstream { max_memory_store: 1GB, max_file_store: 20GB }\n"
	everything   = "{ max_mem: -1, max_file: -1 }"
	// On a busy machine, a client may need more than the default of two seconds to log in.
	slowLogins = "authorization { timeout: 59 }\n"
)

// TestBehaviour takes the steps of testdata/behaviour on both servers. Cases have accounts of
// their own on one server and run side by side, for many wait until time has passed.
func TestBehaviour(t *testing.T) {
	files, err := filepath.Glob("testdata/behaviour/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no files: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			list := readBehaviours(t, file)
			shared := map[harness.Seat]*harness.Server{}
			for _, seat := range harness.Seats {
				shared[seat] = own(t, seat, sharedServer+accountsOf(list)).server
			}
			compareAll(t, list, shared)
		})
	}
}

// accountsOf returns the accounts of cases that share a server.
func accountsOf(list []*behaviour) string {
	config := slowLogins + "accounts {\n"
	for i, b := range list {
		options := b.account
		if options == "" {
			options = "jetstream: " + everything
		}
		for _, user := range b.users(i) {
			config += fmt.Sprintf("%s { users: [{user: %s, password: %s}], %s }\n", user, user, user, options)
		}
	}
	return config + "}\n"
}

// compareAll runs each case as a subtest.
func compareAll(t *testing.T, list []*behaviour, shared map[harness.Seat]*harness.Server) {
	for i, b := range list {
		t.Run(b.title, func(t *testing.T) {
			t.Parallel()
			ours := &harness.Verdict[[]string]{Margin: marginOf(append([]string{b.config}, b.steps...)...)}
			for ours.Again(t, b.compare(t, b.users(i)[ours.Round()], shared, ours)) {
			}
		})
	}
}

// compare plays the case once on both servers and returns what differs.
func (b *behaviour) compare(t *testing.T, user string, shared map[harness.Seat]*harness.Server, ours *harness.Verdict[[]string]) string {
	want, got := both(t, ours, func(t *testing.T, seat harness.Seat) []string {
		p := newPlayer(t, shared[seat], user)
		if b.config != "" {
			p = own(t, seat, b.config)
		}
		return anyUser(p.play(b.steps), user)
	})
	if t.Failed() {
		return ""
	}
	if *transcripts {
		t.Log("\n" + strings.Join(want, "\n"))
	}
	differ := ""
	times := map[string]string{}
	for i := range want {
		if answer := sameTimes(want[i], got[i], times); want[i] != answer && !strings.HasPrefix(want[i], "loose ") {
			differ += "\n" + differing(want[i], answer)
		} else if strings.Contains(answer, "\n    "+inVain) {
			differ += "\n" + answer
		}
	}
	return differ
}

// anyUser removes the name of the user from an outcome, because each round has another one.
func anyUser(outcome []string, user string) []string {
	for i := range outcome {
		outcome[i] = strings.ReplaceAll(outcome[i], user, "<user>")
	}
	return outcome
}

// both runs play in both seats, side by side. Peregrine does not play if its outcome stands.
func both[T any](t *testing.T, ours *harness.Verdict[T], play func(t *testing.T, seat harness.Seat) T) (reference, peregrine T) {
	t.Run("seats", func(t *testing.T) {
		for _, seat := range harness.Seats {
			t.Run(seat.String(), func(t *testing.T) {
				t.Parallel()
				if seat == harness.Reference {
					harness.OnlyReference(t)
					reference = play(t, seat)
				} else {
					peregrine = ours.Outcome(func() T { return play(t, seat) })
				}
			})
		}
	})
	return reference, peregrine
}

// TestMain lets more tests run side by side than there are processors: most of them wait.
func TestMain(m *testing.M) {
	flag.Parse()
	if err := flag.Set("test.parallel", "16"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}
