package api

import "time"

// StreamConfig is the configuration of a stream. Durations are nanoseconds in JSON;
// a limit of -1 is none.
type StreamConfig struct {
	Name                 string            `json:"name"`
	Description          string            `json:"description,omitempty"`
	Subjects             []string          `json:"subjects,omitempty"`
	Retention            Retention         `json:"retention"`
	MaxConsumers         int               `json:"max_consumers"`
	MaxMsgs              int64             `json:"max_msgs"`
	MaxBytes             int64             `json:"max_bytes"`
	MaxAge               time.Duration     `json:"max_age"`
	MaxMsgsPerSubject    int64             `json:"max_msgs_per_subject"`
	MaxMsgSize           int32             `json:"max_msg_size,omitempty"` // header and payload
	Discard              Discard           `json:"discard"`
	Storage              Storage           `json:"storage"`
	Replicas             int               `json:"num_replicas"`
	NoAck                bool              `json:"no_ack,omitempty"`
	DuplicateWindow      time.Duration     `json:"duplicate_window,omitempty"`
	Placement            *Placement        `json:"placement,omitempty"`
	Mirror               *StreamSource     `json:"mirror,omitempty"`
	Sources              []*StreamSource   `json:"sources,omitempty"`
	Compression          Compression       `json:"compression"`
	FirstSeq             uint64            `json:"first_seq,omitempty"`
	SubjectTransform     *SubjectTransform `json:"subject_transform,omitempty"`
	Republish            *Republish        `json:"republish,omitempty"`
	AllowDirect          bool              `json:"allow_direct"`
	MirrorDirect         bool              `json:"mirror_direct"`
	DiscardNewPerSubject bool              `json:"discard_new_per_subject,omitempty"`
	Sealed               bool              `json:"sealed"`
	DenyDelete           bool              `json:"deny_delete"`
	DenyPurge            bool              `json:"deny_purge"`
	AllowRollup          bool              `json:"allow_rollup_hdrs"`

	// ConsumerLimits are defaults and upper bounds of the stream's consumers.
	ConsumerLimits ConsumerLimits `json:"consumer_limits"`

	AllowMsgTTL bool `json:"allow_msg_ttl"`
	// SubjectDeleteMarkerTTL is the TTL of markers. A marker replaces the last message of a
	// subject when that message expires. 0 turns markers off.
	SubjectDeleteMarkerTTL time.Duration `json:"subject_delete_marker_ttl,omitempty"`
	AllowMsgCounter        bool          `json:"allow_msg_counter,omitempty"`
	AllowAtomic            bool          `json:"allow_atomic,omitempty"` // atomic batches
	AllowMsgSchedules      bool          `json:"allow_msg_schedules,omitempty"`
	PersistMode            PersistMode   `json:"persist_mode,omitempty"`
	AllowBatched           bool          `json:"allow_batched,omitempty"` // fast ingest

	Metadata map[string]string `json:"metadata,omitempty"`
}

// Window returns the duplicate window in force. Up to release 0.4.0, a stream with sources was stored without the default.
func (c *StreamConfig) Window() time.Duration {
	if c.DuplicateWindow != 0 || len(c.Sources) == 0 {
		return c.DuplicateWindow
	}
	return lowerWindow(DefaultDuplicateWindow, c.MaxAge)
}

// lowerWindow returns the smaller of window and limit. A limit of 0 does not count.
func lowerWindow(window, limit time.Duration) time.Duration {
	if limit > 0 {
		return min(window, limit)
	}
	return window
}

// ConsumerLimits is a member of StreamConfig; zero members set no limit.
type ConsumerLimits struct {
	InactiveThreshold time.Duration `json:"inactive_threshold,omitempty"`
	MaxAckPending     int           `json:"max_ack_pending,omitempty"`
}

// Placement restricts the servers of a cluster that may hold an asset.
type Placement struct {
	Cluster   string   `json:"cluster,omitempty"`
	Tags      []string `json:"tags,omitempty"`
	Preferred string   `json:"preferred,omitempty"` // only for requests to step down
}

// SubjectTransform maps the subjects that match Source to Destination.
type SubjectTransform struct {
	Source      string `json:"src"`
	Destination string `json:"dest"`
}

// Republish publishes what a stream has stored once more.
type Republish struct {
	Source      string `json:"src,omitempty"`
	Destination string `json:"dest"`
	HeadersOnly bool   `json:"headers_only,omitempty"`
}

// StreamSource is the origin of a mirror, or one source of a stream.
type StreamSource struct {
	Name              string             `json:"name"`
	OptStartSeq       uint64             `json:"opt_start_seq,omitempty"`
	OptStartTime      *time.Time         `json:"opt_start_time,omitempty"`
	FilterSubject     string             `json:"filter_subject,omitempty"`
	SubjectTransforms []SubjectTransform `json:"subject_transforms,omitempty"`
	External          *ExternalStream    `json:"external,omitempty"`
	Consumer          *SourceConsumer    `json:"consumer,omitempty"`
}

// ExternalStream is how a stream of another account or domain is reached.
type ExternalStream struct {
	APIPrefix     string `json:"api"`
	DeliverPrefix string `json:"deliver"`
}

// SourceConsumer names an existing consumer to copy through.
type SourceConsumer struct {
	Name           string `json:"name,omitempty"`
	DeliverSubject string `json:"deliver_subject,omitempty"`
}
