package harness

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"testing"
	"time"
)

var monitorLine = regexp.MustCompile(`Starting http monitor on (\S+:\d+)$`)

// Each runs fn once per seat, concurrently.
func Each(t *testing.T, fn func(t *testing.T, seat Seat)) {
	t.Helper()
	for _, seat := range Seats {
		t.Run(seat.String(), func(t *testing.T) {
			t.Parallel()
			fn(t, seat)
		})
	}
}

// repeatsMin and repeatsMax limit how often Accept asks the reference server again. If its runs take long, Accept gives up after
// repeatTime. Where two outcomes have equal chances, one of 32 tests would still fail after four repeats.
const (
	repeatsMin, repeatsMax = 4, 30
	repeatTime             = time.Minute
)

// Compare runs fn in both seats concurrently and fails if Peregrine's outcome is none of the reference server's, see Accept.
// fn has a test of its own and must not call FailNow of a parent test.
func Compare(t *testing.T, fn func(t *testing.T, seat Seat) string) {
	t.Helper()
	outcome := make(map[Seat]*string, len(Seats))
	for _, seat := range Seats {
		outcome[seat] = new(string)
	}
	t.Run("seats", func(t *testing.T) {
		for _, seat := range Seats {
			t.Run(seat.String(), func(t *testing.T) {
				t.Parallel()
				*outcome[seat] = fn(t, seat)
			})
		}
	})
	got := map[string]string{Peregrine.String(): *outcome[Peregrine]}
	Accept(t, *outcome[Reference], Same(got), func(t *testing.T) string { return fn(t, Reference) })
}

// Pairs are all combinations of two seats, that of two reference servers first.
var Pairs = [][2]Seat{{Reference, Reference}, {Peregrine, Peregrine}, {Peregrine, Reference}, {Reference, Peregrine}}

// ComparePairs is Compare for two servers: fn runs with all pairs concurrently, and all outcomes must be those of two reference servers.
// With -short, the name of the test chooses one of the three pairs with a Peregrine.
func ComparePairs(t *testing.T, fn func(t *testing.T, seats [2]Seat) string) {
	t.Helper()
	pairs := append([][2]Seat{Pairs[0]}, Sample(t, Pairs[1:], len(Pairs)-1)...)
	outcomes := make([]string, len(pairs))
	t.Run("pairs", func(t *testing.T) {
		for i, seats := range pairs {
			t.Run(seats[0].String()+"-"+seats[1].String(), func(t *testing.T) {
				t.Parallel()
				outcomes[i] = fn(t, seats)
			})
		}
	})
	got := map[string]string{}
	for i, seats := range pairs[1:] {
		got[fmt.Sprint(seats)] = outcomes[i+1]
	}
	Accept(t, outcomes[0], Same(got), func(t *testing.T) string { return fn(t, Pairs[0]) })
}

// Accept gives check an outcome of the reference server. check returns what is wrong with Peregrine's outcomes, or an empty text. Where chance
// decides between several outcomes of the reference server, each of them is right: if something is wrong, check gets another one, up to repeatsMax times.
func Accept[T any](t *testing.T, want T, check func(want T) (wrong string), again func(t *testing.T) T) {
	t.Helper()
	begun := time.Now()
	for n := 0; !t.Failed(); n++ {
		wrong := check(want)
		if wrong == "" {
			return
		}
		if n == repeatsMax || n >= repeatsMin && time.Since(begun) > repeatTime {
			t.Error(wrong)
			return
		}
		RetryReference(t, wrong)
		t.Run("again", func(t *testing.T) { want = again(t) })
	}
}

// Same is a check for Accept: each outcome in got, by the name of its server, must be one of the reference server's.
func Same(got map[string]string) func(want string) string {
	return func(want string) string {
		wrong := ""
		for _, name := range slices.Sorted(maps.Keys(got)) {
			if got[name] == want {
				delete(got, name)
			} else if wrong == "" {
				wrong = fmt.Sprintf("outcomes differ\nreference:\n%s\n\n%s:\n%s", want, name, got[name])
			}
		}
		return wrong
	}
}
