package link

import (
	"strings"
	"sync/atomic"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/internal/seams/peers"
	"peregrine/loop"
)

// message delivers a message of the other server. It returns the length of further messages that
// it has delivered.
func (l *Link) message(f *codec.LinkFrame, sh *loop.Shared, in []byte) (more int) {
	if !l.ready {
		l.Refuse(AuthenticationFailure, "Authorization Violation")
		return 0
	}
	acc := l.LookupAccount(f.Account)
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
	if f.HeaderLen > 0 && !l.dialect.MayTrace(l, f) {
		return 0
	}
	l.origin = f.Origin
	l.withheld = false
	l.grouped = len(f.Groups) > 0
	if l.OnMessage != nil && l.OnMessage(l, acc, f, sh) {
		return 0
	}
	return d.Relay(&l.Origin, acc, &f.Frame, f.Groups, sh, in)
}

// Forwarder sends the messages of one account over a link. It receives the messages for all remote interest, on any
// loop, and sends each message once.
type Forwarder struct {
	l        *Link
	acc      *delivery.Account
	interest remoteInterest // owned by the loop of the link
	rules    Forwarding
	env      delivery.Envelope
	loops    []forwarderTurn // by loop, each owned by it
	guarded  atomic.Bool     // the link has had an interest for which Rules.GuardsLink is true
}

// forwarderTurn is the state of a forwarder on one loop.
type forwarderTurn struct {
	env     delivery.Envelope
	origin  delivery.Envelope // for messages of the leaf nodes of the last cluster
	cluster string            // the cluster of origin
	waiting []waiting         // messages that are being delivered: the last one within the others
	end     func()            // sends the last one
	alone   bool              // only one plain subscription matched the last message
	skipped bool              // the last message may not go over the link
	nested  bool              // a message has led to another message for this forwarder
	_       [64]byte
}

// waiting is a message that matched interest of the other server.
type waiting struct {
	m      *delivery.Message
	plain  int
	groups []string
}

// Envelope returns how messages of an account are written and counted.
func (l *Link) Envelope(acc *delivery.Account) delivery.Envelope {
	e := l.dialect.Envelope(l, acc.Name)
	e.Account = acc
	e.Kind = l.Traits.Type
	e.Reports = l.Neighbour != nil && l.Neighbour.KnowsMarksAndReports
	return e
}

// Forwarder returns the receiver of an account's messages.
func (l *Link) Forwarder(acc *delivery.Account) *Forwarder {
	if fw := l.recent; fw != nil && fw.acc == acc {
		return fw
	}
	fw := l.forwarders[acc]
	if fw == nil {
		fw = &Forwarder{l: l, acc: acc, env: l.Envelope(acc), loops: make([]forwarderTurn, len(l.Registry.rechecks()))}
		fw.interest.subjects = make(map[uint64]struct{})
		fw.interest.subs = make(map[string]*delivery.Subscription)
		fw.interest.plain = &delivery.Subscription{Via: fw, Remote: true, Distance: l.Traits.Distance}
		fw.interest.untimed = l.Traits.Distance != delivery.ViaLeaf || l.Registry.Supercluster() == nil
		for i := range fw.loops {
			t := &fw.loops[i]
			t.env = fw.env
			d := l.Registry.Config.Hub.Dispatchers()[i]
			t.end = func() { fw.send(d, t) }
		}
		fw.rules = l.dialect.Forwarding(l, acc.Name)
		l.forwarders[acc] = fw
	}
	l.recent = fw
	return fw
}

// Receive implements delivery.Receiver.
func (fw *Forwarder) Receive(d *delivery.Dispatcher, m *delivery.Message, sub *delivery.Subscription) bool {
	t := &fw.loops[d.Index]
	n := len(t.waiting)
	begins := n == 0 || t.waiting[n-1].m != m
	returns := fw.l.fromSibling(m)
	plain := sub.Queue == "" || strings.HasPrefix(sub.Queue, delivery.ChoicePrefix) // such a group is a part of plain interest
	if fw.l.Conn.Gone() || (returns && plain) || !fw.l.dialect.Passes(fw.l, m) || avoids(m, sub.SID) {
		t.skipped = begins
		return false
	}
	if (fw.rules.DeniedGroups != nil && !plain && fw.rules.DeniedGroups.DeniesSubscribe(m.Subject, sub.Queue)) ||
		(fw.rules.Restricted != nil && sub.Subject != "" && fw.rules.Restricted.Overhears(sub.Subject, m.Subject, m.Shown())) {
		d.NoteDeniedToLink(sub)
		t.skipped = begins
		return false
	}
	if fw.guarded.Load() && fw.rules.Restricted.DeniesStored(m.Subject, m.Shown()) {
		d.NoteFilteredByLink(sub)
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
		w.m = m
		w.plain = 0
		w.groups = w.groups[:0]
		if (returns || m.GroupsOnly()) && fw.l.Neighbour.KnowsMarksAndReports {
			w.groups = append(w.groups, delivery.GroupsOnlyMark)
		}
		d.AtMessageEnd(m, t.end)
	}
	w := &t.waiting[n-1]
	if peers.IsTag(sub.SID) {
		w.groups = append(w.groups, sub.SID)
	}
	if sub.Queue == "" {
		w.plain++
	} else {
		w.groups = append(w.groups, sub.Queue)
	}
	return true
}

// Of returns the link that publishes as o. It returns nil if o is nil or belongs to a client.
func Of(o *delivery.Origin) *Link {
	if o == nil {
		return nil
	}
	l, _ := o.Owner.(*Link)
	return l
}

// send sends the last waiting message.
func (fw *Forwarder) send(d *delivery.Dispatcher, t *forwarderTurn) {
	w := &t.waiting[len(t.waiting)-1]
	t.env.Groups = w.groups
	t.alone = w.plain == 1 && len(w.groups) == 0 && !t.nested
	if fw.rules.Answers != nil && len(w.m.Reply) > 0 {
		fw.rules.Answers.Note(w.m.Reply, d.Loop.Now())
		t.alone = false
	}
	if m := w.m; len(m.Reply) > 0 && len(m.Subject) > 0 && m.Subject[0] == '$' {
		fw.notePull(d, m)
	}
	to := fw.l.To(d)
	env := &t.env
	if fw.rules.LeafPrefix != nil {
		env = fw.envelopeFor(w.m, t)
	}
	switch {
	case w.m.Trace != nil:
		d.ForwardTraced(to, fw.acc, w.m, fw.rules.ReplyPrefix, fw.l.Neighbour, env)
	case fw.rules.ReplyPrefix != nil:
		d.ForwardAway(to, fw.acc, w.m, nil, fw.rules.ReplyPrefix, env)
	default:
		d.Forward(to, w.m, env)
	}
	w.m = nil
	t.waiting = t.waiting[:len(t.waiting)-1]
}

// Admits implements delivery.BridgeLink.
func (fw *Forwarder) Admits(m *delivery.Message, from *delivery.Account, sub *delivery.Subscription) bool {
	return !fw.l.Conn.Gone() && fw.l.dialect.Passes(fw.l, m) && !fw.l.dialect.ImportsItself(fw.l, from, sub) &&
		!fw.l.importedAtOrigin(m, from, sub)
}

// Repeats implements delivery.RunReceiver. Receive got a message with this control line just
// before.
func (fw *Forwarder) Repeats(d *delivery.Dispatcher, m *delivery.Message) bool {
	if fw.rules.Restricted != nil && account.IsCopy(m.Subject) { // the subscriptions of the link may fare differently
		return false
	}
	t := &fw.loops[d.Index]
	return t.skipped || (t.alone && m.CanRepeat(&fw.env))
}

// ReceiveRun implements delivery.RunReceiver.
func (fw *Forwarder) ReceiveRun(d *delivery.Dispatcher, r *delivery.Run) {
	if !fw.loops[d.Index].skipped {
		d.ForwardRun(fw.l.To(d), r, &fw.env)
	}
}

// RoundTrip implements delivery.Distanced.
func (fw *Forwarder) RoundTrip() int64 { return fw.l.RTT.Load() }
