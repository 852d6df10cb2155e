package contract

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/stall"
)

func TestMain(m *testing.M) {
	harness.ParallelAtLeast(4)
	m.Run()
}

// A scenario is one set of servers.
type scenario struct {
	topology
	flags []string // for Peregrine
	// program is the binary of the servers in foreign, and seat says what it is. The other servers are the Peregrine under test.
	program string
	seat    harness.Seat
	foreign []int
}

func TestContract(t *testing.T) {
	t.Parallel()
	seed := harness.Seed(t)
	engines, loops := availableEngines(t), []string{"16", "2", "1"}
	for i, shape := range topologies {
		for e, engine := range engines {
			for l, count := range loops {
				// The short run has each number of loops on a single server. The other topologies run once, with several loops.
				sampled := e == (i+l+int(seed%3))%len(engines) && (i == 0 || l == (i+int(seed%2))%2)
				if testing.Short() && !sampled {
					continue
				}
				s := scenario{topology: shape, flags: []string{"--engine", engine, "--loops", count}}
				t.Run(fmt.Sprintf("%s/%s/%s", shape.name, engine, count), func(t *testing.T) { s.check(t, seed) })
			}
		}
	}
}

// nats-server validates the checker. deviations lists what it is excused for.
func TestContractOfTheReference(t *testing.T) {
	t.Parallel()
	seed := harness.Seed(t)
	shapes := slices.DeleteFunc(slices.Clone(topologies), func(shape topology) bool { return shape.onlyPeregrine })
	for _, shape := range harness.Sample(t, shapes, 2) {
		s := scenario{topology: shape, program: harness.Binary(t, harness.Reference), seat: harness.Reference}
		for i := range shape.servers {
			s.foreign = append(s.foreign, i)
		}
		t.Run(shape.name, func(t *testing.T) { s.check(t, seed) })
	}
}

// Workers that leave a Peregrine cause no duplicates on a nats-server.
func TestContractBesideTheReference(t *testing.T) {
	t.Parallel()
	checkMixed(t, harness.Binary(t, harness.Reference), harness.Reference)
}

func TestContractBesideThePreviousRelease(t *testing.T) {
	t.Parallel()
	harness.Binary(t, harness.Peregrine)
	program, ok := harness.PreviousBinary(t)
	if !ok {
		t.Skip("git lacks the previous release, and PREVIOUS_BIN names no binary")
	}
	checkMixed(t, program, harness.Peregrine)
}

func checkMixed(t *testing.T, program string, seat harness.Seat) {
	seed := harness.Seed(t)
	shapes := slices.DeleteFunc(slices.Clone(topologies), func(shape topology) bool { return len(shape.replaceable) == 0 })
	for _, shape := range harness.Sample(t, shapes, 2) {
		s := scenario{topology: shape, flags: []string{"--loops", "2"}, program: program, seat: seat, foreign: shape.replaceable}
		t.Run(shape.name, func(t *testing.T) { s.check(t, seed) })
	}
}

// availableEngines returns the engines with which the server starts on this machine.
func availableEngines(t *testing.T) []string {
	engines := []string{"gnet"}
	if runtime.GOOS != "linux" {
		return engines
	}
	for _, name := range []string{"epoll", "io_uring"} {
		s, err := harness.TryStart(t, harness.Peregrine, "--engine", name)
		if err != nil {
			t.Logf("WEAKENED: this machine refuses the engine %s: %v", name, err)
			continue
		}
		s.Kill()
		engines = append(engines, name)
	}
	return engines
}

// check runs the scenario. A stalled machine can break a link between servers, which may lose messages. Nothing else is excused.
func (s scenario) check(t *testing.T, seed uint64) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE([]byte(t.Name())))))
	rounds := 6
	if testing.Short() {
		rounds = 1
	}
	err := stall.Retry(t, time.Second, func(int) error {
		n := s.start(t)
		defer n.stop()
		for number := range rounds {
			violations := n.runRound(t, number, rng)
			if len(violations) == 0 {
				continue
			}
			if n.linkBroke() {
				return fmt.Errorf("a link between servers broke, and then: %s", violations[0])
			}
			t.Fatalf("SEED=%d, round %d:\n%s", seed, number, summary(violations))
		}
		return nil
	})
	harness.Must(t, err)
}
