package lifecycle

import (
	"bytes"
	"strconv"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/host"
	"peregrine/jetstream/internal/port"
	"peregrine/raft"
)

// handoverPort is a replica as a handover.Replica.
type handoverPort struct{ *Replica }

func (r handoverPort) Status() raft.Status              { return r.group.Raft().Status() }
func (r handoverPort) Transfer(to raft.ReplicaID) error { return r.group.Raft().Transfer(to) }
func (r handoverPort) Now() int64                       { return r.shard.Now() }
func (r handoverPort) Tell(note []byte)                 { r.group.Tell(note) }

func (r handoverPort) IsFar(other raft.ReplicaID) bool {
	view := r.cluster.config.View
	return view.ClusterOf(other.Server()) != view.ClusterOf(r.Self().Server())
}

// readySubject returns the subject to which the successor of a term's leader subscribes when it is ready.
func (r handoverPort) readySubject(term raft.Term) string {
	handle := r.stream.Handle()
	return "$JS.READY." + string(handle.Account.Scope) + handle.Name + "." + strconv.FormatUint(uint64(term), 10)
}

func (r handoverPort) SignalReady(term raft.Term) (stop func()) {
	stop, _ = r.stream.Handle().Account.Place.Join(r.readySubject(term), signal{}) // nil after an error
	return stop
}

func (r handoverPort) WatchReady(term raft.Term, ready func()) (stop func()) {
	return r.stream.Handle().Account.Place.Watch(r.readySubject(term), "", func(subscribed bool) {
		if subscribed {
			r.shard.Post(ready)
		}
	})
}

func (r handoverPort) RedirectPull(i *host.Item) bool {
	handle := r.stream.Handle()
	subject, reply, _, _ := i.Parts()
	if handle.Consumer(subject[bytes.LastIndexByte(subject, '.')+1:]) == nil {
		return false
	}
	r.stream.Out().Add(int(i.Loop), &port.Outgoing{Place: handle.Account.Place, To: reply, Header: []byte(api.StatusLeadershipChange)})
	return true
}

// signal is the receiver of a subscription that takes no messages.
type signal struct{}

func (signal) Take(*port.Incoming) port.Verdict { return port.Passed }
