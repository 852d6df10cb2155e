package jetstream

import (
	"bytes"
	"encoding/binary"

	"peregrine/jetstream/api"
)

// These are the subjects that JetStream serves in each account.
const (
	apiPrefix    = "$JS.API."
	nextPrefix   = "CONSUMER.MSG.NEXT."
	directPrefix = "DIRECT.GET."
)

// apiReceiver receives messages below $JS.API: requests to the API, pull requests and
// direct gets.
type apiReceiver struct {
	acc    *Account
	prefix int // length of the subject up to the endpoint, with the dot
}

// Take implements Receiver. It does not take pull requests and direct gets for
// consumers and streams that do not exist, so their clients receive a "no responders"
// error at once.
func (r apiReceiver) Take(in *Incoming) Verdict {
	rest := in.Subject[r.prefix:]
	next, direct := bytes.HasPrefix(rest, []byte(nextPrefix)), bytes.HasPrefix(rest, []byte(directPrefix))
	if p := r.acc.place; r.acc.limits.Load() == nil && (p.Imports(apiPrefix+"INFO") || p.Imports(string(in.Subject))) {
		return Passed // the account imports the API of another account, or a part of it
	}
	if in.Trace != nil && !next && !direct {
		in.Trace.Asks()
	}
	switch {
	case in.Trial:
		return Taken
	case next:
		return r.acc.next(in, rest[len(nextPrefix):])
	case direct:
		return r.acc.direct(in, rest[len(directPrefix):])
	}
	return r.acc.js.call(r.acc, in, rest)
}

// next takes a pull request. rest is <stream>.<consumer>.
func (a *Account) next(in *Incoming, rest []byte) Verdict {
	name, consumer, ok := bytes.Cut(rest, []byte{'.'})
	if !ok || bytes.IndexByte(consumer, '.') >= 0 {
		return Passed
	}
	return a.toConsumer(in, itemNext, name, consumer)
}

func (a *Account) toConsumer(in *Incoming, kind itemKind, stream, consumer []byte) Verdict {
	s := a.find(stream)
	if s == nil {
		return Passed
	}
	c := s.find(consumer)
	if c == nil || kind == itemAck && !c.acks.Load() {
		return Passed
	}
	i := a.js.feeders[in.Loop].batch(s.shard).add(kind, in)
	i.stream, i.consumer = s, c
	return s.verdict(s.shard.readerVerdict())
}

// direct takes a direct get. rest is <stream> or <stream>.<subject>.
func (a *Account) direct(in *Incoming, rest []byte) Verdict {
	name, _, _ := bytes.Cut(rest, []byte{'.'})
	s := a.find(name)
	if s == nil || !s.config.Load().AllowDirect {
		if s = a.mirrorOf(name); s == nil {
			return Passed
		}
	}
	if len(in.Reply) == 0 || s.getNow(in) {
		return Taken
	}
	a.js.feeders[in.Loop].batch(s.shard).add(itemDirect, in).stream = s
	return s.verdict(s.shard.getVerdict())
}

// ackReceiver receives acknowledgements.
type ackReceiver struct{ acc *Account }

// Take implements Receiver.
func (r ackReceiver) Take(in *Incoming) Verdict {
	ack, ok := api.ParseAck(in.Subject)
	if !ok {
		return Passed
	}
	// In the second form, the domain and the account come before the stream.
	rest := in.Subject[len(api.AckPrefix):]
	if !bytes.HasPrefix(rest, ack.Stream) && !bytes.HasPrefix(rest, r.acc.origin) {
		return Passed
	}
	f := &r.acc.js.feeders[in.Loop]
	f.room = appendAckNumbers(f.room[:0], &ack)
	in.Subject = f.room
	return r.acc.toConsumer(in, itemAck, ack.Stream, ack.Consumer)
}

// appendAckNumbers appends what a consumer needs of an ack subject.
//
// Shape, little-endian: stream sequence u64 | consumer sequence u64 | deliveries u64.
func appendAckNumbers(dst []byte, a *api.Ack) []byte {
	for _, n := range [...]uint64{a.StreamSeq, a.ConsumerSeq, a.Deliveries} {
		dst = binary.LittleEndian.AppendUint64(dst, n)
	}
	return dst
}

// ackNumbers reads what appendAckNumbers has written.
func ackNumbers(b []byte) (a api.Ack) {
	a.StreamSeq, a.ConsumerSeq = binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])
	a.Deliveries = binary.LittleEndian.Uint64(b[16:])
	return a
}

// flowReceiver receives answers to flow control requests.
type flowReceiver struct{ acc *Account }

// Take implements Receiver. The subject is $JS.FC.<stream>.<consumer>.<id>, or has the
// domain and the account before the stream.
func (r flowReceiver) Take(in *Incoming) Verdict {
	tokens := bytes.Split(in.Subject, []byte{'.'})
	switch len(tokens) {
	case 5:
		return r.acc.toConsumer(in, itemFlow, tokens[2], tokens[3])
	case 7:
		if !bytes.HasPrefix(in.Subject[len("$JS.FC."):], r.acc.origin) {
			return Passed
		}
		return r.acc.toConsumer(in, itemFlow, tokens[4], tokens[5])
	}
	return Passed
}
