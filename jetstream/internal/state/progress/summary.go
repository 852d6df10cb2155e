package progress

import "peregrine/jetstream/internal/state/bookmark"

// Summary is what a stream stores about its origins beside the positions of its sources.
type Summary struct {
	Mirror string `json:"mirror,omitempty"` // name of the durable consumer of the mirror
	// Complete means that each copied message of the stream belongs to a stored position. A new source then needs no scan.
	Complete bool      `json:"complete,omitempty"`
	Retired  []Retired `json:"retired,omitempty"`
}

// Retired is a consumer that its origin has to delete.
type Retired struct {
	Location
	Consumer string `json:"consumer"`
	Index    string `json:"index"` // of the source that has used the consumer
	// Copied says that the source has copied all deliveries up to a sequence, and that none of them is younger than a time.
	Copied bookmark.Bookmark `json:"copied,omitzero"`
	// Aliases are other API prefixes that may lead to the same stream.
	Aliases []string `json:"aliases,omitempty"`
}

// Location says where an origin is.
type Location struct {
	Stream string `json:"stream"`
	API    string `json:"api,omitempty"` // prefix; empty for a stream of the same account and domain
}

// Retire adds consumers, and returns the oldest ones if the summary has no room for them any more.
func (s *Summary) Retire(consumers ...Retired) (dropped []Retired) {
	s.Retired = append(s.Retired, consumers...)
	for size := len(encode(s)); size > storedMax && len(s.Retired) > 0; s.Retired = s.Retired[1:] {
		size -= len(encode(&s.Retired[0]))
		dropped = append(dropped, s.Retired[0])
	}
	return dropped
}
