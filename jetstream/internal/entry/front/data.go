package front

import (
	"bytes"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
)

// Stream receives the messages for the subjects of a stream.
type Stream struct {
	front  *Front
	stream *host.Stream
}

// Take implements port.Receiver.
func (r *Stream) Take(in *port.Incoming) port.Verdict {
	if len(in.Reply) == 0 && in.Trace == nil && in.Receipt == nil && r.stream.Handle().Config().Sealed {
		host.Dropped(r.stream, "the stream is sealed")
		return port.Taken
	}
	return r.front.batch(in.Loop, r.stream).AddPublish(r.stream, in)
}

// sourceReceiver receives the messages for a mirror or source.
type sourceReceiver struct {
	front  *Front
	stream *host.Stream
	source *leader.Source
}

// Take implements port.Receiver.
func (r *sourceReceiver) Take(in *port.Incoming) port.Verdict {
	return r.front.batch(in.Loop, r.stream).AddCopy(r.stream, r.source, in)
}

// findConsumer returns a consumer with its stream. The consumer is nil if either does not exist.
func findConsumer(a *directory.Account, stream, consumer []byte) (*host.Stream, *directory.Consumer) {
	s := a.Stream(stream)
	if s == nil {
		return nil, nil
	}
	return host.Of(s), s.Consumer(consumer)
}

// takePull takes a pull request. rest is <stream>.<consumer>.
func (f *Front) takePull(a *directory.Account, in *port.Incoming, rest []byte) port.Verdict {
	stream, consumer, ok := bytes.Cut(rest, []byte{'.'})
	if !ok || bytes.IndexByte(consumer, '.') >= 0 {
		return port.Passed
	}
	st, c := findConsumer(a, stream, consumer)
	if c == nil {
		return port.Passed
	}
	return f.batch(in.Loop, st).AddPull(st, c, in)
}

// takeDirect takes a direct get. rest is <stream> or <stream>.<subject>.
func (f *Front) takeDirect(a *directory.Account, in *port.Incoming, rest []byte) port.Verdict {
	name, _, _ := bytes.Cut(rest, []byte{'.'})
	s := a.Stream(name)
	if s == nil || !s.Config().AllowDirect {
		if s = a.Mirror(name); s == nil {
			return port.Passed
		}
	}
	return f.takeGet(host.Of(s), in)
}

// takeGet takes a direct get that st answers.
func (f *Front) takeGet(st *host.Stream, in *port.Incoming) port.Verdict {
	if len(in.Reply) == 0 || (f.loops[in.Loop].byShard[st.Shard().Index()] == nil && in.After.Number == 0 && st.GetNow(in)) {
		return port.Taken
	}
	return f.batch(in.Loop, st).AddDirectGet(st, in)
}

// ackReceiver receives acknowledgements.
type ackReceiver struct {
	front   *Front
	account *directory.Account
}

// Take implements port.Receiver.
func (r ackReceiver) Take(in *port.Incoming) port.Verdict {
	ack, ok := api.ParseAck(in.Subject)
	if !ok {
		return port.Passed
	}
	if !r.isOwn(&ack, in) {
		return port.Passed
	}
	st, c := findConsumer(r.account, ack.Stream, ack.Consumer)
	if c == nil && st != nil && st.StandsBy() {
		return r.front.batch(in.Loop, st).AddEarlyAck(st, &ack, in)
	}
	if c == nil || !c.Takes(in.Payload) {
		return port.Passed
	}
	return r.front.batch(in.Loop, st).AddAck(st, c, &ack, in)
}

// isOwn reports whether an acknowledgement can answer a delivery of this domain and account.
func (r ackReceiver) isOwn(ack *api.Ack, in *port.Incoming) bool {
	if !ack.IsShort(in.Subject) {
		return bytes.HasPrefix(in.Subject[len(api.AckPrefix):], r.account.Scope)
	}
	if !r.front.env.ScopesAcks() {
		return true
	}
	_, leaf := in.Link()
	return !leaf
}

// flowReceiver receives answers to flow control requests.
type flowReceiver struct {
	front   *Front
	account *directory.Account
}

// Take implements port.Receiver. The subject is $JS.FC.<stream>.<consumer>.<id>, or has the domain and
// the account before the stream.
func (r flowReceiver) Take(in *port.Incoming) port.Verdict {
	tokens := bytes.Split(in.Subject, []byte{'.'})
	n := len(tokens)
	if n != 5 && (n != 7 || !bytes.HasPrefix(in.Subject[len("$JS.FC."):], r.account.Scope)) {
		return port.Passed
	}
	st, c := findConsumer(r.account, tokens[n-3], tokens[n-2])
	if c == nil {
		return port.Passed
	}
	return r.front.batch(in.Loop, st).AddFlowControl(st, c, in)
}
