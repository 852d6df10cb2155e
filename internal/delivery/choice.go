package delivery

import (
	"slices"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/sublist"
)

// Each server of a leaf cluster asks its hub for the subjects of its mappings and service imports, and so gets each such message.
// It serves its own plain subscribers of the new subject. The hub does not know the queue groups of that subject, and only one server
// may serve them. So the servers also join a queue group at the hub, Neighbour.ChoiceGroup. The member that the hub chooses serves
// the queue groups of its whole cluster.

// ChoicePrefix begins the name of each Neighbour.ChoiceGroup.
const ChoicePrefix = "_leaf_"

// choice is the hub's decision about a message.
type choice uint8

const (
	noChoice choice = iota
	chosen
	notChosen
)

// TakesChoice reports whether the hub chooses a server for a subject, or for a pattern. JetStream and the system account have their own
// rules for their subjects.
func TakesChoice[T string | []byte](subject T) bool { return len(subject) > 0 && subject[0] != '$' }

// choiceOf returns the choice in a line that o has sent. o may be nil.
func choiceOf(o *Origin, subject []byte, groups codec.Names) choice {
	switch {
	case o == nil || o.Neighbour == nil || o.Neighbour.ChoiceGroup == "" || !TakesChoice(subject):
		return noChoice
	case groups.Has(o.Neighbour.ChoiceGroup):
		return chosen
	}
	return notChosen
}

// HasChoice reports whether a hub has sent the message to each server of this cluster, and has chosen one for the queue groups.
func (m *Message) HasChoice() bool { return m.choice != noChoice }

// isServiceImport reports whether a plain subscription may have queue groups behind it, which get a message with GroupsOnlyMark.
func (sub *Subscription) isServiceImport() bool {
	_, ok := sub.Via.(*serviceImport)
	return ok
}

// deliverGroupsOnly is deliverAll for a message with GroupsOnlyMark, for which the hub has chosen this server.
func (d *Dispatcher) deliverGroupsOnly(m *Message, r *Receivers) (reached bool) {
	for _, sub := range r.Plain {
		reached = (sub.isServiceImport() && d.offer(m, sub)) || reached
	}
	return d.deliverGroups(m, r.Groups) || reached
}

// deliverNotChosen serves only the members that the chosen server cannot reach: those on leaf nodes that get no stray message.
func (d *Dispatcher) deliverNotChosen(m *Message, groups []sublist.Group[Subscription]) (reached bool) {
	takes := func(member *Subscription) bool {
		_, link := Destination(member)
		return link != nil && link.Kind == account.LeafNodes && m.duplicatesAt(member) && d.offer(m, member)
	}
	for i := range groups {
		reached = slices.ContainsFunc(groups[i].Members, takes) || reached
	}
	return reached
}
