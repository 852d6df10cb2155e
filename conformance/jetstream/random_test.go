package jetstream

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// TestRandomStreams asks both servers the same at random: streams are made, changed, filled, read,
// purged and deleted, with every header that publishers have. A difference is shown as the shortest
// script that still has it; it belongs into testdata/behaviour when its cause is mended.
//
// SEED names the sequences, SEQUENCES how many there are, MINUTES how long they may take.
func TestRandomStreams(t *testing.T) {
	t.Parallel()
	seed, sequences := harness.Seed(t), number(t, "SEQUENCES", 150)
	end := time.Now().Add(time.Duration(number(t, "MINUTES", 600)) * time.Minute)
	a := &arena{t: t}
	i, differ := 0, 0
	for ; i < sequences && differ < 5 && time.Now().Before(end); i++ {
		g := &generator{Rand: rand.New(rand.NewPCG(seed, uint64(i)))}
		steps := g.sequence()
		difference := a.lastingDifference(steps)
		if difference == "" {
			continue
		}
		t.Errorf("sequence %d: %s\n\nscript:\n%s", i, difference, strings.Join(a.shorten(steps), "\n"))
		differ++
	}
	t.Logf("%d sequences", i)
}

// This sequence had a schedule in an interest stream, which is a documented difference.
func TestKeptSequence(t *testing.T) {
	t.Parallel()
	g := &generator{Rand: rand.New(rand.NewPCG(185038015, 153))}
	a := &arena{t: t}
	steps := g.sequence()
	if difference := a.lastingDifference(steps); difference != "" {
		t.Errorf("%s\n\nscript:\n%s", difference, strings.Join(a.shorten(steps), "\n"))
	}
}

func number(t *testing.T, name string, otherwise int) int {
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// An arena has both servers, with an account for each script that is played.
type arena struct {
	t       *testing.T
	servers map[harness.Seat]*harness.Server
	used    int
}

const arenaAccounts = 400

func (a *arena) account() string {
	if a.used%arenaAccounts == 0 {
		config := sharedServer + slowLogins + "accounts {\n"
		for i := range arenaAccounts {
			config += fmt.Sprintf("case%d { users: [{user: case%d, password: case%d}], jetstream: %s }\n", i, i, i, everything)
		}
		for _, s := range a.servers {
			s.Kill()
		}
		a.servers = map[harness.Seat]*harness.Server{}
		for _, seat := range harness.Seats {
			a.servers[seat] = own(a.t, seat, config+"}\n").server
		}
	}
	a.used++
	return fmt.Sprint("case", (a.used-1)%arenaAccounts)
}

// randomAttempts is higher than harness.Rounds, because a random script does not wait until nats-server has removed the messages
// that are acknowledged.
const randomAttempts = 20

// lastingDifference plays a script until nats-server gives the answers that Peregrine gave first. It returns the last
// difference if that never happens.
func (a *arena) lastingDifference(steps []string) (difference string) {
	ours := map[int]string{}
	for range randomAttempts {
		if difference = a.compare(a.t, a.account(), steps, ours); difference == "" {
			break
		}
		harness.RetryReference(a.t, difference)
	}
	return difference
}

// compare plays a script on both servers and returns the first difference, empty if there is none.
// ours keeps the first answer of Peregrine to each step, which is the one that counts.
func (a *arena) compare(t testing.TB, user string, steps []string, ours map[int]string) string {
	players := map[harness.Seat]*player{}
	for _, seat := range harness.Seats {
		p := newPlayer(t, a.servers[seat], user)
		players[seat] = p
		defer p.hangUp()
	}
	// nats-server reads a coarse clock for messages that nobody wants, so equal times say nothing.
	// Neither does its number of messages that a consumer still gets, after a rollup.
	inexact := regexp.MustCompile(`<time( \d+)?>(\.\d+$)?`)
	untimed := func(answer string) string { return inexact.ReplaceAllString(answer, "<time>") }
	for i, step := range steps {
		want := untimed(players[harness.Reference].play(steps[i : i+1])[i])
		got := cmp.Or(ours[i], untimed(players[harness.Peregrine].play(steps[i : i+1])[i]))
		ours[i] = got
		if want != got && !strings.HasPrefix(step, "loose ") {
			return differing(want, got)
		}
	}
	return ""
}

// shorten leaves out steps as long as there is still a difference.
func (a *arena) shorten(steps []string) []string {
	for size := len(steps) / 2; size > 0; size /= 2 {
		for from := 0; from+size <= len(steps); {
			fewer := slices.Concat(steps[:from], steps[from+size:])
			if a.stillDiffers(fewer) {
				steps = fewer
			} else {
				from += size
			}
		}
	}
	return steps
}

// stillDiffers is false for a script that cannot be played, such as one that awaits a message of a step that was left out.
func (a *arena) stillDiffers(steps []string) (differs bool) {
	user := a.account()
	var played sync.WaitGroup
	played.Go(func() { differs = a.compare(trial{a.t}, user, steps, map[int]string{}) != "" })
	played.Wait()
	return differs
}

// A trial ends its goroutine at a fatal error, and does not fail the test.
type trial struct{ testing.TB }

func (trial) Fatal(...any)          { runtime.Goexit() }
func (trial) Fatalf(string, ...any) { runtime.Goexit() }

func TestShortenKeepsScriptsPlayable(t *testing.T) {
	t.Parallel()
	shortest := []string{
		`create A {"subjects":["a.>"],"retention":"interest","allow_msg_schedules":true}`,
		"header Nats-Schedule-Target: a.2", "header Nats-Schedule: @every 5h", "ask a.1 x", "stored A",
	}
	steps := append([]string{"ack +ACK"}, shortest...) // nothing was pulled
	if got := (&arena{t: t}).shorten(steps); !slices.Equal(got, shortest) {
		t.Errorf("the script is %q, want %q", got, shortest)
	}
}
