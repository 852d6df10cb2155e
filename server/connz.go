package server

import (
	"slices"
	"sync"
	"time"

	"peregrine/account"
	"peregrine/internal/base/memory"
	"peregrine/internal/delivery"
	"peregrine/internal/monitor"
	"peregrine/loop"
)

// ConnInfo is the record of a connection. Monitoring uses it unchanged.
type ConnInfo = monitor.Conn

// SubInfo is the record of a subscription.
type SubInfo = monitor.Sub

// closedSubsMax bounds the subscriptions in the record of a closed connection.
const closedSubsMax = 128

// closedRecords holds the records of the last closed connections.
type closedRecords struct {
	mu      sync.Mutex // guards all fields
	max     int
	records []*ConnInfo // immutable, oldest first; pointers, so that a loop never waits while megabytes are copied
	bytes   memory.Counter
}

// recordBytes estimates the memory of the record of a closed connection.
func recordBytes(c *ConnInfo) int64 {
	const fixed, subFixed = 600, 100
	n := fixed + len(c.Name) + len(c.Lang) + len(c.Version) + len(c.User) + len(c.JWT) + len(c.MQTTClient)
	for _, sub := range c.Subs {
		n += subFixed + len(sub.Subject) + len(sub.Queue) + len(sub.SID)
	}
	return int64(n)
}

func (r *closedRecords) add(c ConnInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records = append(r.records, &c)
	r.bytes.Add(recordBytes(&c))
	for len(r.records) > 0 && (len(r.records) > r.max || r.bytes.Full()) {
		r.bytes.Add(-recordBytes(r.records[0]))
		r.records[0] = nil
		r.records = r.records[1:]
	}
}

// list returns the records, oldest first.
func (r *closedRecords) list() []*ConnInfo {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.records)
}

// remember records a closed session.
func (s *Server) remember(c *session, reason Reason, numSubs int, subs []SubInfo) {
	info := c.describe()
	info.Closed, info.Reason = time.Now(), reason.String()
	info.Subs, info.NumSubs = subs, numSubs
	if c.Who == nil && (c.auth.denial != nil || c.auth.awaiting) {
		info.Account, info.AccountTag = "", "" // the client never got into an account
	}
	s.closed.add(info)
}

// describe returns the session's record. It must run on the session's loop.
func (c *session) describe() ConnInfo {
	out, outBytes := c.Conn.Sent()
	info := ConnInfo{
		ID: c.Conn.ID(), Type: c.ClientType(), Peer: c.Peer, Loop: c.w.Index, Opened: c.Opened,
		RTT: time.Duration(c.RTT.Load()), Pending: c.Conn.Pending(),
		InMsgs: c.InMsgs.Load(), InBytes: c.InBytes.Load(), OutMsgs: out, OutBytes: outBytes,
		NumSubs: len(c.Subs), Account: c.Account.Name, Stalls: c.Conn.Stalls(), MQTTClient: c.protocol.ClientID(),
	}
	info.TLS, info.AccountTag = c.describeTLS(), c.w.srv.tokens.Tag(c.Account.Name)
	if t := c.throttle; t != nil {
		info.Slowed, info.RatePauses = !c.stage.closing && t.slows(c.w.Loop.Now()), t.pauses
	}
	info.LastActivity = c.Opened
	if seen := c.lastSeen.Load(); seen > 0 {
		info.LastActivity = time.Now().Add(-time.Duration(c.w.Loop.Now() - seen))
	}
	if id := c.Ident.Load(); id != nil {
		info.Name, info.Lang, info.Version = id.Name, id.Lang, id.Version
	}
	if who := c.Who; who != nil {
		info.User, info.IssuerKey, info.Tags = who.User, c.Issuer(), who.Tags
		info.JWT, info.ProxyKey = who.ShownJWT(), who.ProxyKey
	} else {
		info.User, _ = c.client().Shown() // the user name that the refused client sent
		info.Name, info.Lang, info.Version = c.connect.Name, c.connect.Lang, c.connect.Version
		if d := c.auth.denial; d != nil {
			info.ProxyKey = d.ProxyKey
		}
	}
	return info
}

// ConnQuery selects open connections.
type ConnQuery struct {
	CID     uint64 // 0: all
	Account string // "": all
	Subs    bool   // include their subscriptions
}

// OpenConnections returns records of open connections. It asks every loop and waits for
// the answers. Each loop makes a part of them in a turn, so other work continues.
func (s *Server) OpenConnections(q ConnQuery) []*ConnInfo {
	s.mu.Lock()
	running := s.running
	s.mu.Unlock()
	if !running {
		return nil
	}
	answers := make(chan []*ConnInfo, len(s.workers))
	asked := 0
	for _, w := range s.workers {
		if w.Loop.Post(func() { w.describe(q, answers) }) {
			asked++
		}
	}
	all := s.leafNodeConns(q)
	for range asked {
		select {
		case some := <-answers:
			all = append(all, some...)
		case <-s.quit:
			return all
		}
	}
	return all
}

// describeBatch bounds the records that one task makes. A connection with more than
// subsPerConn subscriptions counts several times.
const (
	describeBatch = 32
	subsPerConn   = 16
)

func (w *worker) describe(q ConnQuery, answers chan<- []*ConnInfo) {
	chosen := make([]*session, 0, w.count.Load())
	w.each(func(c *session) {
		if (q.CID == 0 || c.Conn.ID() == q.CID) && (q.Account == "" || c.Account.Name == q.Account) {
			chosen = append(chosen, c)
		}
	})
	w.describeRest(chosen, q.Subs, make([]*ConnInfo, 0, len(chosen)), answers)
}

// describeRest adds a batch of the remaining records to done, and sends done when it is complete.
func (w *worker) describeRest(left []*session, subs bool, done []*ConnInfo, answers chan<- []*ConnInfo) {
	later := len(done) > 0 // sessions may have closed since they were chosen
	batch := make([]ConnInfo, 0, min(len(left), describeBatch))
	for room := describeBatch; len(left) > 0 && room > 0; left = left[1:] {
		c := left[0]
		if later && c.stage.closing {
			continue
		}
		info := c.describe()
		room--
		if subs {
			info.Subs = c.subInfos(len(c.Subs))
			room -= len(c.Subs) / subsPerConn
		}
		batch = append(batch, info)
		done = append(done, &batch[len(batch)-1])
	}
	if len(left) == 0 {
		answers <- done
		return
	}
	w.Loop.Later(func() { w.describeRest(left, subs, done, answers) })
}

// ClosedConnections returns the records of the last closed connections, oldest first. The caller must not change them.
func (s *Server) ClosedConnections() []*ConnInfo { return s.closed.list() }

// Stats are the counters of the server.
type Stats struct {
	Started          time.Time
	Connections      int64
	TotalConnections int64
	Subscriptions    int64
	SlowConsumers    int64
	StaleConnections int64
	FailedLogins     int64
	MQTTSessions     int    // that this server owns, with or without a connection
	ActiveAccounts   int    // accounts with connections or streams, and the system account
	NotPinned        int64  // users whose account is not pinned
	Inserts, Removes uint64 // subscriptions since the start
	account.Totals
	Clients               account.Totals     // messages of clients alone
	SlowLinks, StaleLinks monitor.LinkCounts // links to other servers that were slow, or did not answer
	Loops                 []loop.Stats
	Chunks, Shared        int64 // output buffers in use
	Outbound              int64 // memory of the bytes that wait for clients
	OutboundLimit         int64 // limit of Outbound; 0 is no limit
}

// AccountStats are the counters of an account.
type AccountStats struct {
	Connections      int64 // clients and leaf nodes
	LeafNodes        int64
	Subscriptions    int64
	Inserts, Removes uint64 // subscriptions since the start
	account.Totals
}

// AccountStats returns the counters of an account; ok is false if it does not exist.
func (s *Server) AccountStats(name string) (st AccountStats, ok bool) {
	a := s.accounts.find(name)
	if a == nil {
		return st, false
	}
	interest := delivery.InterestStats(a)
	return AccountStats{
		Connections: a.Connections(), LeafNodes: a.LeafNodes(),
		Subscriptions: int64(interest.Subscriptions), Inserts: interest.Inserts, Removes: interest.Removes,
		Totals: a.Totals(),
	}, true
}

// Started returns the time of the server's start.
func (s *Server) Started() time.Time { return s.started }

// Counters is Stats without the sums over all accounts: ActiveAccounts, Subscriptions, Inserts and Removes.
func (s *Server) Counters() Stats {
	st := Stats{
		Started: s.started, Connections: s.connections.Load(), TotalConnections: s.totalConns.Load(),
		SlowConsumers: s.slowConsumers.Load(), StaleConnections: s.staleConns.Load(),
		FailedLogins: s.failedLogins.Load(),
		NotPinned:    s.logins.NotPinned(),
		Totals:       s.hub.Totals(),
	}
	st.Clients, st.MQTTSessions = s.ofClients(st.Totals), s.mqtt().Sessions()
	st.SlowLinks, st.StaleLinks = linkCounts(s.links.Slow), linkCounts(s.links.Stale)
	s.mu.Lock()
	group := s.group
	s.mu.Unlock()
	if group != nil {
		st.Loops = group.Stats()
	}
	st.Chunks, st.Shared = loop.BuffersInUse()
	st.Outbound, st.OutboundLimit = loop.OutboundBytes(), s.outboundLimit.Load()
	return st
}

// Stats returns the server's counters. It does not wait for the loops.
func (s *Server) Stats() Stats {
	st := s.Counters()
	j, system := s.jetStream.Load(), s.systemAccount()
	for _, a := range s.accounts.all() {
		// nats-server counts its internal clients, which serve streams and the system account.
		if a.Connections() > 0 || a == system || (j != nil && j.js.Serves(a.Name)) {
			st.ActiveAccounts++
		}
		interest := delivery.InterestStats(a)
		st.Subscriptions += int64(interest.Subscriptions)
		st.Inserts += interest.Inserts
		st.Removes += interest.Removes
	}
	return st
}
