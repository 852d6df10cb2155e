package host

import (
	"encoding/binary"
	"fmt"
	"hash/crc64"
	"slices"
	"strconv"
	"time"

	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/timers"
	"peregrine/raft"
)

// A planned change of the leader loses no message. For a moment the leader and its successor both subscribe, so both
// get each message. The leader goes on working, and notes in its entries which messages it has taken. The successor
// keeps the other ones, and takes them when it leads. This file has the leader's side, and standby.go the successor's.
//
//	leader      note: stand by ─▶ works, notes its messages ─▶ flush ─▶ raft's transfer ─▶ unsubscribes
//	successor                  └─▶ subscribes ─▶ flush ─▶ ready ─┘      └─▶ leads ─▶ takes the rest ─▶ flush
//
// The successor shows that it is ready by a subscription. A flush waits for a round trip on all routes. If the two
// servers are in different clusters, each of these round trips includes the links to other clusters.

// handing is a hand-over on the leader.
type handing struct {
	*member
	to        raft.ReplicaID
	far       bool   // the successor is in another cluster
	noting    bool   // the successor was told to stand by
	flushing  bool   // the successor is ready
	begun     bool   // raft has the transfer
	stopWatch func() // may be nil
	timeout   timers.Timer
}

const (
	// readyPatience is the time after which a transfer begins although the successor is not ready.
	readyPatience = time.Second
	// farPatience replaces it for a successor in another cluster. That needs three round trips between clusters, which
	// wait behind the traffic of a busy gateway. Only a move has such a successor, and a move is not urgent.
	farPatience = 10 * time.Second
	// transferPatience is longer than raft tries a transfer.
	transferPatience = 3 * time.Second
)

// These are the first bytes of the notes that a leader adds to its entries with engine.Group.Tell. Followers ignore
// notes of another kind. Numbers are little-endian.
const (
	noteStandBy = 1 // successor u64 | term u64
	noteTaken   = 2 // a fingerprint u64 for each message
	noteCancel  = 3
)

// chosenLeader names the value of a group with the server that an operator's last step-down has made the leader.
const chosenLeader = "leader"

// planHandOver is office.handOver for a stream.
func (m *member) planHandOver(to raft.ReplicaID) error {
	if m.term == 0 {
		return raft.ErrNotLeader
	}
	if to == 0 {
		to = m.bestSuccessor()
	}
	switch status := m.group.Raft().Status(); {
	case m.handing != nil || to == 0:
		return raft.ErrBusy
	case to == m.self.Replica || !slices.Contains(status.Members.Voters, to):
		return fmt.Errorf("%w: %v is not another voter", raft.ErrInvalid, to)
	case !slices.ContainsFunc(status.Followers, func(f raft.FollowerStatus) bool { return f.Replica == to && f.Reachable }):
		return raft.ErrBusy
	case !m.stream.Leads(): // it has no subscriptions yet
		return m.group.Raft().Transfer(to)
	}
	h := &handing{member: m, to: to, far: m.isFar(to)}
	m.handing, h.timeout = h, timers.New(h)
	m.shard.armIn(&h.timeout, patienceFor(h.far))
	m.stream.Do(h.callSuccessor)
	return nil
}

// isFar reports whether a replica is in another cluster.
func (m *member) isFar(other raft.ReplicaID) bool {
	view := m.cluster.config.View
	return view.ClusterOf(other.Server()) != view.ClusterOf(m.self.Replica.Server())
}

// patienceFor returns the time for which a leader waits until its successor is ready.
func patienceFor(far bool) time.Duration {
	if far {
		return farPatience
	}
	return readyPatience
}

// callSuccessor runs as a task.
func (h *handing) callSuccessor() {
	if h.handing != h || h.begun {
		return
	}
	le := binary.LittleEndian
	h.group.Tell(le.AppendUint64(le.AppendUint64([]byte{noteStandBy}, uint64(h.to)), uint64(h.term)))
	h.noting = true
	h.stopWatch = h.stream.handle.Account.Place.Watch(h.readySubject(h.term), "", func(ready bool) {
		if ready {
			h.shard.post(h.successorReady)
		}
	})
}

// successorReady waits for the messages that other servers have sent to this one alone.
func (h *handing) successorReady() {
	if h.handing == h && !h.flushing {
		h.flushing = true
		h.afterFlush(h.far, h.transfer)
	}
}

func (h *handing) transfer() {
	if h.handing != h || h.begun {
		return
	}
	h.begun = true
	if err := h.group.Raft().Transfer(h.to); err != nil {
		h.cancel(err)
		return
	}
	h.shard.timers.Disarm(&h.timeout) // an armed timer keeps its earlier time
	h.shard.armIn(&h.timeout, transferPatience)
}

func (h *handing) cancel(reason error) {
	h.shard.config.Env.Log.Debugf("JetStream %s is not handed over: %v", h.title(), reason)
	if h.noting {
		h.group.Tell([]byte{noteCancel})
	}
	h.end()
}

func (h *handing) end() {
	h.handing = nil
	h.shard.timers.Disarm(&h.timeout)
	if h.stopWatch != nil {
		h.stopWatch()
	}
}

// Fire implements timers.Owner.
func (h *handing) Fire() (more bool) {
	if h.begun {
		h.cancel(raft.ErrBusy)
	} else {
		h.transfer()
	}
	return false
}

// Title implements timers.Owner.
func (h *handing) Title() string { return h.title() }

// note tells the successor that the leader takes these items. It comes before their changes, so no entry has a
// change without its note.
func (h *handing) note(items []item) {
	if !h.noting {
		return
	}
	note := []byte{noteTaken}
	for k := range items {
		if i := &items[k]; i.onlyOnce() {
			note = binary.LittleEndian.AppendUint64(note, i.fingerprint())
		}
	}
	if len(note) > 1 {
		h.group.Tell(note)
	}
}

// endOverlap ends both sides of a hand-over, after the member has lost its subscriptions. Until the routes are
// flushed, the member may still get messages that another server takes.
func (m *member) endOverlap() {
	h, s := m.handing, m.standby
	if h == nil && s == nil {
		return
	}
	if h != nil {
		h.end()
	}
	if s != nil {
		s.end()
	}
	m.resubscribe()
	m.unflushed++
	m.afterFlush(h != nil && h.far || s != nil && s.far, func() {
		if m.unflushed--; m.standby != nil {
			m.standby.subscribe()
		}
	})
}

// afterFlush runs f as a task when all routed servers know the member's subscriptions, and the stream has had the
// messages that they have sent before. With far, that holds for the servers of other clusters, too.
func (m *member) afterFlush(far bool, f func()) {
	st := m.stream
	queue := func() { st.shard.post(func() { st.shard.afterItems(func() { st.submit(task{do: f}) }) }) }
	if place, ok := st.handle.Account.Place.(port.GatewayPlace); ok && far {
		place.FlushAway(queue)
	} else if place, ok := st.handle.Account.Place.(port.RoutedPlace); ok {
		place.Flush(queue)
	} else {
		queue()
	}
}

// readySubject returns the subject to which the successor of a term's leader subscribes when it is ready.
func (m *member) readySubject(term raft.Term) string {
	return "$JS.READY." + string(m.stream.handle.Account.Scope) + m.stream.handle.Name + "." + strconv.FormatUint(uint64(term), 10)
}

// onlyOnce reports whether the item must not be taken by two leaders.
func (i *item) onlyOnce() bool { return i.kind == itemPublish || i.kind == itemAck }

var fingerprints = crc64.MakeTable(crc64.ECMA)

// fingerprint is the same for the copies of a message on all servers. Links may change the header and add a prefix
// to the reply, so both are left out.
func (i *item) fingerprint() (sum uint64) {
	const gatewayPrefix, gatewayBytes = "_GR_.", len("_GR_.cccccc.ssssss.")
	subject, reply, _, payload := i.parts()
	if len(reply) > gatewayBytes && string(reply[:len(gatewayPrefix)]) == gatewayPrefix {
		reply = reply[gatewayBytes:]
	}
	if i.kind == itemAck {
		reply = i.consumerName()
	}
	for _, part := range [...][]byte{subject, reply, payload} {
		sum = crc64.Update(sum+uint64(len(part)), fingerprints, part)
	}
	return sum
}

// consumerName returns the consumer of an acknowledgement.
func (i *item) consumerName() []byte {
	if i.consumer != nil {
		return []byte(i.consumer.Name)
	}
	_, _, name, _ := i.parts()
	return name
}
