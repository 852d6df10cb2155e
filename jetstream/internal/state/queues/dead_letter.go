package queues

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/state/serverheaders"
	"peregrine/jetstream/store"
)

// Space begins the subject of every dead letter.
const Space = serverheaders.DeadLetterSpace

// Prefix returns the beginning of the subjects of a consumer's dead letters.
func Prefix(stream, consumer string) string { return Space + stream + "." + consumer + "." }

// These are the headers that a dead letter gets. Package serverheaders has to know them.
const (
	headerID         = "Nats-Msg-Id"
	headerStream     = "Nats-Stream"
	headerSubject    = "Nats-Subject"
	headerSequence   = "Nats-Sequence"
	headerTime       = "Nats-Time-Stamp"
	headerConsumer   = "Peregrine-Consumer"
	headerDeliveries = "Peregrine-Deliveries"
	headerReason     = serverheaders.DeadLetterReason
	headerDetail     = "Peregrine-Detail"

	originalPrefix = serverheaders.OriginalPrefix
)

var ownHeaders = []string{headerID, headerStream, headerSubject, headerSequence, headerTime, headerConsumer, headerDeliveries,
	headerReason, headerDetail}

// renamed has the beginnings of the header lines that get originalPrefix: those that act on a stream, and those that a dead letter has,
// too.
var renamed = append([]string{
	"Nats-Expected-", "Nats-TTL", "Nats-Rollup", "Nats-Batch-", "Nats-Schedule", "Nats-Incr", "Nats-Counter-", "Nats-Marker-Reason",
	"Nats-Required-Api-Level", "Nats-Request-Info", "Nats-Trace-", originalPrefix,
}, ownHeaders...)

// AppendHeader appends the header block of the dead letter for a failed message.
func AppendHeader(dst []byte, stream, name string, f *consumer.Failure, m *store.Message) []byte {
	var scratch [96]byte
	dst = append(codec.AppendHeaderStart(dst), headerID+": "...)
	dst = append(append(append(dst, stream...), '.'), name...)
	for _, n := range [...]uint64{uint64(f.Seq), uint64(f.Delivery), uint64(f.Time)} {
		dst = strconv.AppendUint(append(dst, '.'), n, 10)
	}
	dst = codec.AppendHeaderLine(append(dst, "\r\n"...), headerStream, stream)
	dst = codec.AppendHeaderLine(dst, headerSubject, m.Subject)
	dst = codec.AppendHeaderLine(dst, headerSequence, strconv.AppendUint(scratch[:0], uint64(m.Seq), 10))
	dst = codec.AppendHeaderLine(dst, headerTime, time.Unix(0, m.Time).UTC().AppendFormat(scratch[:0], time.RFC3339Nano))
	dst = codec.AppendHeaderLine(dst, headerConsumer, name)
	dst = codec.AppendHeaderLine(dst, headerDeliveries, strconv.AppendUint(scratch[:0], uint64(f.Deliveries), 10))
	if f.Terminated {
		dst = codec.AppendHeaderLine(dst, headerReason, "terminated")
	} else {
		dst = codec.AppendHeaderLine(dst, headerReason, "max_deliver")
	}
	if f.Detail != "" {
		dst = codec.AppendHeaderLine(dst, headerDetail, f.Detail)
	}
	for line := range bytes.Lines(linesOf(m.Header)) {
		if slices.ContainsFunc(renamed, func(prefix string) bool { return hasPrefix(line, prefix) }) {
			dst = append(dst, originalPrefix...)
		}
		dst = append(dst, line...)
	}
	return codec.AppendHeaderEnd(dst)
}

func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}

// linesOf returns a header block without its first line and its empty last one. The result is empty or ends a line.
func linesOf(header []byte) []byte {
	_, lines, _ := bytes.Cut(header, []byte("\n"))
	if lines = bytes.TrimSuffix(lines, []byte("\r\n")); len(lines) > 0 && lines[len(lines)-1] != '\n' {
		return append(slices.Clip(lines), "\r\n"...)
	}
	return lines
}

// Open returns the message in a dead letter, and the identity of its failure. The subject of the dead letter must begin with prefix. A
// message that the server has not written is taken as it is. The result refers to the dead letter's memory and to buffer, which it may
// overwrite.
func Open(letter *store.Message, prefix string, buffer []byte) (m store.Message, f consumer.Failure) {
	m = store.Message{Subject: letter.Subject[len(prefix):], Payload: letter.Payload, Time: letter.Time}
	header := codec.AppendHeaderStart(buffer[:0])
	empty := len(header)
	for line := range bytes.Lines(linesOf(letter.Header)) {
		key, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimSpace(value)
		switch string(key) {
		case headerID:
			f = parseID(string(value))
		case headerSequence:
			seq, _ := strconv.ParseUint(string(value), 10, 63)
			m.Seq = store.Seq(seq)
		case headerTime:
			if at, err := time.Parse(time.RFC3339Nano, string(value)); err == nil && at.UnixNano() > 0 {
				m.Time = at.UnixNano()
			}
		case headerStream, headerSubject, headerConsumer, headerDeliveries, headerReason, headerDetail:
		default:
			header = append(header, bytes.TrimPrefix(line, []byte(originalPrefix))...)
		}
	}
	if len(header) > empty {
		m.Header = codec.AppendHeaderEnd(header)
	}
	return m, f
}

// parseID reads the three numbers at the end of a dead letter's id. Missing ones are 0.
func parseID(id string) consumer.Failure {
	var numbers [3]uint64
	for i := range slices.Backward(numbers[:]) {
		at := strings.LastIndexByte(id, '.')
		numbers[i], _ = strconv.ParseUint(id[at+1:], 10, 64)
		id = id[:max(at, 0)]
	}
	return consumer.Failure{Seq: store.Seq(numbers[0]), Delivery: store.DeliverySeq(numbers[1]), Time: int64(numbers[2])}
}
