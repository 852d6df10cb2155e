package catchup

import (
	"encoding/binary"
	"errors"
	"fmt"

	"peregrine/internal/base/fields"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

type kind uint8

// The kinds of messages. Their numbers are part of the protocol.
const (
	kindAsk    kind = 1 // replica, term, extent
	kindPiece  kind = 2 // offset, data
	kindCancel kind = 3
	kindReady  kind = 4 // extent.last; offset is the window, and 0 stands for windowBytes
	kindTaken  kind = 5 // offset
	kindDone   kind = 6
	kindRefuse kind = 7 // data is the reason
)

const (
	version   = 1
	reasonMax = 256 // bytes
)

var errMalformed = errors.New("malformed frame of a snapshot")

// A message is one frame. All kinds have all fields, and the numbers are unsigned varints:
//
//	peers.PartCatchUp | version | kind | group | transfer | replica | term | last | messages | bytes | offset | data
type message struct {
	kind     kind
	group    raft.GroupID
	transfer uint64 // the leader's number for it
	replica  raft.ReplicaID
	term     raft.Term
	extent
	offset uint64 // in the bytes of the snapshot
	data   []byte
}

// extent is the size of a stream.
type extent struct {
	last            store.Seq
	messages, bytes uint64
}

// beyond estimates the bytes of the messages after a sequence.
func (e extent) beyond(after store.Seq) uint64 {
	if e.last <= after || e.messages == 0 {
		return 0
	}
	return min(uint64(e.last-after), e.messages) * (e.bytes / e.messages)
}

func (m *message) numbers() [8]*uint64 {
	return [...]*uint64{(*uint64)(&m.group), &m.transfer, (*uint64)(&m.replica), (*uint64)(&m.term), (*uint64)(&m.last), &m.messages,
		&m.bytes, &m.offset}
}

func (m *message) appendTo(frame []byte) []byte {
	frame = append(frame, byte(peers.PartCatchUp), version, byte(m.kind))
	for _, n := range m.numbers() {
		frame = binary.AppendUvarint(frame, *n)
	}
	return append(frame, m.data...)
}

// parse reads a frame. The data of the result is part of the frame.
func parse(frame []byte) (m message, err error) {
	switch {
	case len(frame) < 3:
		return m, errMalformed
	case frame[1] != version:
		return m, fmt.Errorf("frame of a snapshot with the unknown version %d", frame[1])
	}
	m.kind = kind(frame[2])
	r := fields.Reader{Rest: frame[3:]}
	for _, n := range m.numbers() {
		*n = r.Number()
	}
	m.data = r.Rest
	limit := 0
	switch m.kind {
	case kindPiece:
		limit = pieceBytes
	case kindRefuse:
		limit = reasonMax
	}
	if r.Failed() || m.kind < kindAsk || m.kind > kindRefuse || len(m.data) > limit {
		return m, errMalformed
	}
	return m, nil
}
