package httpapi

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// position is the place of a reader in a stream. It is the id of events, and means the same on all servers.
type position struct {
	created  int64  // when the stream was created, in Unix nanoseconds; 0: the reader has no place yet
	sequence uint64 // the reader needs no message up to this one
}

func (p position) String() string {
	return strconv.FormatInt(p.created, 36) + "-" + strconv.FormatUint(p.sequence, 10)
}

func parsePosition(id string) (p position, ok bool) {
	created, sequence, _ := strings.Cut(id, "-")
	var err1, err2 error
	p.created, err1 = strconv.ParseInt(created, 36, 64)
	p.sequence, err2 = strconv.ParseUint(sequence, 10, 63)
	return p, err1 == nil && err2 == nil && p.created > 0
}

// streamState is the part of a stream's info that a feed needs.
type streamState struct {
	Created time.Time `json:"created"`
	Now     time.Time `json:"ts"`
	Config  struct {
		Mirror    *mirrorConfig `json:"mirror"`
		MaxAge    time.Duration `json:"max_age"`
		MarkerTTL time.Duration `json:"subject_delete_marker_ttl"`
		Retention string        `json:"retention"`
		Replicas  int           `json:"num_replicas"`
		Limits    struct {
			Inactive time.Duration `json:"inactive_threshold"`
		} `json:"consumer_limits"`
	} `json:"config"`
	State struct {
		Holes     uint64    `json:"num_deleted"`
		Subjects  uint64    `json:"num_subjects"`
		Deleted   []uint64  `json:"deleted"` // only on request
		First     uint64    `json:"first_seq"`
		FirstTime time.Time `json:"first_ts"`
		Last      uint64    `json:"last_seq"`
	} `json:"state"`
}

// isOther reports whether p belongs to an earlier stream of that name, or to one that has lost its end.
func (s *streamState) isOther(p position) bool {
	return p.created != 0 && (p.created != s.Created.UnixNano() || p.sequence > s.State.Last)
}

// removed returns the last sequence that the stream has removed from its beginning.
func (s *streamState) removed() uint64 { return max(s.State.First, 1) - 1 }

// lastMissing returns a sequence above which the stream has removed nothing.
func (s *streamState) lastMissing() uint64 {
	switch {
	case len(s.State.Deleted) > 0:
		return slices.Max(s.State.Deleted)
	case s.State.Holes > 0:
		return s.State.Last
	}
	return s.removed()
}

// start is the place of a reader without a position.
type start struct {
	policy   string
	sequence uint64 // for startSequence; 0 is the first message
	time     time.Time
}

// The deliver policies of JetStream.
const (
	startNew      = "new"
	startLast     = "last"
	startSequence = "by_start_sequence"
	startTime     = "by_start_time"
	startValues   = "last_per_subject"
)

// delivery is what the reply subject of a delivered message tells.
type delivery struct {
	sequence uint64 // in the stream
	number   uint64 // among the deliveries of the consumer
	pending  uint64
	time     time.Time
}

// parseDelivery reads $JS.ACK.[domain.account.]stream.consumer.count.sequence.number.time.pending[.more].
func parseDelivery(reply []byte) (d delivery, ok bool) {
	rest, ok := strings.CutPrefix(string(reply), "$JS.ACK.")
	tokens := strings.Split(rest, ".")
	switch {
	case ok && len(tokens) == 7:
		tokens = tokens[3:]
	case ok && len(tokens) >= 9:
		tokens = tokens[5:]
	default:
		return d, false
	}
	var numbers [4]uint64
	for i := range numbers {
		var err error
		if numbers[i], err = strconv.ParseUint(tokens[i], 10, 63); err != nil {
			return d, false
		}
	}
	return delivery{sequence: numbers[0], number: numbers[1], time: time.Unix(0, int64(numbers[2])).UTC(), pending: numbers[3]}, true
}
