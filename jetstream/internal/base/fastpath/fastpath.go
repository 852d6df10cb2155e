package fastpath

import "peregrine/jetstream/api"

// Paths is a set of fast paths.
type Paths uint8

const (
	// OnLoop lets the publisher's loop store a message in place of the shard, see stream.Stream.Light. A setting forbids it if
	// storing a message may read a file, take long, or use another subject than the published one.
	OnLoop Paths = 1 << iota
	// PlainBatch lets the messages of an atomic batch skip the checks of headers and the table of the batch's subjects, if they
	// have no other headers than those of the batch. A setting forbids it if a message depends on earlier ones of its subject.
	PlainBatch

	none Paths = 0
)

// Has reports whether the set has a path.
func (p Paths) Has(path Paths) bool { return p&path != 0 }

// A field is the declaration of one field of api.StreamConfig.
type field struct {
	name    string
	forbids Paths
	when    func(*api.StreamConfig) bool // reads only this field; nil if the field forbids nothing
}

// fields is in the same order as api.StreamConfig.
var fields = [...]field{
	{"Name", none, nil},
	{"Description", none, nil},
	{"Subjects", none, nil},
	{"Retention", none, nil},
	{"MaxConsumers", none, nil},
	{"MaxMsgs", none, nil}, // store.Messages.Light checks whether a limit makes the message remove others from a file
	{"MaxBytes", none, nil},
	{"MaxAge", none, nil},
	{"MaxMsgsPerSubject", none, nil},
	{"MaxMsgSize", none, nil},
	{"Discard", none, nil},
	{"Storage", none, nil},  // package host lets a loop store into a file-backed stream only while the log is staged
	{"Replicas", none, nil}, // package host asks whether the stream is a group, which it stays with one replica
	{"NoAck", none, nil},
	{"DuplicateWindow", none, nil},
	{"Placement", none, nil},
	{"Mirror", none, nil},
	{"Sources", none, nil},
	{"Compression", none, nil},
	{"FirstSeq", none, nil},
	{"SubjectTransform", OnLoop, func(c *api.StreamConfig) bool {
		return c.SubjectTransform != nil && c.SubjectTransform.Destination != ""
	}},
	{"Republish", none, nil},
	{"AllowDirect", none, nil},
	{"MirrorDirect", none, nil},
	{"DiscardNewPerSubject", PlainBatch, func(c *api.StreamConfig) bool { return c.DiscardNewPerSubject }},
	{"Sealed", none, nil},
	{"DenyDelete", none, nil},
	{"DenyPurge", none, nil},
	{"AllowRollup", none, nil}, // like TTLs, batches and schedules, a rollup needs a header, which each path checks
	{"ConsumerLimits", none, nil},
	{"AllowMsgTTL", none, nil},
	{"SubjectDeleteMarkerTTL", none, nil},
	// A counter reads its last message, and its answer has the new total.
	{"AllowMsgCounter", OnLoop | PlainBatch, func(c *api.StreamConfig) bool { return c.AllowMsgCounter }},
	{"AllowAtomic", none, nil},
	{"AllowMsgSchedules", none, nil},
	{"PersistMode", none, nil},
	{"AllowBatched", none, nil},
	{"Metadata", none, nil},
}

// Forbidden returns the fast paths that a configuration forbids. Callers keep the result until the configuration changes.
func Forbidden(c *api.StreamConfig) (paths Paths) {
	for i := range fields {
		if f := &fields[i]; f.when != nil && f.when(c) {
			paths |= f.forbids
		}
	}
	return paths
}
