package loop

import "time"

// A turn cannot end within a write, and the cost of a write is the kernel's: it allocates memory for
// the bytes, and may also deliver the packets. If that memory is new to a virtual machine, 100 KiB take
// 2 ms instead of 20 µs. So a loop makes its writes smaller after two slow turns in a row, and larger after
// fast ones. One slow turn says little, because the host may have stopped the processor.
const (
	// A turn with a large write is slow from slowTurn of CPU time on, and fast below fastTurn.
	slowTurn = 3 * turnTime
	fastTurn = 2 * turnTime
	// writeMin is the smallest limit for the bytes of a write.
	writeMin = 2 * quietMax
)

// writeSize limits the bytes of one write. The zero value allows writeMax. Owned by the loop.
type writeSize struct {
	less int
	slow bool // the last turn with a large write was slow
}

func (w *writeSize) limit() int { return writeMax - w.less }

// adapt takes the size of a turn's largest write, and the CPU time of that turn.
func (w *writeSize) adapt(largest int, took time.Duration) {
	if largest < writeMin {
		return
	}
	slowBefore := w.slow
	w.slow = took >= slowTurn
	switch limit := w.limit(); {
	case w.slow && slowBefore:
		w.less = writeMax - max(int(int64(largest)*int64(fastTurn)/int64(took)), writeMin)
	case took < fastTurn && largest >= limit:
		w.less = max(w.less-limit/4, 0)
	}
}
