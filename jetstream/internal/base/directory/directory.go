package directory

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/port"
)

// Directory has the accounts of one server.
type Directory struct {
	Counters // of all accounts

	domain   string
	budget   *budget.Budget
	capacity atomic.Pointer[Capacity]
	system   atomic.Pointer[port.Namespace]
	onSystem atomic.Pointer[func()]

	mu       sync.RWMutex // guards accounts and enabled
	accounts map[string]*Account
	enabled  int // number of accounts that have limits
}

// Capacity holds the limits for all accounts together, and for single requests. Sizes are in
// reported bytes.
type Capacity struct {
	Limits                api.ServerLimits
	MaxMemory, MaxStorage int64
	// MemoryGuessed is set if the operator has left MaxMemory to the server.
	MemoryGuessed bool
}

// Counters count the usage and the API requests of an account, or of a server.
type Counters struct {
	memory, storage total
	calls, errors   atomic.Uint64
}

// Usage returns the sizes of the streams in memory and in files, in reported bytes.
func (c *Counters) Usage() (memory, storage uint64) {
	return uint64(c.memory.exact()), uint64(c.storage.exact())
}

// of returns the total for a kind of storage.
func (c *Counters) of(storage api.Storage) *total {
	if storage == api.StorageMemory {
		return &c.memory
	}
	return &c.storage
}

// Calls returns the numbers of answered requests, and of errors among them.
func (c *Counters) Calls() api.APIStats {
	return api.APIStats{Total: c.calls.Load(), Errors: c.errors.Load()}
}

// New returns an empty directory. The caller must call SetCapacity before a stream is served.
func New(domain string, b *budget.Budget) *Directory {
	return &Directory{domain: domain, budget: b, accounts: map[string]*Account{}}
}

// Capacity returns the limits of the server. They are immutable.
func (d *Directory) Capacity() *Capacity { return d.capacity.Load() }

// SetCapacity replaces the limits of the server.
func (d *Directory) SetCapacity(c Capacity) { d.capacity.Store(&c) }

// AdmitStream returns an error if this server has no memory for another stream.
func (d *Directory) AdmitStream() *api.Error {
	if d.budget.Pool(memory.Streams).Admits(0) {
		return nil
	}
	err := *api.ErrInsufficientResources.Err()
	err.Description += ": the server has no memory for more streams"
	return &err
}

// SetSystem records the system account.
func (d *Directory) SetSystem(namespace port.Namespace) {
	d.system.Store(&namespace)
	if notify := d.onSystem.Load(); notify != nil {
		(*notify)()
	}
}

// OnSystem makes each later SetSystem call notify, which must not block. It replaces the function of an earlier call.
func (d *Directory) OnSystem(notify func()) { d.onSystem.Store(&notify) }

// System returns the system account, or nil.
func (d *Directory) System() port.Namespace {
	if namespace := d.system.Load(); namespace != nil {
		return *namespace
	}
	return nil
}

// NewAccount returns an account without JetStream that is not listed.
func (d *Directory) NewAccount(namespace port.Namespace) *Account {
	a := &Account{Name: namespace.Name(), Namespace: namespace, directory: d}
	a.Scope = fmt.Appendf(nil, "%s.%s.", cmp.Or(d.domain, "_"), api.Hash(a.Name))
	return a
}

// Add lists an account, once. Accounts are never removed.
func (d *Directory) Add(a *Account) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.accounts[a.Name] = a
	if a.Enabled() {
		d.enabled++
	}
}

// CountEnabled returns the number of accounts that have JetStream.
func (d *Directory) CountEnabled() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.enabled
}

// Content returns the sum for the accounts that have JetStream.
func (d *Directory) Content() (sum Content) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	for _, a := range d.accounts {
		if a.Enabled() {
			c := a.Content()
			sum.Streams += c.Streams
			sum.Consumers += c.Consumers
			sum.Messages += c.Messages
			sum.Bytes += c.Bytes
		}
	}
	return sum
}

// Account returns a listed account, or nil.
func (d *Directory) Account(name string) *Account {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.accounts[name]
}

// Accounts returns the listed accounts, ordered by name.
func (d *Directory) Accounts() []*Account {
	d.mu.RLock()
	all := slices.Collect(maps.Values(d.accounts))
	d.mu.RUnlock()
	slices.SortFunc(all, func(a, b *Account) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// Enabled returns the accounts that have JetStream, ordered by name.
func (d *Directory) Enabled() []*Account {
	return slices.DeleteFunc(d.Accounts(), func(a *Account) bool { return !a.Enabled() })
}
