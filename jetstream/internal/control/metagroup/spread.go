package metagroup

import (
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// After a restore, one server brings all streams of a cluster. The meta leader moves a stream off that server
// if the server does not match its placement, or has brought more than max_file_store. The offer in each assignment has all that
// a new meta leader needs to go on.

// spreadFor is the time after the last offer or move in which suitable servers may still join.
const spreadFor = 10 * time.Minute

// resumeWithin is the age of an offer up to which a new meta leader considers it. Later, its size says little about the stream.
const resumeWithin = 24 * time.Hour

// spreading has the streams that single servers have brought recently.
type spreading struct {
	streams []joinedStream
	until   time.Duration
}

type joinedStream struct {
	id    assignment.ID
	from  peers.ServerID
	bytes int64 // in files
}

// resume takes over from the last meta leader.
func (sp *spreading) resume(n *Node) {
	for _, s := range n.view.All() {
		if s.Offer == nil || s.Offer.Accepted == 0 || n.env.Time().Sub(time.Unix(s.Offer.Accepted, 0)) > resumeWithin {
			continue
		}
		for _, server := range n.view.Servers() {
			if server.Name == s.Offer.Server {
				sp.add(s, server.ID(), n.config.Clock())
			}
		}
	}
}

func (sp *spreading) add(s *assignment.Stream, from peers.ServerID, now time.Duration) {
	bytes := s.Offer.Bytes
	if s.Config.Storage == api.StorageMemory {
		bytes = 0
	}
	sp.streams = append(sp.streams, joinedStream{id: s.ID, from: from, bytes: min(max(bytes, 0), 1<<50)})
	sp.until = now + spreadFor
}

func (sp *spreading) reconcile(ls *leaderState, now time.Duration) {
	if now >= sp.until {
		sp.streams = nil
		return
	}
	brought := map[peers.ServerID]int64{}
	assigned := map[peers.ServerID]int64{}
	count := func(s *assignment.Stream, bytes int64) {
		for _, server := range s.Wanted() {
			assigned[server] += bytes
		}
	}
	for _, j := range sp.streams {
		if s := ls.stream(j.id); s != nil {
			brought[j.from] += j.bytes
			count(s, j.bytes)
		}
	}
	moves := 0
	for i := 0; i < len(sp.streams) && moves < offersMax; i++ {
		j := &sp.streams[i]
		s := ls.stream(j.id)
		source := ls.servers[j.from]
		if s == nil || s.Offer == nil || s.Offer.Moved || s.Unsupported != "" || source == nil { // an operator may have cancelled a move
			continue
		}
		if !slices.Contains(s.Wanted(), j.from) || ls.node.view.Leader(s.ID) == 0 {
			continue
		}
		if s.Transition != nil {
			sp.until = now + spreadFor
			continue
		}
		limit := source.MaxStorage
		crowded := j.bytes > 0 && limit > 0 && brought[j.from] > limit && assigned[j.from] > limit/2
		misplaced := !slices.Contains(ls.matching(s, s.Config.Placement), j.from)
		if !crowded && !misplaced {
			continue
		}
		if servers := j.destination(ls, s, assigned, misplaced); servers != nil {
			moved := ls.move(s, s.Config, servers)
			count(s, -j.bytes)
			count(moved, j.bytes)
			moved.Offer = new(*s.Offer)
			moved.Offer.Moved = true
			moves++
			ls.put(moved, nil)
		}
	}
}

// destination returns the servers of a stream after its move, or nil. A move for lack of room must leave the new server with more
// free space than the old one had.
func (j *joinedStream) destination(ls *leaderState, s *assignment.Stream, assigned map[peers.ServerID]int64,
	misplaced bool) []peers.ServerID {
	kept := without(s.Wanted(), j.from)
	c := ls.candidates(append(ls.down(kept), j.from)...)
	for i := range c.Servers {
		server := &c.Servers[i]
		server.Used.Storage = max(server.Used.Storage, assigned[server.ID])
	}
	needed := j.bytes
	if !misplaced {
		needed += max(ls.servers[j.from].MaxStorage-assigned[j.from], 0) + 1
	}
	cfg := *s.Config
	cfg.MaxBytes = max(cfg.MaxBytes, needed)
	servers, err := c.Complete(ls.home(s, cfg.Placement), &cfg, kept, nil)
	if err != nil {
		return nil
	}
	return servers
}
