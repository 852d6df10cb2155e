package delivery

import (
	"bytes"
	"sync/atomic"

	"peregrine/codec"
	"peregrine/loop"
)

// Client is a connection with the client protocol. This package knows the part of
// it that handles messages: it publishes, and has subscriptions and permissions.
type Client struct {
	Origin

	// Written by the owning loop, read by others.
	Headers atomic.Bool  // the client understands headers
	NumSubs atomic.Int64 // subscriptions

	// Owned by the loop.
	NoResponders bool                     // the client gets an error if its request has no receiver
	Pedantic     bool                     // the client gets an error for an invalid subject
	Subs         map[string]*Subscription // by sid; only Subscribe and DropSub change the map
	subsPeak     int                      // largest length of Subs before a removal
	subsCopy     *subsCopy                // nil unless Subs is being replaced
	subscribed   int64                    // memory of Subs
	perms        permissions
	ended        bool // a subscription that has taken messages has ended, see AwaitDeliveries
	lookahead    int8 // number of messages that PublishSeries examines; below 0, it skips that many calls
}

// Publish delivers a message that the client is allowed to publish. sh is the buffer that
// contains f, or nil. t is the trace of the message, or nil.
//
// in is the input that begins with the frame of f; nil means that every message needs a
// check or an answer of its own. Publish also delivers the following frames that repeat
// the control line, and returns their length. series reports that the messages behind
// them may be published by PublishSeries.
func (c *Client) Publish(f *codec.Frame, sh *loop.Shared, t *Trace, in []byte) (more int, series bool) {
	d := c.Dispatcher
	r := d.cache.MatchInto(c.Account.Interest, f.Subject, &d.scratch)
	m := &d.msg
	*m = Message{Frame: f, From: &c.Origin, shared: sh, Trace: t, answer: c.perms.answering, noStatus: !c.NoResponders, among: r}
	if d.hub.returning.Load() > 0 && d.sendBack(c.Account, m) {
		return 0, false
	}
	if s := d.hub.sequencing.Load(); s != nil {
		d.sequence(s, c.Account, m)
	}
	if sh == nil && f.Tail == nil && len(f.Payload) >= shareMin && len(r.Plain)+len(r.Groups) > 1 {
		m.share()
	}
	together := in != nil && t == nil && m.shared == nil && len(f.Payload) <= copyMax && !d.Trace
	plain := together && c.repeatable(m, r)
	if len(r.Plain) > partsMin && m.marking == nil { // a marking does not outlive this call
		if repeats, wide := d.wide(m, r, in, plain); wide {
			c.publishInParts(m, r, in, repeats)
			return d.countRepeats(m, repeats), false
		}
	}
	clients := together && onlyClients(r)
	if plain && clients {
		if repeats := d.repeats(m, r, in); repeats > 0 {
			d.publishRun(m, r, in, repeats+1)
			return d.countRepeats(m, repeats), true
		}
	}
	if len(f.Reply) > 0 && len(f.Subject) > 0 && f.Subject[0] == '$' {
		d.watchRequest(c.Account, m)
	}
	reached := d.deliverAll(m, r)
	if m.own {
		m.shared.Release()
	}
	if !reached && len(f.Reply) > 0 && c.NoResponders {
		c.noResponders(f)
	}
	// The whole run is examined only if it can be delivered: otherwise the next message would
	// examine the rest of it again.
	if plain && !clients && m.repeatsOnce(in) && d.allRepeat(m, r) {
		if repeats := d.repeats(m, r, in); repeats > 0 {
			d.publishRun(m, r, in[m.length():], repeats)
			more = d.countRepeats(m, repeats)
		}
	}
	return more, clients
}

// repeatable reports whether the next messages with m's control line can go to r
// without new checks. That is impossible if something has to be decided, logged or
// answered for each message. For instance, a mapping may choose its destination at
// random, and a reply may be allowed only once.
func (c *Client) repeatable(m *Message, r *Receivers) bool {
	return m.Tail != nil && len(m.Reply) == 0 && len(r.Groups) == 0 && m.Frame == &c.Dispatcher.Frame &&
		!c.Account.Mappings.Load().Concerns(m.Subject) &&
		(c.perms.rules == nil || !c.perms.rules.LimitsPublish() || bytes.Equal(m.Subject, c.perms.allowed))
}

// noResponders sends a "no responders" error to the publisher, if the publisher
// itself has subscribed to the reply subject.
func (c *Client) noResponders(f *codec.Frame) {
	d := c.Dispatcher
	r := d.cache.Match(c.Account.Interest, f.Reply)
	for _, sub := range r.Plain {
		if sub.Client != c {
			continue
		}
		// It does not count for auto-unsubscribe, as in the reference.
		c.Send(codec.AppendNoRespondersMsg(nil, f.Reply, []byte(sub.SID), f.Subject))
		return
	}
}
