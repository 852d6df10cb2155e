package login

import (
	"hash/maphash"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/fair"
)

// failures counts recent failed logins. Clients that fail often wait behind others
// when checks are slow; see turns.
//
// The counts depend only on what clients send, never on whether a user of that
// name exists. Otherwise the time of an answer would reveal which users exist.
type failures struct {
	started time.Time

	mu    sync.Mutex // guards known
	known map[origin]*failure
}

// origin identifies the source of logins: an address, or an address together with
// a user name.
type origin struct {
	address netip.Addr // for IPv6, that of the /64 network
	name    uint64     // hash of the user name; 0 stands for the address as a whole
}

// failure counts the failures of an origin. The count halves every half-life.
type failure struct {
	state   atomic.Uint64 // count << 32 | second of the last failure
	running atomic.Int32  // checks for this origin in progress
}

const (
	failureHalfLife = 30      // seconds
	failureCountMax = 1 << 10 // per origin
	originsMax      = 1 << 15 // origins remembered at the same time
)

func newFailures() *failures {
	return &failures{started: time.Now(), known: make(map[origin]*failure)}
}

// now returns the seconds since the server was made.
func (f *failures) now() uint32 { return uint32(time.Since(f.started) / time.Second) }

var nameSeed = maphash.MakeSeed()

// of returns the counts of an address, and of a user name at that address.
func (f *failures) of(address netip.Addr, name string) (all, named *failure) {
	both := originsOf(address, name)
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.known) > originsMax {
		f.forget()
	}
	return f.entry(both[0]), f.entry(both[1])
}

// originsOf returns the origins for an address, and for a user name at that
// address.
func originsOf(address netip.Addr, name string) [2]origin {
	address = fair.Site(address)
	return [2]origin{{address, 0}, {address, maphash.String(nameSeed, name) | 1}}
}

// note counts a finished login. A success halves the count, since many clients may
// share an address.
func (f *failures) note(address netip.Addr, name string, failed bool) {
	now := f.now()
	if failed {
		all, named := f.of(address, name)
		all.fail(now)
		named.fail(now)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, o := range originsOf(address, name) {
		if e := f.known[o]; e != nil {
			e.update(func() uint32 { return e.count(now) / 2 }, now)
		}
	}
}

func (f *failures) entry(o origin) *failure {
	e := f.known[o]
	if e == nil {
		e = new(failure)
		f.known[o] = e
	}
	return e
}

// forget drops origins without failures and, if that is not enough, any others.
func (f *failures) forget() {
	now := f.now()
	for o, e := range f.known {
		if e.count(now) == 0 && e.running.Load() == 0 {
			delete(f.known, o)
		}
	}
	for o := range f.known {
		if len(f.known) <= originsMax/2 {
			return
		}
		delete(f.known, o)
	}
}

// count returns the number of failures at the second now, after halving.
func (e *failure) count(now uint32) uint32 {
	s := e.state.Load()
	return uint32(s>>32) >> min((now-min(uint32(s), now))/failureHalfLife, 31)
}

// fail adds one failure.
func (e *failure) fail(now uint32) {
	e.update(func() uint32 { return min(e.count(now)+1, failureCountMax) }, now)
}

// update sets the count to the result of next. It calls next again if another goroutine
// has changed the count meanwhile.
func (e *failure) update(next func() uint32, now uint32) {
	for {
		if s := e.state.Load(); e.state.CompareAndSwap(s, uint64(next())<<32|uint64(now)) {
			return
		}
	}
}
