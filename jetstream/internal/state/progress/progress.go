package progress

import (
	"encoding/json"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/state/bookmark"
	"peregrine/sublist"
)

// State is shared by one link and its leader.
type State struct {
	Record
	Changed bool // Record differs from the stored one

	Reached bool     // the origin has confirmed the consumer since the link began
	Durable bool     // the consumer outlives the link; valid with Reached
	Filters []string // of the consumer; valid with Reached

	Failing int64  // time since which the link has a problem; 0: it has none
	Missed  uint64 // sequences that the origin has removed before they were copied
	Gap     Gap    // from the first to the last such sequence that the log does not have yet
	LastGap Gap
	// Uncounted is the part of Missed that the server's counter does not have yet.
	Uncounted uint64
}

// Record is the stored part of State.
type Record struct {
	Consumer string `json:"consumer,omitempty"` // name at the origin
	Start    Start  `json:"start,omitzero"`     // of the configuration to which the position belongs
	// Lapsed is an opt_start_seq that counts no more, because the origin has begun its sequences again.
	Lapsed uint64 `json:"lapsed,omitempty"`
	// Guess is the time before which a release up to 0.3 has left out messages, because the stream came without positions.
	Guess int64  `json:"guess,omitempty"`
	Spans []Span `json:"spans,omitempty"`
	Doubt Doubt  `json:"doubt,omitzero"`
	// Claims become spans when the origin has confirmed them.
	Claims []Claim `json:"claims,omitempty"`

	Overflowed bool `json:"-"` // spans or claims have given way, and the log does not say so yet
}

// Start is the configured beginning of a selection. A sequence counts before a time, which is in Unix nanoseconds.
type Start struct {
	Seq  uint64 `json:"seq,omitempty"`
	Time int64  `json:"time,omitempty"`
}

// Span is a selection up to a sequence.
type Span struct {
	Filters []string `json:"filters,omitempty"` // none: all subjects
	Start   Start    `json:"start,omitzero"`
	Last    uint64   `json:"last"`
	Until   int64    `json:"until,omitempty"` // if not 0, no younger message belongs to the span
}

// Doubt marks spans that were copied through another API prefix. They count only if the new prefix leads to a stream with
// this identity and this message. The identity alone proves nothing, because devices can be clones of one disk.
type Doubt struct {
	Identity string            `json:"identity"`
	Message  bookmark.Bookmark `json:"message"`
}

const (
	metadataKey = "peregrine.source"
	// storedMax bounds the JSON of a Record or Summary. The oldest spans or retired consumers give way.
	storedMax = 96 << 10
)

// StartOf returns the configured start of a source.
func StartOf(s *api.StreamSource) Start {
	if s.OptStartSeq == 0 && s.OptStartTime != nil {
		return Start{Time: nanos.Of(*s.OptStartTime)}
	}
	return Start{Seq: s.OptStartSeq}
}

// StartOf returns the start that counts for a source with this record.
func (r *Record) StartOf(s *api.StreamSource) Start {
	if r.Lapsed != 0 && r.Lapsed == s.OptStartSeq {
		return Start{}
	}
	return StartOf(s)
}

// InheritLapse takes over from the record of a source that s replaces, if s has kept its opt_start_seq.
func (r *Record) InheritLapse(former *Record, s *api.StreamSource) {
	if former.Lapsed == s.OptStartSeq {
		r.Lapsed = former.Lapsed
	}
}

// Lapse records that the origin gives the sequences after kept to new messages. An opt_start_seq among them was meant for the old ones.
func (s *State) Lapse(source *api.StreamSource, kept uint64) {
	if s.StartOf(source).Seq > kept+1 {
		s.Lapsed = source.OptStartSeq
		s.Start = Start{}
		s.Changed = true
	}
}

// FiltersOf returns the configured filters of a source. An empty list means all subjects.
func FiltersOf(s *api.StreamSource) (filters []string) {
	if s.FilterSubject != "" {
		filters = append(filters, s.FilterSubject)
	}
	for _, t := range s.SubjectTransforms {
		filters = append(filters, t.Source)
	}
	return Narrow(filters)
}

// Narrow returns the filters, or none if one of them matches all subjects.
func Narrow(filters []string) []string {
	if slices.Contains(filters, "") || slices.Contains(filters, ">") {
		return nil
	}
	return filters
}

// ConsumerName returns the name that nats-server gives the consumer of a source. distinction is empty for the only source
// with the origin's name.
func ConsumerName(stream, account, domain, distinction string, mirror bool) string {
	id := stream + " " + account
	if domain != "" {
		id += " " + domain
	}
	id = api.Hash(id)
	if mirror && distinction == "" {
		return "JS_MIRROR_" + id
	}
	if distinction != "" {
		id += " " + distinction
	}
	if mirror {
		return "JS_MIRROR_" + api.Hash(id)
	}
	return "JS_SRC_" + api.Hash(id)
}

// Add adds spans, and drops those that another span contains.
func (r *Record) Add(spans ...Span) {
	for _, s := range spans {
		if s.Last == 0 || r.has(s) {
			continue
		}
		r.Spans = append(slices.DeleteFunc(r.Spans, s.contains), s)
	}
	for len(r.Spans) > 0 && len(encode(r)) > storedMax {
		r.Spans = r.Spans[1:]
		r.Overflowed = true
	}
}

func (r *Record) has(s Span) bool {
	return slices.ContainsFunc(r.Spans, func(o Span) bool { return o.contains(s) })
}

func (s Span) contains(o Span) bool {
	return s.Last >= o.Last && s.Start.Seq <= max(o.Start.Seq, 1) && s.beginsBy(o.Start.Time) && s.lastsTo(o.Until) &&
		s.matchesAll(o.Filters)
}

func (s Span) lastsTo(time int64) bool {
	return s.Until == 0 || (time != 0 && time <= s.Until)
}

func (s Span) beginsBy(time int64) bool {
	return s.Start.Time == 0 || (time != 0 && s.Start.Time <= time)
}

func (s Span) matchesAll(filters []string) bool {
	if len(filters) == 0 {
		return len(s.Filters) == 0
	}
	return !slices.ContainsFunc(filters, func(f string) bool { return !matches(f, s.Filters) })
}

func matches[T sublist.Text](subject T, filters []string) bool {
	for _, f := range filters {
		if sublist.SubsetMatch(subject, f) {
			return true
		}
	}
	return len(filters) == 0
}

// Copied reports whether a span has the message.
func (r *Record) Copied(subject []byte, seq uint64, time int64) bool {
	for i := range r.Spans {
		if s := &r.Spans[i]; seq <= s.Last && seq >= s.Start.Seq && s.beginsBy(time) && s.lastsTo(time) && matches(subject, s.Filters) {
			return true
		}
	}
	return false
}

// Resume returns the sequence up to which the spans have all that the filters select from Start on, or 0. The origin need
// not send those messages again.
func (r *Record) Resume(filters []string) (seq uint64) {
	for next, moved := max(r.Start.Seq, 1), r.Doubt == (Doubt{}); moved; {
		moved = false
		for _, s := range r.Spans {
			// Only the origin knows whether another start time lies before or after the end of a span.
			if s.Start.Time == r.Start.Time && s.Start.Seq <= next && s.Last >= next && s.Last < 1<<63 && s.Until == 0 && s.matchesAll(filters) {
				seq = s.Last
				next = s.Last + 1
				moved = true
			}
		}
	}
	return seq
}

// Cut drops all knowledge of sequences after kept, which the origin has lost.
func (s *State) Cut(kept uint64) {
	if len(s.Spans) == 0 && s.Guess == 0 && s.Doubt == (Doubt{}) {
		return
	}
	for i := range s.Spans {
		s.Spans[i].Last = min(s.Spans[i].Last, kept)
	}
	s.Changed = true
	if kept == 0 {
		s.Spans = nil
		s.Guess = 0
		s.Doubt = Doubt{}
	}
}

// Miss records that the origin no longer has the sequences from first to last. Those up to the end of a span do not count.
func (s *State) Miss(first, last uint64) {
	for _, span := range s.Spans {
		first = max(first, span.Last+1)
	}
	if first <= last {
		s.AddGap(Gap{first, last, last - first + 1})
	}
}

// AddGap records a gap that is not empty.
func (s *State) AddGap(g Gap) {
	if s.Gap.Count == 0 {
		s.Gap.First = g.First
	}
	s.LastGap = g
	s.Gap.Last = g.Last
	s.Gap.Count += g.Count
	s.Missed += g.Count
	s.Uncounted += g.Count
}

// Beyond reports whether a position lies after all spans, so that the source has reached it with its present selection.
func (r *Record) Beyond(seq uint64) bool {
	return seq > 0 && !slices.ContainsFunc(r.Spans, func(s Span) bool { return s.Last >= seq })
}

// Metadata returns the stored form of a Record or Summary.
func Metadata(v any) map[string]string { return map[string]string{metadataKey: string(encode(v))} }

// Read is the inverse of Metadata. It returns false for an entry of an earlier release.
func Read(metadata map[string]string, v any) bool {
	return json.Unmarshal([]byte(metadata[metadataKey]), v) == nil
}

func encode(v any) []byte {
	text, _ := json.Marshal(v) // the types have only numbers and texts
	return text
}
