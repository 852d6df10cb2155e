package server

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"peregrine/internal/delivery"
	"peregrine/internal/system"
)

// remoteServers knows how many connections the accounts have on other servers. These publish the numbers when they
// change, and repeat them. The limits of an account count all of its connections.
type remoteServers struct {
	self     string // the id of this server
	accounts *liveAccounts

	mu         sync.Mutex                            // guards the rest
	byServer   map[string]map[string]connectionCount // by the id of the server and the name of the account
	heard      map[string]time.Time                  // the last event of each server
	reporting  map[string]time.Time                  // the last statistics of each server
	neighbours []string                              // servers of the cluster, by id
}

type connectionCount struct{ all, leafNodes int64 }

// listenToServers subscribes to the events of other servers, once.
func (s *systemAPI) listenToServers(sys *liveAccount) {
	rs := &s.remote
	rs.mu.Lock()
	listening := rs.byServer != nil
	if !listening {
		rs.byServer = make(map[string]map[string]connectionCount)
		rs.heard = make(map[string]time.Time)
		rs.reporting = make(map[string]time.Time)
	}
	rs.mu.Unlock()
	if listening {
		return
	}
	for subject, handle := range map[string]func(*delivery.OwnedMessage){
		system.Subject(connsEventOf, "*"):      s.onRemoteConns,
		system.Subject(statsEventOf, "*"):      rs.onStats,
		delivery.LatencySubject + s.hub.Node(): func(m *delivery.OwnedMessage) { s.hub.HearLatency(m.Payload) },
		system.Subject(shutdownEventOf, "*"): func(m *delivery.OwnedMessage) {
			var from system.ServerInfo
			if json.Unmarshal(m.Payload, &from) == nil {
				rs.forget(from.ID)
			}
		},
	} {
		s.listenerIn(sys)(s.queues.info, subject, handle)
	}
}

// onRemoteConns follows a change on another server.
func (s *systemAPI) onRemoteConns(m *delivery.OwnedMessage) {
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
	s.remote.setCount(event.Server.ID, a, connectionCount{event.All, event.LeafNodes})
	s.host.shed(a)
}

func (rs *remoteServers) setCount(server string, a *liveAccount, n connectionCount) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.byServer[server] == nil {
		rs.byServer[server] = make(map[string]connectionCount)
	}
	rs.byServer[server][a.Name] = n
	rs.heard[server] = time.Now()
	rs.count(a)
}

// reportingMax bounds the servers whose statistics are noted.
const reportingMax = 1 << 16

// onStats notes that another server is active.
func (rs *remoteServers) onStats(m *delivery.OwnedMessage) {
	id := strings.Split(m.Subject, ".")[2]
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if _, known := rs.reporting[id]; id != rs.self && (known || len(rs.reporting) < reportingMax) {
		rs.reporting[id] = time.Now()
	}
}

// active returns how many other servers publish their statistics.
func (rs *remoteServers) active() int {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return len(rs.reporting)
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
func (rs *remoteServers) count(a *liveAccount) {
	var sum connectionCount
	for _, accounts := range rs.byServer {
		sum.all += accounts[a.Name].all
		sum.leafNodes += accounts[a.Name].leafNodes
	}
	a.SetElsewhere(sum.all, sum.leafNodes)
}

// forget forgets servers that have ended, or cannot be reached any more.
func (rs *remoteServers) forget(ids ...string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, id := range ids {
		gone := rs.byServer[id]
		delete(rs.byServer, id)
		delete(rs.heard, id)
		delete(rs.reporting, id)
		for name := range gone {
			if a := rs.accounts.named(name); a != nil {
				rs.count(a)
			}
		}
	}
}

// servers returns how many other servers are known.
func (rs *remoteServers) servers() int {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	n := len(rs.neighbours)
	for id := range rs.heard {
		if !slices.Contains(rs.neighbours, id) {
			n++
		}
	}
	return n
}

// serving returns how many other servers have a connection of an account.
func (rs *remoteServers) serving(account string) (n int) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, accounts := range rs.byServer {
		if accounts[account].all > 0 {
			n++
		}
	}
	return n
}

// silenceMax is how long a server may say nothing about its connections, which it does each connsInterval.
const silenceMax = 5 * connsInterval

// forgetSilent forgets servers that have said nothing for long. Those of other clusters may vanish without a word.
func (rs *remoteServers) forgetSilent(now time.Time) {
	var silent []string
	rs.mu.Lock()
	for id, at := range rs.heard {
		if now.Sub(at) > silenceMax {
			silent = append(silent, id)
		}
	}
	maps.DeleteFunc(rs.reporting, func(_ string, at time.Time) bool { return now.Sub(at) > silenceMax })
	rs.mu.Unlock()
	rs.forget(silent...)
}

// setNeighbours follows a change of the cluster's servers. New ones get the numbers of this server.
func (s *systemAPI) setNeighbours(ids []string) {
	rs := &s.remote
	rs.mu.Lock()
	before := rs.neighbours
	rs.neighbours = ids
	rs.mu.Unlock()
	gone := slices.DeleteFunc(slices.Clone(before), func(id string) bool { return slices.Contains(ids, id) })
	rs.forget(gone...)
	if slices.ContainsFunc(ids, func(id string) bool { return !slices.Contains(before, id) }) {
		for _, a := range s.accounts.all() {
			if a.Connections() > 0 {
				s.connsChanged(a)
			}
		}
	}
}
