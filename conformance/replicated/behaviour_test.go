package replicated

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"peregrine/conformance/harness"
)

// A behaviour is a case that needs no fault of a server.
type behaviour struct {
	name string
	run  func(c *client)
}

// together runs n subtests, eight at a time. They mostly wait, so the limit of t.Parallel would waste time.
func together(t *testing.T, n int, subtest func(i int) (name string, run func(t *testing.T))) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, 8)
	for i := range n {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			t.Run(subtest(i))
		})
	}
	wg.Wait()
}

// TestBehaviour runs each case with a stream in files and with one in memory. It keeps the processors busy by itself, and its cases
// expect no change of a leader that they have not asked for. So no other test runs beside it.
func TestBehaviour(t *testing.T) {
	cluster := harness.StartCluster(t, options(3))
	all := slices.Concat(managing, publishing, consuming, retaining, stockClients)
	together(t, 2*len(all), func(i int) (string, func(*testing.T)) {
		storage := []string{"file", "memory"}[i%2]
		return all[i/2].name + " in " + storage, func(t *testing.T) {
			c := connect(t, cluster, i%3)
			c.storage = storage
			all[i/2].run(c)
		}
	})
	cluster.AwaitHealth(cluster.All()...)
}

// says checks the text of an error.
func (c *client) says(a answer, text string) {
	c.Helper()
	if !strings.Contains(a.Error.Description, text) {
		c.Fatalf("got %q, want %q", a.Error.Description, text)
	}
}

// tally describes the result of race, such as "0:1 10026:9".
func tally(byCode map[int][]answer) string {
	var parts []string
	for code, answers := range byCode {
		parts = append(parts, fmt.Sprint(code, ":", len(answers)))
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}
