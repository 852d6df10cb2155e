package bootstrap

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// world runs bootstrappers on links that keep the order of statements.
type world struct {
	t       *testing.T
	random  *rand.Rand
	now     time.Duration
	servers []*server
	links   map[[2]int][]Statement // by sender and receiver; an absent key is a closed link
	count   peers.ServerCount
	failing int // percent of the writes that report an error after they have happened
}

type server struct {
	disk         vfs.FS
	file         *File
	bootstrapper *Bootstrapper
	writes       []func()
}

func newWorld(t *testing.T, seed uint64, n int) *world {
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), links: map[[2]int][]Statement{},
		count: peers.ServerCount{Configured: n, Routed: 1}}
	for i := range n {
		w.servers = append(w.servers, &server{disk: simfs.NewMem()})
		w.start(i)
	}
	return w
}

func (w *world) start(i int) {
	for j := range w.servers {
		w.cut(i, j)
	}
	s := w.servers[i]
	file, err := Open(s.disk, false, w.random.Uint64)
	if err != nil {
		w.t.Fatal(err)
	}
	s.file, s.writes = file, nil
	s.bootstrapper = New(Options{
		Identity: file.Identity(), Name: fmt.Sprint("s", i), Random: w.random.Uint64, CountServers: func() peers.ServerCount { return w.count },
		Joined: func(Identity) {}, Logf: func(string, ...any) {},
		Store: func(change func(*Identity), done func(Identity, error)) {
			s.writes = append(s.writes, func() {
				id, err := file.Update(change)
				if w.random.IntN(100) < w.failing {
					err = errors.New("disk error")
				}
				done(id, err)
			})
		},
		Changed: func() {
			for j := range w.servers {
				if queue, open := w.links[[2]int{i, j}]; open {
					w.links[[2]int{i, j}] = append(queue, s.bootstrapper.Statement())
				}
			}
		},
	}, w.now)
}

func (w *world) id(i int) Identity { return w.servers[i].file.Identity() }

func (w *world) cut(i, j int) {
	if _, open := w.links[[2]int{i, j}]; open {
		delete(w.links, [2]int{i, j})
		delete(w.links, [2]int{j, i})
		w.servers[i].bootstrapper.Closed(w.id(j).Server)
		w.servers[j].bootstrapper.Closed(w.id(i).Server)
	}
}

func (w *world) connect(all ...int) {
	for _, i := range all {
		for _, j := range all {
			if _, open := w.links[[2]int{i, j}]; !open && i != j {
				w.links[[2]int{i, j}] = []Statement{w.servers[i].bootstrapper.Statement()}
			}
		}
	}
}

// step lets one server take a statement, finish a write and look at the time.
func (w *world) step() {
	w.now += 20 * time.Millisecond / time.Duration(len(w.servers)*len(w.servers))
	i, j := w.random.IntN(len(w.servers)), w.random.IntN(len(w.servers))
	s := w.servers[j]
	if queue := w.links[[2]int{i, j}]; len(queue) > 0 {
		w.links[[2]int{i, j}] = queue[1:]
		s.bootstrapper.Hear(w.id(i).Server, queue[0])
	}
	if len(s.writes) > 0 && w.random.IntN(3) == 0 {
		write := s.writes[0]
		s.writes = s.writes[1:]
		write()
	}
	s.bootstrapper.Step(w.now)
}

func (w *world) run(d time.Duration) {
	for end := w.now + d; w.now < end; {
		w.step()
	}
}

// members returns the number of servers that have a cluster, and checks that there is only one (I3).
func (w *world) members() (n int) {
	var first Identity
	for i := range w.servers {
		id := w.id(i)
		if id.Cluster == 0 {
			continue
		}
		if n++; n == 1 {
			first = id
		}
		if id.Cluster != first.Cluster || !slices.Equal(id.InitialVoters, first.InitialVoters) {
			w.t.Fatalf("two clusters: %+v and %+v", first, id)
		}
	}
	return n
}

func (w *world) want(members, initialVoters int) {
	w.t.Helper()
	if n, f := w.members(), len(w.id(0).InitialVoters); n != members || f != initialVoters {
		w.t.Fatalf("%d members and %d founders, want %d and %d", n, f, members, initialVoters)
	}
}

func TestAllServersBootstrapTogether(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.connect(0, 1, 2)
	w.run(stragglerTimeout - 100*time.Millisecond)
	w.want(3, 3)
}

func TestMajorityNeverBootstraps(t *testing.T) {
	w := newWorld(t, 1, 5)
	w.connect(0, 1, 2, 3)
	w.run(15 * time.Second)
	w.want(0, 0)
	w.connect(0, 1, 2, 3, 4)
	w.run(5 * time.Second)
	w.want(5, 5)
}

func TestServerWaitsForAServerThatOnlyItsPeerLists(t *testing.T) {
	for seed := range uint64(4) {
		w := newWorld(t, seed, 3)
		w.servers[1].bootstrapper.options.CountServers = func() peers.ServerCount { return peers.ServerCount{Configured: 2, Routed: 2} }
		w.connect(0, 1)
		w.run(15 * time.Second)
		w.want(0, 0)
		w.connect(0, 1, 2)
		w.run(5 * time.Second)
		w.want(3, 3)
	}
}

func TestServersWithoutJetStreamDoNotCount(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.count = peers.ServerCount{Configured: 7, Routed: 3}
	w.connect(0, 1, 2)
	w.run(15 * time.Second)
	w.want(0, 0)
	w.count = peers.ServerCount{Configured: 7, Routed: 7, WithoutJetStream: 4}
	w.run(5 * time.Second)
	w.want(3, 3)
}

func TestUnlistedServersWithoutJetStreamDoNotLowerTheMajority(t *testing.T) {
	w := newWorld(t, 1, 5)
	w.count = peers.ServerCount{Configured: 5, Routed: 5, WithoutJetStream: 3, Unlisted: 3}
	w.connect(0, 1)
	w.run(15 * time.Second)
	w.want(0, 0)
}

func TestOnlySevenServersBootstrap(t *testing.T) {
	w := newWorld(t, 1, 9)
	w.connect(0, 1, 2, 3, 4, 5, 6, 7, 8)
	w.run(15 * time.Second)
	w.want(9, 7)
}

func TestPromiseEndsWhenItsInitiatorIsWiped(t *testing.T) {
	w := newWorld(t, 1, 2)
	w.connect(0, 1)
	for w.id(0).Promise.Attempt == 0 && w.id(1).Promise.Attempt == 0 {
		w.step()
	}
	bootstrapper := 0
	if w.id(0).Promise.Attempt != 0 {
		bootstrapper = 1
	}
	w.servers[bootstrapper].disk = simfs.NewMem()
	w.start(bootstrapper)
	w.connect(0, 1)
	w.run(20 * time.Second)
	w.want(2, 2)
}

func TestOneClusterDespiteFaults(t *testing.T) {
	for seed := range uint64(80) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			n := 2 + int(seed%4)
			w := newWorld(t, seed, n)
			w.failing = 20
			for range 300 {
				switch i, j := w.random.IntN(n), w.random.IntN(n); w.random.IntN(12) {
				case 0:
					w.start(i)
				case 1, 2, 3:
					w.cut(i, j)
				case 4:
					w.now += stragglerTimeout
				default:
					w.connect(i, j)
				}
				w.run(20 * time.Millisecond)
				w.members()
			}
			w.failing = 0
			w.connect([]int{0, 1, 2, 3, 4}[:n]...)
			w.run(20 * time.Second)
			if w.members() != n || 2*len(w.id(0).InitialVoters) <= n {
				t.Fatalf("%d of %d servers have a cluster, with founders %v", w.members(), n, w.id(0).InitialVoters)
			}
		})
	}
}

func TestClustersOfOneServerBootstrapOnlyWithGateways(t *testing.T) {
	for _, members := range []int{0, 3} {
		w := newWorld(t, 1, 3)
		w.count = peers.ServerCount{Configured: 1, Routed: 1, OnlyItself: true}
		for i, s := range w.servers {
			s.bootstrapper.options.Site = fmt.Sprint("C", i)
			if members > 0 {
				s.bootstrapper.options.Gateways = func() []peers.Gateway { return []peers.Gateway{{Name: "C0"}, {Name: "C1"}, {Name: "C2"}} }
			}
		}
		w.connect(0, 1, 2)
		w.run(15 * time.Second)
		w.want(members, members)
	}
}

func TestEmptyMajorityWaitsForTheServerWithTheData(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.connect(0, 1, 2)
	w.run(15 * time.Second)
	w.want(3, 3)
	w.servers[0].disk = simfs.NewMem()
	w.servers[1].disk = simfs.NewMem()
	for range 3 {
		w.start(0)
		w.start(1)
		w.connect(0, 1)
		w.run(15 * time.Minute)
		if w.id(0).Cluster != 0 || w.id(1).Cluster != 0 {
			t.Fatal("the empty servers have founded a cluster")
		}
	}
	w.connect(0, 1, 2)
	w.run(15 * time.Second)
	w.want(3, 3)
}
