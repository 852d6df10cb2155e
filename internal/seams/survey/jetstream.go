package survey

import (
	"strings"
	"time"
)

// JetStream is a survey of all streams and consumers. Sizes are in bytes.
type JetStream struct {
	Domain string
	// Cluster and MetaLeader are those of the meta group. They are empty without one.
	Cluster, MetaLeader string
	Replication         *Replication // nil without a meta group

	Memory, MemoryReserved, MemoryMax    int64
	Storage, StorageReserved, StorageMax int64
	APILevel                             int
	APIRequests, APIErrors               uint64

	// State is the memory of subjects, ids, timers and consumers in bytes. StateFull says that some of them must not grow.
	State, StateMax int64
	StateFull       bool

	// LostMessages and Rescues count the data that the server has given up since its start.
	LostMessages, Rescues uint64
	// These count since the start, for all consumers and sources that the server has led. See port.Losses.
	StoredDeadLetters, LostDeadLetters, DiscardedDeadLetters, MissedCopies uint64

	DroppedMessages uint64 // by streams, without an error for the publisher
	// DamagedFiles counts the reports of damage on disk, and ReadErrors the reads of blocks that have failed with an I/O error.
	DamagedFiles, ReadErrors uint64

	Disk     *Disk   // nil if the file system does not tell
	Backup   *Backup // nil without one
	Log      Log
	Accounts []JetStreamAccount // ordered by ID
	Streams  []Stream
}

// Backup describes the continuous backup of the streams that a server leads.
type Backup struct {
	Every time.Duration `json:"every"`
	// Age is the time since the last moment up to which the backup has all changes.
	Age      time.Duration `json:"age"`
	Error    string        `json:"error,omitempty"` // why the last attempt to upload, prune or verify has failed
	Failures uint64        `json:"failures"`
	Requests uint64        `json:"requests"`
	Sent     uint64        `json:"sent"` // bytes
	// Damage counts the findings of damage. DamagedStreams is the number of streams that still wait for their full backup.
	Damage         uint64 `json:"damage"`
	DamagedStreams int64  `json:"damaged_streams"`
}

// Behind reports whether the backup has missed more than one interval.
func (b *Backup) Behind() bool { return b.Age > 2*b.Every+5*time.Second }

// Disk describes the file system of the data directory.
type Disk struct {
	Size     int64 `json:"size"`
	Free     int64 `json:"free"`
	Reserved int64 `json:"reserved"` // for root; neither used nor free
	Full     bool  `json:"full"`     // JetStream refuses new messages
}

// Used returns the used share of the space that this server could use, like df.
func (d *Disk) Used() float64 { return Share(d.Size-d.Reserved-d.Free, d.Size-d.Reserved) }

// Share returns used as a part of limit, or -1 if there is no limit.
func Share(used, limit int64) float64 {
	if limit <= 0 {
		return -1
	}
	return float64(used) / float64(limit)
}

// Log describes the commit log.
type Log struct {
	Size    int64  `json:"size"`    // of the segments with needed records
	Written uint64 `json:"written"` // bytes since the start
	// Syncs has the times to write and sync a batch. Commits has the times from the first record
	// of a batch to its commit, so it includes the wait for the batch before.
	Syncs   Histogram `json:"syncs"`
	Commits Histogram `json:"commits"`
	// DiskWait is the age of the write or sync in progress, or 0.
	DiskWait time.Duration `json:"-"`
}

// JetStreamAccount has the usage and the limits of an account. A limit of -1 is none.
type JetStreamAccount struct {
	ID, Name            string
	Memory, MemoryMax   int64
	Storage, StorageMax int64
}

// Stream is one stream with its consumers.
type Stream struct {
	Account, AccountName string
	Name                 string
	Subjects             []string // shared with the configuration
	InMemory             bool
	// Leader is the server that leads the stream and its consumers. Group is their raft group, or
	// empty for a stream without replicas.
	Leader, Group  string
	Follows        bool // this server does not lead, so the survey has neither consumers nor origins
	Term           uint64
	Replicas       []Replica // the followers; only the leader has them
	WantedReplicas int       // num_replicas in a cluster; otherwise 0
	Shard          int

	Msgs, Bytes       uint64
	FirstSeq, LastSeq uint64
	NumSubjects       int
	MaxMsgs, MaxBytes int64  // -1: no limit
	DiscardsNew       bool   // at a limit; only the leader tells
	Refusal           string // why the stream has refused its last message for lack of room; empty: it has not

	Origins   []Origin
	Consumers []Consumer // without those that serve mirrors and sources

	MsgRate, Growth float32 // derived: new messages and the change of Bytes, per second
}

// Used returns the used share of the nearer limit, or -1 without a limit.
func (s *Stream) Used() float64 {
	return max(Share(int64(s.Bytes), s.MaxBytes), Share(int64(s.Msgs), s.MaxMsgs))
}

// Origin is the stream that a mirror copies, or one source.
type Origin struct {
	Mirror       bool
	Name         string
	API, Deliver string // prefixes of an external stream
	Lag          uint64
	Silent       time.Duration // since the origin was last heard; -1: never

	Filter    string // the filters, separated by spaces
	Connected bool
	Age       time.Duration // of the newest copied message, by the clock of the origin; -1: unknown
	Error     string        // why nothing is copied; empty: no error
	ErrorCode int
	// Missed counts the sequences that the origin has removed before they were copied, since this server leads the stream.
	Missed            uint64
	GapFirst, GapLast uint64 // the newest range of them
}

// Place returns the domain of the origin, or else its API prefix.
func (o *Origin) Place() string {
	if rest, ok := strings.CutPrefix(o.API, "$JS."); ok && strings.HasSuffix(rest, ".API") {
		return strings.TrimSuffix(rest, ".API")
	}
	return o.API
}

// Consumer is one consumer.
type Consumer struct {
	Name, Description                string
	Delivered, AckFloor              Position
	LastDelivery, LastAck            int64  // Unix nanoseconds; 0: never
	Pending                          uint64 // messages that wait for their first delivery
	AckPending, Redelivered, Waiting int32
	Push, Paused                     bool
	Queue                            *Queue // nil for a consumer without order by key and dead letters

	OldestUnacked time.Duration // since the first delivery of the oldest pending message; 0 without one
	Stuck         time.Duration // the time for which the consumer has had work and has finished none

	// GivenUp counts the messages that have reached max_deliver, and GaveUpAt is the Unix nanoseconds of the last one. A new leader
	// knows only those that a work queue or an interest stream still holds, and no time.
	GivenUp  uint64
	GaveUpAt int64

	DeliveryRate, LagGrowth float32 // derived, per second
}

// stalledAfter is the time without progress from which a consumer counts as stalled.
const stalledAfter = 5 * time.Second

// Stalled reports whether the consumer has been stuck for long enough to matter.
func (c *Consumer) Stalled() bool { return c.Stuck >= stalledAfter }

// givingUpShown is the time for which acknowledgements of other messages do not hide that a consumer has given one up.
const givingUpShown = 15 * time.Minute

// GaveUpLately reports whether a message has reached max_deliver shortly before now.
func (c *Consumer) GaveUpLately(now time.Time) bool {
	return c.GaveUpAt != 0 && now.Sub(time.Unix(0, c.GaveUpAt)) < givingUpShown
}

// Pending has the oldest pending messages of a consumer.
type Pending struct {
	Messages []PendingMessage
	Total    int // with the newer ones
}

// PendingMessage is a delivered message without an acknowledgement.
type PendingMessage struct {
	Seq      uint64
	Attempts int
	Age      time.Duration // since the first delivery
	Conn     uint64        // the connection or link of the newest delivery; 0: unknown
	Due      bool          // the message waits for its next delivery
}

// Queue has the figures of a consumer with order by key or dead letters.
type Queue struct {
	Ordered, DeadLetters bool
	Deferred             uint64
	StuckKey             string // the key at its limit that has waited for the longest time; empty: there is none
	StuckSince           int64  // Unix nanoseconds
	StuckSeq             uint64 // the oldest pending message of that key
	StuckOnDeadLetter    bool   // that message waits to become a dead letter

	DeadLettersWaiting                 int
	DeadLettersStored, DeadLettersLost uint64
	Refusal                            string // why dead letters wait; empty: the target takes them
}

// KeyWait returns the time for which StuckKey has kept messages deferred, or 0.
func (q *Queue) KeyWait(now time.Time) time.Duration {
	if q == nil || q.StuckSince == 0 {
		return 0
	}
	return max(now.Sub(time.Unix(0, q.StuckSince)), 0)
}

// Position is the place of a consumer.
type Position struct{ Consumer, Stream uint64 }

// Lag returns the number of messages that the consumer has not finished.
func (c *Consumer) Lag() uint64 { return c.Pending + uint64(c.AckPending) }

// NumConsumers returns the number of consumers of all streams.
func (j *JetStream) NumConsumers() (n int) {
	for i := range j.Streams {
		n += len(j.Streams[i].Consumers)
	}
	return n
}

// Stored returns the messages and bytes of all streams.
func (j *JetStream) Stored() (msgs, bytes uint64) {
	for i := range j.Streams {
		msgs, bytes = msgs+j.Streams[i].Msgs, bytes+j.Streams[i].Bytes
	}
	return msgs, bytes
}
