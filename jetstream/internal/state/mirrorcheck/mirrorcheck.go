package mirrorcheck

import (
	"fmt"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/queues"
)

// Header has the result of Origin.String.
const Header = "Peregrine-Origin"

// Origin is the part of a stream's configuration and state that a mirror compares itself with. A limit of 0 or less is none.
type Origin struct {
	MaxMsgs, MaxBytes, MaxMsgsPerSubject, MaxMsgSize int64
	MaxAge                                           time.Duration
	Strong                                           bool // it has strong reads
	DiscardsNew                                      bool
	Expires                                          bool // messages go when their time is over

	Msgs, LastSeq uint64
}

// Describe returns the description of a stream, without its state.
func Describe(c *api.StreamConfig) Origin {
	return Origin{
		MaxMsgs: c.MaxMsgs, MaxBytes: c.MaxBytes, MaxMsgsPerSubject: c.MaxMsgsPerSubject, MaxMsgSize: int64(c.MaxMsgSize), MaxAge: c.MaxAge,
		Strong: queues.StrongReads(c), DiscardsNew: c.Discard == api.DiscardNew, Expires: c.MaxAge > 0 || c.AllowMsgTTL,
	}
}

// String returns the fields in the order of their declaration, with blanks between them. Later releases may append more.
func (o Origin) String() string {
	return fmt.Sprint(o.MaxMsgs, o.MaxBytes, o.MaxMsgsPerSubject, o.MaxMsgSize, int64(o.MaxAge), o.Strong, o.DiscardsNew, o.Expires,
		o.Msgs, o.LastSeq)
}

// Parse is the inverse of String.
func Parse(value string) (o Origin, ok bool) {
	_, err := fmt.Sscan(value, &o.MaxMsgs, &o.MaxBytes, &o.MaxMsgsPerSubject, &o.MaxMsgSize, &o.MaxAge, &o.Strong, &o.DiscardsNew,
		&o.Expires, &o.Msgs, &o.LastSeq)
	return o, err == nil
}

// SelectsAll reports whether a mirror with this configuration copies each message under its own subject, and keeps it whether or
// not it has consumers.
func SelectsAll(c *api.StreamConfig) bool {
	m := c.Mirror
	for _, t := range m.SubjectTransforms {
		if (t.Source != "" && t.Source != ">") || (t.Destination != "" && t.Destination != ">") {
			return false
		}
	}
	return (m.FilterSubject == "" || m.FilterSubject == ">") && m.OptStartSeq <= 1 && m.OptStartTime == nil &&
		c.SubjectTransform == nil && c.Retention == api.RetentionLimits
}

// Allows reports whether a mirror with this configuration has room for all messages of the origin, and may answer for it.
func (o *Origin) Allows(c *api.StreamConfig) bool {
	lower := func(own, other int64) bool { return own > 0 && (other <= 0 || own < other) }
	fills := c.Discard == api.DiscardNew && !o.DiscardsNew && (c.MaxMsgs > 0 || c.MaxBytes > 0) // it stops where the origin goes on
	return !o.Strong && !fills && !lower(c.MaxMsgs, o.MaxMsgs) && !lower(c.MaxBytes, o.MaxBytes) &&
		!lower(c.MaxMsgsPerSubject, o.MaxMsgsPerSubject) && !lower(int64(c.MaxMsgSize), o.MaxMsgSize) && !lower(int64(c.MaxAge), int64(o.MaxAge))
}

// Lacks reports whether a mirror with this state has fewer messages than the origin. known is false if the two cannot be compared
// now: one of them is ahead, or their clocks decide what each still has.
func (o *Origin) Lacks(msgs, lastSeq uint64) (lacks, known bool) {
	known = lastSeq == o.LastSeq && !o.Expires
	return known && msgs < o.Msgs, known
}
