package dashboard

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nkeys"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

const (
	// memory is the time for which a lost server is shown. After so long without a request, the
	// observer also begins anew.
	memory = 15 * time.Minute
	// useSpan is the shortest time over which the use of loops and shards is judged.
	useSpan = 5 * time.Second
)

// observer finds what has changed between the requests of all open dashboards.
type observer struct {
	mu       sync.Mutex     // guards all fields
	last     *survey.Server // at the last request
	baseline *survey.Server // at the beginning of this useSpan
	seen     changes
}

// changes are the results of an observer.
type changes struct {
	peers []peer // ordered by name
	// slowAt and stalledAt are the last times at which a slow consumer was closed, and at which a
	// publisher was slowed down.
	slowAt, stalledAt time.Time
	loopUse, shardUse float64 // of the busiest one in the last useSpan, from 0 to 1
}

// peer is another server of the cluster.
type peer struct {
	Name    string        `json:"name"`
	Routes  int           `json:"routes"` // 0: the server is lost
	RTT     time.Duration `json:"rtt"`
	Pending int64         `json:"pending"`
	Seen    time.Time     `json:"seen,omitzero"` // zero: not since this server's start
	Offline bool          `json:"offline"`       // for JetStream, which may be so although its routes are open
	survey.Traffic
}

func (o *observer) observe(s *survey.Server) changes {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.last == nil || s.Now.Sub(o.last.Now) > memory {
		o.last = s
		o.baseline = s
		o.seen = changes{}
	}
	if s.Now.Before(o.last.Now) {
		return o.seen // a later request has overtaken this one
	}
	if s.SlowConsumers > o.last.SlowConsumers {
		o.seen.slowAt = o.last.Now
	}
	if stalls(s) > stalls(o.last) {
		o.seen.stalledAt = o.last.Now
	}
	if span := s.Now.Sub(o.baseline.Now); span >= useSpan {
		o.seen.loopUse = busiest(s.Loops, o.baseline.Loops, span)
		o.seen.shardUse = busiest(s.Shards, o.baseline.Shards, span)
		o.baseline = s
	}
	o.seen.peers = nextPeers(o.seen.peers, s)
	o.last = s
	return o.seen
}

func stalls(s *survey.Server) (n int64) {
	for i := range s.Loops {
		n += s.Loops[i].Stalls
	}
	return n
}

func busiest(now, before []survey.Worker, span time.Duration) (use float64) {
	for i := range min(len(now), len(before)) {
		use = max(use, float64(now[i].Turns.Sum-before[i].Turns.Sum)/float64(span))
	}
	return use
}

// withOffline adds the members that JetStream counts as down. The observer knows only the servers that it has seen connected.
// known is borrowed, and meta may be nil.
func withOffline(known []peer, meta *survey.Meta, now time.Time) []peer {
	if meta == nil {
		return known
	}
	peers := slices.Clone(known)
	for _, r := range meta.Replicas {
		if !r.Offline {
			continue
		}
		name := sample.Text(r.Name)
		i, found := slices.BinarySearchFunc(peers, name, func(p peer, name string) int { return cmp.Compare(p.Name, name) })
		if !found {
			p := peer{Name: name}
			if r.Active > 0 {
				p.Seen = now.Add(-r.Active)
			}
			peers = slices.Insert(peers, i, p)
		}
		peers[i].Offline = true
	}
	return peers
}

// nextPeers returns the connected servers, and the known ones that were lost recently.
func nextPeers(known []peer, s *survey.Server) []peer {
	peers := []peer{}
	index := make(map[string]int)
	for _, l := range s.Links {
		if l.Kind != survey.Route {
			continue
		}
		name := sample.Text(l.Remote)
		if _, has := index[name]; !has {
			index[name] = len(peers)
			peers = append(peers, peer{Name: name, Seen: s.Now})
		}
		p := &peers[index[name]]
		p.Routes++
		p.RTT = max(p.RTT, l.RTT)
		p.Pending += l.Pending
		p.Add(l.Traffic)
	}
	newcomers := len(peers)
	for _, p := range known {
		if _, connected := index[p.Name]; connected {
			newcomers--
		}
	}
	for _, p := range known {
		switch _, connected := index[p.Name]; {
		case connected || s.Now.Sub(p.Seen) > memory:
		case newcomers > 0 && nkeys.IsValidServerID(p.Name):
			newcomers-- // a server without a server_name comes back under a new name
		default:
			peers = append(peers, peer{Name: p.Name, Seen: p.Seen})
		}
	}
	slices.SortFunc(peers, func(a, b peer) int { return cmp.Compare(a.Name, b.Name) })
	return peers
}
