package leader

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/store"
)

// These are the subjects and types of the advisories about damage. nats-server has neither.
const (
	eventRepair = "$JS.EVENT.ADVISORY.STREAM.REPAIR."
	eventLost   = "$JS.EVENT.ADVISORY.STREAM.MESSAGES_LOST."

	typeRepair = "io.peregrine.jetstream.advisory.v1.stream_repair"
	typeLost   = "io.peregrine.jetstream.advisory.v1.stream_messages_lost"
)

type damageEvent struct {
	api.Event
	Account  string      `json:"account,omitempty"`
	Stream   string      `json:"stream"`
	Server   string      `json:"server"`
	Messages int         `json:"messages,omitempty"` // absent if the whole replica is copied
	Lost     []store.Seq `json:"lost,omitempty"`
	Domain   string      `json:"domain,omitempty"`
}

// RepairAdvisories returns the advisories about a replica that has fetched messages from its peers.
func RepairAdvisories(env *port.Env, s *directory.Stream, messages int) []*port.Outgoing {
	return damageAdvisories(env, s, eventRepair, typeRepair, damageEvent{Messages: messages})
}

// LossAdvisories counts messages that no replica can read, and returns the advisories about them. listed has the first of them.
func LossAdvisories(env *port.Env, s *directory.Stream, messages int, listed []store.Seq) []*port.Outgoing {
	env.Losses.Messages.Add(uint64(messages))
	return damageAdvisories(env, s, eventLost, typeLost, damageEvent{Messages: messages, Lost: listed})
}

// damageAdvisories returns an advisory for the account and one for the system account, if they have subscribers.
func damageAdvisories(env *port.Env, s *directory.Stream, subject, kind string, e damageEvent) (list []*port.Outgoing) {
	add := func(namespace port.Namespace, account string) {
		m := env.Advisory(namespace, subject+s.Name, func() any {
			e.Event = env.Event(kind)
			e.Account = account
			e.Stream = s.Name
			e.Server = env.ServerName
			e.Domain = env.Domain
			return &e
		})
		if m != nil {
			list = append(list, m)
		}
	}
	add(s.Account.Namespace, "")
	if system := s.Account.System(); system != nil && system != s.Account.Namespace {
		add(system, s.Account.Name)
	}
	return list
}

// GiveUp removes messages that no replica can read, even from a stream that allows no deletions, and reports the loss.
func (s *Stream) GiveUp(lost []store.Seq) {
	for _, seq := range lost {
		if err := s.rules.GiveUp(seq, s.set.now, &s.set.effects); err != nil {
			s.env.Log.Errorf("JetStream cannot remove the damaged message %d of stream %q: %v", seq, s.handle.Name, err)
		}
	}
	s.afterChange()
	for _, m := range LossAdvisories(s.env, s.handle, len(lost), lost) {
		s.out.Add(0, m)
	}
}

// MessagesLost makes a stream's consumers recount their messages after the store has dropped damaged messages.
func MessagesLost(s *Stream) {
	s.rules.MessagesLost(s.set.now)
	s.afterChange()
}
