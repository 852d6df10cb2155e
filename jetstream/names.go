package jetstream

import (
	"peregrine/internal/base/logging"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/entry/front"
)

// These types connect JetStream with the messaging core. Package jetstream/internal/base/port describes
// their methods and fields.
type (
	// Core is the part of the messaging core that JetStream uses.
	Core = port.Core
	// CoreDefaults has the methods of a Core that a simple one leaves out.
	CoreDefaults = port.CoreDefaults
	// Batch holds messages that one loop delivers together.
	Batch = port.Batch
	// Outgoing is a message that JetStream publishes.
	Outgoing = port.Outgoing
	// Namespace is an account of the messaging core.
	Namespace = port.Namespace
	// Receiver takes messages on the loops of their publishers.
	Receiver = port.Receiver
	// Incoming is a message for a Receiver.
	Incoming = port.Incoming
	// Verdict is the result of Receiver.Take.
	Verdict = port.Verdict
	// Traced is the decision of a stream about a traced message.
	Traced = port.Traced
)

const (
	// Passed means that no stream or service took the message.
	Passed = port.Passed
	// Taken means that JetStream has taken the message.
	Taken = port.Taken
	// TakenFull means that the message was taken, but its publisher must not be read until Core.Room.
	TakenFull = port.TakenFull
)

// Log receives log lines. Its methods must not wait.
type Log = logging.DebugLog

// AccountLimits are the JetStream limits of an account. -1 is no limit. The field Tiers replaces them
// by limits for each number of replicas, with the keys R1, R3 and so on.
type AccountLimits = directory.Limits

// Unlimited returns the limits of an account without a configuration.
func Unlimited() *AccountLimits {
	return &AccountLimits{
		MaxMemory: -1, MaxStorage: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1,
		MemoryMaxStreamBytes: -1, StorageMaxStreamBytes: -1}
}

// Stream is the Receiver for the subjects of a stream.
type Stream = front.Stream
