package leader

import (
	"maps"
	"slices"
	"strings"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/queues"
)

// A Trail records the facts about one leadership that a backup needs, and that the state of the stream does not show.
type Trail struct {
	// DeadLetters means that a consumer makes dead letters, or has made some.
	DeadLetters bool
	// Copiers has the consumers of mirrors and sources, also former ones.
	Copiers []Copier
	// Returns maps each stream that has redriven dead letters from this one to the moment of its last redrive.
	Returns map[string]Return
	// Erased counts the erased messages.
	Erased uint64
}

// A Return is the moment at which a stream has taken dead letters back. See queues.RemoveRequest.
type Return struct {
	Leadership [2]uint64
	Time       int64
	// Latest is the highest Time of all returns to a stream of this name. A recreated stream starts with lower terms.
	Latest int64
}

// After orders by the history of the stream, and by the clock only within one leadership or if r has no group.
func (r Return) After(other Return) bool {
	if r.Leadership[1] != 0 && r.Leadership != other.Leadership {
		return slices.Compare(r.Leadership[:], other.Leadership[:]) > 0
	}
	return r.Time > other.Time
}

func leadershipOf(c *Consumer) [2]uint64 {
	g := c.asset.Stream().Group()
	peers := c.set.shared.Peers
	if g == nil || g.Raft() == nil || peers == nil {
		return [2]uint64{}
	}
	return [2]uint64{uint64(peers.Generation(c.stream.id)), uint64(g.Raft().Status().Term)}
}

// A Copier is a consumer for a mirror or source. It holds the name of the copying stream, or else the consumer's own name.
type Copier struct{ Account, Stream, Consumer string }

// trail is the part of a stream that collects its Trail.
type trail struct {
	Trail
	heldUntil int64 // steady time before which no dead letter returns to a consumer
}

// trailMax bounds the former copiers and the returns of a stream.
const trailMax = 1024

func copierOf(c *api.ConsumerConfig) (copier Copier, ok bool) {
	if !c.Sourcing && !c.Direct && c.AckPolicy != api.AckFlowControl {
		return copier, false
	}
	for _, kind := range [...]string{"_nats.src.", "_nats.mirror."} {
		if name := c.Metadata[kind+"stream"]; name != "" {
			return Copier{Account: c.Metadata[kind+"acc"], Stream: name}, true
		}
	}
	return Copier{Consumer: c.Name}, c.AckPolicy == api.AckFlowControl
}

func (t *trail) noteConsumer(c *api.ConsumerConfig) {
	t.DeadLetters = t.DeadLetters || c.Metadata[queues.DeadLetters] == "true"
	if copier, ok := copierOf(c); ok && len(t.Copiers) < trailMax && !slices.Contains(t.Copiers, copier) {
		t.Copiers = append(t.Copiers, copier)
	}
}

// noteReturn records that the dead letter on subject was redriven to its consumer at the given moment.
func (t *trail) noteReturn(subject string, at Return) {
	origin, _, _ := strings.Cut(strings.TrimPrefix(subject, queues.Space), ".")
	before, known := t.Returns[origin]
	last := before
	if at.After(before) {
		last = at
	}
	last.Latest = max(before.Latest, at.Time)
	if last == before || (!known && len(t.Returns) >= trailMax) {
		return
	}
	if t.Returns == nil {
		t.Returns = map[string]Return{}
	}
	t.Returns[strings.Clone(origin)] = last
}

// TrailOf returns a copy of a stream's trail. A copier may be in it twice.
func TrailOf(s *Stream) Trail {
	t := s.trail.Trail
	t.Copiers = slices.Clone(t.Copiers)
	t.Returns = maps.Clone(t.Returns)
	for _, c := range s.consumers {
		t.DeadLetters = t.DeadLetters || c.rules.DeadLetters() != nil // it finishes the dead letters of a former setting
	}
	if len(t.Copiers) == trailMax {
		for _, c := range s.byName() {
			if copier, ok := copierOf(c.config); ok {
				t.Copiers = append(t.Copiers, copier)
			}
		}
	}
	return t
}

// HoldRedrives suspends redrives to a stream's consumers for d, so that a backup finds each dead letter in the stream or in its
// target. It replaces an earlier hold.
func HoldRedrives(s *Stream, d time.Duration) { s.trail.heldUntil = s.env.Now() + int64(d) }

// IdentityOf returns the time at which a stream was created, and the id of its assignment.
func IdentityOf(s *Stream) (created time.Time, id uint64) { return s.created, s.id }
