package delivery

import "peregrine/codec"

// Each server of a leaf cluster asks its hub for the subjects of its mappings and service imports, and so gets each such message.
// It serves its own plain subscribers of the new subject. The hub does not know the queue groups of that subject, and only one server
// may serve them. So the servers also join a queue group at the hub, Neighbour.ChoiceGroup. The member that the hub chooses serves
// the queue groups of its whole cluster.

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
