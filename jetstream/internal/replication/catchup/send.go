package catchup

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"peregrine/jetstream/store"
	"peregrine/raft"
)

const (
	pauseFirst   = 100 * time.Millisecond
	pauseDoubles = 7
	// rememberTime is the time after a pause in which another request counts as a repetition.
	rememberTime = 5 * time.Second
	// failuresQuiet is the number of consecutive failures that are tolerated without a warning. Leader changes cause isolated failures.
	failuresQuiet = 3
)

// sender is the part of a shard that serves its leaders.
type sender struct {
	budget      int    // bytes that may be outstanding
	outstanding int    // bytes that are being read, or are not taken yet
	number      uint64 // of the newest transfer
	sendings    map[target]*sending
	numbered    map[uint64]*sending // those under way
	all         []*sending
	flowing     []*sending // those with a snapshot; the first one has waited longest for the budget
}

type target struct {
	group raft.GroupID
	to    raft.ReplicaID
}

// sending is one transfer on its leader.
type sending struct {
	shard *shard
	target
	replica  replica
	term     raft.Term
	number   uint64
	stage    sendStage
	deadline time.Duration // of the stage
	failures int           // in a row

	snapshot    snapshot
	unsent      [2][]byte // results of the last two reads that wait for the window or the lane; the older one first
	reading     bool
	complete    bool // the last piece was read
	sent, taken uint64
	window      window
	charged     int // its part of sender.outstanding
}

type sendStage uint8

const (
	sendAsking     sendStage = iota
	sendOpening              // the snapshot waits for the commit of its state
	sendFlowing              // until the receiver is done
	sendPausing              // it has failed, and raft does not know yet
	sendRemembered           // only failures is still used
	sendEnded
)

// send begins a transfer, and replaces an earlier one to the same replica.
func (s *shard) send(group raft.GroupID, r replica, to raft.ReplicaID) {
	s.number++
	x := &sending{shard: s, target: target{group, to}, replica: r, number: s.number, deadline: s.clock() + idleTimeout}
	x.term, _ = r.Term()
	if old := s.sendings[x.target]; old != nil {
		x.failures = old.failures
		old.cancel()
		old.end()
	}
	s.sendings[x.target] = x
	s.numbered[x.number] = x
	s.all = append(s.all, x)
	if s.up(to.Server()) {
		x.tell(message{kind: kindAsk, replica: to, term: x.term, extent: r.Extent()})
	} else {
		x.pause(errPeerGone)
	}
}

func (x *sending) tell(m message) {
	m.group = x.group
	m.transfer = x.number
	x.shard.tell(x.to.Server(), m)
}

// fromReceiver handles an answer. Answers to transfers that have ended are normal.
func (s *shard) fromReceiver(from raft.ServerID, m *message) {
	x := s.numbered[m.transfer]
	if x == nil || x.group != m.group || x.to.Server() != from {
		return
	}
	x.deadline = s.deadlineFor(from)
	switch {
	case m.lacksRoom():
		x.awaitRoom()
	case m.kind == kindRefuse:
		x.pause(fmt.Errorf("the receiver has answered %q", m.data))
	case m.kind == kindReady && x.stage == sendAsking:
		x.window = newWindow(m.offset)
		x.open(m.last)
	case m.kind == kindTaken && x.stage == sendFlowing && m.offset >= x.taken && m.offset <= x.sent:
		x.charge(-int(m.offset - x.taken))
		x.taken = m.offset
		x.window.taken(x.taken, s.clock())
	case m.kind == kindDone && x.stage == sendFlowing && x.complete:
		x.end()
		x.replica.SnapshotSent(x.to, true)
	default:
		x.fail(errProtocol)
		s.network.Disconnect(from, errProtocol)
	}
}

func (x *sending) leads() bool {
	term, leads := x.replica.Term()
	return leads && term == x.term
}

func (x *sending) open(after store.Seq) {
	if !x.leads() {
		x.fail(raft.ErrNotLeader)
		return
	}
	x.stage = sendOpening
	x.replica.OpenSnapshot(x.to, after, func(sn snapshot, err error) {
		switch {
		case err != nil:
			x.fail(err)
		case x.stage != sendOpening:
			sn.Close()
		default:
			x.stage = sendFlowing
			x.snapshot = sn
			x.shard.flowing = append(x.shard.flowing, x)
			x.shard.ring()
		}
	})
}

func (x *sending) charge(bytes int) {
	x.charged += bytes
	x.shard.outstanding += bytes
}

// stepSendings passes pieces to the lanes, while workers read the next ones. Transfers take turns at the budget.
func (s *shard) stepSendings() {
	s.flowing = slices.DeleteFunc(s.flowing, func(x *sending) bool { return x.stage != sendFlowing })
	served := 0
	for i, x := range s.flowing {
		if size := x.readSize(); !x.reading && !x.complete && len(x.unsent[1]) == 0 && s.outstanding+size <= s.budget {
			x.read(size)
			served = i + 1
		}
		x.sendPiece()
	}
	if served > 0 && served < len(s.flowing) {
		s.flowing = slices.Concat(s.flowing[served:], s.flowing[:served])
	}
}

// readSize begins with one piece, so that small snapshots take little of the budget. Later reads are larger, because
// each one wakes a worker and the shard.
func (x *sending) readSize() int {
	budget := x.shard.budget
	if x.sent == 0 {
		return min(pieceBytes, budget)
	}
	return min(max(budget/4/pieceBytes, 1)*pieceBytes, readBytes, budget)
}

// sendPiece sends one piece in a step, so that the clients of the shard wait for one short write at most.
func (x *sending) sendPiece() {
	piece := x.unsent[0][:min(len(x.unsent[0]), pieceBytes)]
	if len(piece) == 0 || x.sent-x.taken+uint64(len(piece)) > x.window.bytes() ||
		!x.shard.transmit(x.to.Server(), &message{kind: kindPiece, group: x.group, transfer: x.number, offset: x.sent, data: piece}) {
		return
	}
	x.sent += uint64(len(piece))
	x.window.sent(x.sent, x.shard.clock())
	if x.unsent[0] = x.unsent[0][len(piece):]; len(x.unsent[0]) == 0 {
		x.unsent = [2][]byte{x.unsent[1]}
	}
	x.shard.ring()
}

func (x *sending) read(size int) {
	x.reading = true
	x.charge(size)
	x.snapshot.Next(size, func(piece []byte, err error) {
		x.reading, x.complete = false, err == io.EOF
		if err != nil && !x.complete {
			x.fail(err)
			return
		}
		x.unsent[min(len(x.unsent[0]), 1)] = piece
		x.charge(len(piece) - size)
	})
}

// sweepSendings handles deadlines, and leaderships that have ended.
func (s *shard) sweepSendings(now time.Duration) {
	for _, x := range s.all {
		switch {
		case (x.stage == sendOpening || x.stage == sendFlowing) && !x.leads():
			x.fail(raft.ErrNotLeader)
		case now < x.deadline:
		case x.stage == sendPausing:
			x.stage = sendRemembered
			x.deadline = now + rememberTime
			x.replica.SnapshotSent(x.to, false)
		case x.stage == sendRemembered:
			x.end()
		default:
			x.fail(errSilent)
		}
	}
	s.all = slices.DeleteFunc(s.all, func(x *sending) bool { return x.stage == sendEnded })
}

// fail ends a transfer on both servers.
func (x *sending) fail(err error) {
	x.cancel()
	x.pause(err)
}

func (x *sending) cancel() {
	if x.stage < sendPausing {
		x.tell(message{kind: kindCancel})
	}
}

// pause ends a transfer that the receiver does not continue. An immediate retry would often fail again, and each attempt
// costs the receiver a checkpoint and a reload.
func (x *sending) pause(err error) {
	if x.stage >= sendPausing {
		return
	}
	s := x.shard
	waited := x.stage == sendAsking && err == errSilent
	x.release()
	if waited || err == errPeerGone || errors.Is(err, raft.ErrNotLeader) {
		x.failures = 0
	}
	x.stage = sendPausing
	x.deadline = s.clock() + pauseFirst<<min(x.failures, pauseDoubles)
	if x.failures++; x.failures > failuresQuiet {
		s.log.Warnf("JetStream cannot bring the replica %v of %s up to date, and tries again: %v (see docs/operations.md#a-replica-lags)",
			x.to, x.replica.Title(), err)
	}
}

func (x *sending) release() {
	if x.snapshot != nil {
		x.snapshot.Close()
	}
	x.snapshot = nil
	x.unsent = [2][]byte{}
	x.charge(-x.charged)
	delete(x.shard.numbered, x.number)
}

func (x *sending) end() {
	x.release()
	x.stage = sendEnded
	delete(x.shard.sendings, x.target)
}
