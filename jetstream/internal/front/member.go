package front

import (
	"bytes"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/host"
	"peregrine/jetstream/internal/port"
)

// In a cluster, each member subscribes to the data path of its own stream, see host.Receivers.

// MemberConsumers implements host.Receivers.
func (f *Front) MemberConsumers(st *host.Stream) port.Receiver { return &memberConsumers{f, st} }

// MemberGets implements host.Receivers.
func (f *Front) MemberGets(st *host.Stream) port.Receiver { return &memberGets{f, st} }

// memberConsumers receives the pull requests, acknowledgements and answers to flow control of one stream.
type memberConsumers struct {
	front  *Front
	stream *host.Stream
}

// Take implements port.Receiver. The client may be on another server, which cannot know that the consumer
// does not exist. So the shard answers such a message with "no responders".
func (r *memberConsumers) Take(in *port.Incoming) port.Verdict {
	if in.Trial {
		return port.Taken
	}
	f, account := r.front, r.stream.Handle().Account
	var verdict port.Verdict
	switch {
	case bytes.HasPrefix(in.Subject, []byte(api.AckPrefix)):
		verdict = ackReceiver{f, account}.Take(in)
	case bytes.HasPrefix(in.Subject, []byte("$JS.FC.")):
		verdict = flowReceiver{f, account}.Take(in)
	default:
		name := in.Subject[bytes.LastIndexByte(in.Subject, '.')+1:]
		if r.stream.KeepPull(name, in) {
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

// memberGets receives the direct gets that one stream answers.
type memberGets struct {
	front  *Front
	stream *host.Stream
}

// Take implements port.Receiver.
func (r *memberGets) Take(in *port.Incoming) port.Verdict {
	if in.Trial {
		return port.Taken
	}
	if r.stream.LeavesGet(in) {
		return port.Passed
	}
	return r.front.takeGet(r.stream, in)
}
