package added

import (
	"bytes"

	"peregrine/jetstream/api"
)

var keys = [...]string{
	api.HeaderStreamSource.String(), api.HeaderCounterSources.String(), api.HeaderRequestInfo.String(), api.HeaderMarkerReason.String(),
	api.HeaderScheduler.String(), api.HeaderScheduleNext.String(), api.HeaderTTL.String(), api.HeaderRollup.String(),
}

// Bytes returns the size of the lines of a header block that servers write. If the block has no other lines, all of it counts.
func Bytes(header []byte) (n int) {
	_, rest, _ := bytes.Cut(header, []byte("\r\n"))
	for line := range bytes.Lines(rest) {
		key, _, _ := bytes.Cut(line, []byte(":"))
		for _, k := range keys {
			if string(key) == k {
				n += len(line)
			}
		}
	}
	if n > 0 && n+len("\r\n") == len(rest) {
		return len(header)
	}
	return n
}
