package park

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/machine/cpus"
	"peregrine/internal/base/machine/poller"
)

// host runs other parts, its guests, on the thread of a part that is awake anyway.
type host struct {
	owner    *part
	pinned   bool
	watchdog poller.Deadline
	running  atomic.Pointer[part] // the goroutine that sets it to nil resumes the owner
	thread   atomic.Int64         // on which running has started
	open     atomic.Bool          // the owner will call runGuests or close
	polls    atomic.Bool          // it will do so again and again
	waiting  atomic.Bool          // there may be a part in ready or spinning

	mu        sync.Mutex
	ready     []*part
	spinning  []*part       // they become ready at the next call of runGuests
	watchedAt time.Duration // start of the watchdog's timer
	watched   bool          // the watchdog's goroutine runs
	ended     bool

	slot *atomic.Pointer[host] // in hosts.byProcessor; owned by the goroutine that runs the owner or its guests
}

// hosts finds a host for a part.
type hosts struct {
	all atomic.Pointer[[]*host] // replaced under carrier.mu
	// byProcessor has the host that has last run on each of Go's processors. An outdated entry affects only speed.
	byProcessor [512]atomic.Pointer[host]
}

func (hs *hosts) list() []*host {
	if all := hs.all.Load(); all != nil {
		return *all
	}
	return nil
}

func (hs *hosts) callerSlot() *atomic.Pointer[host] {
	return &hs.byProcessor[processorID()%len(hs.byProcessor)]
}

// ofCaller returns the host on whose thread the caller probably runs, or nil.
func (hs *hosts) ofCaller() *host {
	if h := hs.callerSlot().Load(); h != nil && h.open.Load() {
		return h
	}
	return nil
}

// polling returns a host that polls and takes p, or nil. A guest stays with its host.
func (hs *hosts) polling(p *part) *host {
	if p.guestOf != nil && p.guestOf.pollsFor(p) {
		return p.guestOf
	}
	all := hs.list()
	for i := range all {
		if h := all[(i+int(p.index))%len(all)]; h.pollsFor(p) {
			return h
		}
	}
	return nil
}

// takes reports whether the runs of p are short enough for this host.
func (h *host) takes(p *part, now time.Duration) bool {
	return p.brief(now) && (!h.pinned || p.averageRun < pinnedRun)
}

// pollsFor reports whether p may spin on this host. A loop, which is a host itself, must not wait for the steps and files
// of a shard, which polls through Bell.PollFor.
func (h *host) pollsFor(p *part) bool {
	return h.polls.Load() && h != p.host && (p.host == nil || h.owner.bell.pollFor == 0) && h.takes(p, monotonic())
}

// addHost lets a part take guests, unless the process has no descriptor for the watchdog.
func (c *carrier) addHost(p *part) {
	watchdog, err := poller.NewDeadline()
	if err != nil {
		return
	}
	p.host = &host{owner: p, pinned: p.bell.binding != nil, watchdog: watchdog}
	c.mu.Lock()
	defer c.mu.Unlock()
	all := append(slices.Clone(c.hosts.list()), p.host)
	c.hosts.all.Store(&all)
}

// removeHost follows the end of the owner.
func (c *carrier) removeHost(h *host) {
	h.close()
	h.stopWatchdog()
	c.mu.Lock()
	defer c.mu.Unlock()
	all := slices.DeleteFunc(slices.Clone(c.hosts.list()), func(other *host) bool { return other == h })
	c.hosts.all.Store(&all)
}

// announce makes the parts that are rung from the caller's thread guests of this host.
func (h *host) announce() {
	if slot := h.owner.carrier.hosts.callerSlot(); slot.Load() != h {
		if h.slot != nil {
			h.slot.CompareAndSwap(h, nil)
		}
		h.slot = slot
		slot.Store(h)
	}
	if !h.open.Load() {
		h.open.Store(true)
	}
}

// admit queues a guest, unless the host is closed. Any goroutine may call it.
func (h *host) admit(p *part, spins bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.open.Load() {
		return false
	}
	if len(h.ready)+len(h.spinning) == 0 && h.running.Load() == nil {
		h.watch(monotonic())
	}
	if spins {
		h.spinning = append(h.spinning, p)
	} else {
		h.ready = append(h.ready, p)
	}
	h.waiting.Store(true)
	return true
}

// runGuests runs the guests, and those that these ring, for about longRun. It reports whether the caller resumes the owner.
func (h *host) runGuests() bool {
	h.thread.Store(int64(cpus.ThreadID()))
	h.mu.Lock()
	h.ready = append(h.ready, h.spinning...)
	h.spinning = h.spinning[:0]
	h.mu.Unlock()
	begun := monotonic()
	for now := begun; now-begun < longRun; now = monotonic() {
		p := h.next(now)
		if p == nil {
			break
		}
		if !p.run(&h.running, h, now) {
			return false
		}
	}
	return true
}

// next makes the first guest the running one.
func (h *host) next(now time.Duration) *part {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.ready) == 0 {
		h.waiting.Store(len(h.spinning) > 0)
		return nil
	}
	p := h.ready[0]
	h.ready = slices.Delete(h.ready, 0, 1)
	h.watch(now)
	h.running.Store(p)
	return p
}

// close passes the waiting guests to other threads, and admits none before the next announce. Any goroutine may call it.
func (h *host) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.open.Store(false)
	h.polls.Store(false)
	for _, p := range h.ready {
		p.wakeElsewhere()
	}
	for _, p := range h.spinning {
		p.wakeElsewhere()
	}
	h.ready = h.ready[:0]
	h.spinning = h.spinning[:0]
}

// abandon leaves the thread to the running guest, and resumes the owner on another one. Any goroutine may call it.
func (h *host) abandon() {
	if p := h.running.Swap(nil); p != nil {
		p.addDebt(debtMax, monotonic())
		go h.owner.runAlone()
	}
}

// watch gives the host at least stuckAfter-rewindAfter to start its next guest. The caller holds the lock.
func (h *host) watch(now time.Duration) {
	if h.watched && now-h.watchedAt < rewindAfter {
		return
	}
	h.watchedAt = now
	h.watchdog.Set(stuckAfter)
	if !h.watched {
		h.watched = true
		go h.runWatchdog()
	}
}

// runWatchdog separates the owner and its guests if one of them is stuck (I2).
func (h *host) runWatchdog() {
	defer h.watchdog.Close()
	for {
		h.watchdog.Await()
		h.mu.Lock()
		ended := h.ended
		occupied := len(h.ready)+len(h.spinning) > 0 || h.running.Load() != nil
		stuck := occupied && monotonic()-h.watchedAt >= stuckAfter
		h.mu.Unlock()
		if ended {
			return
		}
		if stuck {
			h.close()
			h.abandon()
		}
	}
}

func (h *host) stopWatchdog() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ended = true
	if h.watched {
		h.watchdog.Set(1)
	} else {
		h.watchdog.Close()
	}
}
