package delivery

import (
	"bytes"
	"slices"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/seams/peers"
	"peregrine/loop"
	"peregrine/sublist"
)

// Relay delivers a message that another server has sent. o is the link, f has the fields of a
// publish, and groups names the queue groups of which one member here receives the message. sh is
// the buffer that contains f, or nil.
//
// in is the input that begins with the frame of f. Relay also delivers the following frames that
// repeat its control line, and returns their length.
func (d *Dispatcher) Relay(o *Origin, acc *Account, f *codec.Frame, groups codec.Names, sh *loop.Shared, in []byte) (more int) {
	acknowledges := d.count(o, acc, f)
	r := d.cache.MatchInto(acc.Interest, f.Subject, &d.scratch)
	m := &d.msg
	*m = Message{Frame: f, From: o, shared: sh, among: r, groupsOnly: forGroupsOnly(groups)}
	d.named = groups
	if len(m.Reply) > 0 {
		d.arrived(m, acc, r)
	}
	if s := d.hub.sequencing.Load(); s != nil {
		d.readMark(s, m, groups)
		d.sequence(s, acc, m)
	}
	if m.HeaderLen > 0 && !d.traceRelayed(m, acc, f) {
		return 0
	}
	if sh == nil && f.Tail == nil && len(f.Payload) >= shareMin && len(r.Plain)+len(r.Groups) > 1 {
		m.share()
	}
	if m.Trace == nil && m.Tail != nil && sh == nil && len(f.Payload) <= copyMax && len(f.Reply) == 0 && len(groups) == 0 && !acknowledges &&
		onlyClients(r) {
		if repeats := d.repeats(m, r, in); repeats > 0 {
			d.publishRun(m, r, in, repeats+1)
			return d.countRepeats(m, repeats)
		}
	}
	fan := d.fan
	d.once.end()
	d.fan = len(r.Plain)
	d.beginRelayed(m)
	undelivered := d.tracking
	reached := false
	for _, sub := range r.Plain {
		taken := (!m.groupsOnly || sub.isServiceImport()) && d.offer(m, sub)
		undelivered = undelivered && !taken && (sub.hasLeft() || sub.Role != 0)
		reached = reached || taken
	}
	for i := range r.Groups {
		g := &r.Groups[i]
		taken := true
		switch {
		case len(groups) == 0 || !groups.Has(g.Name): // the sender has chosen a member on another server
		case o.Chooses:
			taken = d.deliverGroup(m, g)
		default:
			taken = d.relayGroup(m, g)
		}
		undelivered = undelivered && !taken && membersHaveLeft(g.Members)
		reached = reached || taken
	}
	d.fan = fan
	d.once.end()
	if len(d.ends) > 0 {
		d.endMessage(m)
	}
	if m.own {
		m.shared.Release()
	}
	m.Trace.Send()
	d.endRelayed(acc, m, reached, undelivered)
	return 0
}

// RelayMapped delivers a message that another server has sent, if the mappings of the account change its
// subject. Otherwise it returns false. One member of each queue group receives the message, because the
// other server does not know the groups of the new subject.
func (d *Dispatcher) RelayMapped(o *Origin, acc *Account, f *codec.Frame, groups codec.Names, sh *loop.Shared) bool {
	ms := acc.Mappings.Load()
	if !ms.Concerns(f.Subject) {
		return false
	}
	subject, changed := ms.Map(d.mapRoom[:0], f.Subject, d.hub.options().ClusterName, nil)
	d.mapRoom = subject[:0]
	if !changed {
		return false
	}
	d.count(o, acc, f)
	groupsOnly := forGroupsOnly(groups) && !groups.Has(peers.RequestQueue)
	choice := choiceOf(o, f.Subject, groups)
	if groupsOnly && choice != chosen { // the mapping has plain interest, which has had the message
		return true
	}
	d.mapFrame = *f
	d.mapFrame.Subject = subject
	m := &d.msg
	*m = Message{Frame: &d.mapFrame, From: o, shared: sh, mapped: true, groupsOnly: groupsOnly, choice: choice}
	if m.HeaderLen > 0 && !d.traceRelayed(m, acc, f) {
		return true
	}
	if t := m.Trace; t != nil {
		t.record.Mapping(string(subject))
		defer t.Send()
	}
	if len(subject) == 0 {
		return true
	}
	if d.senders != nil && o.Kind == account.LeafNodes {
		if told, _ := o.WithSender(acc, m.Frame, subject); told != m.Frame {
			m.Frame = told
			m.shared = nil
		}
	}
	r := d.cache.MatchInto(acc.Interest, subject, &d.scratch)
	if len(m.Reply) > 0 {
		d.arrived(m, acc, r)
	}
	if s := d.hub.sequencing.Load(); s != nil {
		d.sequence(s, acc, m)
	}
	d.deliverRelayed(acc, m, r)
	return true
}

// count counts a message that another server has sent in an account. It reports whether the message acknowledges a publish.
func (d *Dispatcher) count(o *Origin, acc *Account, f *codec.Frame) (acknowledges bool) {
	if o.Account != acc {
		if o.Account != nil {
			d.PublishTally(o)
		}
		o.Account = acc
	}
	d.Count(f)
	return peers.LooksAcknowledged(f.Payload) && d.noteAcknowledgement(acc, f)
}

// fairTries is the number of random picks that relayGroup makes to find a local member.
const fairTries = 16

// relayGroup delivers the message to one member of a queue group. It prefers a local member, and then one behind another
// link. Only if there is neither may the message return to the servers of the cluster that it came from.
func (d *Dispatcher) relayGroup(m *Message, g *sublist.Group[Subscription]) (taken bool) {
	d.deferral = deferralAllowed
	taken = d.offerLocally(m, g)
	deferred := d.deferral == deferralUsed
	d.deferral = deferralOff
	if taken || (deferred && d.offerLocally(m, g)) {
		return true
	}
	return d.deliverGroup(m, g) || d.passOn(m, g)
}

// passOn offers the message to a queue group as a stray one.
func (d *Dispatcher) passOn(m *Message, g *sublist.Group[Subscription]) (taken bool) {
	if m.stray {
		return false
	}
	m.stray = true
	taken = d.deliverGroup(m, g)
	m.stray = false
	return taken
}

// offerLocally offers the message to the members of this server, until one takes it.
func (d *Dispatcher) offerLocally(m *Message, g *sublist.Group[Subscription]) bool {
	n := len(g.Members)
	for range fairTries { // going on to the next member would favour the neighbours of others
		if sub := g.Members[d.Random()%uint64(n)]; !sub.Remote {
			if d.offer(m, sub) {
				return true
			}
			break
		}
	}
	first := int(d.Random() % uint64(n))
	for i := range n {
		if sub := g.Members[(first+i)%n]; !sub.Remote && d.offer(m, sub) {
			return true
		}
	}
	return false
}

// Stray reports whether another server has sent the message for a queue group that has no members here any more. It may be
// forwarded to a server that has some.
func (m *Message) Stray() bool { return m.stray }

// GroupsOnlyMark is the first queue group in the line of a message whose plain subscribers have had it already. Nobody can join it.
const GroupsOnlyMark = markPrefix + "groups"

func forGroupsOnly(groups codec.Names) bool {
	return len(groups) > len(GroupsOnlyMark) && string(groups[:len(GroupsOnlyMark)+1]) == GroupsOnlyMark+" "
}

// GroupsOnly reports whether a server has passed the message on as a stray one. The plain subscribers of all servers get the
// original, so only queue groups may get this copy.
func (m *Message) GroupsOnly() bool { return m.stray || m.groupsOnly }

// duplicatesAt reports whether somebody would get m again if it went to a member of a queue group on another server. That can
// happen if their server does not know GroupsOnlyMark. A stream's leader is safe, because it takes only messages with its tag.
func (m *Message) duplicatesAt(member *Subscription) bool {
	_, link := Destination(member)
	if link == nil || (link.Neighbour != nil && link.Neighbour.KnowsMarksAndReports) {
		return false
	}
	if m.choice == chosen && link.Kind == account.Routes { // such a server ignores the hub's choice, and serves its own members
		return true
	}
	return slices.ContainsFunc(m.among.Plain, func(sub *Subscription) bool {
		_, other := Destination(sub)
		return other == link && sub.Role == 0
	})
}

// CrossedLeafLink reports whether m has come over a leaf link with the subject and the account that it has now.
func (m *Message) CrossedLeafLink() bool {
	return m.From != nil && m.From.Kind == account.LeafNodes && !m.mapped && m.hop == nil
}

// restoreShown separates what Forward has joined: the reply subject of an acknowledgement, and
// the subject that clients see.
func (m *Message) restoreShown() {
	if !bytes.HasPrefix(m.Reply, ackReply) {
		return
	}
	at, dots := 0, 0
	for ; at < len(m.Reply) && (m.Reply[at] != '@' || dots < ackDots); at++ {
		if m.Reply[at] == '.' {
			dots++
		}
	}
	if at+1 < len(m.Reply) {
		m.as = m.Reply[at+1:]
		m.Reply = m.Reply[:at]
		m.Tail = nil
	}
}

// ackDots is the least number of dots in the reply subject of an acknowledgement.
const ackDots = 8
