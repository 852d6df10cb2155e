package jetstream

import (
	"bytes"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// directGet is a direct get in progress. The shard looks up a few messages at a
// time, and other goroutines read them from disk, so a large request delays no
// other one.
type directGet struct {
	asset *streamAsset
	get   *stream.Get
	to    []byte
	loop  int
	found []stream.Found
}

// directPart is the number of messages that are looked up at a time.
const directPart = 64

// direct starts a direct get.
func (a *streamAsset) direct(i *item) {
	subject, reply, header, body := i.parts()
	loop, to := int(i.loop), bytes.Clone(reply)
	if levelTooHigh(header) {
		a.status(loop, to, api.StatusRequiredAPILevel)
		return
	}
	r, status := directRequest(subject, body)
	if status == "" {
		var g *stream.Get
		if g, status = a.core.Direct(r, a.shard.js.options.MaxPending); status == "" {
			(&directGet{asset: a, get: g, to: to, loop: loop}).next()
			return
		}
	}
	a.status(loop, to, status)
}

// directRequest parses the request. The key may be in the subject, everything else is
// in the body. If the request is invalid, it returns the status for the answer.
func directRequest(subject, body []byte) (*api.MsgGetRequest, string) {
	_, rest, _ := bytes.Cut(subject, []byte(directPrefix))
	_, key, named := bytes.Cut(rest, []byte{'.'})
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
	plain := api.MsgGetRequest{NoHeaders: r.NoHeaders}
	if r.Seq != 0 || r.LastFor != "" || r.NextFor != "" || r.Batch != 0 || r.MaxBytes != 0 || r.StartTime != nil || len(r.MultiLast) > 0 || r.UpToSeq != 0 || r.UpToTime != nil {
		return nil, api.StatusBadRequest
	}
	plain.LastFor = string(key)
	return &plain, ""
}

// status answers with a header block and no payload.
func (a *streamAsset) status(loop int, to []byte, header string) {
	o := a.shard.box(loop)
	o.add(Outgoing{Place: a.handle.acc.place, To: to, Header: []byte(header)})
}

// next sends the next messages. It runs on the shard.
func (d *directGet) next() {
	for {
		if d.found == nil {
			d.found = make([]stream.Found, 0, directPart)
		}
		found, more := d.asset.core.Next(d.get, d.found[:0])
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
				d.send(&found[i], &m)
				sent = true
			}
		}
		if !more {
			d.finish(sent)
			return
		}
		if !d.asset.shard.mayGet() {
			d.later()
			return
		}
	}
}

// later leaves the next messages until other gets have had their turn.
func (d *directGet) later() {
	g := &d.asset.shard.gets
	g.begun = append(g.begun, func() { d.asset.perform(errand{do: d.next}) })
}

// read reads messages from disk, sends them, and continues with next.
func (d *directGet) read(found []stream.Found, more bool) {
	views := make([]store.View, len(found))
	for i := range found {
		views[i] = found[i].View
	}
	d.asset.readForGet(views, func(msgs []store.Message) {
		sent := false
		for i := range msgs {
			if msgs[i].Seq != 0 {
				d.send(&found[i], &msgs[i])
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

func (d *directGet) send(f *stream.Found, m *store.Message) {
	o := d.asset.shard.box(d.loop)
	out := Outgoing{Place: d.asset.handle.acc.place, To: d.to, Payload: m.Payload}
	if !d.get.NoHeader {
		origin := api.Origin{Stream: d.asset.handle.name, Subject: m.Subject, Seq: uint64(m.Seq), Time: m.Time}
		from := o.begin()
		if d.get.Batch {
			o.room = api.AppendDirectBatch(o.room, m.Header, &origin, f.Pending, uint64(f.Before))
		} else {
			o.room = api.AppendDirect(o.room, m.Header, &origin)
		}
		out.Header = o.end(from)
	}
	o.add(out)
}

// finish sends the message that ends a batch. A single message that could not be sent was
// removed meanwhile.
func (d *directGet) finish(sent bool) {
	if !d.get.Batch {
		if !sent {
			d.asset.status(d.loop, d.to, api.StatusMessageNotFound)
		}
		return
	}
	o := d.asset.shard.box(d.loop)
	from := o.begin()
	o.room = api.AppendDirectEnd(o.room, d.get.Pending, uint64(d.get.Last), uint64(d.get.UpTo))
	o.add(Outgoing{Place: d.asset.handle.acc.place, To: d.to, Header: o.end(from)})
}
