package host

import (
	"cmp"
	"maps"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/port"
)

// Only the leader subscribes to the subjects of a stream and of its consumers, so the interest of the cluster
// leads each message to the right server. During a hand-over its successor subscribes, too. All members that answer
// direct gets form a queue group. All members of a group get the pull requests, see pull_copies.go.

// subscription is one subject of a member.
type subscription struct {
	subject string
	kind    subscriptionKind
}

type subscriptionKind uint8

const (
	forMessages subscriptionKind = iota
	forConsumers
	forGets
)

// pullPrefix begins the subject of a pull request.
const pullPrefix = "$JS.API.CONSUMER.MSG.NEXT."

// getQueue is the queue group for direct gets, as in nats-server.
const getQueue = "_sys_"

// wantedSubscriptions returns the subjects for the member's present role.
func (m *member) wantedSubscriptions() (list []subscription) {
	st := m.stream
	if m.wanted.Restoring {
		return nil
	}
	cfg, name := st.handle.Config(), st.handle.Name
	gets := func(stream string) {
		prefix := "$JS.API." + DirectPrefix + stream
		list = append(list, subscription{prefix, forGets}, subscription{prefix + ".>", forGets})
	}
	if cfg.AllowDirect && (st.Leads() || m.current && !st.linearizable()) {
		gets(name)
	}
	if st.Leads() || m.group != nil && m.err == nil && !m.closed {
		list = append(list, subscription{pullPrefix + name + ".*", forConsumers})
	}
	if !st.Leads() && !m.standsBy() {
		return list
	}
	if st.Leads() && m.mirrored != "" && m.mirrored != name {
		gets(m.mirrored)
	}
	for _, subject := range cfg.Subjects {
		list = append(list, subscription{subject, forMessages})
	}
	scoped := string(st.handle.Account.Scope) + name
	for _, subject := range [...]string{
		api.AckPrefix + name + ".*.*.*.*.*.*", api.AckPrefix + scoped + ".>",
		"$JS.FC." + name + ".*.*", "$JS.FC." + scoped + ".*.*",
	} {
		list = append(list, subscription{subject, forConsumers})
	}
	return list
}

// resubscribe makes the subscriptions match the member's role and configuration.
func (m *member) resubscribe() {
	old, wanted := m.subscriptions, m.wantedSubscriptions()
	if m.subscriptions = nil; len(wanted) > 0 {
		m.subscriptions = make(map[subscription]func(), len(wanted))
	}
	for _, s := range wanted {
		if unsubscribe := old[s]; unsubscribe != nil {
			m.subscriptions[s] = unsubscribe
			delete(old, s)
		} else if unsubscribe, err := m.subscribe(s); err == nil {
			m.subscriptions[s] = unsubscribe
		} else {
			m.shard.config.Env.Log.Errorf("JetStream %s takes nothing from subject %q: %v", m.title(), s.subject, err)
		}
	}
	for _, s := range slices.SortedFunc(maps.Keys(old), func(a, b subscription) int {
		return cmp.Or(cmp.Compare(a.subject, b.subject), cmp.Compare(a.kind, b.kind))
	}) {
		old[s]()
	}
}

func (m *member) subscribe(s subscription) (unsubscribe func(), err error) {
	place, receivers := m.stream.handle.Account.Place, m.cluster.config.Receivers
	switch s.kind {
	case forMessages:
		return place.Join(s.subject, receivers.Stream(m.stream))
	case forConsumers:
		return place.Join(s.subject, receivers.MemberConsumers(m.stream))
	}
	return place.(port.QueuePlace).JoinQueue(s.subject, getQueue, receivers.MemberGets(m.stream))
}

// AnswerFor implements leader.Cluster.
func (m *member) AnswerFor(origin string) {
	m.mirrored = origin
	m.resubscribe()
}
