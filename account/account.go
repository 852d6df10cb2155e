package account

import (
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/sublist"
	"peregrine/sublist/transform"
)

// Names of the accounts that always exist.
const (
	Global = "$G"
	System = "$SYS"
)

// Account is a name space of subjects while the server runs. T is the type of a
// subscription.
type Account[T any] struct {
	Name     string
	Interest *sublist.List[T]

	// Definition is the present definition of the account, never nil. It is replaced as
	// a whole; the interest stays.
	Definition atomic.Pointer[Definition]
	// Mappings change subjects before they are matched; nil: none.
	Mappings atomic.Pointer[transform.Mappings]
	// Local belongs to the server. It is set before the account is shared.
	Local any
	// Memory is the account's part of the server's memory budget.
	Memory memory.Account

	// SlowConsumers counts how often a connection of the account did not read fast
	// enough.
	SlowConsumers atomic.Int64
	// Updated is the time of the present definition, in Unix nanoseconds.
	Updated atomic.Int64
	// ConnsTold is the time at which the number of connections was last
	// published, in Unix nanoseconds.
	ConnsTold atomic.Int64

	connections atomic.Int64 // clients and leaf nodes
	leafNodes   atomic.Int64
	elsewhere   atomic.Int64 // connections on other servers
	leafsElse   atomic.Int64 // leaf nodes on other servers
	counters    []Counters
}

// New returns an account for a server with the given number of loops.
func New[T any](d *Definition, loops int) *Account[T] {
	a := &Account[T]{Name: d.Name, Interest: sublist.New[T](sublist.Options{}), counters: make([]Counters, loops)}
	a.Definition.Store(d)
	a.Updated.Store(time.Now().UnixNano())
	return a
}

// Join counts a new connection. If the account is full, Join returns false and changes
// nothing.
func (a *Account[T]) Join(leaf bool) bool {
	limits := &a.Definition.Load().Limits
	if n := a.connections.Add(1); limits.Connections >= 0 && n+a.elsewhere.Load() > limits.Connections {
		a.connections.Add(-1)
		return false
	}
	if !leaf {
		return true
	}
	if n := a.leafNodes.Add(1); limits.LeafNodes >= 0 && n+a.leafsElse.Load() > limits.LeafNodes {
		a.Leave(true)
		return false
	}
	return true
}

// SetElsewhere sets how many connections, and leaf nodes among them, the account has on other servers. The limits
// count them, too.
func (a *Account[T]) SetElsewhere(connections, leafNodes int64) {
	a.elsewhere.Store(connections)
	a.leafsElse.Store(leafNodes)
}

// Excess returns how many connections, and leaf nodes among them, the account has beyond its limits, because others
// were opened elsewhere. Join itself never exceeds the limits.
func (a *Account[T]) Excess() (connections, leafNodes int64) {
	limits := &a.Definition.Load().Limits
	if limits.Connections >= 0 {
		connections = max(0, a.connections.Load()+a.elsewhere.Load()-limits.Connections)
	}
	if limits.LeafNodes >= 0 {
		leafNodes = max(0, a.leafNodes.Load()+a.leafsElse.Load()-limits.LeafNodes)
	}
	return connections, leafNodes
}

// Leave reverses Join.
func (a *Account[T]) Leave(leaf bool) {
	a.connections.Add(-1)
	if leaf {
		a.leafNodes.Add(-1)
	}
}

// Connections returns the number of clients and leaf nodes in the account.
func (a *Account[T]) Connections() int64 { return a.connections.Load() }

// LeafNodes returns the number of leaf nodes in the account.
func (a *Account[T]) LeafNodes() int64 { return a.leafNodes.Load() }

// Counters holds the message counts of one loop. That loop writes them, any goroutine
// reads them. Each Counters fills cache lines of its own, so loops do not slow each
// other.
type Counters struct {
	InMsgs, InBytes, OutMsgs, OutBytes atomic.Int64
	// Links has the part of these counts that came from other servers, or went there.
	Links [LinkKinds]LinkCounters
}

// LinkKind is a kind of connection between servers.
type LinkKind uint8

// All kinds.
const (
	Routes LinkKind = iota
	Gateways
	LeafNodes
	LinkKinds
)

// LinkCounters are the counts of one kind of connection between servers.
type LinkCounters struct{ InMsgs, InBytes, OutMsgs, OutBytes atomic.Int64 }

// Bump adds n to c. Only one goroutine may write c, so a load and a store are enough.
func Bump(c *atomic.Int64, n int64) { c.Store(c.Load() + n) }

// Loop returns the counters of loop i.
func (a *Account[T]) Loop(i int) *Counters { return &a.counters[i] }

// Totals is the sum of the counters of several loops.
type Totals struct{ InMsgs, InBytes, OutMsgs, OutBytes int64 }

// Totals sums the counters of all loops.
func (a *Account[T]) Totals() Totals { return Sum(a.counters) }

// LinkTotals returns the part of the totals that one kind of connection between servers has.
func (a *Account[T]) LinkTotals(kind LinkKind) (t Totals) {
	for i := range a.counters {
		c := &a.counters[i].Links[kind]
		t.InMsgs += c.InMsgs.Load()
		t.InBytes += c.InBytes.Load()
		t.OutMsgs += c.OutMsgs.Load()
		t.OutBytes += c.OutBytes.Load()
	}
	return t
}

// Sum adds up counters.
func Sum(slots []Counters) (t Totals) {
	for i := range slots {
		c := &slots[i]
		t.InMsgs += c.InMsgs.Load()
		t.InBytes += c.InBytes.Load()
		t.OutMsgs += c.OutMsgs.Load()
		t.OutBytes += c.OutBytes.Load()
	}
	return t
}
