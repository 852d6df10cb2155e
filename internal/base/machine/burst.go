package machine

import (
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

// A small heap is collected after a few MiB of garbage, and each collection takes all idle processors for milliseconds.
// Work that leaves much garbage, such as thousands of logins with tokens, would delay all clients that way. So the
// heap gets more room while such a burst lasts. The memory limit still holds, and ReturnGarbage frees the room afterwards.
const (
	// burstRoom is the garbage that may gather during a burst. A login with a token leaves about 14 KiB, so collections
	// of 10 ms then take less than 1 % of the time.
	burstRoom = 128 << 20
	// A burst has at least burstLeast pieces of work in each burstPeriod.
	burstLeast, burstPeriod = 50, 100 * time.Millisecond
	// usualPercent is the default of GOGC, and heapLeast the heap that the runtime allows with it.
	usualPercent, heapLeast = 100, 4 << 20
)

// burst watches the rate of work that leaves garbage.
type burst struct {
	live       func() uint64
	setPercent func(int) int
	after      func(time.Duration, func())

	mu      sync.Mutex // guards the rest
	count   int        // in this period
	watched bool       // review will run
	percent int        // that the burst has set; 0: none
}

var bursts = burst{
	live:       func() uint64 { live, _ := readHeap(); return live },
	setPercent: debug.SetGCPercent,
	after:      func(d time.Duration, f func()) { time.AfterFunc(d, f) },
}

var burstsAllowed atomic.Bool

// AllowBursts lets NoteGarbage change the pace of the garbage collector. Only a command calls it, and only if GOGC is not set.
func AllowBursts() { burstsAllowed.Store(true) }

// NoteGarbage records a piece of work that leaves tens of KiB of garbage. Any goroutine may call it.
func NoteGarbage() {
	if burstsAllowed.Load() {
		bursts.note()
	}
}

func (b *burst) note() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.count++; b.count == burstLeast {
		b.widen()
	}
	if !b.watched {
		b.watched = true
		b.after(burstPeriod, b.review)
	}
}

// widen sets the pace for the present heap. A change stops the world for a moment, so small ones are left out.
func (b *burst) widen() {
	percent := max(int(100*burstRoom/max(b.live(), heapLeast)), usualPercent)
	if now := max(b.percent, usualPercent); percent > now*3/2 || percent < now*2/3 {
		b.percent = percent
		b.setPercent(percent)
	}
}

// review ends a period, and the burst if little work has come in that period.
func (b *burst) review() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.watched = b.percent != 0 && b.count >= burstLeast/5; b.watched {
		b.widen() // the heap may have grown
		b.after(burstPeriod, b.review)
	} else if b.percent != 0 {
		b.percent = 0
		b.setPercent(usualPercent)
	}
	b.count = 0
}
