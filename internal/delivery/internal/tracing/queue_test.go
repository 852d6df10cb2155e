package tracing

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/internal/base/logging"
)

// lastWarning is a log that keeps its last warning and accepts nothing else.
type lastWarning struct {
	logging.DebugLog
	line string
}

func (l *lastWarning) Warnf(format string, args ...any) { l.line = fmt.Sprintf(format, args...) }

// A flood of traces costs no more memory than the queue's bounds.
func TestTraceQueueIsBounded(t *testing.T) {
	log := new(lastWarning)
	q := &Queue{log: log, in: make(chan *queued, 4)}
	small := &Record{bytes: 1, Room: q.Room()}
	for range 10 {
		q.Send(small, "d", nil)
	}
	if len(q.in) != 4 || q.dropped.Load() != 6 || q.bytes.Load() != 4 {
		t.Errorf("%d wait, %d lost, %d bytes", len(q.in), q.dropped.Load(), q.bytes.Load())
	}
	if !strings.HasPrefix(log.line, "Too many message traces are waiting, 4 lost so far") {
		t.Error("the log does not say so")
	}
	// One that is larger than all may be goes alone.
	q = &Queue{log: log, in: make(chan *queued, 4)}
	large := &Record{bytes: q.limit() + 1, Room: q.Room()}
	q.Send(large, "d", nil)
	q.Send(large, "d", nil)
	q.Send(small, "d", nil)
	if len(q.in) != 1 || q.dropped.Load() != 2 || q.bytes.Load() != q.limit()+1 {
		t.Errorf("%d wait, %d lost, %d bytes", len(q.in), q.dropped.Load(), q.bytes.Load())
	}
}
