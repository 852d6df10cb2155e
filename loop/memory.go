package loop

import (
	"cmp"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/loop/internal/gauge"
)

// The outbound queues of all connections have a common limit, beside the limit of each:
//
//	½ of Config.OutboundMax   links with a backlog stop their producers, see memory_links.go
//	¾ of Config.OutboundMax   the producers of the accounts with most backlog are slowed, see Conn.pays
//	Config.OutboundMax        the account with most backlog loses its longest queue, then the
//	                          next one, until the others fit; see shed.go
//
// While the whole process is nearly full, clients that send much are hardly read, see brake.
//
// After a storm, the memory of the queues goes back to the system.
const (
	// tidyMin is the outbound memory, in bytes, from which tidy runs.
	tidyMin = 32 << 20
	// roomMin is the lowest limit that Config.OutboundRoom can set.
	roomMin = 6 << 20
	// tidyLook is the time between two checks of the memory, tidyPause the minimum
	// time between two collections.
	tidyLook  = 250 * time.Millisecond
	tidyPause = 5 * time.Second
)

// outboundLimit is the state of the common limit. Any goroutine may use it.
type outboundLimit struct {
	budget    *memory.Budget // may be nil
	backlogs  atomic.Int64   // sum of Conn.charged
	debtors   atomic.Int64   // accounts with a backlog
	keptInput atomic.Int64   // bytes, at the last round of shed
	nobody    memory.Account // of connections without an account

	max        int64        // 0: no limit
	room       func() int64 // a lower bound than OutboundMax while others need the memory
	nearlyFull *atomic.Bool // machine.NearlyFull
	shedding   atomic.Bool
	tidying    atomic.Bool
	over       chan struct{} // closed when the loops have ended
}

// OutboundBytes returns the memory of all bytes that wait for sockets, in all groups
// of the process.
func OutboundBytes() int64 { return max(0, outbound.Bytes()) }

// state returns the memory of the queues and their present limit, or 0. Far below half of the limit, held is an
// estimate, because the exact sum reads memory that all loops write.
func (m *outboundLimit) state() (held, limit int64) {
	held = outbound.Rough()
	most := held + gauge.Tolerance
	if limit = m.limit(most); limit == 0 || most < limit/2 {
		return held, limit
	}
	held = OutboundBytes()
	return held, m.limit(held)
}

// limit returns the present limit while the queues hold so many bytes, or 0.
func (m *outboundLimit) limit(held int64) int64 {
	if m.room != nil && held >= roomMin/2 {
		return min(m.max, max(m.room(), roomMin))
	}
	return m.max
}

// OutboundLimit returns the common limit that holds for c at present, or 0. It can be lower than Config.OutboundMax.
func (c *Conn) OutboundLimit() int64 { return c.loop.group.memory.limit(roomMin) }

// watchMemory checks the common limit. It runs at the end of each turn that has
// read something, or has queued something under a hard limit. p is the connection that was read, or nil.
func (l *Loop) watchMemory(p *Conn) {
	g := l.group
	held, limit := g.memory.state()
	g.countOutbound(held)
	if held >= tidyMin && g.memory.tidying.CompareAndSwap(false, true) {
		go g.tidy(held)
	}
	if limit == 0 || held < limit/4*3 {
		return
	}
	if held >= limit {
		g.shed()
	}
	if p != nil && p.pays(held, limit) {
		p.stall.heavy = l.turn.output >= brakeBytes
		l.slow(p)
	}
}

// countOutbound passes the memory of the queues to the budget. Incomplete frames have reserved theirs.
func (g *Group) countOutbound(held int64) {
	if g.memory.budget.Hard() {
		held = max(held-g.inbound.small.Used()-g.inbound.large.Used(), 0) &^ (4*memory.Portion - 1)
	} else {
		held = max(held, 0) &^ (gauge.Tolerance - 1) // busy loops rarely write to the pool
	}
	g.memory.budget.Pool(memory.Outbound).Set(held)
}

// SetAccount names the account that pays for the memory of c. Only the owner may call it.
func (c *Conn) SetAccount(a *memory.Account) {
	charged := c.charged
	c.charge(0)
	c.account = a
	c.charge(charged)
}

func (c *Conn) payer() *memory.Account { return cmp.Or(c.account, &c.loop.group.memory.nobody) }

// charge sets the backlog for which the account of c pays.
func (c *Conn) charge(bytes int64) {
	change := bytes - c.charged
	if change == 0 || c.account == nil {
		return
	}
	c.charged = bytes
	m := &c.loop.group.memory
	m.backlogs.Add(change)
	switch c.account.Add(memory.Outbound, change) {
	case change:
		m.debtors.Add(1)
	case 0:
		m.debtors.Add(-1)
	}
}

// pays reports whether c is slowed as a producer. An account with less than half of the mean backlog is not, while the backlogs
// of others are the cause and closing them keeps up.
func (c *Conn) pays(held, limit int64) bool {
	m := &c.loop.group.memory
	all := m.backlogs.Load()
	return held >= limit+limit/2 || all < limit/4 || 2*m.debtors.Load()*c.payer().Used(memory.Outbound) >= all
}

// overdrawn reports whether c has to wait until the queues are below a hard limit.
func (c *Conn) overdrawn() bool {
	g := c.loop.group
	if !c.stall.heavy || !g.memory.budget.Hard() {
		return false
	}
	held, limit := g.memory.state()
	if limit == 0 || held < limit {
		return false
	}
	g.shed()
	return c.pays(held, limit)
}

// waitsBeforeInput begins the wait of a client before its turn, if the queues are far above a hard limit. Otherwise each of many
// publishers would add one more fan-out.
func (c *Conn) waitsBeforeInput() bool {
	m := &c.loop.group.memory
	if c.stall.expired {
		c.stall.expired = false
		return false
	}
	held, limit := m.state()
	if held < limit+limit/2 || held < m.budget.Heap()/6 || limit == 0 || c.ending != nil {
		return false
	}
	if !m.budget.Pool(memory.Connections).Enforced() { // kept input may stay
		return false
	}
	// If kept input fills the memory, only turns can free it. A client that has left adds no more.
	if held-m.keptInput.Load() < limit+limit/2 && inputEnded(c.fd) {
		return false
	}
	c.loop.slow(c)
	c.stall.heavy = c.stall.stalled
	return c.stall.stalled
}

// slow stops reading p for a short time because memory is scarce.
func (l *Loop) slow(p *Conn) {
	if lim := p.limit.Load(); p.closing || p.stall.stalled || lim == nil || lim.NeverStalled || lim.StallHard >= lim.PendingMax {
		return
	}
	l.beginStall(p, stallHardMax)
}

// A read of brakeBytes is followed by a wait for memory. The wait ends after brakeMax, before the timeouts of clients and restores.
const brakeBytes, brakeMax = 4 << 10, 1500 * time.Millisecond

// brakeSpread is the number of looks over which the waits end. All clients at once would fill the memory before anybody notices.
const brakeSpread = 32

// brake stops reading a client that has just brought n bytes, if the process is nearly full. A frame that has its memory is completed.
func (c *Conn) brake(n int) {
	if n >= brakeBytes && c.braked() && c.fill == nil && c.claim.bytes == 0 && !c.closing && !c.stall.stalled {
		c.loop.beginStall(c, stallHardMax)
	}
}

// braked reports whether c is a client of a process that is nearly full.
func (c *Conn) braked() bool {
	if !c.loop.group.memory.nearlyFull.Load() {
		return false
	}
	lim := c.limit.Load()
	return lim != nil && !lim.NeverStalled
}

// waitsForMemory reports whether a stall that has reached its time limit goes on.
func (c *Conn) waitsForMemory(now int64) bool {
	if c.braked() || c.overdrawn() {
		c.stall.looks = 1 + uint8(c.id%brakeSpread)
	} else if c.stall.looks > 0 {
		c.stall.looks--
	}
	if now-c.stall.since >= int64(brakeMax) {
		c.stall.looks = 0
		c.stall.expired = true
	}
	return c.stall.looks > 0
}

// tidy waits until the queues hold at most half of their peak. Then it frees the spare
// chunks of loops and pools and returns free memory to the system.
func (g *Group) tidy(peak int64) {
	defer g.memory.tidying.Store(false)
	look := time.NewTicker(tidyLook)
	defer look.Stop()
	var last time.Time
	for {
		select {
		case <-g.memory.over:
			return
		case <-look.C:
		}
		held := OutboundBytes()
		if peak = max(peak, held); held > peak/2 || time.Since(last) < tidyPause {
			continue
		}
		for _, l := range g.loops {
			l.Post(l.forget)
		}
		runtime.GC() // a sync.Pool frees its content at the second collection
		debug.FreeOSMemory()
		last = time.Now()
		peak = held
		if held < tidyMin {
			return
		}
	}
}

// forget drops the spare memory, so that the garbage collector can free it.
func (l *Loop) forget() {
	l.chunks.free = [chunkClasses][]*chunk{}
	l.segSpare = nil
	l.segRoom = 0
}
