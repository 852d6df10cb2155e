package api

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"time"
)

// Clone returns a copy that shares nothing with c.
func (c *StreamConfig) Clone() *StreamConfig {
	n := *c
	n.Subjects = slices.Clone(c.Subjects)
	n.Metadata = maps.Clone(c.Metadata)
	n.Mirror = c.Mirror.clone()
	n.SubjectTransform = copied(c.SubjectTransform)
	n.Republish = copied(c.Republish)
	if c.Placement != nil {
		n.Placement = copied(c.Placement)
		n.Placement.Tags = slices.Clone(c.Placement.Tags)
	}
	n.Sources = slices.Clone(c.Sources)
	for i, s := range n.Sources {
		n.Sources[i] = s.clone()
	}
	return &n
}

func (s *StreamSource) clone() *StreamSource {
	if s == nil {
		return nil
	}
	n := *s
	n.OptStartTime = copied(s.OptStartTime)
	n.SubjectTransforms = slices.Clone(s.SubjectTransforms)
	n.External = copied(s.External)
	n.Consumer = copied(s.Consumer)
	return &n
}

func copied[T any](p *T) *T {
	if p == nil {
		return nil
	}
	v := *p
	return &v
}

// Clone returns a copy that shares nothing with c.
func (c *ConsumerConfig) Clone() *ConsumerConfig {
	n := *c
	n.OptStartTime = copied(c.OptStartTime)
	n.PauseUntil = copied(c.PauseUntil)
	n.Backoff = slices.Clone(c.Backoff)
	n.FilterSubjects = slices.Clone(c.FilterSubjects)
	n.MaxAckPendingPerSubject = slices.Clone(c.MaxAckPendingPerSubject)
	for i := range n.MaxAckPendingPerSubject {
		l := &n.MaxAckPendingPerSubject[i]
		l.Wildcards = slices.Clone(l.Wildcards)
	}
	n.PriorityGroups = slices.Clone(c.PriorityGroups)
	n.Metadata = maps.Clone(c.Metadata)
	return &n
}

// Equal reports whether both configurations mean the same. It ignores metadata of the server, time
// zones, and the difference between an empty list and none. nats-server does not ignore that
// difference until it has restarted.
func (c *StreamConfig) Equal(other *StreamConfig) bool {
	return bytes.Equal(c.plain(), other.plain())
}

func (c *StreamConfig) plain() []byte {
	n := c.Clone()
	n.Metadata = users(n.Metadata)
	n.Mirror.toUTC()
	for _, s := range n.Sources {
		s.toUTC()
	}
	return encoded(n)
}

func (s *StreamSource) toUTC() {
	if s != nil {
		utc(s.OptStartTime)
	}
}

// Equal reports whether both configurations mean the same, as Equal of StreamConfig does.
func (c *ConsumerConfig) Equal(other *ConsumerConfig) bool {
	return c == other || bytes.Equal(c.plain(), other.plain())
}

func (c *ConsumerConfig) plain() []byte {
	n := c.Clone()
	n.Metadata = users(n.Metadata)
	utc(n.OptStartTime)
	utc(n.PauseUntil)
	return encoded(n)
}

func utc(t *time.Time) {
	if t != nil {
		*t = t.UTC()
	}
}

// encoded returns the JSON text of v, or nil if v has a value that JSON cannot have.
func encoded(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		return nil
	}
	return text
}
