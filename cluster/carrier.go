package cluster

import (
	"peregrine/account"
	"peregrine/codec"
	"peregrine/delivery"
	"peregrine/loop"
)

// message delivers a message of the other server. It returns the length of further messages that
// it has delivered.
func (l *Link) message(f *codec.LinkFrame, sh *loop.Shared, in []byte) (more int) {
	if !l.ready {
		l.Refuse(AuthenticationFailure, "Authorization Violation")
		return 0
	}
	acc := l.account(f.Account)
	if acc == nil {
		l.Debugf("Unknown account %q for routed message on subject: %q", f.Account, f.Subject)
		return 0
	}
	d := l.Dispatcher
	if d.Trace {
		l.Tracef("<<- [RMSG %s]", f.Arg)
		if shown := d.Traced(f.Payload, max(f.HeaderLen, 0)); len(shown) > 0 {
			l.Tracef("<<- MSG_PAYLOAD: [%q]", shown)
		}
		in = in[:f.Line+f.Size+2]
	}
	if t, ok := l.dialect.(*routeLink); ok && f.HeaderLen > 0 && !t.mayTrace(l, f) {
		return 0
	}
	l.origin = f.Origin
	if l.taker != nil && l.taker(l, acc, f, sh) {
		return 0
	}
	return d.Relay(&l.Origin, acc, &f.Frame, f.Groups, sh, in)
}

// carrier is what a link has for one account. It receives the account's messages for all interest of the other
// server, on any loop, and sends each of them once.
type carrier struct {
	l     *Link
	acc   *delivery.Account
	heard heard             // owned by the loop of the link
	home  []byte            // see delivery.ForwardAway; nil for links within the cluster
	may   *delivery.Answers // requests that the other server may answer; nil: see its rules
	shut  *account.Rules    // denies messages to queue groups of the other server; nil: none
	env   delivery.Envelope
	loops []carrierTurn // by loop, each owned by it
}

// carrierTurn is the state of a carrier on one loop.
type carrierTurn struct {
	env     delivery.Envelope
	origin  delivery.Envelope // for messages of the leaf nodes of the last cluster
	of      string            // that cluster
	waiting []waiting         // messages that are being delivered: the last one within the others
	end     func()            // sends the last one
	alone   bool              // only one plain subscription matched the last message
	skipped bool              // the last message may not go over the link
	nested  bool              // a message has led to another one for this carrier
	_       [64]byte
}

// waiting is a message that matched interest of the other server.
type waiting struct {
	m      *delivery.Message
	plain  int
	groups []string
}

// envelope returns how messages of an account are written and counted.
func (l *Link) envelope(acc *delivery.Account) delivery.Envelope {
	e := l.dialect.Envelope(l, acc.Name)
	e.Account, e.Kind = acc, l.kind.Type
	return e
}

// carrier returns the receiver of an account's messages.
func (l *Link) carrier(acc *delivery.Account) *carrier {
	if c := l.recent; c != nil && c.acc == acc {
		return c
	}
	c := l.carriers[acc]
	if c == nil {
		c = &carrier{l: l, acc: acc, env: l.envelope(acc), loops: make([]carrierTurn, len(l.links.notes()))}
		c.heard.subjects, c.heard.subs = make(map[uint64]struct{}), make(map[string]*delivery.Subscription)
		c.heard.plain = &delivery.Subscription{Via: c, Remote: true, Distance: l.distance()}
		c.heard.ageless = l.distance() != delivery.ViaLeaf || l.links.gateways.Load() == nil
		for i := range c.loops {
			t := &c.loops[i]
			t.env = c.env
			d := l.links.c.Hub.Dispatchers()[i]
			t.end = func() { c.send(d, t) }
		}
		switch t := l.dialect.(type) {
		case *gatewayLink:
			c.home = t.joined.Load().home
		case *leafLink:
			j := t.joined.Load()
			c.may, c.shut = j.answers, j.rules.groups
		}
		l.carriers[acc] = c
	}
	l.recent = c
	return c
}

// Receive implements delivery.Receiver.
func (c *carrier) Receive(d *delivery.Dispatcher, m *delivery.Message, sub *delivery.Subscription) bool {
	t := &c.loops[d.Index]
	n := len(t.waiting)
	begins := n == 0 || t.waiting[n-1].m != m
	if c.l.Conn.Gone() || !c.l.dialect.Passes(c.l, m) || comesFrom(m, sub.SID) || c.shut != nil && sub.Queue != "" && !c.shut.MayReceive(m.Subject, sub.Queue) {
		t.skipped = begins
		return false
	}
	t.skipped = false
	if begins {
		if n++; n <= cap(t.waiting) {
			t.waiting = t.waiting[:n] // with the memory of an earlier message
		} else {
			t.waiting = append(t.waiting, waiting{})
		}
		t.nested = n > 1
		w := &t.waiting[n-1]
		w.m, w.plain, w.groups = m, 0, w.groups[:0]
		d.AtMessageEnd(m, t.end)
	}
	if w := &t.waiting[n-1]; sub.Queue == "" {
		w.plain++
	} else {
		w.groups = append(w.groups, sub.Queue)
	}
	return true
}

// comesFrom reports whether a leaf node of a cluster has sent the message.
func comesFrom(m *delivery.Message, cluster string) bool {
	if cluster == "" || m.From == nil {
		return false
	}
	from, ok := m.From.Owner.(*Link)
	return ok && from.sameCluster(cluster)
}

// send sends the last waiting message.
func (c *carrier) send(d *delivery.Dispatcher, t *carrierTurn) {
	w := &t.waiting[len(t.waiting)-1]
	t.env.Groups = w.groups
	t.alone = w.plain == 1 && len(w.groups) == 0 && !t.nested
	if c.may != nil && len(w.m.Reply) > 0 {
		c.may.Note(w.m.Reply, d.Loop.Now())
		t.alone = false
	}
	switch {
	case w.m.Trace != nil:
		d.ForwardTraced(c.l.Conn, c.acc, w.m, c.home, c.l.Neighbour, &t.env)
	case c.home != nil:
		d.ForwardAway(c.l.Conn, c.acc, w.m, nil, c.home, &t.env)
	default:
		env := &t.env
		if route, ok := c.l.dialect.(*routeLink); ok {
			env = route.envelopeFor(w.m, c.acc.Name, t)
		}
		d.Forward(c.l.Conn, w.m, env)
	}
	w.m = nil
	t.waiting = t.waiting[:len(t.waiting)-1]
}

// Repeats implements delivery.RunReceiver. Receive got a message with this control line just
// before.
func (c *carrier) Repeats(d *delivery.Dispatcher, m *delivery.Message) bool {
	t := &c.loops[d.Index]
	return t.skipped || t.alone && m.CanRepeat(&c.env)
}

// ReceiveRun implements delivery.RunReceiver.
func (c *carrier) ReceiveRun(d *delivery.Dispatcher, r *delivery.Run) {
	if !c.loops[d.Index].skipped {
		d.ForwardRun(c.l.Conn, r, &c.env)
	}
}

// RoundTrip implements delivery.Distanced.
func (c *carrier) RoundTrip() int64 { return c.l.RTT.Load() }
