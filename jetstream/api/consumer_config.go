package api

import "time"

// ConsumerConfig is the configuration of a consumer. Durations are nanoseconds in
// JSON. A consumer without DeliverSubject is pulled from.
type ConsumerConfig struct {
	Durable         string          `json:"durable_name,omitempty"`
	Name            string          `json:"name,omitempty"`
	Description     string          `json:"description,omitempty"`
	DeliverPolicy   DeliverPolicy   `json:"deliver_policy"`
	OptStartSeq     uint64          `json:"opt_start_seq,omitempty"`
	OptStartTime    *time.Time      `json:"opt_start_time,omitempty"`
	AckPolicy       AckPolicy       `json:"ack_policy"`
	AckWait         time.Duration   `json:"ack_wait,omitempty"`
	MaxDeliver      int             `json:"max_deliver,omitempty"`
	Backoff         []time.Duration `json:"backoff,omitempty"`
	FilterSubject   string          `json:"filter_subject,omitempty"`
	FilterSubjects  []string        `json:"filter_subjects,omitempty"`
	ReplayPolicy    ReplayPolicy    `json:"replay_policy"`
	RateLimit       uint64          `json:"rate_limit_bps,omitempty"` // bits per second
	SampleFrequency string          `json:"sample_freq,omitempty"`    // percent
	MaxWaiting      int             `json:"max_waiting,omitempty"`
	MaxAckPending   int             `json:"max_ack_pending,omitempty"`
	FlowControl     bool            `json:"flow_control,omitempty"`
	HeadersOnly     bool            `json:"headers_only,omitempty"`

	// MaxAckPendingPerSubject bounds the pending messages of each key.
	MaxAckPendingPerSubject []SubjectLimit `json:"max_ack_pending_per_subject,omitempty"`

	// Bounds of a pull request.
	MaxRequestBatch    int           `json:"max_batch,omitempty"`
	MaxRequestExpires  time.Duration `json:"max_expires,omitempty"`
	MaxRequestMaxBytes int           `json:"max_bytes,omitempty"`

	DeliverSubject string        `json:"deliver_subject,omitempty"`
	DeliverGroup   string        `json:"deliver_group,omitempty"`
	Heartbeat      time.Duration `json:"idle_heartbeat,omitempty"`

	// InactiveThreshold is how long the consumer outlives its last client.
	InactiveThreshold time.Duration `json:"inactive_threshold,omitempty"`

	Replicas      int  `json:"num_replicas"` // 0: as many as the stream
	MemoryStorage bool `json:"mem_storage,omitempty"`

	// Direct and Sourcing mark the consumers of mirrors and sources.
	Direct   bool `json:"direct,omitempty"`
	Sourcing bool `json:"sourcing,omitempty"`

	Metadata   map[string]string `json:"metadata,omitempty"`
	PauseUntil *time.Time        `json:"pause_until,omitempty"`

	PriorityGroups []string       `json:"priority_groups,omitempty"`
	PriorityPolicy PriorityPolicy `json:"priority_policy,omitempty"`
	PinnedTTL      time.Duration  `json:"priority_timeout,omitempty"`
}

// SubjectLimit is one entry of ConsumerConfig.MaxAckPendingPerSubject.
type SubjectLimit struct {
	FilterSubject string `json:"filter_subject,omitempty"` // empty: all subjects
	Wildcards     []int  `json:"wildcards,omitempty"`      // the `*` that form the key, from 1; none: the whole subject
	MaxAckPending int    `json:"max_ack_pending"`
}

// IsPush reports whether messages are sent to a subject instead of being asked for.
func (c *ConsumerConfig) IsPush() bool { return c.DeliverSubject != "" }
