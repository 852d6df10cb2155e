package delivery

import (
	"bytes"
	"slices"
)

// Consumers, batched gets and snapshots can produce much faster than a reader takes their messages. Their output is paced: they ask
// Backlogged before they continue, and the loops tolerate the output that was under way (loop.Loop.Pace).

// pacedMessage is the state of the paced message that a dispatcher is delivering, in all accounts that it reaches.
type pacedMessage struct {
	paced   bool // if not, the other fields are false too
	awaited bool // its consumer waits for a report, see reports.go

	backlogged bool // one of its receivers has a backlog
	taken      bool // a worker on this server has it
	handedOn   bool // another server has it, and will report
}

// pace precedes the delivery of a paced message to a client. It returns false if another member of the queue group should get the message.
func (d *Dispatcher) pace(m *Message, sub *Subscription) bool {
	conn := sub.Client.Conn
	if sub.Queue != "" && m.hop == nil && conn.Backlogged() && (!m.lastResort || m.hasFasterMember(sub)) {
		m.avoided = true
		return false
	}
	if sub.isBystander() && d.fan > 1 { // nobody waits for it
		return true
	}
	if d.Loop.Pace(conn, len(m.Payload)+len(m.Reply)+len(m.Shown())+headExtra) {
		d.output.backlogged = true
	}
	d.output.taken = d.output.taken || !sub.closed.Load()
	return true
}

// hasFasterMember reports whether another member of the queue group of sub has a backlog that is much shorter. Otherwise the slowest
// member would get a share of the messages whenever the others are briefly behind.
func (m *Message) hasFasterMember(sub *Subscription) bool {
	if m.among == nil {
		return false
	}
	faster := func(other *Subscription) bool {
		c := other.Client
		return c != nil && !other.closed.Load() && c.Conn.Backlogged() && c.Conn.Pending() < sub.Client.Conn.Pending()/2
	}
	for i := range m.among.Groups {
		if g := &m.among.Groups[i]; g.Name == sub.Queue {
			return slices.ContainsFunc(g.Members, faster)
		}
	}
	return false
}

var (
	snapshotReply = []byte("$JS.SNAPSHOT.ACK.")
	batchedGet    = []byte("\r\nNats-Num-Pending: ")
)

// batchedGetHeader is less than the length of the header in the answer to a batched get.
const batchedGetHeader = 120

// looksPaced reports whether a message of another server is paced output.
func (m *Message) looksPaced() bool {
	if len(m.Reply) > 0 {
		return m.as != nil || bytes.HasPrefix(m.Reply, snapshotReply)
	}
	return m.HeaderLen > batchedGetHeader && bytes.Contains(m.Payload[:m.HeaderLen], batchedGet)
}

// Backlogged reports whether paced output to subject has to wait. That requires a backlog at each of its readers, so that a slow one
// holds up no other. Any goroutine may call it.
func Backlogged(acc *Account, subject string) bool {
	return ExchangeOf(acc).hub.dispatchers[0].Loop.MayBeBacklogged() && backlogged(acc, []byte(subject), importsFollowed)
}

func backlogged(acc *Account, subject []byte, imports int) bool {
	var r Receivers
	acc.Interest.Match(subject, &r)
	readers := slices.DeleteFunc(slices.Clone(r.Plain), func(sub *Subscription) bool {
		if s, ok := sub.Via.(*shadow); ok {
			sub = s.owner
		}
		return sub.isBystander()
	})
	if slices.ContainsFunc(readers, isLocal) { // a link does not tell whether it leads to a bystander
		readers = slices.DeleteFunc(readers, func(sub *Subscription) bool { return !isLocal(sub) })
	}
	for _, g := range r.Groups {
		readers = append(readers, g.Members...)
	}
	return len(readers) > 0 && !slices.ContainsFunc(readers, func(sub *Subscription) bool { return !sub.backlogged(subject, imports) })
}

func isLocal(sub *Subscription) bool {
	_, link := Destination(sub)
	return link == nil
}

// backlogged reports whether the connection behind a subscription has a backlog. It follows at most that many service imports.
func (sub *Subscription) backlogged(subject []byte, imports int) bool {
	if _, link := Destination(sub); link != nil {
		return link.Conn.Backlogged() || (!link.Conn.Gone() && link.linkBacklog() >= slowLinkBytes) // of a bundle
	}
	switch via := sub.Via.(type) {
	case *shadow:
		return via.owner.backlogged(subject, imports)
	case *replyTable:
		asker, reply := via.askerOf(subject)
		return asker != nil && imports > 0 && backlogged(asker, reply, imports-1)
	}
	return sub.Client != nil && sub.Client.Conn.Backlogged()
}

// askerOf returns the account and the reply subject to which the table passes an answer on subject, or nil.
func (t *replyTable) askerOf(subject []byte) (*Account, []byte) {
	id, _, ok := t.parse(subject)
	if !ok {
		return nil, nil
	}
	s := t.stripe(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.byID[id]; p != nil {
		return p.asker.Account, bytes.Clone(p.reply)
	}
	return nil, nil
}
