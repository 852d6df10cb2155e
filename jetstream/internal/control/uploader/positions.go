package uploader

import (
	"encoding/json"
	"sync/atomic"

	"peregrine/internal/formats/backuprepo"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/leader"
)

// question asks how far a target is.
type question struct {
	answers *countdown
	answer  atomic.Pointer[backuprepo.Target]
}

func (q *question) set(created int64, last uint64) {
	if q.answer.CompareAndSwap(nil, &backuprepo.Target{Created: created, Last: last}) {
		q.answers.done()
	}
}

// Take implements port.Receiver. A refusal counts as an answer, with LastUnknown.
func (q *question) Take(in *port.Incoming) port.Verdict {
	var info struct {
		api.Response
		*api.StreamInfo
	}
	if json.Unmarshal(in.Payload, &info) == nil && info.Error == nil && info.StreamInfo != nil {
		q.set(info.Created.UnixNano(), info.State.LastSeq)
	} else {
		q.set(0, backuprepo.LastUnknown)
	}
	return port.Taken
}

// askTargets completes the targets of captures that are committed.
func (s *session) askTargets(list []*capture, existing *inventory) error {
	questions := map[backuprepo.Key]*question{}
	answers := s.expect(1)
	for _, c := range list {
		for _, target := range c.targets {
			if key := target.Key; questions[key] == nil {
				questions[key] = &question{answers: answers}
				answers.left.Add(1)
				defer s.ask(key, questions[key], existing)()
			}
		}
	}
	answers.left.Add(-1)
	if err := s.await(answers); err != nil {
		return err
	}
	for _, c := range list {
		for i := range c.targets {
			t := &c.targets[i]
			s.setPosition(c, t, questions[t.Key].answer.Load(), existing)
		}
	}
	return nil
}

// setPosition completes one target. answer may be nil.
func (s *session) setPosition(c *capture, t, answer *backuprepo.Target, existing *inventory) {
	settled := c.settledPosition(t)
	switch {
	case answer != nil && answer.Last != backuprepo.LastUnknown:
		delete(c.silent, t.Key)
		t.Created = answer.Created
		if t.Time != guessedOrigin {
			t.Last = answer.Last
		}
		if settled != nil && settled.Created == t.Created {
			t.Last = min(t.Last, settled.Last)
		}
	case settled != nil:
		*t = *settled
	case existing.recovering[t.Account]: // it will get a newer point soon
		t.Last = backuprepo.LastUnknown
	default:
		t.Created, t.Last = c.unanswered(t.Key, s.table.Head(t.Key))
		t.Unavailable = t.Last != backuprepo.LastUnknown && (t.Time != guessed || c.removesOnAck())
	}
}

// settledPosition returns the entry of a guessed target in the parent, or nil. That target has taken no messages from this
// leadership, so its position there is still sufficient.
func (c *capture) settledPosition(t *backuprepo.Target) *backuprepo.Target {
	if t.Time != guessed || !c.compared {
		return nil
	}
	for _, before := range c.parent.Targets {
		if before.Key == t.Key && !before.Returned && !isUnanswered(before) {
			return &before
		}
	}
	return nil
}

// unanswered returns the position of a target that does not answer. At first it is unknown, so that a restore skips the
// point. A target that stays silent takes no messages, and its own last point is the best state that exists.
func (c *capture) unanswered(k backuprepo.Key, head *backuprepo.Head) (created int64, last uint64) {
	if head != nil {
		created = head.Created
		last = head.Last
	}
	if c.silent[k] {
		return created, last
	}
	if c.silent == nil {
		c.silent = map[backuprepo.Key]bool{}
	}
	c.silent[k] = true
	return created, backuprepo.LastUnknown
}

func (s *session) ask(key backuprepo.Key, q *question, existing *inventory) (end func()) {
	if t := s.streams[key]; t != nil {
		st := t.host
		st.Do(func() {
			if !st.Leads() {
				q.set(0, backuprepo.LastUnknown)
				return
			}
			created, _ := leader.IdentityOf(st.Leader())
			_, last := st.Asset().Messages.Bounds()
			st.Out().Then(func() { q.set(created.UnixNano(), uint64(last)) })
		})
		return func() {}
	}
	account := s.Directory.Account(key.Account)
	if account == nil || existing.recovering[key.Account] { // this server does not serve the API of that account yet
		q.set(0, backuprepo.LastUnknown)
		return func() {}
	}
	namespace := account.Namespace
	inbox := "$JSC.R." + s.Env.NewID()
	leave, err := namespace.Join(inbox, q)
	if err != nil {
		return func() {}
	}
	s.Env.Send(0, &port.Outgoing{Namespace: namespace, To: []byte("$JS.API.STREAM.INFO." + key.Name), Reply: []byte(inbox), Asks: true})
	return leave
}
