package durability

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// copying is two mirrors, a stream with two sources, and a mirror of that one.
type copying struct {
	origins []*flow
	configs []object
}

// newCopying makes no stream yet. members are further ones of each mirror or source of an origin.
func newCopying(members object) *copying {
	c := &copying{}
	var from []object
	for _, f := range flows(4) {
		if f.retention != "limits" {
			continue
		}
		f.readers = nil
		origin := object{"name": f.name}
		for key, value := range members {
			origin[key] = value
		}
		c.origins, from = append(c.origins, f), append(from, origin)
	}
	c.configs = []object{
		{"name": "M0", "mirror": from[0]},
		{"name": "M1", "mirror": from[1]},
		{"name": "BOTH", "sources": from},
		{"name": "CHAIN", "mirror": object{"name": "BOTH"}},
	}
	return c
}

// create makes the copies. The origins are there.
func (c *copying) create(nc *nats.Conn) error {
	for _, config := range c.configs {
		config["allow_direct"] = true
		if err := api(nc, "STREAM.CREATE."+config["name"].(string), config, nil); err != nil {
			return err
		}
	}
	return nil
}

// check waits until the copies are complete. Each has every message of its origin, once and in
// order. It returns how many messages both origins have.
func (c *copying) check(t *testing.T, atOrigins, atCopies *nats.Conn) uint64 {
	t.Helper()
	last := func(nc *nats.Conn, stream string) uint64 {
		t.Helper()
		var info streamInfo
		harness.Must(t, api(nc, "STREAM.INFO."+stream, nil, &info))
		return info.State.Last
	}
	ends := map[string]uint64{"M0": last(atOrigins, c.origins[0].name), "M1": last(atOrigins, c.origins[1].name)}
	ends["BOTH"] = ends["M0"] + ends["M1"]
	ends["CHAIN"] = ends["BOTH"]
	for name, end := range ends {
		harness.Poll(t, name+" has all messages", func() bool { return last(atCopies, name) >= end })
		if got := last(atCopies, name); got != end {
			t.Errorf("%s has %d messages, its origins %d", name, got, end)
		}
	}
	numbers := map[string][]uint64{} // of the messages of each origin, by sequence
	for _, f := range c.origins {
		harness.Must(t, f.compare(atOrigins))
		harness.Must(t, each(atOrigins, f.name, 1, last(atOrigins, f.name), func(_ uint64, m *nats.Msg) error {
			n, err := f.read(m.Data)
			numbers[f.name] = append(numbers[f.name], n)
			return err
		}))
	}
	for name, end := range ends {
		seen, next := map[string]uint64{}, uint64(1)
		harness.Must(t, each(atCopies, name, 1, end, func(seq uint64, m *nats.Msg) error {
			from, at := m.Header.Get("Nats-Subject"), seq
			from, _, _ = strings.Cut(from, ".")
			if source := strings.Fields(m.Header.Get("Nats-Stream-Source")); len(source) > 1 {
				at, _ = strconv.ParseUint(source[1], 10, 64)
			}
			f := c.origins[0]
			if from == c.origins[1].name {
				f = c.origins[1]
			}
			n, err := f.read(m.Data)
			if err != nil {
				return err
			}
			if seq != next || at != seen[from]+1 || numbers[from][at-1] != n {
				return wrong("%s: message %d of %s is at %d, behind %d at %d", name, at, from, seq, seen[from], next-1)
			}
			seen[from], next = at, next+1
			return nil
		}))
	}
	return ends["BOTH"]
}

// TestKillCopies kills a server again and again while its streams copy each other.
func TestKillCopies(t *testing.T) {
	random, rounds := rand.New(rand.NewPCG(harness.Seed(t), 4)), kills(t)/2
	c, dir := newCopying(nil), t.TempDir()
	for round := range rounds {
		s := start(t, dir)
		w := newWork(t, s, c.origins, round == 0, random)
		if round == 0 {
			harness.Must(t, c.create(open(t, s)))
		}
		w.goOn(time.Duration(50+random.IntN(1000)) * time.Millisecond)
		stopSometimes(s, random)
		s.Kill()
		w.end(t, round)
	}
	nc := open(t, start(t, dir))
	t.Logf("%d kills, %d messages in each copy of both", rounds, c.check(t, nc, nc))
}

// stopSometimes asks a server to stop in one of four cases, so that it is killed while it writes
// checkpoints.
func stopSometimes(s *harness.Server, random *rand.Rand) {
	if random.IntN(4) == 0 {
		s.Signal(syscall.SIGTERM)
		<-time.After(time.Duration(random.IntN(60)) * time.Millisecond)
	}
}

// TestKillEitherSide has streams copied over a leaf node connection. It kills sometimes the server
// of the origins, sometimes that of the copies, while the other one runs on.
func TestKillEitherSide(t *testing.T) {
	random, rounds := rand.New(rand.NewPCG(harness.Seed(t), 5)), kills(t)/2
	c := newCopying(object{"external": object{"api": "$JS.origins.API"}})
	relay := harness.NewWire(t, "", false)
	configs := map[string]string{
		"origins": "leafnodes { listen: \"127.0.0.1:-1\" }",
		"copies":  fmt.Sprintf("leafnodes { reconnect: \"50ms\", remotes: [{url: \"nats://%s\"}] }", relay.Addr),
	}
	for name, config := range configs { // each keeps its folder
		configs[name] = harness.File(t, name,
			fmt.Sprintf("server_name: %s\njetstream { domain: %s, store_dir: \"STORE\" }\n%s\n", name, name, config))
	}
	startOrigins := func() *harness.Server {
		s := harness.Start(t, harness.Peregrine, "-c", configs["origins"])
		relay.Move(s.Await(`Listening for leafnode connections on (\S+)$`)[1])
		return s
	}
	startCopies := func() *harness.Server { return harness.Start(t, harness.Peregrine, "-c", configs["copies"]) }

	origins, copies := startOrigins(), startCopies()
	w := newWork(t, origins, c.origins, true, random)
	harness.Must(t, c.create(open(t, copies)))
	killed := map[string]int{}
	for round := range rounds {
		w.goOn(time.Duration(50+random.IntN(1000)) * time.Millisecond)
		if random.IntN(2) == 0 {
			stopSometimes(copies, random)
			copies.Kill()
			killed["copies"]++
			w.goOn(time.Duration(random.IntN(100)) * time.Millisecond)
			copies = startCopies()
			continue
		}
		stopSometimes(origins, random)
		origins.Kill()
		killed["origins"]++
		w.end(t, round)
		origins = startOrigins()
		w = newWork(t, origins, c.origins, false, random)
	}
	w.end(t, rounds)
	t.Logf("kills %v, %d messages in each copy of both", killed, c.check(t, open(t, origins), open(t, copies)))
}
