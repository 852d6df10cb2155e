package api

import (
	"encoding/json"
	"time"
)

// Subjects of advisories and metrics. The name of the stream follows those that end with a dot, and
// behind a further dot the name of the consumer.
const (
	EventAPI = "$JS.EVENT.ADVISORY.API"

	EventStreamCreated        = "$JS.EVENT.ADVISORY.STREAM.CREATED."
	EventStreamUpdated        = "$JS.EVENT.ADVISORY.STREAM.UPDATED."
	EventStreamDeleted        = "$JS.EVENT.ADVISORY.STREAM.DELETED."
	EventStreamBatchAbandoned = "$JS.EVENT.ADVISORY.STREAM.BATCH_ABANDONED."
	EventSnapshotCreate       = "$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_CREATE."
	EventSnapshotComplete     = "$JS.EVENT.ADVISORY.STREAM.SNAPSHOT_COMPLETE."
	EventRestoreCreate        = "$JS.EVENT.ADVISORY.STREAM.RESTORE_CREATE."
	EventRestoreComplete      = "$JS.EVENT.ADVISORY.STREAM.RESTORE_COMPLETE."

	EventConsumerCreated       = "$JS.EVENT.ADVISORY.CONSUMER.CREATED."
	EventConsumerDeleted       = "$JS.EVENT.ADVISORY.CONSUMER.DELETED."
	EventConsumerPause         = "$JS.EVENT.ADVISORY.CONSUMER.PAUSE."
	EventConsumerPinned        = "$JS.EVENT.ADVISORY.CONSUMER.PINNED."
	EventConsumerUnpinned      = "$JS.EVENT.ADVISORY.CONSUMER.UNPINNED."
	EventConsumerMaxDeliveries = "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES."
	EventConsumerNaked         = "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED."
	EventConsumerTerminated    = "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED."
	EventConsumerAck           = "$JS.EVENT.METRIC.CONSUMER.ACK."
)

// Types of advisories and metrics, for Event.Type.
const (
	TypeAPIAudit         = "io.nats.jetstream.advisory.v1.api_audit"
	TypeStreamAction     = "io.nats.jetstream.advisory.v1.stream_action"
	TypeBatchAbandoned   = "io.nats.jetstream.advisory.v1.stream_batch_abandoned"
	TypeSnapshotCreate   = "io.nats.jetstream.advisory.v1.snapshot_create"
	TypeSnapshotComplete = "io.nats.jetstream.advisory.v1.snapshot_complete"
	TypeRestoreCreate    = "io.nats.jetstream.advisory.v1.restore_create"
	TypeRestoreComplete  = "io.nats.jetstream.advisory.v1.restore_complete"
	TypeConsumerAction   = "io.nats.jetstream.advisory.v1.consumer_action"
	TypeConsumerPause    = "io.nats.jetstream.advisory.v1.consumer_pause"
	TypeConsumerPinned   = "io.nats.jetstream.advisory.v1.consumer_group_pinned"
	TypeConsumerUnpinned = "io.nats.jetstream.advisory.v1.consumer_group_unpinned"
	TypeMaxDeliveries    = "io.nats.jetstream.advisory.v1.max_deliver"
	TypeNaked            = "io.nats.jetstream.advisory.v1.nak"
	TypeTerminated       = "io.nats.jetstream.advisory.v1.terminated"
	TypeConsumerAck      = "io.nats.jetstream.metric.v1.consumer_ack"
)

// Event begins every advisory and metric.
type Event struct {
	Type string    `json:"type"`
	ID   string    `json:"id"`
	Time time.Time `json:"timestamp"`
}

// AuditEvent reports an answered API request. Client is the JSON text of the client in monitoring.
type AuditEvent struct {
	Event
	Server   string          `json:"server"`
	Client   json.RawMessage `json:"client"`
	Subject  string          `json:"subject"`
	Request  string          `json:"request,omitempty"`
	Response string          `json:"response"`
	Domain   string          `json:"domain,omitempty"`
}

// Values of AssetEvent.Action.
const (
	ActionCreated  = "create"
	ActionModified = "modify"
	ActionDeleted  = "delete"
)

// AssetEvent reports a stream or consumer that was created, changed or deleted.
type AssetEvent struct {
	Event
	Stream   string `json:"stream"`
	Consumer string `json:"consumer,omitempty"`
	Action   string `json:"action"`
	Domain   string `json:"domain,omitempty"`
}

// PauseEvent reports the beginning or the end of a pause.
type PauseEvent struct {
	Event
	Stream     string    `json:"stream"`
	Consumer   string    `json:"consumer"`
	Paused     bool      `json:"paused"`
	PauseUntil time.Time `json:"pause_until"`
	Domain     string    `json:"domain,omitempty"`
}

// PinEvent reports that a priority group was pinned to a client, or that the pin has ended. Reason
// is "admin" or "timeout".
type PinEvent struct {
	Event
	Account  string `json:"account,omitempty"`
	Stream   string `json:"stream"`
	Consumer string `json:"consumer"`
	Domain   string `json:"domain,omitempty"`
	Group    string `json:"group"`
	PinnedID string `json:"pinned_id,omitempty"`
	Reason   string `json:"reason,omitempty"`
}

// DeliveryEvent reports a message that a client refused or that was delivered too often.
type DeliveryEvent struct {
	Event
	Stream      string `json:"stream"`
	Consumer    string `json:"consumer"`
	ConsumerSeq uint64 `json:"consumer_seq,omitempty"` // not for TypeMaxDeliveries
	StreamSeq   uint64 `json:"stream_seq"`
	Deliveries  uint64 `json:"deliveries"`
	Reason      string `json:"reason,omitempty"`
	Domain      string `json:"domain,omitempty"`
}

// AckEvent is the metric of an acknowledged message. Delay is in nanoseconds.
type AckEvent struct {
	Event
	Stream      string `json:"stream"`
	Consumer    string `json:"consumer"`
	ConsumerSeq uint64 `json:"consumer_seq"`
	StreamSeq   uint64 `json:"stream_seq"`
	Delay       int64  `json:"ack_time"`
	Deliveries  uint64 `json:"deliveries"`
	Domain      string `json:"domain,omitempty"`
}

// TransferEvent reports the beginning or the end of a snapshot or restore. State is set when a
// snapshot begins, Start and End at an end, Bytes at the end of a restore.
type TransferEvent struct {
	Event
	Stream string          `json:"stream"`
	State  *StreamState    `json:"state,omitempty"`
	Start  *time.Time      `json:"start,omitempty"`
	End    *time.Time      `json:"end,omitempty"`
	Bytes  *int64          `json:"bytes,omitempty"`
	Client json.RawMessage `json:"client"`
	Domain string          `json:"domain,omitempty"`
	Error  string          `json:"error,omitempty"`
}

// BatchEvent reports an atomic batch that was given up.
type BatchEvent struct {
	Event
	Account string `json:"account,omitempty"`
	Stream  string `json:"stream"`
	Domain  string `json:"domain,omitempty"`
	Batch   string `json:"batch"`
	Reason  string `json:"reason"`
}
