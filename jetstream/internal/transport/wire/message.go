package wire

import (
	"encoding/binary"

	"peregrine/internal/base/fields"
)

// MessageFlags describe a message.
type MessageFlags uint8

const (
	// ForConsumer marks an acknowledgement, or a flow control response. Other messages are publishes.
	ForConsumer MessageFlags = 1 << iota
	// Awaited means that the publisher is notified of a refusal.
	Awaited
	// Traced asks for Details.Subject and Details.TraceError.
	Traced
	// FromLeaf marks a message that has come over a leaf link.
	FromLeaf
	// NotExported means that the route permissions of the producer's server keep the message on that server.
	NotExported
	// NoStatus means that the publisher does not understand "no responders".
	NoStatus
	// Explained asks for Details.Reason.
	Explained
	// FromClient marks a publish of a client of the producer's server.
	FromClient
)

// A Message is an element of a batch. Its bytes are borrowed.
type Message struct {
	Flags                           MessageFlags
	Subject, Reply, Header, Payload []byte
}

// Is reports whether the message has a flag.
func (m *Message) Is(flag MessageFlags) bool { return m.Flags&flag != 0 }

// Size returns an upper bound of the bytes that Append adds.
func (m *Message) Size() int {
	return 1 + 4*binary.MaxVarintLen32 + len(m.Subject) + len(m.Reply) + len(m.Header) + len(m.Payload)
}

// Append appends the encoded message.
func (m *Message) Append(dst []byte) []byte {
	dst = append(dst, byte(m.Flags))
	for _, n := range [...]int{len(m.Subject), len(m.Reply), len(m.Header), len(m.Payload)} {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return append(append(append(append(dst, m.Subject...), m.Reply...), m.Header...), m.Payload...)
}

// Messages are the encoded messages of a batch.
type Messages []byte

// Next removes the first message and decodes it into m. It returns false at the end, and before a malformed message.
func (b *Messages) Next(m *Message) bool {
	if len(*b) == 0 {
		return false
	}
	f := fields.Reader{Rest: (*b)[1:]}
	subject := f.Number()
	reply := f.Number()
	header := f.Number()
	payload := f.Number()
	m.Flags = MessageFlags((*b)[0])
	m.Subject = f.Take(subject)
	m.Reply = f.Take(reply)
	m.Header = f.Take(header)
	m.Payload = f.Take(payload)
	if f.Failed() || subject == 0 {
		return false
	}
	*b = f.Rest
	return true
}
