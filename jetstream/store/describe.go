package store

import (
	"encoding/binary"
	"fmt"
	"strings"

	"peregrine/jetstream/store/internal/format"
)

// DescribeRecord describes the content of a log record in words, for dumps.
// payload may be invalid. The checksum of a message is not checked.
func DescribeRecord(kind uint8, payload []byte) string {
	var ch ConsumerChange
	if isConsumerRecord(kind) && ch.decode(payload) {
		return ch.describe()
	}
	switch kind {
	case logMessage:
		return describeMessage(payload)
	case logReference, logShared:
		return describeReference(payload)
	case logLimits:
		if l, ok := limitsOf(payload); ok {
			return fmt.Sprintf("limits %+v", l)
		}
	case logLosses:
		return fmt.Sprintf("losses, %d bytes", len(payload))
	case logRemove, logErase, logCompact, logTruncate, logSkip, logLost, logBatch:
		return describeNumbers(kind, payload)
	}
	return fmt.Sprintf("unknown kind %d, %d bytes", kind, len(payload))
}

func describeMessage(b []byte) string {
	if n := recordLen(b); n == 0 || n != len(b) {
		return fmt.Sprintf("message, not valid, %d bytes", len(b))
	}
	subject, header := int(little.Uint16(b[4:])), lengthAt(b[8:])
	rest := len(b) - recordMin - subject - header
	if rest < 0 {
		return fmt.Sprintf("message, not valid, %d bytes", len(b))
	}
	return fmt.Sprintf("message %d %q, header %d, payload %d bytes", little.Uint64(b[16:]), b[recordHead:recordHead+subject], header, rest)
}

func describeReference(b []byte) string {
	if len(b) < referenceHead+recordHead+recordSum {
		return fmt.Sprintf("reference, not valid, %d bytes", len(b))
	}
	head := b[referenceHead:]
	return fmt.Sprintf("message %d %q, %d bytes in %s at %d", little.Uint64(head[16:]), head[recordHead:len(head)-recordSum],
		little.Uint32(head), format.File{little.Uint32(b), little.Uint32(b[4:])}.Name(), little.Uint64(b[8:]))
}

func describeNumbers(kind uint8, b []byte) string {
	var text strings.Builder
	text.WriteString(map[uint8]string{logRemove: "remove", logErase: "erase", logCompact: "compact to", logTruncate: "truncate to", logSkip: "skip to (and time)", logLost: "lost", logBatch: "together"}[kind])
	for n := 0; len(b) > 0; n++ {
		v, k := binary.Uvarint(b)
		if k <= 0 {
			text.WriteString(", not valid")
			break
		}
		if b = b[k:]; n == 16 {
			text.WriteString(" …")
			break
		}
		fmt.Fprintf(&text, " %d", v)
	}
	return text.String()
}
