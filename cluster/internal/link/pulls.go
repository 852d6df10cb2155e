package link

import (
	"bytes"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/delivery"
	"peregrine/loop"
	"peregrine/sublist"
)

// A link that breaks loses the pull requests that are on their way, and the stream drops those that wait, because their reply subjects
// have no subscriber for a moment. A stock client notices that only after two missed heartbeats. So a server remembers the last
// requests that it has forwarded. When the link is back, it answers them with a status after which clients ask again.
//
// It does not know which requests are complete, so a client may get a needless status, as after an election.

const (
	pullStatus = "NATS/1.0 409 Leadership Change\r\n\r\n"
	// A loop remembers at least pullersWithin pairs of a connection and a consumer, and at most twice as many. Each has its last
	// pullReplies reply subjects, unless they exceed pullReplyBytes. The clients of other requests wait for their own timeouts.
	pullersMax, pullReplies, pullReplyBytes = 4096, 4, 128
	// pullMemory is the age from which a request gets no status.
	pullMemory = 5 * time.Minute
	// resumeDelay is the time for the interest of both servers to cross a new link.
	resumeDelay = 100 * time.Millisecond
)

var pullSeed = maphash.MakeSeed()

// forwardedPulls has the requests of one loop, which owns it.
type forwardedPulls struct {
	recent, older map[pullKey]*puller
	expiry        loop.Timer // armed while there are requests
}

type pullKey struct {
	way           way
	account       *delivery.Account
	from, subject uint64
}

// way is the part of a link that its replacement shares. A request goes to all replicas, so all routes are one way.
// So are all gateways, because the answer takes another link than the request.
type way struct {
	kind Type
	name string // of a leaf node; "" for a hub, whose servers stand in for each other
}

type puller struct {
	acks  string // the pattern to which only the stream's leader subscribes; "": the stream is in another domain
	next  int
	pulls [pullReplies]pull
}

type pull struct {
	reply   []byte
	at      int64 // loop time
	link    ID    // that has carried it; 0: none
	avoided []ID  // the silent links that it has not taken
}

func (l *Link) way() way {
	if l.Traits.Type != TypeLeafNode || l.Traits.ToHub || l.Neighbour == nil {
		return way{kind: l.Traits.Type}
	}
	return way{l.Traits.Type, l.Neighbour.Name}
}

// Avoided tells the forwarder of a message that does not take its link, because the link is silent.
func (fw *Forwarder) Avoided(d *delivery.Dispatcher, m *delivery.Message) {
	if p := fw.l.Registry.notePull(d, fw.l.way(), fw.acc, m); p != nil && !slices.Contains(p.avoided, fw.l.ID()) {
		p.avoided = append(p.avoided, fw.l.ID())
	}
}

func (fw *Forwarder) notePull(d *delivery.Dispatcher, m *delivery.Message) {
	if p := fw.l.Registry.notePull(d, fw.l.way(), fw.acc, m); p != nil {
		p.link = fw.l.ID()
	}
}

// notePullsAfterLoss runs at the end of a link. While a route is missing, requests may reach no forwarder.
func (l *Link) notePullsAfterLoss() {
	if l.ready && l.Traits.Type == TypeGateway {
		l.Registry.gatewayLostAt.Store(l.Dispatcher.Loop.Now())
	}
	if l.spec == nil {
		return
	}
	s := l.Registry
	until := l.Dispatcher.Loop.Now() + int64(pullMemory)
	s.Config.Hub.WatchRequests(func(d *delivery.Dispatcher, acc *delivery.Account, m *delivery.Message) bool {
		s.notePull(d, way{kind: TypeRoute}, acc, m)
		return d.Loop.Now() < until
	})
}

// notePull remembers a pull request, and returns nil for other messages.
func (s *Registry) notePull(d *delivery.Dispatcher, w way, acc *delivery.Account, m *delivery.Message) *pull {
	if m.From == nil || m.From.Conn == nil || len(m.Reply) == 0 || len(m.Reply) > pullReplyBytes ||
		!bytes.HasPrefix(m.Subject, []byte("$JS.")) || !bytes.Contains(m.Subject, []byte(".API.CONSUMER.MSG.NEXT.")) {
		return nil
	}
	all := s.pulls()
	key := pullKey{w, acc, m.From.Conn.ID(), maphash.Bytes(pullSeed, m.Subject)}
	from := all[d.Index].find(key, pullersWithin(s.Config.Hub.Memory(), len(all)))
	all[d.Index].scheduleExpiry(d.Loop)
	if rest, local := bytes.CutPrefix(m.Subject, []byte("$JS.API.CONSUMER.MSG.NEXT.")); local && from.acks == "" {
		stream, _, _ := bytes.Cut(rest, []byte("."))
		from.acks = "$JS.ACK." + string(stream) + ".*.*.*.*.*.*"
	}
	i := slices.IndexFunc(from.pulls[:], func(p pull) bool { return bytes.Equal(p.reply, m.Reply) })
	known := i >= 0
	if !known {
		i = from.next
		from.next = (i + 1) % pullReplies
	}
	p := &from.pulls[i]
	if now := d.Loop.Now(); !known || p.at != now { // else this is a copy for a further link
		*p = pull{reply: append(p.reply[:0], m.Reply...), at: now, avoided: p.avoided[:0]}
	}
	return p
}

// pullersWithin lowers pullersMax under a hard limit, so that all loops together keep about a sixteenth of the heap.
func pullersWithin(b *memory.Budget, loops int) int {
	const pullerBytes = 512
	if !b.Hard() {
		return pullersMax
	}
	return int(min(b.Heap()/16/int64(2*pullerBytes*loops), pullersMax))
}

func (f *forwardedPulls) scheduleExpiry(l *loop.Loop) {
	if f.expiry.Armed() || len(f.recent)+len(f.older) == 0 {
		return
	}
	l.AfterFunc(&f.expiry, time.Minute, func() {
		f.expire(l.Now())
		f.scheduleExpiry(l)
	})
}

// expire removes the pullers whose requests are all too old for a status.
func (f *forwardedPulls) expire(now int64) {
	current := func(p pull) bool { return len(p.reply) > 0 && now-p.at < int64(pullMemory) }
	expired := func(_ pullKey, from *puller) bool { return !slices.ContainsFunc(from.pulls[:], current) }
	maps.DeleteFunc(f.recent, expired)
	maps.DeleteFunc(f.older, expired)
}

func (f *forwardedPulls) find(key pullKey, most int) *puller {
	if p := f.recent[key]; p != nil {
		return p
	}
	p := f.older[key]
	if p == nil {
		p = new(puller)
	}
	delete(f.older, key)
	if f.recent == nil || len(f.recent) >= most {
		f.older, f.recent = f.recent, map[pullKey]*puller{}
	}
	f.recent[key] = p
	return p
}

// resumeReaders runs when a link is ready. A route counts only if it replaces one to the same process, because the start of a server
// is no break.
func (l *Link) resumeReaders() {
	outage := l.tracked.Outage()
	if l.Traits.Type == TypeRoute && outage == 0 {
		return
	}
	s := l.Registry
	own := l.Dispatcher.Loop
	began := own.Now() - int64(outage)
	if l.Traits.Type == TypeGateway && !l.followsGatewayLoss() {
		return
	}
	carries := func(account string) bool { return l.dialect.Carries(l, account) }
	if outage > 0 && s.Config.RouteRestored != nil {
		s.Config.RouteRestored(carries)
	}
	resume := func() {
		before := own.Now()
		if l.closing {
			return
		}
		sound := l.soundLinks()
		l.answerPulls(func(p *pull, _ bool) bool {
			return p.at < before && !slices.Contains(sound, p.link) && (p.link != 0 || len(p.avoided) > 0 || p.at >= began)
		})
		if outage > 0 && s.Config.Rerouted != nil {
			s.Config.Rerouted(carries)
		}
	}
	own.AfterFunc(&l.resume, resumeDelay+min(time.Since(l.Opened), time.Second), func() { // the handshake was a round trip or more
		if outage > 0 || l.checks.dials() || l.inboundGateway() {
			l.Flush(resume) // the interest may be stuck, and then the next request would be lost too
		} else {
			resume()
		}
	})
}

// followsGatewayLoss reports whether a gateway link has ended recently, or l replaces one that only the other server has closed so far.
func (l *Link) followsGatewayLoss() bool {
	s := l.Registry
	s.mu.Lock()
	defer s.mu.Unlock()
	for other := range s.all {
		if other != l && l.inboundGateway() && other.inboundGateway() && other.Neighbour.Name == l.Neighbour.Name {
			return true
		}
	}
	at := s.gatewayLostAt.Load()
	return at != 0 && l.Dispatcher.Loop.Now()-at <= int64(pullMemory)
}

// inboundGateway does not change after the link is ready.
func (l *Link) inboundGateway() bool { return l.Traits.Type == TypeGateway && l.inquiryKey != "" }

// soundLinks returns the links whose requests need no status: l, and for a link to a hub, the open links to all hubs.
func (l *Link) soundLinks() (ids []ID) {
	if !l.Traits.ToHub {
		return []ID{l.ID()}
	}
	l.Registry.mu.Lock()
	defer l.Registry.mu.Unlock()
	for other := range l.Registry.all {
		if other.Traits.ToHub {
			ids = append(ids, other.ID())
		}
	}
	return ids
}

// endSilence runs when a silent link answers. Requests that have not left this server, or have reached only followers, get their status.
func (l *Link) endSilence() {
	if l.Silent() {
		l.SetSilent(false)
		l.answerPulls(func(p *pull, toLeader bool) bool {
			return slices.Contains(p.avoided, l.ID()) && (p.link == 0 || toLeader)
		})
	}
}

// answerPulls ends the lost requests among those that the link could carry. toLeader says that the stream's leader is behind it.
func (l *Link) answerPulls(lost func(p *pull, toLeader bool) bool) {
	for _, d := range l.Registry.Config.Hub.Dispatchers() {
		d.Loop.Post(func() { l.Registry.pulls()[d.Index].answer(d, l, lost) })
	}
}

func (f *forwardedPulls) answer(d *delivery.Dispatcher, l *Link, lost func(p *pull, toLeader bool) bool) {
	inbound := l.inboundGateway() // the outbound link may still be down, and must answer again
	statuses := new(delivery.Batch)
	for _, pullers := range [...]map[pullKey]*puller{f.older, f.recent} {
		for key, from := range pullers {
			if key.way != l.way() || (key.way.kind != TypeGateway && !l.dialect.Carries(l, key.account.Name)) {
				continue
			}
			known, toLeader := from.findLeader(key.account, l)
			if known && !toLeader { // the link has lost only copies for followers
				continue
			}
			for i := range from.pulls {
				if p := &from.pulls[i]; lost(p, toLeader) && d.Loop.Now()-p.at < int64(pullMemory) && sublist.IsValidLiteral(p.reply) {
					statuses.Add(&delivery.Outgoing{Account: key.account, Subject: p.reply, Header: []byte(pullStatus)})
					if !inbound {
						p.reply = p.reply[:0]
					}
				}
			}
		}
	}
	if statuses.Len() > 0 {
		d.Deliver(statuses, nil)
	}
}

// findLeader reports whether the stream has a leader, and whether that is behind l.
func (p *puller) findLeader(acc *delivery.Account, l *Link) (known, behind bool) {
	if p.acks == "" {
		return false, false
	}
	leaders := acc.Interest.AppendExact(nil, p.acks)
	return len(leaders) > 0, slices.ContainsFunc(leaders, func(sub *delivery.Subscription) bool {
		fw, ok := sub.Via.(*Forwarder)
		return ok && fw.l.way() == l.way() && (l.Traits.Type != TypeRoute || fw.l.Neighbour.Name == l.Neighbour.Name)
	})
}
