package loop

import "time"

// A turn cannot end within a write, and the cost of a write is the kernel's: it allocates memory for
// the bytes, and may also deliver the packets. If that memory is new to a virtual machine, 100 KiB take
// 2 ms instead of 20 µs. So a loop makes its writes smaller after a slow turn, and larger after fast ones.
const (
	// A turn with a large write is slow from slowTurn of CPU time on, and fast below fastTurn.
	slowTurn = 3 * turnTime
	fastTurn = turnTime + turnTime/2
	// writeMin is the smallest limit for the bytes of a write.
	writeMin = 2 * quietMax
)

// writeSize limits the bytes of one write. The zero value allows writeMax. Owned by the loop.
type writeSize struct{ less int }

func (w *writeSize) limit() int { return writeMax - w.less }

// adapt takes the size of a turn's largest write, and the CPU time of that turn.
func (w *writeSize) adapt(largest int, took time.Duration) {
	switch limit := w.limit(); {
	case took >= slowTurn && largest > writeMin:
		w.less = writeMax - max(int(int64(largest)*int64(turnTime)/int64(took)), writeMin)
	case took < fastTurn && largest >= limit:
		w.less = max(w.less-limit/8, 0)
	}
}
