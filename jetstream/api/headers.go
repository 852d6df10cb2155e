package api

import (
	"bytes"
	"math"
	"math/bits"
)

// Header is one of the header lines that JetStream reads on the publish path.
type Header uint8

const (
	HeaderMsgID Header = iota
	HeaderExpectedStream
	HeaderExpectedLastSeq
	HeaderExpectedLastSubjectSeq
	HeaderExpectedLastSubjectSeqSubject
	HeaderExpectedLastMsgID
	HeaderRollup
	HeaderTTL
	HeaderMarkerReason
	HeaderIncr
	HeaderCounterSources
	HeaderBatchID
	HeaderBatchSeq
	HeaderBatchCommit
	HeaderSchedule
	HeaderScheduleTimeZone
	HeaderScheduleTTL
	HeaderScheduleRollup
	HeaderScheduleTarget
	HeaderScheduleSource
	HeaderScheduler
	HeaderScheduleNext
	HeaderStreamSource
	HeaderRequiredAPILevel
	HeaderRequestInfo // of the server itself; stored only on the subjects of sender_info

	headerCount
	headerNone = headerCount
)

// headerNames are the keys, without "Nats-".
var headerNames = [headerCount]string{
	HeaderMsgID:                         "Msg-Id",
	HeaderExpectedStream:                "Expected-Stream",
	HeaderExpectedLastSeq:               "Expected-Last-Sequence",
	HeaderExpectedLastSubjectSeq:        "Expected-Last-Subject-Sequence",
	HeaderExpectedLastSubjectSeqSubject: "Expected-Last-Subject-Sequence-Subject",
	HeaderExpectedLastMsgID:             "Expected-Last-Msg-Id",
	HeaderRollup:                        "Rollup",
	HeaderTTL:                           "TTL",
	HeaderMarkerReason:                  "Marker-Reason",
	HeaderIncr:                          "Incr",
	HeaderCounterSources:                "Counter-Sources",
	HeaderBatchID:                       "Batch-Id",
	HeaderBatchSeq:                      "Batch-Sequence",
	HeaderBatchCommit:                   "Batch-Commit",
	HeaderSchedule:                      "Schedule",
	HeaderScheduleTimeZone:              "Schedule-Time-Zone",
	HeaderScheduleTTL:                   "Schedule-TTL",
	HeaderScheduleRollup:                "Schedule-Rollup",
	HeaderScheduleTarget:                "Schedule-Target",
	HeaderScheduleSource:                "Schedule-Source",
	HeaderScheduler:                     "Scheduler",
	HeaderScheduleNext:                  "Schedule-Next",
	HeaderStreamSource:                  "Stream-Source",
	HeaderRequiredAPILevel:              "Required-Api-Level",
	HeaderRequestInfo:                   "Request-Info",
}

const headerPrefix = "Nats-"

// String returns the key as it is on the wire.
func (h Header) String() string { return headerPrefix + headerNames[h] }

// headerOf finds the header with a key, given without "Nats-". The compiler makes a
// search by length and text of it.
func headerOf(key []byte) Header {
	switch string(key) {
	case "Msg-Id":
		return HeaderMsgID
	case "Expected-Stream":
		return HeaderExpectedStream
	case "Expected-Last-Sequence":
		return HeaderExpectedLastSeq
	case "Expected-Last-Subject-Sequence":
		return HeaderExpectedLastSubjectSeq
	case "Expected-Last-Subject-Sequence-Subject":
		return HeaderExpectedLastSubjectSeqSubject
	case "Expected-Last-Msg-Id":
		return HeaderExpectedLastMsgID
	case "Rollup":
		return HeaderRollup
	case "TTL":
		return HeaderTTL
	case "Marker-Reason":
		return HeaderMarkerReason
	case "Incr":
		return HeaderIncr
	case "Counter-Sources":
		return HeaderCounterSources
	case "Batch-Id":
		return HeaderBatchID
	case "Batch-Sequence":
		return HeaderBatchSeq
	case "Batch-Commit":
		return HeaderBatchCommit
	case "Schedule":
		return HeaderSchedule
	case "Schedule-Time-Zone":
		return HeaderScheduleTimeZone
	case "Schedule-TTL":
		return HeaderScheduleTTL
	case "Schedule-Rollup":
		return HeaderScheduleRollup
	case "Schedule-Target":
		return HeaderScheduleTarget
	case "Schedule-Source":
		return HeaderScheduleSource
	case "Scheduler":
		return HeaderScheduler
	case "Schedule-Next":
		return HeaderScheduleNext
	case "Stream-Source":
		return HeaderStreamSource
	case "Required-Api-Level":
		return HeaderRequiredAPILevel
	case "Request-Info":
		return HeaderRequestInfo
	}
	return headerNone
}

// HeaderSet is a set of headers.
type HeaderSet uint32

// SetOf returns the set of some headers.
func SetOf(headers ...Header) (s HeaderSet) {
	for _, h := range headers {
		s |= 1 << h
	}
	return s
}

// Any reports whether s has something of other.
func (s HeaderSet) Any(other HeaderSet) bool { return s&other != 0 }

// MaxHeaderSize is the size in bytes of the largest header block that a client may store. Servers may add to it.
const MaxHeaderSize = math.MaxUint16

// Headers tells which headers a published message has, and where they are in its header block.
// It holds no bytes of the block, so it stays valid for a copy. The zero value describes a
// message without headers.
type Headers struct {
	// Set contains the headers with a value. HeaderBatchCommit and HeaderScheduleTimeZone count
	// without one, too.
	Set HeaderSet
	// Status is set if the first line has a status, which is not stored.
	Status bool

	at [headerCount]headerRange // valid where Set says so
}

type headerRange struct{ from, to uint32 }

const emptyCounts = 1<<HeaderBatchCommit | 1<<HeaderScheduleTimeZone

// Parse replaces h by the headers of block, which is borrowed. The first of several lines with
// one key counts. Keys match byte by byte.
func (h *Headers) Parse(block []byte) {
	h.Set, h.Status = 0, false
	end := lineEnd(block, 0)
	h.Status = end > len(headerMagic) && end < len(block) && string(block[:len(headerMagic)]) == headerMagic
	var seen HeaderSet
	for at := end + 2; at < len(block); at = end + 2 {
		end = lineEnd(block, at)
		line := block[at:end]
		if len(line) <= len(headerPrefix) || string(line[:len(headerPrefix)]) != headerPrefix {
			continue
		}
		colon := bytes.IndexByte(line, ':')
		if colon < 0 {
			continue
		}
		which := headerOf(line[len(headerPrefix):colon])
		if which == headerNone || seen&(1<<which) != 0 {
			continue
		}
		seen |= 1 << which
		from := at + colon + 1
		for from < end && block[from] == ' ' {
			from++
		}
		if from < end || emptyCounts&(1<<which) != 0 {
			h.Set |= 1 << which
			h.at[which] = headerRange{uint32(from), uint32(end)}
		}
	}
}

const headerMagic = "NATS/1.0"

// lineEnd returns where the CRLF behind block[at:] begins, or the end.
func lineEnd(block []byte, at int) int {
	for at < len(block) {
		i := bytes.IndexByte(block[at:], '\r')
		if i < 0 {
			break
		}
		at += i
		if at+1 < len(block) && block[at+1] == '\n' {
			return at
		}
		at++
	}
	return len(block)
}

// Has reports whether the header is in h.Set.
func (h *Headers) Has(which Header) bool { return h.Set&(1<<which) != 0 }

// Value returns the value of a header, borrowed from block, which is the parsed block or
// a copy of it. It is nil if the header is not there.
func (h *Headers) Value(block []byte, which Header) []byte {
	if !h.Has(which) {
		return nil
	}
	p := h.at[which]
	return block[p.from:p.to:p.to]
}

// Uint returns the value of a header as a number. A value that is no number of 64 bits becomes
// the largest number, which no message has as its sequence. ok is false if the header is
// missing.
func (h *Headers) Uint(block []byte, which Header) (n uint64, ok bool) {
	if !h.Has(which) {
		return 0, false
	}
	if n, ok = parseUint(h.Value(block, which)); !ok {
		n = math.MaxUint64
	}
	return n, true
}

// parseUint parses a plain decimal number of 64 bits.
func parseUint(b []byte) (n uint64, ok bool) {
	if len(b) == 0 {
		return 0, false
	}
	for _, c := range b {
		c -= '0'
		if c > 9 {
			return 0, false
		}
		high, low := bits.Mul64(n, 10)
		sum, carry := bits.Add64(low, uint64(c), 0)
		if high|carry != 0 {
			return 0, false
		}
		n = sum
	}
	return n, true
}

// Rollup tells which earlier messages a message replaces.
type Rollup uint8

const (
	RollupNone    Rollup = iota
	RollupSubject        // earlier messages of its subject
	RollupAll            // all earlier messages
	RollupInvalid
)

// Rollup returns the value of HeaderRollup.
func (h *Headers) Rollup(block []byte) Rollup {
	v := h.Value(block, HeaderRollup)
	switch {
	case len(v) == 0:
		return RollupNone
	case len(v) == 3 && v[0]|0x20 == 's' && v[1]|0x20 == 'u' && v[2]|0x20 == 'b':
		return RollupSubject
	case len(v) == 3 && v[0]|0x20 == 'a' && v[1]|0x20 == 'l' && v[2]|0x20 == 'l':
		return RollupAll
	}
	return RollupInvalid
}

// NeedsStrip reports whether the block has something that is not stored.
func (h *Headers) NeedsStrip() bool { return h.Status || h.Has(HeaderRequestInfo) }

// AppendStored appends the form of block that a stream stores: no status, and no lines of
// HeaderRequestInfo and of the headers in drop. It appends nothing if no line is left. block is
// borrowed and must not overlap dst.
func AppendStored(dst, block []byte, drop HeaderSet) []byte {
	if len(block) < len(headerMagic) || string(block[:len(headerMagic)]) != headerMagic {
		return append(dst, block...)
	}
	drop |= 1 << HeaderRequestInfo
	start := len(dst)
	dst = append(dst, headerMagic...)
	end := lineEnd(block, 0)
	kept := end
	for at := end + 2; at < len(block); at = end + 2 {
		end = lineEnd(block, at)
		line := block[at:end]
		if len(line) <= len(headerPrefix) || string(line[:len(headerPrefix)]) != headerPrefix {
			continue
		}
		colon := bytes.IndexByte(line, ':')
		if colon < 0 {
			continue
		}
		if which := headerOf(line[len(headerPrefix):colon]); which != headerNone && drop&(1<<which) != 0 {
			dst = append(dst, block[kept:at-2]...)
			kept = end
		}
	}
	dst = append(dst, block[min(kept, len(block)):]...)
	if len(dst)-start <= len(headerMagic)+4 {
		return dst[:start]
	}
	return dst
}
