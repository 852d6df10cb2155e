package link

import (
	"testing"

	"peregrine/loop"
)

func TestReasonNamesTheLimit(t *testing.T) {
	for err, want := range map[error]Reason{loop.ErrMemoryExceeded: OutboundLimit, loop.ErrWriteDeadline: SlowConsumer} {
		if got := reasonOf(err); got != want {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
	}
}
