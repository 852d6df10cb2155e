package delivery

import (
	"peregrine/internal/base/share"
	"peregrine/internal/seams/peers"
	"peregrine/sublist"
)

// seriesMembersMax bounds the queue groups that take a series. In a larger group, a member would seldom get two of its messages.
const seriesMembersMax = 64

// groupsTakeSeries reports whether all groups are ordinary ones whose members are clients of this server.
func groupsTakeSeries(groups []sublist.Group[Subscription]) bool {
	for i := range groups {
		g := &groups[i]
		if len(g.Members) == 0 || len(g.Members) > seriesMembersMax ||
			g.Name == peers.GetQueue || g.Name == peers.RequestQueue || share.IsSubgroup(g.Name) {
			return false
		}
		for _, sub := range g.Members {
			if sub.Client == nil {
				return false
			}
		}
	}
	return true
}

// deliverToGroup gives each of the adjacent messages to one member of a queue group, and returns those that were taken.
//
// It picks a random member for each message, but uses only how often each member was picked. A member then gets that many adjacent
// messages. So the shares are those of single deliveries, and a connection with several members gets its messages in order.
func (d *Dispatcher) deliverToGroup(seen []seriesItem, g *sublist.Group[Subscription]) (taken itemSet) {
	picks := &d.series.picks
	var members [seriesMax]uint8 // in the order of their first picks
	distinct := 0
	for range seen {
		member := g.Pick(d.Random())
		members[distinct] = uint8(member)
		if picks[member] == 0 {
			distinct++
		}
		picks[member]++
	}
	at := 0
	for _, member := range members[:distinct] {
		part := seen[at:][:picks[member]]
		picks[member] = 0
		took := d.deliverSeries(part, payloadBytes(part), g.Members[member], 1)
		for i := 0; took != firstItems(len(part)) && i < len(part); i++ {
			if took&(1<<i) == 0 && d.deliverGroup(d.series.message(&part[i]), g) {
				took |= 1 << i
			}
		}
		taken |= took << at
		at += len(part)
	}
	return taken
}
