package api

import (
	"math"
	"math/bits"
	"strconv"
	"strings"
	"time"
)

// Limits of configurations, in bytes where they are sizes.
const (
	MaxNameLen        = 255
	MaxDescriptionLen = 4 << 10
	MaxMetadataLen    = 128 << 10 // keys and values together
	MaxReplicas       = 5
)

// Defaults of options that a request leaves out.
const (
	DefaultDuplicateWindow   = 2 * time.Minute
	DefaultAckWait           = 30 * time.Second
	DefaultMaxAckPending     = 1000
	DefaultMaxWaiting        = 512
	DefaultInactiveThreshold = 5 * time.Second // of consumers that are not durable
	DefaultPinnedTTL         = 2 * time.Minute
	DefaultMaxConsumers      = 1000 // of a stream, if neither stream nor account sets a limit
	SourceHeartbeat          = time.Second
)

// Rules decides on requests that create and change the assets of one account. A decision depends
// on the request and on these fields alone.
type Rules struct {
	Server  ServerLimits
	Account map[string]AccountLimits // by tier: R1, R3, …; a single one under "" holds for all streams
	Streams Streams
	// HasInterest reports whether somebody listens on a literal subject.
	HasInterest func(subject string) bool
	// NewName returns a random name of a consumer, as Hash makes them.
	NewName func() string
	// Restoring means that the consumers have existed before, and so take no defaults from the stream's consumer_limits.
	Restoring bool
}

// ServerLimits are those of the server. Sizes are bytes.
type ServerLimits struct {
	Clustered bool // replicas are possible

	MaxMemory, MaxStorage           int64
	ReservedMemory, ReservedStorage int64 // by the max_bytes of all accounts' streams

	// Zero and negative numbers set no limit.
	DuplicateWindow time.Duration
	MaxAckPending   int
	MaxRequestBatch int
	MaxConsumers    int // of a stream, if neither stream nor account sets a limit
}

// Streams gives Rules the streams of the account. StreamSet implements it.
type Streams interface {
	// Stream returns the configuration of a stream, or nil.
	Stream(name string) *StreamConfig
	// Consumers returns the consumers of a stream that exists.
	Consumers(stream string) Consumers
	// Identity returns StreamIdentity of the time when a stream that exists was created.
	Identity(stream string) string
	// Offline returns why a stream, or with a name a consumer of it, is offline, or "".
	Offline(stream, consumer string) (reason string)
	// Overlaps reports whether a stream other than except shares a subject with subjects.
	Overlaps(subjects []string, except string) bool
	// Capturing returns the names of the streams that share a subject with pattern. It may leave some out if they are very many.
	Capturing(pattern string) []string
	// Copying returns the sorted names of the streams that have a stream of the account as a source or as their mirror's origin.
	Copying(origin string) []string
	// Reserved returns the number of streams with that many replicas, and the sum of their
	// max_bytes in that storage. It leaves out the stream except. 0 replicas stand for any
	// number: then the bytes count once for each replica.
	Reserved(storage Storage, replicas int, except string) (streams int, bytes int64)
}

// Consumers gives Rules the consumers of a stream. Count and Collides leave out the consumers of
// mirrors and sources. ConsumerSet implements it.
type Consumers interface {
	// Consumer returns the configuration of a consumer, or nil.
	Consumer(name string) *ConsumerConfig
	// Count returns the number of consumers.
	Count() int
	// Collides reports whether a consumer other than except takes a subject that filters match.
	Collides(filters []string, except string) bool
	// Above returns the sorted names of the consumers whose own limits are above l.
	Above(l ConsumerLimits) []string
	// DeliversTo reports whether match is true for the deliver subject of a push consumer.
	DeliversTo(match func(subject string) bool) bool
}

// rule is a condition with the refusal for a request that breaks it: code, with text in its
// placeholder.
type rule struct {
	broken bool
	code   Code
	text   string
}

// judge returns the refusal of the first broken rule, or nil.
func judge(rules ...rule) *Error {
	for _, r := range rules {
		if r.broken {
			if r.text == "" {
				return r.code.Err()
			}
			return r.code.With(r.text)
		}
	}
	return nil
}

func invalid(text string) *Error { return ErrStreamInvalidConfig.With(text) }

// limits returns the account's limits for a number of replicas, and the name of their tier. ok is
// false if no tier has that number.
func (r *Rules) limits(replicas int) (l AccountLimits, tier string, ok bool) {
	if l, ok = r.Account[""]; ok {
		return l, "", true
	}
	tier = "R" + strconv.Itoa(max(replicas, 1))
	l, ok = r.Account[tier]
	return l, tier, ok
}

// reserved returns how many streams other than c a tier has, and the bytes that they reserve.
func (r *Rules) reserved(tier string, c *StreamConfig) (streams int, bytes int64) {
	replicas := 0
	if tier != "" {
		replicas = max(c.Replicas, 1)
	}
	return r.Streams.Reserved(c.Storage, replicas, c.Name)
}

// footprint returns the bytes that a stream takes from the limits of its account. Without tiers,
// each replica counts.
func footprint(tier string, replicas int, bytes int64) int64 {
	if tier != "" {
		replicas = 1
	}
	return times(max(bytes, 0), max(replicas, 1))
}

// checkRoom refuses to reserve add more bytes for c if account or server have no room for them.
// taken bytes of the account are reserved already.
func (r *Rules) checkRoom(l *AccountLimits, tier string, c *StreamConfig, add, taken int64) *Error {
	if c.MaxConsumers > 0 && l.MaxConsumers > 0 && c.MaxConsumers > l.MaxConsumers {
		return ErrMaximumConsumersLimit.Err()
	}
	if add < 0 {
		add = 1 // a stream without a limit needs some room
	}
	limit := l.MaxStorage
	server := r.Server.MaxStorage - r.Server.ReservedStorage
	code := ErrStorageResourcesExceeded
	if c.Storage == StorageMemory {
		limit = l.MaxMemory
		server = r.Server.MaxMemory - r.Server.ReservedMemory
		code = ErrMemoryResourcesExceeded
	}
	if (limit >= 0 && footprint(tier, c.Replicas, add) > limit-taken) || add > server {
		return code.Err()
	}
	return nil
}

// times and plus return the largest number instead of an overflow. Their arguments are not
// negative.
func times(a int64, n int) int64 {
	if high, low := bits.Mul64(uint64(a), uint64(n)); high == 0 && low <= math.MaxInt64 {
		return int64(low)
	}
	return math.MaxInt64
}

func plus(a, b int64) int64 {
	if a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}

// StreamIdentity returns a hash that differs between a stream and an earlier one of its name.
func StreamIdentity(created time.Time) string { return Hash(created.UTC().Format(time.RFC3339Nano)) }

// ValidName reports whether a stream or consumer may have that name. It ignores the length.
func ValidName(name string) bool {
	return name != "" && !strings.ContainsAny(name, " \t\r\n\f.*>\\/")
}

func metadataLen(m map[string]string) (n int) {
	for k, v := range m {
		n += len(k) + len(v)
	}
	return n
}

// IsReserved reports whether subject belongs to the server. Consumers may not deliver to such a
// subject, and streams may not republish to it.
func IsReserved(subject string) bool {
	for _, prefix := range []string{"_R_.", "_GR_.", "$GR."} {
		if strings.HasPrefix(subject, prefix) {
			return true
		}
	}
	rest, found := strings.CutPrefix(subject, "$JS.")
	if !found {
		return false
	}
	second, rest, _ := strings.Cut(rest, ".")
	switch second {
	case "API", "ACK", "FC", "SNAPSHOT", "EVENT":
		return true
	}
	third, _, _ := strings.Cut(rest, ".")
	return third == "API" // of a domain
}
