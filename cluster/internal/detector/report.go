package detector

import (
	"encoding/binary"
	"errors"
	"time"
)

// A report is little-endian, and small enough to pass a network that loses large packets. Unknown flags are ignored.
//
//	report   stamp u64 | echo u64 | held u64 | digest u32 | flags u8 | entries
//	entry    id u32 | written u32 | read u32 | flags u8
const (
	headBytes, entryBytes = 29, 13
	entriesMax            = 4096
	reportBytesMax        = headBytes + entriesMax*entryBytes
)

// The flags of a report.
const (
	flagIsolated   = 1 << iota // the sender has faults with most of its peers
	flagIncomplete             // it has too many connections to list them
	flagIdle                   // it sends reports only as answers
	flagCompares               // it lists the peers that it hears
)

// The flags of an entry.
const (
	flagFull    = 1 << iota // the socket takes no more bytes
	flagStalled             // the sender of the report misses bytes
	flagDead                // it has ended the connection for that reason
	flagExcused             // it may be waiting for a retransmission, see I3
	flagHeard               // the entry is no connection: it has the id of a peer that the sender hears, and a part of its name
	flagLacking             // the entry is no connection: it has the id of a role for which the sender wants a route
)

type head struct {
	stamp  time.Duration // the clock of the sender
	echo   time.Duration // the newest stamp of the receiver, or 0
	held   time.Duration // since the arrival of that stamp
	digest uint32        // of the sender's other peers; equal at both ends in a full mesh
	flags  byte
}

type entry struct {
	id, written, read uint32
	flags             byte
}

var errMalformed = errors.New("malformed progress report")

func (h head) append(dst []byte) []byte {
	for _, t := range [...]time.Duration{h.stamp, h.echo, h.held} {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(t))
	}
	return append(binary.LittleEndian.AppendUint32(dst, h.digest), h.flags)
}

func (e entry) append(dst []byte) []byte {
	for _, n := range [...]uint32{e.id, e.written, e.read} {
		dst = binary.LittleEndian.AppendUint32(dst, n)
	}
	return append(dst, e.flags)
}

func parseHead(b []byte) (h head, entries []byte, err error) {
	if len(b) < headBytes || len(b) > reportBytesMax || (len(b)-headBytes)%entryBytes != 0 {
		return h, nil, errMalformed
	}
	le := binary.LittleEndian
	h = head{time.Duration(le.Uint64(b)), time.Duration(le.Uint64(b[8:])), time.Duration(le.Uint64(b[16:])), le.Uint32(b[24:]), b[28]}
	if min(h.stamp, h.echo, h.held) < 0 {
		return h, nil, errMalformed
	}
	return h, b[headBytes:], nil
}

func parseEntry(b []byte) entry {
	le := binary.LittleEndian
	return entry{le.Uint32(b), le.Uint32(b[4:]), le.Uint32(b[8:]), b[12]}
}
