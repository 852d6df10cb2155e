package front

import (
	"bytes"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/replication/lifecycle"
	"peregrine/jetstream/internal/shard/host"
)

// In a cluster, each replica subscribes to the data path of its own stream, see lifecycle.Receivers.

// ReplicaConsumers implements lifecycle.Receivers.
func (f *Front) ReplicaConsumers(st *host.Stream) port.Receiver { return &replicaConsumers{f, st} }

// ReplicaGets implements lifecycle.Receivers.
func (f *Front) ReplicaGets(st *host.Stream) port.Receiver { return &replicaGets{f, st} }

// replicaConsumers receives the pull requests, acknowledgements and flow control responses of one stream.
type replicaConsumers struct {
	front  *Front
	stream *host.Stream
}

// Take implements port.Receiver. The client may be on another server, which cannot know that the consumer
// does not exist. So the shard answers such a message with "no responders".
func (r *replicaConsumers) Take(in *port.Incoming) port.Verdict {
	if in.Trial {
		return port.Taken
	}
	f := r.front
	account := r.stream.Handle().Account
	var verdict port.Verdict
	switch {
	case bytes.HasPrefix(in.Subject, []byte(api.AckPrefix)):
		verdict = ackReceiver{f, account}.Take(in)
	case bytes.HasPrefix(in.Subject, []byte("$JS.FC.")):
		verdict = flowReceiver{f, account}.Take(in)
	default:
		name := in.Subject[bytes.LastIndexByte(in.Subject, '.')+1:]
		if lifecycle.KeepPull(r.stream, name, in) {
			return port.Taken
		}
		if c := r.stream.Handle().Consumer(name); c != nil {
			verdict = f.batch(in.Loop, r.stream).AddPull(r.stream, c, in)
		}
	}
	if verdict == port.Passed && len(in.Reply) > 0 {
		return f.batch(in.Loop, r.stream).AddAbsent(r.stream, in)
	}
	return verdict
}

// replicaGets receives the direct gets that one stream answers.
type replicaGets struct {
	front  *Front
	stream *host.Stream
}

// Take implements port.Receiver.
func (r *replicaGets) Take(in *port.Incoming) port.Verdict {
	if in.Trial {
		return port.Taken
	}
	if r.stream.LeavesGet(in) {
		return port.Passed
	}
	return r.front.takeGet(r.stream, in)
}
