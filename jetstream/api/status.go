package api

import (
	"bytes"
	"strconv"
	"time"

	"peregrine/codec"
)

// Status frames: header blocks without a message.
const (
	StatusLeadershipChange  = "NATS/1.0 409 Leadership Change\r\n\r\n"
	StatusRequiredAPILevel  = "NATS/1.0 412 Required Api Level\r\n\r\n"
	StatusTooManyRequests   = "NATS/1.0 429 Too Many Requests\r\n\r\n"
	StatusEmptyRequest      = "NATS/1.0 408 Empty Request\r\n\r\n"
	StatusMalformedRequest  = "NATS/1.0 408 Malformed Request\r\n\r\n"
	StatusBadRequest        = "NATS/1.0 408 Bad Request\r\n\r\n"
	StatusNoResults         = "NATS/1.0 404 No Results\r\n\r\n"
	StatusMessageNotFound   = "NATS/1.0 404 Message Not Found\r\n\r\n"
	StatusTooManyResults    = "NATS/1.0 413 Too Many Results\r\n\r\n"
	StatusSnapshotEnd       = "NATS/1.0 204\r\n\r\n"
	StatusSnapshotDeaf      = "NATS/1.0 408 No Interest\r\n\r\n"
	StatusSnapshotUnclaimed = "NATS/1.0 408 No Flow Response\r\n\r\n"
)

// AppendStatus appends a status frame with any code and description.
func AppendStatus(dst []byte, code int, description string) []byte {
	return codec.AppendHeaderEnd(codec.AppendHeaderStatus(dst, code, description))
}

// AppendHeartbeat appends the status frame of an idle heartbeat, with the last delivered sequences.
// stalled is the flow control subject whose answer is outstanding, or empty.
func AppendHeartbeat(dst []byte, consumerSeq, streamSeq uint64, stalled []byte) []byte {
	dst = appendNumber(append(dst, "NATS/1.0 100 Idle Heartbeat\r\n"...), "Nats-Last-Consumer: ", consumerSeq)
	dst = appendNumber(dst, "Nats-Last-Stream: ", streamSeq)
	if len(stalled) > 0 {
		dst = codec.AppendHeaderLine(dst, "Nats-Consumer-Stalled", stalled)
	}
	return codec.AppendHeaderEnd(dst)
}

func appendNumber(dst []byte, key string, n uint64) []byte {
	return append(strconv.AppendUint(append(dst, key...), n, 10), "\r\n"...)
}

// Origin is the place of a stored message, for messages that reach clients without a consumer.
type Origin struct {
	Stream  string
	Subject []byte
	Seq     uint64
	Time    int64 // when it was stored, in Unix nanoseconds
}

// AppendDirect appends the header block of a direct get: stored, which is the block of the
// message, with its origin. stored is borrowed and must not overlap dst.
func AppendDirect(dst, stored []byte, o *Origin) []byte {
	return codec.AppendHeaderEnd(appendOrigin(appendUnshadowed(dst, stored), o))
}

// AppendDirectBatch is AppendDirect for a request with several messages. pending messages follow;
// lastSeq is the sequence of the previous message, or 0.
func AppendDirectBatch(dst, stored []byte, o *Origin, pending, lastSeq uint64) []byte {
	dst = appendNumber(appendOrigin(appendUnshadowed(dst, stored), o), "Nats-Num-Pending: ", pending)
	return codec.AppendHeaderEnd(appendNumber(dst, "Nats-Last-Sequence: ", lastSeq))
}

// AppendDirectEnd appends the status frame that ends a direct get of several messages. upTo is the
// value of up_to_seq for the next page of a request with multi_last, or 0.
func AppendDirectEnd(dst []byte, pending, lastSeq, upTo uint64) []byte {
	dst = appendNumber(append(dst, "NATS/1.0 204 EOB\r\n"...), "Nats-Num-Pending: ", pending)
	dst = appendNumber(dst, "Nats-Last-Sequence: ", lastSeq)
	if upTo != 0 {
		dst = appendNumber(dst, "Nats-UpTo-Sequence: ", upTo)
	}
	return codec.AppendHeaderEnd(dst)
}

// AppendRepublished appends the header block of a republished message. lastSeq is the sequence of
// the previous message with its subject, or 0. size is the size of the payload if only headers
// are republished, else -1.
func AppendRepublished(dst, stored []byte, o *Origin, lastSeq uint64, size int) []byte {
	dst = appendNumber(appendOrigin(appendOpen(dst, stored), o), "Nats-Last-Sequence: ", lastSeq)
	if size >= 0 {
		dst = appendNumber(dst, "Nats-Msg-Size: ", uint64(size))
	}
	return codec.AppendHeaderEnd(dst)
}

// AppendMsgSize appends stored with the size of a payload that is left out.
func AppendMsgSize(dst, stored []byte, size int) []byte {
	return codec.AppendHeaderEnd(appendNumber(appendOpen(dst, stored), "Nats-Msg-Size: ", uint64(size)))
}

// AppendPinID appends stored with the id of the pinned client.
func AppendPinID(dst, stored []byte, id string) []byte {
	return codec.AppendHeaderEnd(codec.AppendHeaderLine(appendOpen(dst, stored), "Nats-Pin-Id", id))
}

// appendOpen appends stored, or the start of a block, ready for more lines.
func appendOpen(dst, stored []byte) []byte {
	if len(stored) < len(codec.HeaderEmpty) {
		return codec.AppendHeaderStart(dst)
	}
	return append(dst, stored[:len(stored)-2]...)
}

// appendUnshadowed is appendOpen for a direct get. A stored line with a key that the get adds, as in a republished message or a dead
// letter, gets the prefix Peregrine-Origin- instead of Nats-. Some clients read the first line of a key, and others the last.
func appendUnshadowed(dst, stored []byte) []byte {
	if len(stored) < len(codec.HeaderEmpty) {
		return codec.AppendHeaderStart(dst)
	}
	rest := stored[:len(stored)-2]
	for len(rest) > 0 {
		end := bytes.IndexByte(rest, '\n') + 1
		if end == 0 {
			break
		}
		dst = append(dst, rest[:end]...)
		rest = rest[end:]
		if name, ok := bytes.CutPrefix(rest, []byte(headerPrefix)); ok && addedByGet(name) {
			dst = append(dst, "Peregrine-Origin-"...)
			rest = name
		}
	}
	return append(dst, rest...)
}

// addedByGet reports whether a line, given without "Nats-", has a key of AppendDirectBatch.
func addedByGet(line []byte) bool {
	switch key, _, _ := bytes.Cut(line, []byte(":")); string(key) {
	case "Stream", "Subject", "Sequence", "Time-Stamp", "Last-Sequence", "Num-Pending":
		return true
	}
	return false
}

// appendOrigin appends lines to an open block.
func appendOrigin(dst []byte, o *Origin) []byte {
	dst = codec.AppendHeaderLine(dst, "Nats-Stream", o.Stream)
	dst = codec.AppendHeaderLine(dst, "Nats-Subject", o.Subject)
	dst = appendNumber(dst, "Nats-Sequence: ", o.Seq)
	dst = append(dst, "Nats-Time-Stamp: "...)
	dst = time.Unix(0, o.Time).UTC().AppendFormat(dst, time.RFC3339Nano)
	return append(dst, "\r\n"...)
}
