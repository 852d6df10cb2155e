package progress

// Ledger is what a stream stores about its origins beside the positions of its sources.
type Ledger struct {
	Mirror string `json:"mirror,omitempty"` // name of the durable consumer of the mirror
	// Complete means that each copied message of the stream belongs to a stored position. A new source then needs no scan.
	Complete bool      `json:"complete,omitempty"`
	Retired  []Retired `json:"retired,omitempty"`
}

// Retired is a consumer that its origin has to delete.
type Retired struct {
	Place
	Consumer string `json:"consumer"`
	Index    string `json:"index"` // of the source that has used the consumer
	// Aliases are other API prefixes that may lead to the same stream.
	Aliases []string `json:"aliases,omitempty"`
}

// Place says where an origin is.
type Place struct {
	Stream string `json:"stream"`
	API    string `json:"api,omitempty"` // prefix; empty for a stream of the same account and domain
}

// Retire adds consumers, and returns the oldest ones if the ledger has no room for them any more.
func (l *Ledger) Retire(consumers ...Retired) (dropped []Retired) {
	l.Retired = append(l.Retired, consumers...)
	for size := len(encode(l)); size > storedMax && len(l.Retired) > 0; l.Retired = l.Retired[1:] {
		size -= len(encode(&l.Retired[0]))
		dropped = append(dropped, l.Retired[0])
	}
	return dropped
}
