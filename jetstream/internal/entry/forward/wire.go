package forward

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/state/call"
)

const (
	version    = 1
	frameHead  = 10
	pieceBytes = 256 << 10
	// messageBytesMax leaves room for the largest stored message in base64.
	messageBytesMax  = 128 << 20
	clustersBytesMax = 256 << 10
)

// kind is the first byte of a message.
type kind uint8

const (
	kindRequest       kind = 1
	kindSystemRequest kind = 2
	kindDescribe      kind = 3 // the body has the names of streams as JSON; the answer has their infos
	kindAnswer        kind = 4
	kindCurrent       kind = 5 // the account is the name of the sender; the answer has ids of streams as u64
)

// message is a request or an answer. A request has an account and a call.Forwarded. An answer has an outcome, a header
// and a body.
type message struct {
	kind     kind
	outcome  call.Outcome
	id       uint64 // the requester draws it for each attempt
	revision uint64 // of the leader's view at the time of the answer
	account  string
	call.Forwarded
}

func (m *message) encode() []byte {
	le := binary.LittleEndian
	b := make([]byte, 0, 64+len(m.account)+len(m.Subject)+len(m.Client)+len(m.Header)+len(m.Body))
	b = le.AppendUint64(le.AppendUint64(append(b, byte(m.kind), byte(m.outcome)), m.id), m.revision)
	for _, field := range [...][]byte{[]byte(m.account), []byte(m.Subject), m.Client, m.Header, m.Body,
		[]byte(strings.Join(m.Clusters, " "))} {
		b = append(le.AppendUint32(b, uint32(len(field))), field...)
	}
	if m.Number != 0 {
		b = le.AppendUint64(b, m.Number)
	}
	return b
}

var errShort = errors.New("forwarded message ends too early")

// decode returns a message that refers to b.
func decode(b []byte) (*message, error) {
	le := binary.LittleEndian
	if len(b) < 18 {
		return nil, errShort
	}
	m := &message{kind: kind(b[0]), outcome: call.Outcome(b[1]), id: le.Uint64(b[2:]), revision: le.Uint64(b[10:])}
	b = b[18:]
	var fields [6][]byte
	for i := range fields {
		if len(b) < 4 || uint64(le.Uint32(b)) > uint64(len(b)-4) {
			return nil, errShort
		}
		end := 4 + int(le.Uint32(b))
		if end > 4 {
			fields[i] = b[4:end:end]
		}
		b = b[end:]
	}
	if len(b) >= 8 {
		m.Number = le.Uint64(b)
	}
	m.account = string(fields[0])
	m.Subject = string(fields[1])
	m.Client = fields[2]
	m.Header = fields[3]
	m.Body = fields[4]
	if len(fields[5]) > clustersBytesMax {
		return nil, fmt.Errorf("forwarded message with %d bytes of cluster names", len(fields[5]))
	} else if len(fields[5]) > 0 {
		m.Clusters = strings.Split(string(fields[5]), " ")
	}
	return m, nil
}

// piece is the content of a frame.
type piece struct {
	size, offset int
	data         []byte
}

// appendFrame appends the frame with the piece of an encoded message that begins at offset.
func appendFrame(dst, encoded []byte, offset int) []byte {
	le := binary.LittleEndian
	dst = le.AppendUint32(le.AppendUint32(append(dst, byte(peers.PartForward), version), uint32(len(encoded))), uint32(offset))
	return append(dst, encoded[offset:min(offset+pieceBytes, len(encoded))]...)
}

// parseFrame returns a piece that refers to frame.
func parseFrame(frame []byte) (piece, error) {
	if len(frame) <= frameHead {
		return piece{}, errShort
	}
	if frame[1] != version {
		return piece{}, fmt.Errorf("forwarded message of version %d", frame[1])
	}
	size := binary.LittleEndian.Uint32(frame[2:])
	offset := binary.LittleEndian.Uint32(frame[6:])
	data := frame[frameHead:]
	if size > messageBytesMax || uint64(offset)+uint64(len(data)) > uint64(size) {
		return piece{}, fmt.Errorf("forwarded message of %d bytes with %d bytes at offset %d", size, len(data), offset)
	}
	return piece{int(size), int(offset), data}, nil
}
