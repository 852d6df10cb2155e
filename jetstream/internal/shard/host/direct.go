package host

import (
	"bytes"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/call"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/internal/state/queues"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// DirectPrefix begins the subject of a direct get, after the prefix of the API.
const DirectPrefix = "DIRECT.GET."

// DirectPage is the number of messages of a direct get that are looked up at a time.
const DirectPage = 64

// directGet is a direct get in progress. The shard looks up a few messages at a time, and other
// goroutines read them from disk, so a large request delays no other one.
type directGet struct {
	stream    *Stream
	epoch     Epoch         // in which the get began
	out       *output.Queue // of that epoch
	gaps      uint64        // out.Gaps() when the get began
	request   *api.MsgGetRequest
	get       *stream.Get
	to        []byte
	loop      int
	found     []stream.Found
	before    store.Seq // the last message that was sent; a found one may have been removed or lost during its read
	witnessed bool      // see GetGuard
}

// serveDirect starts a direct get.
func (st *Stream) serveDirect(i *Item) {
	if answerSimpleGet(st, i) {
		return
	}
	subject, reply, header, body := i.Parts()
	d := &directGet{stream: st, epoch: st.epoch, out: st.out, gaps: st.out.Gaps(), to: bytes.Clone(reply), loop: int(i.Loop)}
	d.witnessed = st.grouped && st.Linearizable() && st.guard.Witnessed(header, i.Own)
	if call.LevelTooHigh(header) {
		d.send([]byte(api.StatusRequiredAPILevel), nil)
		return
	}
	r, status := parseDirect(subject, body)
	if status == "" {
		d.request = r
		d.get, status = stream.Direct(st.queries, r, st.shard.config.Env.MaxPending)
	}
	if status != "" {
		d.send([]byte(status), nil)
		return
	}
	page := 1
	if d.get.Batch {
		page = DirectPage
	}
	d.found = make([]stream.Found, 0, page)
	d.next()
}

// answerSimpleGet answers the usual get of a key, whose message is in memory, without an allocation. It returns false for all others.
func answerSimpleGet(st *Stream, i *Item) bool {
	subject, reply, header, body := i.Parts()
	key, seq, ok := parseSimpleGet(subject, header, body)
	if !ok || (st.grouped && st.Linearizable()) {
		return false
	}
	if key != nil {
		seq = st.asset.Messages.NewestOf(key)
	}
	var m store.Message
	if v, ok := st.asset.Messages.InMemory(seq); !ok || v.Load(&m) != nil {
		return false
	}
	scratch := &st.shard.scratch
	origin := st.origin(&m)
	header = api.AppendDirect(scratch.Take(), m.Header, &origin)
	d := directGet{stream: st, out: st.out, to: reply, loop: int(i.Loop)}
	d.send(header, m.Payload)
	scratch.Return(header)
	return true
}

// directKey returns the key in the subject of a direct get, if there is one.
func directKey(subject []byte) (key []byte, ok bool) {
	_, rest, _ := bytes.Cut(subject, []byte(DirectPrefix))
	_, key, ok = bytes.Cut(rest, []byte{'.'})
	return key, ok
}

// parseDirect parses a direct get. The key may be in the subject, everything else is in the body.
// If the request is invalid, parseDirect returns the status for the answer.
func parseDirect(subject, body []byte) (*api.MsgGetRequest, string) {
	key, named := directKey(subject)
	r := new(api.MsgGetRequest)
	if len(body) == 0 && !named {
		return nil, api.StatusEmptyRequest
	}
	if len(body) > 0 && api.Decode(body, r, false) != nil {
		return nil, api.StatusMalformedRequest
	}
	if !named {
		return r, ""
	}
	if r.Seq != 0 || r.LastFor != "" || r.NextFor != "" || r.Batch != 0 || r.MaxBytes != 0 || r.StartTime != nil || len(r.MultiLast) > 0 ||
		r.UpToSeq != 0 || r.UpToTime != nil {
		return nil, api.StatusBadRequest
	}
	return &api.MsgGetRequest{NoHeaders: r.NoHeaders, LastFor: string(key)}, ""
}

// next sends the next messages.
func (d *directGet) next() {
	for d.epoch == d.stream.epoch {
		if d.interrupted() {
			d.send([]byte(statusUnreadable), nil)
			return
		}
		if d.awaitReader() {
			return
		}
		found, more := d.get.Next(d.stream.queries, d.found[:0])
		for i := range found {
			if !found[i].View.Hot() {
				d.read(found, more)
				return
			}
		}
		sent := false
		for i := range found {
			var m store.Message
			if found[i].View.Load(&m) == nil {
				d.sendMessage(&found[i], &m)
				sent = true
			}
		}
		if !more {
			d.finish(sent)
			return
		}
		if !d.stream.shard.mayGet() {
			d.later()
			return
		}
	}
}

// awaitReader reports whether a batch has to wait for a slow reader. If so, it continues later, and other gets do not wait for it.
func (d *directGet) awaitReader() bool {
	st := d.stream
	g := &st.shard.gets
	if !d.get.Batch || g.paused.Load() >= getsPausedMax || !port.Backlogged(st.handle.Account.Namespace, string(d.to)) {
		return false
	}
	g.paused.Add(1)
	st.shard.config.Env.After(getsPause, func() {
		g.paused.Add(-1)
		st.Do(d.later)
	})
	return true
}

// interrupted reports whether a page of a batch may have been dropped. The client must not conclude that those messages were removed.
func (d *directGet) interrupted() bool { return d.get.Batch && d.out.Gaps() != d.gaps }

// findSuccessor repeats a single get whose message was removed during the read. A key may have got a new value meanwhile.
func (d *directGet) findSuccessor(removed store.Seq) {
	st := d.stream
	get, status := stream.Direct(st.queries, d.request, st.shard.config.Env.MaxPending)
	if status != "" {
		d.send([]byte(status), nil)
		return
	}
	found, _ := get.Next(st.queries, d.found[:0])
	if len(found) == 0 || found[0].View.Seq() <= removed {
		d.finish(false)
		return
	}
	d.read(found, false)
}

// later defers the next messages until other gets have had their turn.
func (d *directGet) later() {
	g := &d.stream.shard.gets
	g.begun = append(g.begun, func() { d.stream.perform(task{do: d.next}) })
}

// statusUnreadable ends the answer to a direct get after a failed read.
const statusUnreadable = "NATS/1.0 500 Message Unreadable\r\n\r\n"

// read reads messages from disk, sends them, and continues with next.
func (d *directGet) read(found []stream.Found, more bool) {
	views := make([]store.View, len(found))
	for i := range found {
		views[i] = found[i].View
	}
	d.stream.ReadForGet(views, func(msgs []store.Message, err error) {
		if d.get.Batch && store.IsLost(err) {
			err = nil // a batch has the other messages
		}
		if err != nil || d.interrupted() {
			d.send([]byte(statusUnreadable), nil)
			return
		}
		if !d.get.Batch && msgs[0].Seq == 0 && d.epoch == d.stream.epoch && d.stream.stores() {
			d.findSuccessor(views[0].Seq())
			return
		}
		sent := false
		for i := range msgs {
			if msgs[i].Seq != 0 {
				d.sendMessage(&found[i], &msgs[i])
				sent = true
			}
		}
		if more {
			d.later()
			return
		}
		d.finish(sent)
	})
}

func (d *directGet) sendMessage(f *stream.Found, m *store.Message) {
	if d.get.NoHeader {
		d.send(nil, m.Payload)
		return
	}
	scratch := &d.stream.shard.scratch
	origin := d.stream.origin(m)
	header := scratch.Take()
	if d.get.Batch {
		header = api.AppendDirectBatch(header, m.Header, &origin, f.Pending, uint64(d.before))
		d.before = m.Seq
	} else {
		header = api.AppendDirect(header, m.Header, &origin)
	}
	d.send(header, m.Payload)
	scratch.Return(header)
}

// origin describes a stored message for the header of a direct get. Any goroutine may call it.
func (st *Stream) origin(m *store.Message) api.Origin {
	return api.Origin{Stream: st.handle.Name, Subject: m.Subject, Seq: uint64(m.Seq), Time: m.Time}
}

// finish sends the message that ends a batch. A single message that could not be sent was removed
// meanwhile.
func (d *directGet) finish(sent bool) {
	switch {
	case d.get.Unreadable:
		d.send([]byte(statusUnreadable), nil)
	case d.get.Batch:
		scratch := &d.stream.shard.scratch
		header := api.AppendDirectEnd(scratch.Take(), d.get.Pending, uint64(d.get.Last), uint64(d.get.UpTo))
		d.send(header, nil)
		scratch.Return(header)
	case !sent:
		d.send([]byte(api.StatusMessageNotFound), nil)
	}
}

// send adds one message of the answer to the stream's output.
func (d *directGet) send(header, payload []byte) {
	st := d.stream
	m := port.Outgoing{Namespace: st.handle.Account.Namespace, To: d.to, Header: header, Payload: payload}
	m.Paced = d.get != nil && d.get.Batch
	if st.grouped && st.Linearizable() && !d.witnessed {
		d.out.Add(d.loop, &m)
		return
	}
	if d.witnessed && d.get != nil && !d.get.Batch && d.out.Safe() {
		d.out.Overtake(d.loop, &m)
		return
	}
	mark := st.journal.ReadMark()
	if st.grouped {
		mark = st.replica.ReadMark()
	}
	d.out.AddAfter(mark, d.loop, &m)
}

// Linearizable reports whether only the leader answers the direct gets of a stream, after a quorum has confirmed it.
func (st *Stream) Linearizable() bool { return queues.StrongReads(st.handle.Config()) }
