package park

import (
	"fmt"
	"iter"
	"runtime/debug"
	"sync/atomic"
	"time"
)

// A run is the work of a part between two waits. A part is brief while its long runs take less than 1/longWeight of the time.
const (
	longRun    = 100 * time.Microsecond // several times the cost of a wake-up
	longWeight = 4
	// A part may be debtFree above its share. It is brief again at most debtMax after its last long run.
	debtFree = 2 * time.Millisecond
	debtMax  = 20 * time.Millisecond
)

// A pinned host also refuses a part whose runs are long on average, however rare they are. The average follows the last averageOf runs.
// A run counts for at most outlierRun, so that one interruption by the kernel does not cost a part its host.
const (
	pinnedRun  = 2 * longRun
	outlierRun = time.Millisecond
	averageOf  = 8
)

// A request is what a part asks of the goroutine that runs it. A value from 0 on parks it, with that timeout unless it is 0.
type request time.Duration

const (
	requestServe request = -1 - iota // run my guests, and then me
	requestLeave                     // run me on a thread of my own
	requestSpin                      // run me at the next poll of part.target
)

// part is the coroutine of a bell's owner.
type part struct {
	carrier  *carrier
	bell     *Bell
	host     *host // nil unless it takes guests
	index    int32
	resume   func() (r request, alive bool)
	runAlone func() // allocated once
	ended    chan struct{}
	readable atomic.Bool
	due      atomic.Int64 // end of its wait; 0: none
	debtEnds atomic.Int64 // the time at which its long runs are paid off

	// Owned by the goroutine that runs the part, or that has ended its wait.
	yield       func(request) bool
	resumedAt   time.Duration // start of the run; 0: it is not measured
	averageRun  time.Duration // see pinnedRun
	guestOf     *host         // the host that has resumed it, if any
	target      *host
	carrierOnly bool // it is in Bell.Park

	// Guarded by carrier.mu.
	next    *part // in the queue
	away    bool  // it is not in Bell.Park
	fd      int   // see Bell.Watch; -1: none
	trigger Trigger
	muted   bool // the poller does not report fd
}

func newPart(c *carrier, b *Bell, owner func()) *part {
	p := &part{carrier: c, bell: b, fd: -1, away: true, ended: make(chan struct{})}
	p.runAlone = func() { p.run(nil, nil, monotonic()) }
	p.resume, _ = iter.Pull(func(yield func(request) bool) { // it runs to its end, so nothing is left to stop
		defer keepStack()
		p.yield = yield
		owner()
	})
	return p
}

// keepStack ends the process after a panic, with the part's own stack. The panic must not reach iter.Pull, which would show
// only the carrier's stack. If the part is locked to its thread, as a loop is during a turn, the runtime would not even
// show the reason.
func keepStack() {
	if reason := recover(); reason != nil {
		text := fmt.Sprintf("%v\n\n%s", reason, debug.Stack())
		go func() { panic(text) }()
		select {}
	}
}

// run runs a part until it gives up the thread. If the caller is the carrier or a host, running is its field of that
// name, and the result tells whether the caller still has that role.
func (p *part) run(running *atomic.Pointer[part], h *host, now time.Duration) (keepsRole bool) {
	p.resumedAt = now
	p.guestOf = h
	r, alive := p.resume()
	for alive && r == requestServe { // only a part with a thread of its own asks for that
		if !p.host.runGuests() {
			return false
		}
		r, alive = p.resume()
	}
	keepsRole = running != nil && running.CompareAndSwap(p, nil) // before another goroutine can run p
	switch {
	case !alive:
		close(p.ended)
	case r == requestLeave:
		go p.runAlone()
	case r == requestSpin:
		if !p.target.admit(p, true) {
			go p.runAlone()
		}
	default:
		p.carrier.park(p, time.Duration(r))
	}
	return keepsRole
}

// wake finds a thread for a part whose wait has ended. The first choice is the caller's own.
func (p *part) wake() {
	if h := p.carrier.hosts.ofCaller(); h != nil && !p.carrierOnly && h.takes(p, monotonic()) && h.admit(p, false) {
		return
	}
	p.wakeElsewhere()
}

// wakeElsewhere is wake without hosts.
func (p *part) wakeElsewhere() {
	if now := monotonic(); p.carrierOnly || (p.carrier.load.light(now) && p.brief(now)) {
		p.carrier.enqueue(p)
	} else {
		go p.runAlone()
	}
}

// endRun records the length of the present run.
func (p *part) endRun(now time.Duration) {
	if p.resumedAt != 0 {
		took := now - p.resumedAt
		p.addToAverage(took)
		if took > longRun {
			p.addDebt(longWeight*took, now)
		}
	}
	p.resumedAt = now
}

func (p *part) addToAverage(run time.Duration) {
	p.averageRun += (min(run, outlierRun) - p.averageRun) / averageOf
}

// addDebt may lose one of two concurrent calls, which affects only speed.
func (p *part) addDebt(d, now time.Duration) {
	from := max(time.Duration(p.debtEnds.Load()), now)
	p.debtEnds.Store(int64(min(from+d, now+debtMax)))
}

func (p *part) brief(now time.Duration) bool { return time.Duration(p.debtEnds.Load())-now < debtFree }

func (p *part) isGuest() bool { return p.guestOf != nil && p.guestOf.running.Load() == p }

// shares reports whether other parts wait for the thread of the running part.
func (p *part) shares() bool { return p.isGuest() || p.carrier.running.Load() == p }

// leave gives the running part a thread of its own. A host keeps its thread, which may be pinned; the carrier takes another.
func (p *part) leave() {
	if p.isGuest() {
		p.yield(requestLeave)
	} else {
		p.carrier.replace(p)
	}
}
