package store

import (
	"encoding/binary"
	"fmt"
	"strings"

	"peregrine/jetstream/store/internal/consumerstate"
	"peregrine/jetstream/store/internal/format"
)

// DescribeRecord describes the content of a log record in words, for dumps.
// payload may be invalid. The checksum of a message is not checked.
func DescribeRecord(kind uint8, payload []byte) string {
	var ch ConsumerChange
	if consumerstate.IsRecord(kind) && consumerstate.Decode(&ch, payload) {
		return consumerstate.Describe(&ch)
	}
	switch kind {
	case logMessage:
		return format.DescribeMessage(payload)
	case logReference, logShared:
		return format.DescribeReference(payload)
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
