package store

import (
	"peregrine/jetstream/store/internal/consumerstate"
	"peregrine/jetstream/store/internal/format"
)

// These names are declared and described in the packages below, which only this package can import.
type (
	Seq     = format.Seq
	Message = format.Message
	Log     = format.Log

	Attribute      = consumerstate.Attribute
	ConsumerChange = consumerstate.Change
	DeliverySeq    = consumerstate.DeliverySeq
	PendingMessage = consumerstate.PendingMessage
	Position       = consumerstate.Position
)

// These are the TTL of a message that never expires, and the limits of a single message in bytes.
const (
	TTLNever        = format.TTLNever
	SubjectBytesMax = format.SubjectBytesMax
	HeaderBytesMax  = format.HeaderBytesMax
	RecordBytesMax  = format.RecordBytesMax
)
