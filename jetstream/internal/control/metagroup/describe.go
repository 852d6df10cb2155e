package metagroup

import (
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// The answer to a create or update has the info of the stream, which only its leader knows. The meta leader asks all
// replicas, because the stream may have no leader yet. The first answer counts.

// questions holds the open questions of this server.
type questions struct {
	node *Node

	open map[uint64]*question // by number
	last uint64
}

type question struct {
	ask
	members  []peers.ServerID
	deadline time.Duration
	done     func(*answer)
}

// openQuestion is a question that waits at a replica.
type openQuestion struct {
	ask
	from     peers.ServerID
	deadline time.Duration
}

// Describe returns the info of a stream from its leader, when that has applied the configuration of s.
func (n *Node) Describe(s *assignment.Stream, done func(*api.StreamInfo, *api.Error)) {
	if n.view.Offline(s) {
		done(nil, api.ErrStreamOffline.Err())
		return
	}
	n.questions.ask(s, nil, func(a *answer) { done(a.Info, a.Error) })
}

func (qs *questions) ask(s *assignment.Stream, restore *restoreRequest, done func(*answer)) {
	n := qs.node
	if qs.last++; qs.last == 1 { // an answer to an earlier run must match no question
		qs.last = n.env.Random() >> 12
	}
	q := &question{ask{qs.last, s.ID, s.Revision, restore}, s.Servers(), n.config.Clock() + answerTime, done}
	qs.open[q.Number] = q
	for _, server := range q.members {
		n.send(server, &message{Ask: &q.ask})
	}
}

func (qs *questions) repeat(to peers.ServerID) {
	for _, number := range sortedKeys(qs.open) {
		if q := qs.open[number]; slices.Contains(q.members, to) {
			qs.node.send(to, &message{Ask: &q.ask})
		}
	}
}

func (qs *questions) hearAnswer(a *answer) {
	if q := qs.open[a.Number]; q != nil && (a.Error != nil || (a.Info != nil && q.Restore == nil) || (a.Subject != "" && q.Restore != nil)) {
		delete(qs.open, a.Number)
		q.done(a)
	}
}

func (qs *questions) expire(now time.Duration) {
	for _, number := range sortedKeys(qs.open) {
		if q := qs.open[number]; q != nil && q.deadline <= now {
			qs.hearAnswer(&answer{Number: number, Error: api.ErrClusterNotAvail.Err()})
		}
	}
	for id, list := range qs.node.local.questions {
		qs.node.local.keepQuestions(id, slices.DeleteFunc(list, func(a openQuestion) bool { return a.deadline <= now }))
	}
}

func (local *localStreams) keepQuestions(id assignment.ID, list []openQuestion) {
	local.questions[id] = list
	if len(list) == 0 {
		delete(local.questions, id)
	}
}

func (local *localStreams) hearAsk(from peers.ServerID, a ask) {
	local.questions[a.ID] = append(local.questions[a.ID], openQuestion{a, from, local.node.config.Clock() + answerTime})
	if l := local.streams[a.ID]; l != nil {
		l.answerQuestions()
	}
}

// answerQuestions answers the questions that the replica can answer now.
func (l *localStream) answerQuestions() {
	n := l.node
	var waiting []openQuestion
	for _, a := range n.local.questions[l.id] {
		switch {
		case l.refusal != nil && l.refused == a.Revision:
			n.send(a.from, &message{Answer: &answer{Number: a.Number, Error: l.refusal}})
		case l.failure != nil && l.assigned.Group == 0:
			n.send(a.from, &message{Answer: &answer{Number: a.Number, Error: l.failure, Empty: !l.hasData}})
		case l.leads && a.Restore != nil:
			l.beginRestore(a)
		case l.leads && !l.assigned.Restoring && l.revision >= a.Revision:
			l.replica.Describe(func(info *api.StreamInfo) {
				if info == nil { // the replica may lead again later
					n.local.questions[l.id] = append(n.local.questions[l.id], a)
					return
				}
				l.answerAnnounced(a.from, &answer{Number: a.Number, Info: info})
			})
		default:
			waiting = append(waiting, a)
		}
	}
	n.local.keepQuestions(l.id, waiting)
}

// answerAnnounced sends an answer when the routed servers know the subscriptions of the stream. So the first message of
// the client finds the stream, also through a server without JetStream.
func (l *localStream) answerAnnounced(to peers.ServerID, a *answer) {
	n := l.node
	send := func() { n.send(to, &message{Answer: a}) }
	if announce := n.config.Cluster.Announce; announce != nil {
		announce(l.account, func() { n.do(send) })
	} else {
		send()
	}
}
