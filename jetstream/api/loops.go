package api

import (
	"cmp"
	"slices"
	"strings"

	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// Streams can pass a message around without end by republishing and copying it. Whether they do depends on all filters and transforms on
// the way, so this file follows sample messages. Loops that it cannot see, such as those through other accounts, end when the message
// returns (package stream).

const loopOfStreams = "detected cycle: a message would return to this stream again and again by republish or sources"

// These bound the work of one search. A loop beyond them is not found.
const loopStreamsMax, loopStepsMax = 64, 1 << 14

// loopRoundsMax bounds the visits of a message to the changed stream. It finds a loop in which the subject changes with each round.
const loopRoundsMax = 6

// loopSearch follows messages among the streams of an account, of which changed is new or has a new configuration.
type loopSearch struct {
	streams Streams
	changed *StreamConfig
	steps   int
	path    []storedAt
	rounds  int               // the messages of path that are in the changed stream
	ends    map[storedAt]bool // these lead to no loop
}

// storedAt is a sample message in a stream.
type storedAt struct{ stream, subject string }

// formsLoop reports whether a message would return to a stream with configuration c without end.
func formsLoop(streams Streams, c *StreamConfig) bool {
	if len(c.Subjects)+len(c.localOrigins()) == 0 || (c.Republish == nil && len(streams.Copying(c.Name)) == 0) {
		return false
	}
	s := loopSearch{streams: streams, changed: c, ends: map[storedAt]bool{}}
	return slices.ContainsFunc(s.samples(), s.loops)
}

func (s *loopSearch) stream(name string) *StreamConfig {
	if name == s.changed.Name {
		return s.changed
	}
	return s.streams.Stream(name)
}

// receivers returns the streams that may get messages from c. pattern has the subjects on which c republishes them, or is empty.
func (s *loopSearch) receivers(c *StreamConfig, pattern string) (list []*StreamConfig) {
	names := s.streams.Copying(c.Name)
	if pattern != "" {
		names = append(names, s.streams.Capturing(pattern)...)
	}
	s.steps += len(names)
	for _, name := range names {
		if name != s.changed.Name {
			list = append(list, s.stream(name))
		}
	}
	return append(list, s.changed)
}

// samples returns a message for each subject and filter of the streams that messages of the changed one may reach.
func (s *loopSearch) samples() (list []storedAt) {
	add := func(stream, pattern string) {
		list = append(list, storedAt{stream, sampleOf(pattern)})
	}
	reached := []*StreamConfig{s.changed}
	for i := 0; i < len(reached); i++ {
		c := reached[i]
		for _, subject := range c.Subjects {
			add(c.Name, apply(c.SubjectTransform, sampleOf(subject)))
		}
		for _, origin := range c.localOrigins() {
			for _, t := range origin.transforms() {
				add(origin.Name, t.Source)
			}
		}
		destination := ""
		if p := c.Republish; p != nil && p.Destination != "" {
			add(c.Name, p.Source)
			destination = anyDestination(p.Destination)
		}
		for _, next := range s.receivers(c, destination) {
			if len(reached) < loopStreamsMax && !slices.Contains(reached, next) {
				reached = append(reached, next)
			}
		}
	}
	s.steps = 0
	return list
}

// loops reports whether a message leads to a loop through the changed stream.
func (s *loopSearch) loops(m storedAt) bool {
	if at := slices.Index(s.path, m); at >= 0 {
		return slices.ContainsFunc(s.path[at:], func(on storedAt) bool { return on.stream == s.changed.Name })
	}
	s.steps++
	c := s.stream(m.stream)
	if c == nil || s.ends[m] || s.steps > loopStepsMax || len(s.path) == loopStreamsMax || len(m.subject) > sampleBytesMax {
		return false
	}
	before := s.rounds
	if c == s.changed {
		s.rounds++
	}
	s.path = append(s.path, m)
	found := s.rounds > loopRoundsMax || slices.ContainsFunc(s.copies(c, m.subject), s.loops)
	s.rounds = before
	s.path = s.path[:len(s.path)-1]
	s.ends[m] = true
	return found
}

// sampleBytesMax ends the search for a subject that grows with each transform.
const sampleBytesMax = 1 << 10

// copies returns the messages that other streams store because c has stored one on subject.
func (s *loopSearch) copies(c *StreamConfig, subject string) (list []storedAt) {
	republished := ""
	if p := c.Republish; p != nil && p.Destination != "" && sublist.SubsetMatch(subject, cmp.Or(p.Source, ">")) {
		republished = apply(&SubjectTransform{Source: p.Source, Destination: p.Destination}, subject)
	}
	for _, next := range s.receivers(c, republished) {
		if republished != "" && next.captures(republished) {
			list = append(list, storedAt{next.Name, apply(next.SubjectTransform, republished)})
		}
		for _, origin := range next.localOrigins() {
			s.steps++
			if origin.Name != c.Name || origin.Consumer != nil { // a named consumer has filters of its own
				continue
			}
			all := origin.transforms()
			if at := slices.IndexFunc(all, func(t SubjectTransform) bool { return sublist.SubsetMatch(subject, cmp.Or(t.Source, ">")) }); at >= 0 {
				list = append(list, storedAt{next.Name, apply(next.SubjectTransform, apply(&all[at], subject))})
			}
		}
	}
	return list
}

// captures reports whether a stream stores messages that are published on a subject.
func (c *StreamConfig) captures(subject string) bool {
	return slices.ContainsFunc(c.Subjects, func(s string) bool { return sublist.SubsetMatch(subject, s) })
}

// localOrigins returns the sources, or the mirror's origin, that are in the stream's own account and domain.
func (c *StreamConfig) localOrigins() (list []*StreamSource) {
	for _, origin := range append(slices.Clip(c.Sources), c.Mirror) {
		if origin != nil && origin.External == nil {
			list = append(list, origin)
		}
	}
	return list
}

// transforms returns the filters of a source with their transforms.
func (s *StreamSource) transforms() []SubjectTransform {
	if len(s.SubjectTransforms) > 0 {
		return s.SubjectTransforms
	}
	return []SubjectTransform{{Source: s.FilterSubject}}
}

// apply returns the subject that t makes of a literal one. t may be nil.
func apply(t *SubjectTransform, subject string) string {
	if t == nil || t.Destination == "" {
		return subject
	}
	compiled, err := transform.New(cmp.Or(t.Source, ">"), t.Destination)
	if err != nil || !compiled.Matches([]byte(subject)) {
		return subject
	}
	return string(compiled.Apply(nil, []byte(subject), func(uint32) uint32 { return 0 }))
}

// sampleOf returns a subject that a pattern matches. The empty pattern matches all.
func sampleOf(pattern string) string {
	tokens := strings.Split(pattern, ".")
	for i, token := range tokens {
		if token == "" || token == "*" || token == ">" {
			tokens[i] = "x"
		}
	}
	return strings.Join(tokens, ".")
}

// anyDestination returns a pattern for all subjects that a transform with this destination can make.
func anyDestination(destination string) string {
	tokens := strings.Split(destination, ".")
	if at := slices.IndexFunc(tokens, func(token string) bool {
		return strings.Contains(token, "{{") || (len(token) > 1 && token[0] == '$' && token[1] >= '0' && token[1] <= '9')
	}); at >= 0 {
		tokens = append(tokens[:at], ">")
	}
	return strings.Join(tokens, ".")
}
