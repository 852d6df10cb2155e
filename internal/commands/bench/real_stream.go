package bench

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"
)

// filler is the content of all payloads behind their first eight bytes. It cannot be compressed.
var filler = sync.OnceValue(func() []byte {
	b := make([]byte, 1<<20)
	noise(b)
	return b
})

// appendPayload appends the payload of the message with the sequence seq: that number, then filler.
func appendPayload(dst []byte, seq uint64, size int) []byte {
	return append(binary.LittleEndian.AppendUint64(dst, seq), filler()[8:size]...)
}

// checkPayload returns an error unless body is the payload of the message with the sequence seq.
func checkPayload(body []byte, seq uint64, size int) error {
	if len(body) != size || binary.LittleEndian.Uint64(body) != seq || !bytes.Equal(body[8:], filler()[8:size]) {
		return wrong("message %d has another content than was stored (%d bytes of %d)", seq, len(body), size)
	}
	return nil
}

// publishing describes messages for streams.
type publishing struct {
	count   int
	payload int    // bytes, 8 to 1 MiB
	header  string // lines with their ends; "": none
	window  int    // messages without an acknowledgement; 0: as many as both servers take
	subject func(dst []byte, i int) []byte
	seq     func(i int) uint64 // the sequence that message i must get
	// answered, if set, takes the place of the check against seq. A refused message has the sequence 0.
	answered func(seq uint64) error
}

// windowBytes limits the payloads without an acknowledgement, unless a scenario sets a window.
const windowBytes = 4 << 20

// publish returns when every message has its answer.
func (c *client) publish(p publishing) error {
	window := p.window
	if window == 0 {
		window = min(fillWindow, windowBytes/p.payload)
	}
	for sent, answered := 0, 0; answered < p.count; answered++ {
		if sent-answered <= window/2 {
			c.out = c.out[:0]
			for ; sent < p.count && sent-answered < window; sent++ {
				c.out = p.appendFrame(c.out, sent, c.inbox)
			}
			if err := c.c.write(c.out); err != nil {
				return err
			}
		}
		m, err := c.next()
		if err != nil {
			return fmt.Errorf("after %d of %d acknowledgements: %w", answered, p.count, err)
		}
		i := int(leadingNumber(m.subject[bytes.LastIndexByte(m.subject, '.')+1:]))
		seq := numberAfter(m.body, `"seq":`)
		if p.answered != nil {
			err = p.answered(seq)
		} else if seq != p.seq(i) {
			err = wrong("message %d was not stored with the sequence %d: %.40q %.200q", i, p.seq(i), m.header, m.body)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// appendFrame appends message i. The last token of its reply subject is i.
func (p *publishing) appendFrame(dst []byte, i int, inbox string) []byte {
	verb, head := "PUB ", ""
	if p.header != "" {
		verb, head = "HPUB ", "NATS/1.0\r\n"+p.header+"\r\n"
	}
	dst = p.subject(append(dst, verb...), i)
	dst = appendNumbered(append(append(dst, ' '), inbox...), ".", i)
	if head != "" {
		dst = appendNumbered(dst, " ", len(head))
	}
	dst = append(appendNumbered(dst, " ", len(head)+p.payload), "\r\n"...)
	return append(appendPayload(append(dst, head...), p.seq(i), p.payload), "\r\n"...)
}

func fixedSubject(subject string) func([]byte, int) []byte {
	return func(dst []byte, _ int) []byte { return append(dst, subject...) }
}

// stream is a file stream with the only client that publishes to it.
type stream struct {
	*client
	name string
	last uint64 // sequence of the last message
}

// newStream creates a stream on a new connection. config follows in its configuration.
func (r *run) newStream(name, subjects, config string) (*stream, error) {
	c, err := r.client()
	if err != nil {
		return nil, err
	}
	return &stream{client: c, name: name}, c.createStream(name, subjects, config)
}

func (c *client) createStream(name, subjects, config string) error {
	_, err := c.api("STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%q],"storage":"file"%s}`, name, subjects, config))
	return err
}

// add publishes messages that must get the next sequences.
func (s *stream) add(p publishing) error {
	first := s.last + 1
	p.seq = func(i int) uint64 { return first + uint64(i) }
	s.last += uint64(p.count)
	return s.publish(p)
}

// holds returns the stream's bytes. It is an error if the stream has another number of
// messages, or another last sequence than was acknowledged.
func (s *stream) holds(messages int) (int64, error) {
	a, err := s.api("STREAM.INFO."+s.name, "")
	if err == nil && (a.State.Messages != messages || a.State.Last != s.last) {
		err = wrong("%s has %d messages up to %d, not %d up to %d", s.name, a.State.Messages, a.State.Last, messages, s.last)
	}
	return a.State.Bytes, err
}

// purge removes the messages that match filter. Their number must be want.
func (s *stream) purge(filter string, want int) error {
	body := ""
	if filter != "" {
		body = fmt.Sprintf(`{"filter":%q}`, filter)
	}
	a, err := s.api("STREAM.PURGE."+s.name, body)
	if err == nil && a.Purged != want {
		err = wrong("the purge of %q removed %d messages, not %d", filter, a.Purged, want)
	}
	return err
}

// createConsumer creates a consumer. config follows in its configuration.
func (s *stream) createConsumer(name, config string) (apiAnswer, error) {
	return s.api("CONSUMER.CREATE."+s.name+"."+name, fmt.Sprintf(`{"stream_name":%q,"config":{"name":%q,%s}}`, s.name, name, config))
}

func (s *stream) createDurable(name string) error {
	_, err := s.createConsumer(name, fmt.Sprintf(`"durable_name":%q,"ack_policy":"explicit"`, name))
	return err
}

func (s *stream) deleteConsumer(name string) error {
	_, err := s.api("CONSUMER.DELETE."+s.name+"."+name, "")
	return err
}

// fetch pulls count messages, from the sequence first on, and acknowledges each.
func (s *stream) fetch(consumer string, first uint64, count, payload int) error {
	if err := s.send("$JS.API.CONSUMER.MSG.NEXT."+s.name+"."+consumer, fmt.Sprintf(`{"batch":%d}`, count)); err != nil {
		return err
	}
	var acks []byte
	for seq := first; seq < first+uint64(count); seq++ {
		m, err := s.next()
		if err != nil {
			return err
		}
		if m.sequence() != seq {
			return wrong("%s delivered %q %.40q in place of message %d", consumer, m.reply, m.header, seq)
		}
		if err := checkPayload(m.body, seq, payload); err != nil {
			return err
		}
		acks = append(append(append(acks, "PUB "...), m.reply...), " 0\r\n\r\n"...)
	}
	return s.c.write(acks)
}

// follower is an ordered consumer with a connection of its own. Stock clients watch buckets
// and read objects in this way.
type follower struct {
	*client
	of      *stream
	name    string
	payload int // bytes of each message; 0: the consumer sends only headers
}

// follow creates a follower of the subjects that match filter. policy is its deliver policy.
func (r *run) follow(s *stream, filter, policy string, payload int) (*follower, error) {
	c, err := r.client()
	if err != nil {
		return nil, err
	}
	f := &follower{client: c, of: s, name: fmt.Sprint("F", r.clients), payload: payload}
	_, err = s.createConsumer(f.name, fmt.Sprintf(`"deliver_subject":%q,"filter_subject":%q,"deliver_policy":%q,"headers_only":%t,`+
		`"ack_policy":"none","max_deliver":1,"flow_control":true,"idle_heartbeat":5000000000,"mem_storage":true,"num_replicas":1`,
		c.inbox, filter, policy, payload == 0))
	return f, err
}

// expect waits for the next message, which must have this sequence and this subject.
func (f *follower) expect(seq uint64, subject []byte) error {
	m, err := f.delivery()
	switch {
	case err != nil:
		return fmt.Errorf("wait for message %d: %w", seq, err)
	case m.sequence() != seq || !bytes.Equal(m.subject, subject):
		return wrong("the consumer delivered %s %s %.40q in place of message %d of %s", m.subject, m.reply, m.header, seq, subject)
	case f.payload > 0:
		return checkPayload(m.body, seq, f.payload)
	case len(m.body) > 0:
		return wrong("a consumer of headers delivered the payload of message %d", seq)
	}
	return nil
}

// delivery returns the next message that is neither a heartbeat nor flow control.
func (f *follower) delivery() (message, error) {
	for began := int64(0); ; {
		m, err := f.next()
		if err != nil || m.status() != 100 {
			return m, err
		}
		// Heartbeats keep the connection's timeout from ending the wait (I4).
		if began == 0 {
			began = nanotime()
		} else if nanotime()-began > int64(f.patience) {
			return m, errSilent
		}
		resume := m.reply
		if _, rest, stalled := bytes.Cut(m.header, []byte("Nats-Consumer-Stalled: ")); stalled {
			resume, _, _ = bytes.Cut(rest, []byte("\r\n"))
		}
		if len(resume) > 0 {
			if err := f.c.write(fmt.Appendf(nil, "PUB %s 0\r\n\r\n", resume)); err != nil {
				return m, err
			}
		}
	}
}

// end deletes the consumer. It is an error if the consumer has delivered, or still has, more
// messages than were expected.
func (f *follower) end(expected int) error {
	a, err := f.of.api("CONSUMER.INFO."+f.of.name+"."+f.name, "")
	if err != nil {
		return err
	}
	if a.Pending != 0 || a.Delivered.Count != expected {
		return wrong("the consumer has delivered %d messages and has %d more, but there are %d", a.Delivered.Count, a.Pending, expected)
	}
	return f.of.deleteConsumer(f.name)
}
