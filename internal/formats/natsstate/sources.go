package natsstate

import (
	"fmt"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/origin"
	"peregrine/jetstream/store/seqset"
)

// Sources finds the positions of a stream's sources in the headers of its messages. Before 2.15, nats-server neither
// stores nor reports them. A nil *Sources ignores all messages.
type Sources struct {
	copies map[string]*Copies // by index name, and by the name of the origin, which old headers have
	last   uint64             // the last added sequence
	unseen uint64             // the highest sequence below last that was not added
}

// Copies are the added messages of one source.
type Copies struct {
	// Newest is the sequence of the newest one in the stream, and Position its sequence in the origin.
	Newest, Position uint64
	// All is filled only on request.
	All *seqset.Set
}

// NewSources returns nil for a stream without sources. With listAll, it fills Copies.All.
func NewSources(config *api.StreamConfig, listAll bool) *Sources {
	if len(config.Sources) == 0 {
		return nil
	}
	s := &Sources{copies: map[string]*Copies{}, last: max(config.FirstSeq, 1) - 1}
	for _, source := range config.Sources {
		c := new(Copies)
		if listAll {
			c.All = new(seqset.Set)
		}
		s.copies[origin.IndexName(source)] = c
		s.copies[source.Name] = c
	}
	return s
}

// Add takes the next message of the stream. header is borrowed.
func (s *Sources) Add(seq uint64, header []byte) {
	if s == nil {
		return
	}
	if seq > s.last+1 {
		s.unseen = seq - 1
	}
	s.last = seq
	p, ok := origin.ParseHeader(string(codec.HeaderGet(header, "Nats-Stream-Source")))
	if c := s.copies[p.Index]; ok && c != nil {
		c.Newest = seq
		c.Position = p.Seq
		if c.All != nil {
			c.All.Add(seq, seq)
		}
	}
}

// Of returns the copies of a source. certain is false if a removed message up to the sequence last may have been a newer copy.
func (s *Sources) Of(source *api.StreamSource, last uint64) (_ Copies, certain bool) {
	c := s.copies[origin.IndexName(source)]
	if c == nil {
		return Copies{}, false
	}
	return *c, s.last >= last && s.unseen <= c.Newest
}

// Unknown describes the consequences of a source without a position.
func Unknown(source *api.StreamSource) string {
	return fmt.Sprintf("the position of the source %q is unknown, because the stream may have removed its newest copies. "+
		"The source may copy messages again, or on nats-server skip a backlog; nats-server 2.15 keeps the position", source.Name)
}
