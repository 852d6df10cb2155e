package failover

import (
	"encoding/binary"
	"fmt"
	"slices"

	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/transport/notes"
	"peregrine/raft"
)

// At a leader transfer, only the successor answers pull requests, once it leads. So each open request gets one status, and its client's
// next request finds a leader. The successor's copies include completed requests, which an exact list replaces:
//
//	leader      stops ─▶ MarkPulls ─┐             ┌─▶ flushes the routes ─▶ lists its open requests, PullsListed ─┐
//	successor                       └─▶ marks its copies, and confirms that        drops the marked copies ◀──────┘
//
// A marked request was sent before the flush, so the leader has either completed or listed it.

// pullTransfer is the state of both sides.
type pullTransfer struct {
	mark      markID // the last one that was requested or heard
	confirmed bool   // on the leader
	unwatch   func() // on the leader, while it awaits the confirmation
	unconfirm func() // on the successor
}

type markID struct{ term, number uint64 }

func (m markID) append(dst []byte) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(dst, m.term), m.number)
}

func readMark(b []byte) markID {
	return markID{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])}
}

// markSubject returns the subject to which a successor subscribes as its confirmation.
func (s *Successor) markSubject(successor raft.ReplicaID) string {
	m := s.transfer.mark
	return fmt.Sprintf("$JS.READY.%x.%s.%d-%d", uint64(successor), s.stream.Handle().Name, m.term, m.number)
}

// RequestMark asks a follower to mark its copies. confirmed runs on the shard.
func (s *Successor) RequestMark(successor raft.ReplicaID, confirmed func()) {
	s.endTransfer()
	t := &s.transfer
	mark := markID{uint64(s.replica.Term()), t.mark.number + 1}
	*t = pullTransfer{mark: mark}
	s.group.Tell(binary.LittleEndian.AppendUint64(mark.append(notes.MarkPulls.Append(nil)), uint64(successor)))
	t.unwatch = s.stream.Handle().Account.Namespace.Watch(s.markSubject(successor), "", func(subscribed bool) {
		s.shard.Post(func() {
			if subscribed && t.mark == mark && s.AwaitsMark() {
				t.confirmed = true
				s.StopAwaitingMark()
				confirmed()
			}
		})
	})
}

// AwaitsMark reports whether the confirmation for RequestMark is missing.
func (s *Successor) AwaitsMark() bool { return s.transfer.unwatch != nil }

// StopAwaitingMark must precede the flush of the routes.
func (s *Successor) StopAwaitingMark() {
	if s.AwaitsMark() {
		s.transfer.unwatch()
		s.transfer.unwatch = nil
	}
}

// PassPulls leaves the open requests to the next leader. If they are too many, this leader answers them too.
func (s *Successor) PassPulls() {
	pulls := append(s.stream.Leader().WaitingPulls(), s.stream.QueuedPulls()...)
	if len(pulls) > consumerCopiesMax || !s.writeList(pulls) {
		return
	}
	cut := s.shared.Cut != nil && s.shared.Cut() // requests or their answers may be stuck in a route, so the list is not exact
	if s.transfer.confirmed && !cut {
		s.group.Tell(s.transfer.mark.append(notes.PullsListed.Append(nil)))
	}
	s.stream.SetPullsPassed(true)
}

// hearMark handles a note of the kind notes.MarkPulls.
func (s *Successor) hearMark(mark markID, successor raft.ReplicaID) {
	s.endTransfer()
	if successor != s.replica.Self() || raft.Term(mark.term) != s.group.Raft().Status().Term {
		return
	}
	s.transfer.mark = mark
	s.stream.AfterFlush(false, func() { // all requests that the leader has served are here then
		if s.transfer.mark == mark && s.replica.Follows() && raft.Term(mark.term) == s.group.Raft().Status().Term {
			s.markCopies()
		}
	})
}

func (s *Successor) markCopies() {
	s.endTransfer()
	s.eachList(func(l *pullList) {
		for i := range l.copies {
			l.copies[i].marked = true
		}
	})
	// After an error the leader goes on without the confirmation.
	s.transfer.unconfirm, _ = s.stream.Handle().Account.Namespace.Join(s.markSubject(s.replica.Self()), confirmation{})
}

// dropMarked handles a note of the kind notes.PullsListed.
func (s *Successor) dropMarked(mark markID) {
	if mark != s.transfer.mark {
		return
	}
	s.endTransfer()
	s.eachList(func(l *pullList) {
		l.copies = slices.DeleteFunc(l.copies, func(c pullCopy) bool {
			if c.marked {
				s.countCopies(-copyBytes - len(c.reply))
			}
			return c.marked
		})
	})
}

// endTransfer ends the subscription or the watch.
func (s *Successor) endTransfer() {
	s.StopAwaitingMark()
	if t := &s.transfer; t.unconfirm != nil {
		t.unconfirm()
		t.unconfirm = nil
	}
}

// confirmation is the receiver of a subscription that takes no messages.
type confirmation struct{}

func (confirmation) Take(*port.Incoming) port.Verdict { return port.Passed }
