package api

import "time"

// StreamInfo describes a stream: the body of most answers about one.
type StreamInfo struct {
	Config     StreamConfig        `json:"config"`
	Created    time.Time           `json:"created"`
	State      StreamState         `json:"state"`
	Domain     string              `json:"domain,omitempty"`
	Cluster    *ClusterInfo        `json:"cluster,omitempty"`
	Mirror     *StreamSourceInfo   `json:"mirror,omitempty"`
	Sources    []*StreamSourceInfo `json:"sources,omitempty"`
	Alternates []StreamAlternate   `json:"alternates,omitempty"`
	Time       time.Time           `json:"ts"` // of this answer
}

// StreamState is what a stream holds. Times are zero when there was no message.
type StreamState struct {
	Msgs        uint64            `json:"messages"`
	Bytes       uint64            `json:"bytes"`
	FirstSeq    uint64            `json:"first_seq"`
	FirstTime   time.Time         `json:"first_ts"`
	LastSeq     uint64            `json:"last_seq"`
	LastTime    time.Time         `json:"last_ts"`
	NumSubjects int               `json:"num_subjects,omitempty"`
	Subjects    map[string]uint64 `json:"subjects,omitempty"`
	NumDeleted  int               `json:"num_deleted,omitempty"` // between first and last
	Deleted     []uint64          `json:"deleted,omitempty"`
	Lost        *LostData         `json:"lost,omitempty"`
	Consumers   int               `json:"consumer_count"`
}

// LostData counts messages that a stream has lost to damage.
type LostData struct {
	Msgs  []uint64 `json:"msgs"`
	Bytes uint64   `json:"bytes"`
}

// StreamSourceInfo is how far the copying from another stream has come.
type StreamSourceInfo struct {
	Name              string             `json:"name"`
	External          *ExternalStream    `json:"external,omitempty"`
	Lag               uint64             `json:"lag"`
	Seq               uint64             `json:"seq,omitempty"` // newest one copied; not of mirrors
	Active            time.Duration      `json:"active"`        // time since the origin was last heard; -1: never
	Error             *Error             `json:"error,omitempty"`
	FilterSubject     string             `json:"filter_subject,omitempty"`
	SubjectTransforms []SubjectTransform `json:"subject_transforms,omitempty"`
}

// StreamAlternate is a mirror that may be read instead of a stream.
type StreamAlternate struct {
	Name    string `json:"name"`
	Domain  string `json:"domain,omitempty"`
	Cluster string `json:"cluster"`
}

// ClusterInfo is where an asset is. A server on its own fills in Leader, and Name if
// it has one.
type ClusterInfo struct {
	Name           string          `json:"name,omitempty"`
	RaftGroup      string          `json:"raft_group,omitempty"`
	Leader         string          `json:"leader,omitempty"`
	LeaderSince    *time.Time      `json:"leader_since,omitempty"`
	SystemAccount  bool            `json:"system_account,omitempty"`
	TrafficAccount string          `json:"traffic_account,omitempty"`
	Replicas       []*PeerInfo     `json:"replicas,omitempty"`
	Desired        *DesiredCluster `json:"desired,omitempty"`
}

// PeerInfo is one replica beside the leader.
type PeerInfo struct {
	Name    string        `json:"name"`
	Current bool          `json:"current"`
	Offline bool          `json:"offline,omitempty"`
	Active  time.Duration `json:"active"` // since it was last heard of
	Lag     uint64        `json:"lag,omitempty"`
	Peer    string        `json:"peer"`
	Pending bool          `json:"pending,omitempty"` // joins or leaves
}

// DesiredCluster is where an asset is on its way to.
type DesiredCluster struct {
	Created  time.Time      `json:"created"`
	Name     string         `json:"name,omitempty"`
	Replicas []*DesiredPeer `json:"replicas,omitempty"`
	Origin   *DesiredOrigin `json:"origin,omitempty"`
	Status   *DesiredStatus `json:"status,omitempty"`
}

// DesiredPeer is a server that shall hold a replica.
type DesiredPeer struct {
	Name    string `json:"name"`
	Offline bool   `json:"offline,omitempty"`
	Peer    string `json:"peer"`
}

// DesiredOrigin is the configuration that a cancelled change returns to.
type DesiredOrigin struct {
	Replicas  int        `json:"replicas"`
	Placement *Placement `json:"placement,omitempty"`
	Retention *Retention `json:"retention,omitempty"`
}

// DesiredStatus tells what the change waits for.
type DesiredStatus struct {
	Description string `json:"description"`
	Type        string `json:"type"`
	Err         string `json:"err,omitempty"`
}

// ConsumerInfo describes a consumer.
type ConsumerInfo struct {
	Stream         string          `json:"stream_name"`
	Name           string          `json:"name"`
	Created        time.Time       `json:"created"`
	Config         *ConsumerConfig `json:"config,omitempty"`
	Delivered      SequenceInfo    `json:"delivered"`
	AckFloor       SequenceInfo    `json:"ack_floor"`
	NumAckPending  int             `json:"num_ack_pending"`
	NumRedelivered int             `json:"num_redelivered"`
	NumWaiting     int             `json:"num_waiting"`
	NumPending     uint64          `json:"num_pending"`
	NumDeferred    uint64          `json:"num_deferred,omitempty"` // those among NumPending that wait for their key
	StuckKey       *StuckKey       `json:"stuck_key,omitempty"`
	Cluster        *ClusterInfo    `json:"cluster,omitempty"`
	PushBound      bool            `json:"push_bound,omitempty"`
	Paused         bool            `json:"paused,omitempty"`
	PauseRemaining time.Duration   `json:"pause_remaining,omitempty"`
	Time           time.Time       `json:"ts"` // of this answer
	PriorityGroups []PriorityGroup `json:"priority_groups,omitempty"`
}

// StuckKey is the key at its limit whose deferred messages have waited for the longest time.
type StuckKey struct {
	Key       string    `json:"key"`
	StreamSeq uint64    `json:"stream_seq"` // of its oldest pending message
	Since     time.Time `json:"since"`
}

// SequenceInfo is a position of a consumer and when it was last moved.
type SequenceInfo struct {
	Consumer uint64     `json:"consumer_seq"`
	Stream   uint64     `json:"stream_seq"`
	Last     *time.Time `json:"last_active,omitempty"`
}

// PriorityGroup is the state of one priority group.
type PriorityGroup struct {
	Group          string    `json:"group"`
	PinnedClientID string    `json:"pinned_client_id,omitempty"`
	PinnedTime     time.Time `json:"pinned_ts"` // zero without a pin
}

// AccountInfo is what an account uses and may use. With tiers, the limits are there.
type AccountInfo struct {
	Tier
	Domain string          `json:"domain,omitempty"`
	API    APIStats        `json:"api"`
	Tiers  map[string]Tier `json:"tiers,omitempty"` // by name: R1, R3, …
}

// Tier is usage and limits of one tier. Reserved is the sum of MaxBytes.
type Tier struct {
	Memory          uint64        `json:"memory"`
	Storage         uint64        `json:"storage"`
	ReservedMemory  uint64        `json:"reserved_memory"`
	ReservedStorage uint64        `json:"reserved_storage"`
	Streams         int           `json:"streams"`
	Consumers       int           `json:"consumers"`
	Limits          AccountLimits `json:"limits"`
}

// AccountLimits are an account's; -1 is none. Byte limits are 0 where nothing may be
// stored.
type AccountLimits struct {
	MaxMemory             int64 `json:"max_memory"`
	MaxStorage            int64 `json:"max_storage"`
	MaxStreams            int   `json:"max_streams"`
	MaxConsumers          int   `json:"max_consumers"` // of each stream
	MaxAckPending         int   `json:"max_ack_pending"`
	MemoryMaxStreamBytes  int64 `json:"memory_max_stream_bytes"`
	StorageMaxStreamBytes int64 `json:"storage_max_stream_bytes"`
	MaxBytesRequired      bool  `json:"max_bytes_required"`
}

// APIStats counts API requests.
type APIStats struct {
	Level    int    `json:"level"`
	Total    uint64 `json:"total"`
	Errors   uint64 `json:"errors"`
	Inflight uint64 `json:"inflight,omitempty"`
}

// StoredMsg is a message as STREAM.MSG.GET returns it; bytes are base64 in JSON.
type StoredMsg struct {
	Subject  string    `json:"subject"`
	Sequence uint64    `json:"seq"`
	Header   []byte    `json:"hdrs,omitempty"` // the whole block
	Data     []byte    `json:"data,omitempty"`
	Time     time.Time `json:"time"`
}
