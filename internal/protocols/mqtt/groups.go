package mqtt

import (
	"slices"
	"strings"

	"peregrine/internal/base/share"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
	"peregrine/internal/protocols/mqtt/message"
	"peregrine/sublist"
)

// groups decides who chooses the member of a shared subscription for a publication. A loop owns it.
//
// The acknowledgement covers only what a broker of this server stores. So that broker chooses among the members that it can
// serve: stored sessions of any server (see broker/shared.go), and local filters with QoS 1 or 2. The messaging core gets the
// turns of the remaining members, and only those.
type groups struct {
	publication *publication
	serves      func(*delivery.Message, *queueGroup, deliverer) bool // serve as a value, made once

	// Memory for one call of serve.
	subject          []byte
	markers, members delivery.Receivers
	marked           map[string]int // number of markers, by server
	remaining        queueGroup     // each member appears as often as it has turns
	contested        []arrival
}

type (
	queueGroup = sublist.Group[delivery.Subscription]
	deliverer  = func(*delivery.Dispatcher, *delivery.Message, *queueGroup) bool
)

// turns counts the connected members of a group.
type turns struct{ broker, core int }

// remoteTurnsMax bounds the entries of one server in groups.remaining.
const remoteTurnsMax = 256

// serve implements delivery.Dispatcher.Groups.
func (g *groups) serve(m *delivery.Message, group *queueGroup, deliver deliverer) bool {
	p := g.publication
	acc, arrivals := p.entryOf(m)
	switch {
	case deliver == nil: // the NATS group with its share name has had the turn
		return routed(arrivals, group.Name)
	case len(arrivals) == 0 || !share.IsSubgroup(group.Name):
		return deliver(p.d, m, group)
	case len(arrivals) == 1 && arrivals[0].job == p.job && !p.choosesMembers():
		return deliver(p.d, m, group)
	}
	all := g.count(group, arrivals)
	if all.core == 0 {
		return true
	}
	if slices.ContainsFunc(arrivals, func(a arrival) bool { return a.runner.restricted.Load() }) { // the broker may find no member
		return deliver(p.d, m, group) && routed(arrivals, group.Name)
	}
	if len(arrivals) > 1 {
		everybody := arrivals
		arrivals, all = g.findContested(acc, group.Name, arrivals, all)
		g.count(group, everybody) // restores g.remaining
	}
	if p.d.Random()%uint64(all.broker+all.core) >= uint64(all.broker) && deliver(p.d, m, &g.remaining) {
		return routed(arrivals, group.Name)
	}
	if all.broker > 0 && len(arrivals) == 1 {
		arrivals[0].job.Reserved = append(arrivals[0].job.Reserved, group.Name)
	}
	return all.broker > 0
}

// routed tells the brokers that the core has served a group. It returns true.
func routed(arrivals []arrival, group string) bool {
	for _, a := range arrivals {
		a.job.Routed = append(a.job.Routed, group)
	}
	return true
}

// findContested returns the arrivals in whose accounts the core has turns, and the turns in those accounts. The group in acc
// includes the members of all its importers. In each other account, the broker serves the group by itself.
func (g *groups) findContested(acc *delivery.Account, name string, arrivals []arrival, all turns) ([]arrival, turns) {
	contested := g.contested[:0]
	result := turns{core: all.core}
	add := func(a arrival, t turns) {
		if t.core > 0 {
			contested = append(contested, a)
			result.broker += max(t.broker, 0)
		}
	}
	for i, a := range arrivals {
		if a.runner.account == acc {
			continue
		}
		a.runner.account.Interest.Match(a.job.Message.Subject, &g.members)
		if group := findGroup(&g.members, name, ""); group != nil {
			t := g.count(group, arrivals[i:i+1])
			add(a, t)
			all.broker -= t.broker
			all.core -= t.core
		}
	}
	if own := arrivals[0]; own.runner.account == acc {
		add(own, all)
	}
	g.contested = contested
	return contested, result
}

// count divides the members of a group between the brokers of arrivals and the core. It leaves the latter in g.remaining.
func (g *groups) count(group *queueGroup, arrivals []arrival) (t turns) {
	clear(g.marked)
	for _, a := range arrivals {
		t.broker += g.countMarkers(a, group.Name)
	}
	clear(g.remaining.Members)
	g.remaining = queueGroup{Name: group.Name, Members: g.remaining.Members[:0]}
	anyPreferred := slices.ContainsFunc(group.Members, preferred)
	for i, sub := range group.Members {
		n := int(group.Weight(i))
		local, link := delivery.Destination(sub)
		if link != nil {
			stored := min(n, g.marked[serverName(link)])
			g.marked[serverName(link)] -= stored
			n -= stored
		}
		switch member := local.(type) {
		case picker:
			if g.reaches(member.runner) {
				continue
			}
		case *filter:
			if member.options.Load().QoS > 0 && g.reaches(member.conn.runner) {
				t.broker++
				continue
			}
		}
		if anyPreferred && !preferred(sub) {
			continue
		}
		t.core += n
		for range min(n, remoteTurnsMax) {
			g.remaining.Members = append(g.remaining.Members, sub)
		}
	}
	return t
}

// reaches reports whether the publication has a job for r.
func (g *groups) reaches(r *runner) bool { return len(r.arriving[g.publication.d.Index]) > 0 }

// preferred reports whether a member is in this cluster, and its server answers. The core tries all others last.
func preferred(sub *delivery.Subscription) bool {
	_, link := delivery.Destination(sub)
	return sub.Distance == delivery.Near && (link == nil || !link.Silent())
}

// countMarkers adds the markers of other servers to g.marked. It returns the number of connected sessions that they stand for.
func (g *groups) countMarkers(a arrival, group string) (connected int) {
	mark := *a.runner.mark.Load()
	if mark == "" {
		return 0
	}
	g.subject = broker.AppendMarker(g.subject[:0], mark, a.job.Message.Subject)
	a.runner.account.Interest.Match(g.subject, &g.markers)
	markers := findGroup(&g.markers, group, broker.MarkerSuffix)
	if markers == nil {
		return 0
	}
	for i, sub := range markers.Members {
		if _, link := delivery.Destination(sub); link != nil {
			g.marked[serverName(link)] += int(markers.Weight(i))
			connected += int(markers.Weight(i)) - 1 // one stands for the broker itself
		}
	}
	return connected
}

// serverName identifies the other end of a link. Two accounts may reach one server over different links.
func serverName(link *delivery.Origin) string {
	if link.Neighbour == nil {
		return ""
	}
	return link.Neighbour.Name
}

func findGroup(r *delivery.Receivers, name, suffix string) *queueGroup {
	for i := range r.Groups {
		if start, ok := strings.CutSuffix(r.Groups[i].Name, suffix); ok && start == name {
			return &r.Groups[i]
		}
	}
	return nil
}

// defers reports whether a member that stands for stored sessions leaves a message to the other members of its group. The
// publisher's server has given those sessions their turns.
func (r *runner) defers(d *delivery.Dispatcher, m *delivery.Message, sub *delivery.Subscription) bool {
	if sub.Queue == "" || r.restricted.Load() {
		return false
	}
	mark := *r.mark.Load()
	return mark != "" && message.KeptIn(&message.Message{Subject: m.Subject, Header: m.Header()}, mark) && d.Defer()
}

// marker is the receiver of a subscription that is only counted.
type marker struct{}

// Receive implements delivery.Receiver.
func (marker) Receive(*delivery.Dispatcher, *delivery.Message, *delivery.Subscription) bool {
	return false
}
