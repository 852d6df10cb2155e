package metagroup

import (
	"encoding/json"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// A restore fills a stream whose assignment is marked as Restoring. The stream's leader receives the archive.
//
//	Restore ─▶ commit ─▶ ask ─▶ Owner.BeginRestore ─▶ … ─▶ EndRestore ─▶ report ─┬─▶ the mark is removed
//	                                                                             └─▶ tombstone
//
// A leader that finds the mark and is not asked in time reports the restore as abandoned. So no incomplete stream
// outlives a change of its leader or a restart.

// restoreState is the part of a local stream in a restore.
type restoreState struct {
	subject             string // for the archive; set while this server receives it
	complete, abandoned bool
	ended               func(served *assignment.Stream) // waits for the meta group
}

// Restore places a stream that a client fills from an archive, and returns the subject for that archive. It is for the
// meta leader, like Create. client describes the client for advisories.
func (n *Node) Restore(account string, cfg *api.StreamConfig, near []string, client json.RawMessage,
	done func(subject string, err *api.Error)) {
	s, err := n.newStream(account, cfg, near)
	if err != nil {
		done("", err)
		return
	}
	s.Restoring = true
	n.lead.putAndAsk(s, &restoreRequest{client}, func(a *answer) {
		if a.Error == nil {
			done(a.Subject, nil)
			return
		}
		n.Delete(s.ID, func(*api.Error) { done("", a.Error) })
	})
}

// CancelRestore is Delete for an incomplete stream. Its leader may have reported it as abandoned already. An empty proposal then waits
// for the commit of that deletion.
func (n *Node) CancelRestore(id assignment.ID, done func(*api.Error)) {
	if n.lead != nil && n.lead.stream(id) == nil {
		n.lead.propose(batch{}, done)
		return
	}
	n.Delete(id, done)
}

// beginRestore answers the question that starts a restore. The question may be a repetition.
func (l *localStream) beginRestore(a openQuestion) {
	reply := &answer{Number: a.Number}
	switch r := &l.restore; {
	case r.subject != "":
	case !l.assigned.Restoring || r.abandoned:
		reply.Error = api.ErrClusterNotAvail.Err()
	default:
		r.subject, reply.Error = l.node.owner.BeginRestore(l.assigned, l.replica, a.Restore.Client)
	}
	reply.Subject = l.restore.subject
	l.answerAnnounced(a.from, reply)
}

// EndRestore reports the end of a restore that Owner.BeginRestore has started. done gets the assignment when the stream is
// served, or nil when the stream is deleted or closed.
func (n *Node) EndRestore(id assignment.ID, complete bool, done func(served *assignment.Stream)) {
	l := n.local.streams[id]
	if l == nil || l.replica == nil || l.restore.subject == "" {
		done(nil)
		return
	}
	l.restore.complete = complete
	l.restore.abandoned = !complete
	l.restore.ended = done
	l.sendReport()
}

func (l *localStream) finishRestore(served *assignment.Stream) {
	ended := l.restore.ended
	l.restore = (restoreState{})
	if ended != nil {
		ended(served)
	}
}

// watchRestore schedules checkRestore for a replica that leads or has failed.
func (l *localStream) watchRestore() {
	n := l.node
	if l.assigned.Restoring {
		n.local.restores = append(n.local.restores, retry{l.id, n.config.Clock() + answerTime})
	}
}

func (l *localStream) checkRestore() {
	if l.replica != nil && l.assigned.Restoring && l.restore.subject == "" && (l.leads || l.assigned.Group == 0) {
		l.restore.abandoned = true
		l.sendReport()
	}
}
