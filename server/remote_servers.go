package server

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"peregrine/delivery"
	"peregrine/system"
)

// elsewhere knows how many connections the accounts have on other servers. These publish the numbers when they
// change, and repeat them. The limits of an account count all of its connections.
type elsewhere struct {
	mu         sync.Mutex                            // guards the rest
	byServer   map[string]map[string]connectionCount // by the id of the server and the name of the account
	heard      map[string]time.Time                  // the last event of each server
	reporting  map[string]time.Time                  // the last statistics of each server
	neighbours []string                              // servers of the cluster, by id
}

type connectionCount struct{ all, leafNodes int64 }

// listenElsewhere subscribes to the events of other servers, once.
func (s *Server) listenElsewhere(sys *liveAccount) {
	e := &s.elsewhere
	e.mu.Lock()
	listening := e.byServer != nil
	if !listening {
		e.byServer, e.heard = make(map[string]map[string]connectionCount), make(map[string]time.Time)
		e.reporting = make(map[string]time.Time)
	}
	e.mu.Unlock()
	if listening {
		return
	}
	for subject, handle := range map[string]func(*delivery.OwnedMessage){
		system.Subject(connsEventOf, "*"):      s.onConnsElsewhere,
		system.Subject(statsEventOf, "*"):      s.onStatsElsewhere,
		delivery.LatencySubject + s.hub.Node(): func(m *delivery.OwnedMessage) { s.hub.HearLatency(m.Payload) },
		system.Subject(shutdownEventOf, "*"): func(m *delivery.OwnedMessage) {
			var from system.ServerInfo
			if json.Unmarshal(m.Payload, &from) == nil {
				s.forgetServers(from.ID)
			}
		},
	} {
		if _, err := s.queues.info.Listen(sys, subject, "", handle); err != nil {
			s.log.Errorf("Error listening on %s: %v", subject, err)
		}
	}
}

// onConnsElsewhere follows a change on another server.
func (s *Server) onConnsElsewhere(m *delivery.OwnedMessage) {
	var event struct {
		Server    system.ServerInfo `json:"server"`
		Account   string            `json:"acc"`
		LeafNodes int64             `json:"leafnodes"`
		All       int64             `json:"total_conns"`
	}
	if json.Unmarshal(m.Payload, &event) != nil || event.Server.ID == s.id || event.Server.ID == "" {
		return
	}
	a := s.accounts.named(event.Account)
	if a == nil {
		return
	}
	e := &s.elsewhere
	e.mu.Lock()
	if e.byServer[event.Server.ID] == nil {
		e.byServer[event.Server.ID] = make(map[string]connectionCount)
	}
	e.byServer[event.Server.ID][a.Name] = connectionCount{event.All, event.LeafNodes}
	e.heard[event.Server.ID] = time.Now()
	e.count(a)
	e.mu.Unlock()
	s.shed(a)
}

// reportingMax bounds the servers whose statistics are noted.
const reportingMax = 1 << 16

// onStatsElsewhere notes that another server is active.
func (s *Server) onStatsElsewhere(m *delivery.OwnedMessage) {
	e, id := &s.elsewhere, strings.Split(m.Subject, ".")[2]
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, known := e.reporting[id]; id != s.id && (known || len(e.reporting) < reportingMax) {
		e.reporting[id] = time.Now()
	}
}

// active returns how many other servers publish their statistics.
func (e *elsewhere) active() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.reporting)
}

// shed closes the youngest connections of an account that is over its limits because clients have connected to several
// servers at the same time. The other servers do the same, so more may close than necessary; their clients come back.
func (s *Server) shed(a *liveAccount) {
	clients, leafNodes := a.Excess()
	if n := s.leafNodes.Load(); n != nil && leafNodes > 0 {
		n.CloseYoungest(a, leafNodes)
	}
	if clients == 0 {
		return
	}
	s.withYoungest(a.Name, max(0, a.Connections()-a.LeafNodes()-clients), func(w *worker, over map[uint64]bool) {
		w.eachOf(a.Name, func(c *session) {
			if over[c.Conn.ID()] {
				c.tooManyInAccount()
			}
		})
	})
}

// count adds up the connections of an account. The caller holds the lock.
func (e *elsewhere) count(a *liveAccount) {
	var sum connectionCount
	for _, accounts := range e.byServer {
		sum.all += accounts[a.Name].all
		sum.leafNodes += accounts[a.Name].leafNodes
	}
	a.SetElsewhere(sum.all, sum.leafNodes)
}

// forgetServers forgets servers that have ended, or cannot be reached any more.
func (s *Server) forgetServers(ids ...string) {
	e := &s.elsewhere
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, id := range ids {
		gone := e.byServer[id]
		delete(e.byServer, id)
		delete(e.heard, id)
		delete(e.reporting, id)
		for name := range maps.Keys(gone) {
			if a := s.accounts.named(name); a != nil {
				e.count(a)
			}
		}
	}
}

// servers returns how many other servers are known.
func (e *elsewhere) servers() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := len(e.neighbours)
	for id := range e.heard {
		if !slices.Contains(e.neighbours, id) {
			n++
		}
	}
	return n
}

// silenceMax is how long a server may say nothing about its connections, which it does each connsInterval.
const silenceMax = 5 * connsInterval

// forgetSilent forgets servers that have said nothing for long. Those of other clusters may vanish without a word.
func (s *Server) forgetSilent(now time.Time) {
	var silent []string
	s.elsewhere.mu.Lock()
	for id, at := range s.elsewhere.heard {
		if now.Sub(at) > silenceMax {
			silent = append(silent, id)
		}
	}
	maps.DeleteFunc(s.elsewhere.reporting, func(_ string, at time.Time) bool { return now.Sub(at) > silenceMax })
	s.elsewhere.mu.Unlock()
	s.forgetServers(silent...)
}

// setNeighbours follows a change of the cluster's servers. New ones get the numbers of this server.
func (s *Server) setNeighbours(ids []string) {
	e := &s.elsewhere
	e.mu.Lock()
	before := e.neighbours
	e.neighbours = ids
	e.mu.Unlock()
	gone := slices.DeleteFunc(slices.Clone(before), func(id string) bool { return slices.Contains(ids, id) })
	s.forgetServers(gone...)
	if slices.ContainsFunc(ids, func(id string) bool { return !slices.Contains(before, id) }) {
		for _, a := range s.accounts.all() {
			if a.Connections() > 0 {
				s.connsChanged(a)
			}
		}
	}
}
