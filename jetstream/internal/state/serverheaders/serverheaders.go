package serverheaders

import (
	"bytes"
	"slices"

	"peregrine/jetstream/api"
)

// These headers mark a dead letter, and those of its original headers that must have no effect on the stream that stores it.
const (
	DeadLetterSpace  = "$DLQ."
	DeadLetterReason = "Peregrine-Reason"
	OriginalPrefix   = "Peregrine-Original-"
)

// Republished marks the conditions of a republished message as those of the first stream.
const Republished = "Peregrine-Republished"

// Path names the streams that a message has passed by way of push consumers and sources.
const Path = "Peregrine-Path"

var keys = []string{
	api.HeaderStreamSource.String(), api.HeaderCounterSources.String(), api.HeaderRequestInfo.String(), api.HeaderMarkerReason.String(),
	api.HeaderScheduler.String(), api.HeaderScheduleNext.String(), api.HeaderTTL.String(), api.HeaderRollup.String(),
	"Nats-Stream", "Nats-Subject", "Nats-Sequence", "Nats-Time-Stamp", "Nats-Last-Sequence", "Nats-Msg-Size", // of a republished message
	Republished, Path,
}

var deadLetterKeys = append(
	[]string{api.HeaderMsgID.String(), "Peregrine-Consumer", "Peregrine-Deliveries", DeadLetterReason, "Peregrine-Detail"},
	keys...)

// Bytes returns the size of the parts of a header block that servers write. If the block has no other lines, all of it counts.
func Bytes(header []byte) (n int) {
	_, rest, _ := bytes.Cut(header, []byte("\r\n"))
	own := keys
	letter := bytes.Contains(header, []byte("\n"+DeadLetterReason+":"))
	if letter {
		own = deadLetterKeys
	}
	for line := range bytes.Lines(rest) {
		original := line
		for letter && bytes.HasPrefix(original, []byte(OriginalPrefix)) { // a dead letter may have been dead-lettered again
			original = original[len(OriginalPrefix):]
		}
		key, _, _ := bytes.Cut(original, []byte(":"))
		if slices.ContainsFunc(own, func(k string) bool { return k == string(key) }) {
			original = nil
		}
		n += len(line) - len(original)
	}
	if n > 0 && n+len("\r\n") == len(rest) {
		return len(header)
	}
	return n
}
