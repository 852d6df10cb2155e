package leader

import (
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/state/call"
)

// countSteps is the work after which CountSome begins no further count. It takes a few milliseconds.
const countSteps = 1 << 20

// Uncounted returns the names of the consumers that have to count their messages before they can be described, as after a start or an
// election. Each count may visit all subjects of the stream.
func Uncounted(s *Stream) (names []string) {
	for name, c := range s.consumers {
		s.rules.Messages().Spend(1)
		if consumer.NeedsCount(c.rules) {
			names = append(names, name)
		}
	}
	slices.Sort(names) // the simulation needs a fixed order
	return names
}

// UncountedOnPage is Uncounted for the consumers that a CONSUMER.LIST request may describe.
func UncountedOnPage(s *Stream, c *call.Call) (names []string) {
	list := s.listed()
	from, to, _ := api.Page(c.Request.(*api.ConsumersRequest).Offset, len(list), api.ListLimit)
	for _, listed := range list[from:to] {
		if consumer.NeedsCount(listed.rules) {
			names = append(names, listed.handle.Name)
		}
	}
	return names
}

// CountSome makes the first of the named consumers count their messages, and returns the other names.
func CountSome(s *Stream, names []string) (left []string) {
	messages := s.rules.Messages()
	for end := messages.Steps() + countSteps; len(names) > 0 && messages.Steps() < end; names = names[1:] {
		if c := s.consumers[names[0]]; c != nil {
			c.rules.Info(s.set.now)
			messages.Spend(infoElements)
		}
	}
	return names
}
