package lifecycle

import (
	"bytes"
	"slices"
	"strconv"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/replication/overlap"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// handoverPort is a replica as a overlap.Replica.
type handoverPort struct{ *Replica }

func (r handoverPort) Status() raft.Status              { return r.group.Raft().Status() }
func (r handoverPort) Transfer(to raft.ReplicaID) error { return r.transfer(to, false) }
func (r handoverPort) DeclineTransfer(declines bool)    { r.group.Raft().DeclineTransfer(declines) }
func (r handoverPort) Now() int64                       { return r.shard.Now() }
func (r handoverPort) HoldsLink() bool                  { return r.shard.HoldsLink() }
func (r handoverPort) Tell(note []byte)                 { r.group.Tell(note) }

func (r handoverPort) IsFar(other raft.ReplicaID) bool {
	view := r.cluster.config.View
	return view.ClusterOf(other.Server()) != view.ClusterOf(r.Self().Server())
}

func (r handoverPort) AllUp() bool {
	view := r.cluster.config.View
	return !slices.ContainsFunc(view.Servers(), func(s *assignment.Server) bool { return s.ID() != view.Self() && !view.Up(s.ID()) })
}

// readySubjects returns the subjects to which a successor subscribes when it is ready. The second one has no domain,
// in which two servers differ while their cluster gets a new one.
func (r handoverPort) readySubjects(call overlap.Call) [2]string {
	handle := r.stream.Handle()
	end := handle.Name + "." + strconv.FormatUint(uint64(call.Term), 10)
	if call.Number != 0 {
		end += "-" + strconv.FormatUint(call.Number, 10)
	}
	return [2]string{
		"$JS.READY." + string(handle.Account.Scope) + end, "$JS.READY." + strconv.FormatInt(r.wanted.Created.UnixNano(), 36) + "." + end,
	}
}

func (r handoverPort) SignalReady(call overlap.Call) (stop func()) {
	namespace := r.stream.Handle().Account.Namespace
	subjects := r.readySubjects(call)
	first, err := namespace.Join(subjects[0], signal{})
	if err != nil {
		return nil
	}
	second, err := namespace.Join(subjects[1], signal{})
	if err != nil {
		return first
	}
	return func() { first(); second() }
}

func (r handoverPort) WatchReady(call overlap.Call, changed func(ready bool)) (stop func()) {
	namespace := r.stream.Handle().Account.Namespace
	subjects := r.readySubjects(call)
	post := func(subscribed bool) { r.shard.Post(func() { changed(subscribed) }) }
	first := namespace.Watch(subjects[0], "", post)
	second := namespace.Watch(subjects[1], "", post)
	return func() { first(); second() }
}

func (r handoverPort) RedirectPull(i *host.Item) bool {
	handle := r.stream.Handle()
	subject, reply, _, _ := i.Parts()
	if handle.Consumer(subject[bytes.LastIndexByte(subject, '.')+1:]) == nil {
		return false
	}
	r.stream.Out().Add(i.StatusLoop(), &port.Outgoing{Namespace: handle.Account.Namespace, To: reply,
		Header: []byte(api.StatusLeadershipChange)})
	return true
}

// signal is the receiver of a subscription that takes no messages.
type signal struct{}

func (signal) Take(*port.Incoming) port.Verdict { return port.Passed }
