package lifecycle

import (
	"cmp"
	"maps"
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
)

// Only the leader subscribes to the subjects of a stream and of its consumers, so cluster interest routes each message to
// the right server. During a hand-over its successor subscribes, too. All replicas that answer direct gets form a queue
// group. All replicas of a group get the pull requests, see package failover.

// subjects has the subscriptions of a replica.
type subjects struct {
	*Replica
	subscriptions map[subscription]func() // each function ends its subscription
	mirrored      string                  // the origin whose direct gets this mirror answers
}

// Resubscribe makes the subscriptions match the replica's state and configuration.
func (r *Replica) Resubscribe() { r.subjects.update() }

// subscription is one subject of a replica.
type subscription struct {
	subject string
	kind    subscriptionKind
}

type subscriptionKind uint8

const (
	forMessages subscriptionKind = iota
	forAcks
	forPulls
	forGets
)

// getQueue is the queue group for direct gets, as in nats-server.
const getQueue = "_sys_"

// wantedSubscriptions returns the subjects for the replica's current role.
func (r *subjects) wantedSubscriptions() (list []subscription) {
	st := r.stream
	if r.wanted.Restoring {
		return nil
	}
	cfg := st.Handle().Config()
	name := st.Handle().Name
	gets := func(stream string) {
		prefix := "$JS.API." + host.DirectPrefix + stream
		list = append(list, subscription{prefix, forGets}, subscription{prefix + ".>", forGets})
	}
	if cfg.AllowDirect && (st.Leads() || (r.gets.Current() && !st.Linearizable())) {
		gets(name)
	}
	if st.Leads() || (r.group != nil && !r.Failed() && !r.Closed()) {
		list = append(list, subscription{host.PullPrefix + name + ".*", forPulls})
	}
	if !st.Leads() && !r.handover.StandsBy() {
		return list
	}
	if st.Leads() && r.mirrored != "" && r.mirrored != name {
		gets(r.mirrored)
	}
	for _, subject := range cfg.Subjects {
		list = append(list, subscription{subject, forMessages})
	}
	scoped := string(st.Handle().Account.Scope) + name
	for _, subject := range [...]string{
		api.AckPrefix + name + ".*.*.*.*.*.*", api.AckPrefix + scoped + ".>",
		"$JS.FC." + name + ".*.*", "$JS.FC." + scoped + ".*.*",
	} {
		list = append(list, subscription{subject, forAcks})
	}
	return list
}

func (r *subjects) update() {
	old, wanted := r.subscriptions, r.wantedSubscriptions()
	r.subscriptions = nil
	if len(wanted) > 0 {
		r.subscriptions = make(map[subscription]func(), len(wanted))
	}
	for _, s := range wanted {
		if unsubscribe := old[s]; unsubscribe != nil {
			r.subscriptions[s] = unsubscribe
			delete(old, s)
		} else if unsubscribe, err := r.subscribe(s); err == nil {
			r.subscriptions[s] = unsubscribe
			if s.kind == forMessages {
				r.handover.Subscribed()
			}
		} else {
			r.shard.Env().Log.Errorf("JetStream %s takes nothing from subject %q: %v", r.stream.Title(), s.subject, err)
		}
	}
	for _, s := range slices.SortedFunc(maps.Keys(old), func(a, b subscription) int {
		return cmp.Or(cmp.Compare(a.subject, b.subject), cmp.Compare(a.kind, b.kind))
	}) {
		old[s]()
	}
}

func (r *subjects) subscribe(s subscription) (unsubscribe func(), err error) {
	namespace := r.stream.Handle().Account.Namespace
	receivers := r.cluster.config.Receivers
	switch s.kind {
	case forMessages:
		return r.joinAsLeader(s.subject, peers.PublishTag, receivers.Stream(r.stream))
	case forAcks:
		return r.joinAsLeader(s.subject, peers.ConsumerTag, receivers.ReplicaConsumers(r.stream))
	case forPulls:
		return namespace.Join(s.subject, receivers.ReplicaConsumers(r.stream))
	}
	return namespace.(port.QueueNamespace).JoinQueue(s.subject, getQueue, receivers.ReplicaGets(r.stream))
}

// joinAsLeader subscribes to the messages that no server has captured.
func (r *subjects) joinAsLeader(subject, kind string, receiver port.Receiver) (unsubscribe func(), err error) {
	namespace := r.stream.Handle().Account.Namespace
	if capturing, ok := namespace.(port.CaptureNamespace); ok {
		return capturing.JoinAsLeader(subject, r.wanted.Tag(kind), receiver)
	}
	return namespace.Join(subject, receiver)
}
