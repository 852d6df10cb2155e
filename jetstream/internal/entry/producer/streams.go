package producer

import (
	"slices"
	"sync/atomic"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
)

// This file decides which streams the server captures. The controller runs it.
//
// A message that matches a listener gets a number, and any other one finds the leader by its interest. So each message
// takes exactly one path, whatever the other servers do. These steps keep a publisher's order when the path changes:
//
//	to numbers   add the listeners; send the first batch after a round trip on the routes to the leader
//	back         pause each publisher after its next message; settle all batches; remove the listeners; resume

// control is the controller's part of a Set.
type control struct {
	enabled  bool     // the view has been current, and this server is a member
	revision uint64   // of the view, when clusters was read
	clusters []member // of all members
	loading  map[string]bool
}

type member struct {
	server  peers.ServerID
	cluster string
}

// stream is a stream that this server captures, or has captured.
type stream struct {
	set       *Set
	account   *directory.Account
	namespace port.CaptureNamespace
	assigned  atomic.Pointer[assignment.Stream]
	used      atomic.Pointer[producer] // nil until the first message
	switched  atomic.Uint64            // switches, as of the newest listener that has had a message
	leaving   atomic.Bool              // the listeners end, or have ended

	// Owned by the controller.
	listeners []listener
	switches  uint64 // counts the listeners so far
}

type listener struct {
	pattern string
	kind    listenerKind
	leave   func()
}

type listenerKind uint8

const (
	forPublishes listenerKind = iota
	forShortAcks
	forConsumers
)

// Changed is called after a change of the leaders or the members.
func (s *Set) Changed() {
	s.reviewSoon()
	c := &s.control
	enabled := s.Env.Levels.Members() > 0 && s.View.Server(s.View.Self()) != nil
	revision := s.View.Head().Revision
	if enabled == c.enabled && revision == c.revision {
		return
	}
	c.revision = revision
	own := s.View.ClusterOf(s.View.Self())
	var clusters []member
	near := int64(0)
	for _, server := range s.View.Servers() {
		clusters = append(clusters, member{server.ID(), server.Cluster})
		if server.Cluster == own {
			near++
		}
	}
	s.servers.Store(near)
	if enabled == c.enabled && slices.Equal(clusters, c.clusters) {
		return
	}
	c.enabled = enabled
	c.clusters = clusters
	for _, a := range s.View.All() {
		s.assigned(a.ID, a)
	}
}

// AccountChanged is called when an account gains or loses JetStream.
func (s *Set) AccountChanged(name string) {
	for _, a := range s.View.Streams(name) {
		s.assigned(a.ID, a)
	}
}

// assigned is called after the assignment of a stream. a is nil after a deletion.
func (s *Set) assigned(id assignment.ID, a *assignment.Stream) {
	st := s.stream(id)
	if a == nil {
		if st != nil {
			st.remove()
		}
		return
	}
	account := s.capturedIn(a)
	if st == nil {
		if account == nil {
			return
		}
		st = &stream{set: s, account: account, namespace: account.Namespace.(port.CaptureNamespace)}
		s.streams.Store(id, st)
	}
	st.assigned.Store(a)
	st.leaving.Store(account == nil)
	if account == nil {
		st.leave()
	} else {
		st.listen(st.wanted(a))
	}
}

// capturedIn returns the account of a stream that this server should capture, or nil.
func (s *Set) capturedIn(a *assignment.Stream) *directory.Account {
	c := &s.control
	if !c.enabled || a.Restoring || a.Unsupported != "" || !s.View.InOwnCluster(a) {
		return nil
	}
	account := s.Directory.Account(a.Account)
	if account == nil && s.LoadAccount != nil && !c.loading[a.Account] { // it may import from an account that has clients here
		if c.loading == nil {
			c.loading = map[string]bool{}
		}
		c.loading[a.Account] = true
		s.LoadAccount(a.Account)
	}
	if account == nil || !account.Enabled() {
		return nil
	}
	if _, able := account.Namespace.(port.CaptureNamespace); !able {
		return nil
	}
	return account
}

// wanted returns the listeners for an assignment.
func (st *stream) wanted(a *assignment.Stream) []listener {
	scoped := string(st.account.Scope) + a.Name()
	list := make([]listener, 0, 4+len(a.Config.Subjects))
	list = append(list,
		// The leader's own pattern ends with "*", and shows other servers that there is a leader.
		listener{pattern: api.AckPrefix + a.Name() + ".*.*.*.*.*.>", kind: forShortAcks},
		listener{pattern: api.AckPrefix + scoped + ".>", kind: forConsumers},
		listener{pattern: api.FlowControlPrefix + a.Name() + ".*.*", kind: forConsumers},
		listener{pattern: api.FlowControlPrefix + scoped + ".*.*", kind: forConsumers},
	)
	for _, subject := range a.Config.Subjects {
		list = append(list, listener{pattern: subject})
	}
	return list
}

// listen replaces the listeners. New ones begin before old ones end; the core passes a message to only one of them.
func (st *stream) listen(wanted []listener) {
	a := st.assigned.Load()
	publishes := a.Tag(peers.PublishTag)
	consumers := a.Tag(peers.ConsumerTag)
	old := make(map[string]func(), len(st.listeners))
	for _, l := range st.listeners {
		old[l.pattern] = l.leave
	}
	for i := range wanted {
		l := &wanted[i]
		l.leave = old[l.pattern]
		delete(old, l.pattern)
		if l.leave != nil {
			continue
		}
		tag := consumers
		if l.kind == forPublishes {
			tag = publishes
		}
		st.switches++
		r := receiver{st, l.kind, st.switches}
		l.leave, _ = st.namespace.Capture(l.pattern, tag, r) // the leader reports an invalid subject
	}
	for _, l := range st.listeners {
		if leave := old[l.pattern]; leave != nil {
			leave()
		}
	}
	st.listeners = wanted
}

// leave removes the listeners of a leaving stream when its batches are settled. The producer calls it again at that time.
func (st *stream) leave() {
	if !st.leaving.Load() {
		return
	}
	if p := st.used.Load(); p == nil || p.queued.Load() == 0 {
		st.listen(nil)
	}
	if p := st.used.Load(); p != nil {
		p.mu.Lock()
		p.leaveDue = false
		p.left = len(st.listeners) == 0
		p.advance()
		p.mu.Unlock()
		st.set.Exchange.Flush()
	}
}

// remove is called after the deletion of the stream.
func (st *stream) remove() {
	st.listen(nil)
	st.set.streams.Delete(st.assigned.Load().ID)
	p := st.producer() // a loop may have matched a listener already
	p.mu.Lock()
	defer p.mu.Unlock()
	p.end(deleted)
}

// producer returns the stream's producer. Any goroutine may call it.
func (st *stream) producer() *producer {
	if st.used.Load() == nil {
		a := st.assigned.Load()
		st.used.CompareAndSwap(nil, &producer{stream: st, id: a.ID, low: 1, ackHead: api.PubAckHead(a.Name(), st.set.Env.Domain)})
	}
	return st.used.Load()
}
