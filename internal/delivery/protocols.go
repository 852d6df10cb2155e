package delivery

import "peregrine/loop"

// A client of another protocol, such as MQTT, encodes its messages itself. Its subscriptions have a Receiver, which
// calls Admits and then QueueEncoded.

// SubscribeVia is Subscribe for a subscription whose messages r receives. It returns nil, and changes nothing, if the
// subject is invalid or the sid is in use.
func (c *Client) SubscribeVia(subject, queue, sid string, r Receiver) *Subscription {
	sub := &Subscription{Via: r, Subject: subject, Queue: queue, SID: sid}
	if c.Subs[sid] != nil || !c.add(sub) {
		return nil
	}
	return sub
}

// Admits reports whether the client's permissions let sub, one of its subscriptions, receive m, and counts m for sub
// if they do. It runs on the loop of d.
func (c *Client) Admits(d *Dispatcher, m *Message, sub *Subscription) bool {
	g := sub.guard.Load()
	if m.TraceOnly() || (g != nil && !d.passes(g, m, sub)) {
		return false
	}
	_, ok := sub.admit()
	if ok && g != nil && g.answers != nil && len(m.Reply) > 0 {
		d.noteReply(g, m, c)
	}
	return ok
}

// QueueEncoded queues and counts one message for a connection: head, and then body. Both are borrowed. sh is the buffer
// that contains body, or nil. QueueEncoded returns false if the connection takes no more output.
func (d *Dispatcher) QueueEncoded(to *loop.Conn, head, body []byte, sh *loop.Shared) bool {
	q := d.Loop.Queue(to, len(head)+len(body))
	switch {
	case q == nil:
		return false
	case len(body) >= tailMin && d.hub.memory.Hard() && (d.fan >= wideMin || d.Loop.Scarce()):
		if sh == nil {
			sh = d.shareBody(body)
			body = sh.Bytes()
		}
		d.Loop.Append(q, head)
		d.Loop.AppendShared(q, sh, body)
	case len(head)+len(body) <= copyMax:
		d.Loop.Commit(q, append(append(d.Loop.Reserve(q, len(head)+len(body)), head...), body...))
	case sh != nil && len(body) > copyMax:
		d.Loop.Append(q, head)
		d.Loop.AppendShared(q, sh, body)
	default:
		d.Loop.Append(q, head)
		d.Loop.Append(q, body)
	}
	q.Msgs++
	q.Payload += int64(len(body))
	d.tally.outMsgs++
	d.tally.outBytes += int64(len(body))
	return true
}

// Buffer returns the buffer that contains the payload of m, or nil if the payload is only borrowed.
func (m *Message) Buffer() *loop.Shared { return m.shared }

// Imported reports whether m has come from another account of this server.
func (m *Message) Imported() bool { return m.hop != nil }
