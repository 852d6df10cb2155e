package catchup

import (
	"errors"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A class has slots of its own, so that a large stream does not delay thousands of small ones. A large install holds
// several MiB of messages, while a small one mostly waits for an fsync.
type class uint8

const (
	classMeta class = iota
	classSmall
	classLarge
	classes

	smallBytes = 1 << 20
	// installBytesMax is about the memory of a large install. A smaller one holds its messages twice.
	installBytesMax = 12 << 20
)

var slots = [classes]int{classMeta: 1, classSmall: 32, classLarge: 2}

var (
	errAbsent   = errors.New("the replica does not run")
	errReplaced = errors.New("another snapshot has replaced this one")
)

// receiver is the part of a shard that serves its followers.
type receiver struct {
	receivings map[raft.GroupID]*receiving
	queues     [classes][]*receiving // wait for a slot, oldest first; some may have ended
	used       [classes]int          // slots
	taking     []*receiving          // have a slot; some may have ended
	memory     uint64                // the bytes that installs may hold together
	held       [classes]uint64       // the sum of their receiving.bytes
}

// receiving is one transfer on its receiver.
type receiving struct {
	shard *shard
	from  peers.ServerID
	ask   message
	class class
	bytes uint64 // the memory that its install will need
	ended bool

	// These are set when the transfer has a slot.
	install         install
	ready           bool
	began, deadline time.Duration
	written, taken  uint64
	window          uint64
}

// fromLeader handles a message of a sender. Messages of transfers that have ended are normal.
func (s *shard) fromLeader(from peers.ServerID, m *message) {
	switch x := s.receivings[m.group]; {
	case m.kind == kindAsk:
		s.asked(&receiving{shard: s, from: from, ask: *m}, x)
	case x == nil || x.from != from || x.ask.transfer != m.transfer:
	case m.kind == kindCancel:
		x.end()
	case !x.ready || m.offset != x.written || x.written-x.taken+uint64(len(m.data)) > x.window:
		x.refuse(errProtocol)
	default:
		x.written += uint64(len(m.data))
		x.deadline = s.deadlineFor(x.from)
		x.install.Write(m.data)
		x.watchRoom()
	}
}

// asked queues a new transfer. old is the current one of its group, or nil.
func (s *shard) asked(x, old *receiving) {
	r, err := x.replica()
	if err == nil && old != nil && old.ask.term > x.ask.term {
		err = raft.ErrNotLeader
	}
	if err == nil {
		err = x.admit(r)
	}
	if err != nil {
		x.tellRefusal(err)
		return
	}
	if old != nil {
		old.refuse(errReplaced)
	}
	missing := x.ask.beyond(r.Extent().last)
	x.bytes = 2 * min(missing, installBytesMax/2)
	switch {
	case x.ask.group == assignment.MetaGroup:
		x.class = classMeta
	case missing <= smallBytes:
		x.class = classSmall
	default:
		x.class = classLarge
	}
	s.receivings[x.ask.group] = x
	s.queues[x.class] = append(s.queues[x.class], x)
}

// replica returns the replica that may take the snapshot.
func (x *receiving) replica() (replica, error) {
	r := x.shard.find(x.ask.group)
	if r == nil || r.ID() != x.ask.replica {
		return nil, errAbsent
	}
	if term, _ := r.Term(); term > x.ask.term {
		return nil, raft.ErrNotLeader
	}
	if !x.shard.up(x.from) {
		return nil, errPeerGone
	}
	return r, nil
}

func (x *receiving) tell(m message) {
	m.group = x.ask.group
	m.transfer = x.ask.transfer
	x.shard.tell(x.from, m)
}

func (x *receiving) tellRefusal(err error) {
	reason := []byte(err.Error())
	x.tell(message{kind: kindRefuse, data: reason[:min(len(reason), reasonMax)]})
}

// stepReceivings fills the free slots, and confirms the bytes that the installs have dealt with.
func (s *shard) stepReceivings() {
	for c := range s.queues {
		q := s.queues[c]
		for ; len(q) > 0 && (q[0].ended || s.fits(q[0])); q[0], q = nil, q[1:] {
			if !q[0].ended {
				q[0].begin()
			}
		}
		s.queues[c] = q
	}
	s.taking = slices.DeleteFunc(s.taking, func(x *receiving) bool { return x.ended })
	for _, x := range s.taking {
		if x.taken < x.written && x.install.Room() {
			x.taken = x.written
			x.deadline = s.deadlineFor(x.from)
			x.tell(message{kind: kindTaken, offset: x.taken})
		}
	}
}

// fits reports whether there is a slot and memory for an install. Each class has that memory, so that none waits for another.
func (r *receiver) fits(x *receiving) bool {
	used := r.used[x.class]
	return used == 0 || (used < slots[x.class] && r.held[x.class]+x.bytes <= r.memory)
}

func (x *receiving) begin() {
	s := x.shard
	r, err := x.replica()
	if err != nil {
		x.refuse(err)
		return
	}
	in := r.TakeSnapshot(x.from, x.prepared, func(err error) { x.finished(r, err) })
	if !x.ended {
		x.install = in
		x.began = s.clock()
		x.deadline = s.deadlineFor(x.from)
		s.used[x.class]++
		s.held[x.class] += x.bytes
		s.taking = append(s.taking, x)
	}
}

func (x *receiving) prepared(after store.Seq) {
	x.ready = true
	x.deadline = x.shard.deadlineFor(x.from)
	x.window = min(windowBytes*uint64(1+x.shard.roundTrip(x.from)/windowTime), windowBytesMax)
	x.tell(message{kind: kindReady, last: after, offset: x.window})
}

// finished handles the end of the install. An install that raft has accepted finishes even after its transfer has ended.
func (x *receiving) finished(r replica, err error) {
	s := x.shard
	if err != nil {
		x.refuse(err)
		return
	}
	s.log.Noticef("JetStream %s has caught up with a snapshot of %s in %v", r.Title(), port.FormatSize(int64(x.written)),
		(s.clock() - x.began).Round(time.Millisecond))
	if !x.ended {
		x.tell(message{kind: kindDone})
		x.end()
	}
}

// refuse ends a transfer on both servers.
func (x *receiving) refuse(err error) {
	if !x.ended {
		x.tellRefusal(err)
		x.end()
	}
}

func (x *receiving) end() {
	s := x.shard
	x.ended = true
	delete(s.receivings, x.ask.group)
	if x.install != nil {
		s.used[x.class]--
		s.held[x.class] -= x.bytes
		x.install.Abort()
		s.ring() // for the next one in the queue
	}
}

func (s *shard) sweepReceivings(now time.Duration) {
	for _, x := range s.taking {
		switch _, err := x.replica(); {
		case errors.Is(err, raft.ErrNotLeader): // the install would delay the entries of the new leader
			x.refuse(err)
		case now >= x.deadline:
			x.refuse(errSilent)
		}
	}
	for c := range s.queues {
		s.queues[c] = slices.DeleteFunc(s.queues[c], func(x *receiving) bool { return x.ended })
	}
}

// listReceivings returns all transfers, ordered by group.
func (s *shard) listReceivings() (list []*receiving) {
	for _, group := range slices.Sorted(maps.Keys(s.receivings)) {
		list = append(list, s.receivings[group])
	}
	return list
}
