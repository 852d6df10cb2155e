package sublist

import (
	"errors"
	"sync"
)

// ErrNilWatch is returned by Watch without a function.
var ErrNilWatch = errors.New("sublist: nil watch function")

// interestKey identifies the subscriptions that a watch counts: the plain ones
// to exactly this subject, or the members of one queue group on it.
type interestKey struct{ subject, queue string }

// Watch reports when interest in one literal subject begins and ends. Its
// function is called in the order of the changes, by one goroutine at a time,
// and without any lock of the list.
type Watch struct {
	key  interestKey
	call func(interested bool)
	stop func() bool

	mu      sync.Mutex // guards the rest
	pending []bool     // changes that were not reported yet
	telling bool       // a goroutine is running deliver
	stopped bool
}

// Stop ends the watch and reports whether it was active. A call in progress may
// end after Stop has returned; no new call begins.
func (w *Watch) Stop() bool { return w.stop() }

func (l *list) watch(subject, queue string, call func(interested bool)) (*Watch, error) {
	if HasWildcard(subject) {
		return nil, ErrInvalidSubject
	}
	if call == nil {
		return nil, ErrNilWatch
	}
	hash := hashOf(subject)
	sh := l.literals(hash)
	w := &Watch{key: interestKey{subject, queue}, call: call}
	w.stop = func() bool { return sh.unwatch(w) }

	sh.mu.Lock()
	if sh.watches == nil {
		sh.watches = make(map[interestKey][]*Watch)
	}
	sh.watches[w.key] = append(sh.watches[w.key], w)
	w.pending = append(w.pending, sh.interested(hash, w.key))
	sh.mu.Unlock()
	w.deliver()
	return w, nil
}

// interested reports whether there is a subscription that the watch counts. The
// caller holds mu.
func (l *literals) interested(hash uint64, key interestKey) bool {
	e := l.find(hash, key.subject)
	if e == nil {
		return false
	}
	found := false
	if s := e.set.Load(); s != nil {
		s.each(func(queue string, _ *subscriber) bool {
			found = queue == key.queue
			return !found
		})
	}
	return found
}

func (l *literals) unwatch(w *Watch) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	on := l.watches[w.key]
	for i, other := range on {
		if other != w {
			continue
		}
		// The slice is copied, because tell may have returned the old one.
		if len(on) == 1 {
			delete(l.watches, w.key)
		} else {
			rest := append([]*Watch(nil), on[:i]...)
			l.watches[w.key] = append(rest, on[i+1:]...)
		}
		w.mu.Lock()
		w.stopped, w.pending = true, nil
		w.mu.Unlock()
		return true
	}
	return false
}

// tell queues a change at the watches for it and returns them. The caller holds
// mu, and calls deliver for them after releasing it.
func (l *literals) tell(c change, subject, queue string, interested bool) []*Watch {
	if !c.edge || len(l.watches) == 0 {
		return nil
	}
	on := l.watches[interestKey{subject, queue}]
	for _, w := range on {
		w.mu.Lock()
		w.pending = append(w.pending, interested)
		w.mu.Unlock()
	}
	return on[:len(on):len(on)]
}

func deliver(watches []*Watch) {
	for _, w := range watches {
		w.deliver()
	}
}

// deliver reports the queued changes. If another goroutine is already doing so,
// that one also reports the new changes, which keeps their order.
func (w *Watch) deliver() {
	w.mu.Lock()
	if w.telling {
		w.mu.Unlock()
		return
	}
	w.telling = true
	for len(w.pending) > 0 && !w.stopped {
		now := w.pending[0]
		w.pending = w.pending[1:]
		w.mu.Unlock()
		w.call(now)
		w.mu.Lock()
	}
	w.telling = false
	w.mu.Unlock()
}
