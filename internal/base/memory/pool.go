package memory

import (
	"cmp"
	"sync/atomic"
)

// A Pool counts the bytes of one use.
type Pool struct {
	budget *Budget
	use    Use
	used   atomic.Int64
	most   atomic.Int64 // replaces the usual ceiling in tests; 0: none
	peak   atomic.Int64 // of used since Budget.Observe; concurrent changes can leave it too low
	exempt atomic.Bool
	_      [20]byte
}

// Exempt sets whether a limit that the operator has chosen replaces that of the budget, for a pool of the class State.
func (p *Pool) Exempt(exempt bool) { p.exempt.Store(exempt) }

// Enforced reports whether the budget may refuse state of this use.
func (p *Pool) Enforced() bool { return p != nil && p.budget.Hard() && !p.exempt.Load() }

// Used returns the bytes in use.
func (p *Pool) Used() int64 {
	if p == nil {
		return 0
	}
	return p.used.Load()
}

// Limit returns the present limit of a pool that has a part in uses, or is of the class Kernel.
func (p *Pool) Limit() int64 {
	if p == nil {
		return Unlimited
	}
	about := &uses[p.use]
	if about.class == Kernel {
		return p.budget.SocketShare() / 2
	}
	ceiling := cmp.Or(p.most.Load(), about.ceiling, Unlimited)
	return min(max((p.budget.free.Load()+p.Used())/32*about.part, about.floor), ceiling)
}

// Cap replaces the ceiling of the use, so that the small loads of a test reach it. With 0, the usual ceiling applies.
func (p *Pool) Cap(bytes int64) { p.most.Store(bytes) }

// Admits reports whether a pool of the class State may grow by so many bytes. No use takes all of the limit, and a small one may
// always grow, so a server that is full of subjects accepts the connection that purges them.
func (p *Pool) Admits(bytes int64) bool {
	if !p.Enforced() {
		return true
	}
	own := p.Used() + bytes
	all, limit := p.budget.State()
	limit -= min(p.budget.ForReplication(), limit/4)
	return own <= p.budget.Heap()/24 || (own <= limit/8*7 && all+bytes <= limit && !p.budget.Overdrawn())
}

// AdmitsLittle is Admits for the first few bytes of a client, which may also use a reserve beyond the limit.
func (p *Pool) AdmitsLittle() bool {
	if p.Admits(0) {
		return true
	}
	all, limit := p.budget.State()
	if p.Used() > limit/4 { // the other servers of a cluster admit as much at the same time
		limit -= p.budget.ForReplication()
	}
	return all <= limit+p.budget.Heap()/12
}

// Add counts bytes whatever the limit is. A negative number returns them.
func (p *Pool) Add(bytes int64) {
	if p != nil && bytes != 0 {
		p.used.Add(bytes)
		p.passOn(bytes)
	}
}

// Set replaces the count.
func (p *Pool) Set(bytes int64) {
	if p != nil && p.used.Load() != bytes {
		p.passOn(bytes - p.used.Swap(bytes))
	}
}

func (p *Pool) passOn(bytes int64) {
	if used := p.used.Load(); used > p.peak.Load() {
		p.peak.Store(used)
	}
	if uses[p.use].class != Kernel {
		p.budget.add(bytes)
	}
}

// Reserve counts bytes if they fit into the limit (I2). The caller returns them with Add.
func (p *Pool) Reserve(bytes int64) bool {
	if p == nil {
		return true
	}
	for {
		used := p.used.Load()
		if used > 0 && used+bytes > p.Limit() {
			return false
		}
		if p.used.CompareAndSwap(used, used+bytes) {
			p.passOn(bytes)
			return true
		}
	}
}

// ReserveFor is Reserve for an account. One that has little may exceed the limit, so a flood of another account does not stop it.
// The caller returns the bytes with AddFor.
func (p *Pool) ReserveFor(a *Account, bytes int64) bool {
	if p.Reserve(bytes) {
		a.Add(p.use, bytes)
		return true
	}
	if limit := p.Limit(); a.Used(p.use)+bytes > max(limit/4, 8*Portion) || p.Used() > limit+p.budget.Heap()/12 {
		return false
	}
	p.AddFor(a, bytes)
	return true
}

// AddFor is Add for an account.
func (p *Pool) AddFor(a *Account, bytes int64) {
	a.Add(p.use, bytes)
	p.Add(bytes)
}

// Portion is the unit in which a Counter draws from its pool.
const Portion = 64 << 10

// A Counter is the exact count of one owner, such as a shard. It changes its pool only by whole portions, so most messages touch
// no memory that the owners share. The zero value has no pool.
type Counter struct {
	bytes atomic.Int64
	pool  *Pool
	exact bool
}

// Attach sets the pool, before any other call.
func (c *Counter) Attach(p *Pool) {
	c.pool = p
	c.exact = p != nil && p.budget.Exact
}

// Full reports whether the pool has reached its limit.
func (c *Counter) Full() bool { return c.pool.Used() >= c.pool.Limit() }

// HasRoom reports whether one of so many owners may take an item of any size. An owner gets two thirds of what the others leave, so
// one that stalls cannot block them. It always gets its part of a further quarter, and an empty one always has room.
func (c *Counter) HasRoom(owners int) bool {
	own := c.Load()
	if own == 0 {
		return true
	}
	limit := c.pool.Limit()
	return own <= limit/int64(4*owners) || own < 2*(limit-c.pool.Used())
}

// Load returns the count.
func (c *Counter) Load() int64 { return c.bytes.Load() }

// Add changes the count, and returns the new one.
func (c *Counter) Add(bytes int64) int64 {
	now := c.bytes.Add(bytes)
	if c.exact {
		c.pool.Add(bytes)
	} else if change := now&^(Portion-1) - (now-bytes)&^(Portion-1); change != 0 {
		c.pool.Add(change)
	}
	return now
}

// Set replaces the count. It is for a Counter with one writer.
func (c *Counter) Set(bytes int64) {
	if change := bytes - c.Load(); change != 0 {
		c.Add(change)
	}
}
