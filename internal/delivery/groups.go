package delivery

import (
	"peregrine/internal/base/share"
	"peregrine/sublist"
)

// deliverGroups offers the message to one member of each queue group. It reports whether any member took it.
func (d *Dispatcher) deliverGroups(m *Message, groups []sublist.Group[Subscription]) (reached bool) {
	if m.choice == notChosen {
		return d.deliverNotChosen(m, groups)
	}
	subgroups := make([]*sublist.Group[Subscription], 0, 8)
	for i := range groups {
		if share.IsSubgroup(groups[i].Name) {
			subgroups = append(subgroups, &groups[i])
		}
	}
	for i := range groups {
		g := &groups[i]
		if len(subgroups) > 0 && share.IsSubgroup(g.Name) {
			continue
		}
		if k := onlySubgroup(subgroups, g.Name); k >= 0 {
			reached = d.deliverPair(m, g, subgroups[k]) || reached
			subgroups[k] = nil
		} else {
			reached = d.deliverGroup(m, g) || reached
		}
	}
	for _, g := range subgroups {
		reached = (g != nil && d.deliverGroup(m, g)) || reached
	}
	return reached
}

// onlySubgroup returns the index of the subgroup with a share name, or -1 unless there is exactly one. See package share.
func onlySubgroup(subgroups []*sublist.Group[Subscription], name string) int {
	found := -1
	for i, g := range subgroups {
		if g == nil || share.Name(g.Name) != name {
			continue
		}
		if found >= 0 {
			return -1
		}
		found = i
	}
	return found
}

// deliverPair offers the message to one member of a NATS group and its subgroup together.
func (d *Dispatcher) deliverPair(m *Message, plain, subgroup *sublist.Group[Subscription]) bool {
	if n := subscribersOf(plain); d.Random()%(n+subscribersOf(subgroup)) >= n {
		return d.deliverGroup(m, subgroup) || d.deliverGroup(m, plain)
	}
	if !d.deliverGroup(m, plain) {
		return d.deliverGroup(m, subgroup)
	}
	if d.Groups != nil {
		d.Groups(m, subgroup, nil)
	}
	return true
}

// subscribersOf returns the number of subscribers of a group, on all servers, and at least 1.
func subscribersOf(g *sublist.Group[Subscription]) (n uint64) {
	for i := range g.Members {
		n += uint64(g.Weight(i))
	}
	return max(n, 1)
}
