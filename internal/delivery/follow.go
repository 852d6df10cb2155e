package delivery

import "sync"

// Follow is like Listen, but the receiver also gets the messages of the account's stream imports, including imports that are added later.
func Follow(acc *Account, subject, group string, r Receiver) (*Listener, error) {
	l, err := Listen(acc, subject, group, r)
	if err != nil {
		return nil, err
	}
	l.follow()
	return l, nil
}

func (l *Listener) follow() {
	x := ExchangeOf(l.acc)
	f := &x.followers
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.all == nil {
		f.all = make(map[*Listener]struct{})
	}
	f.all[l] = struct{}{}
	x.connectFollower(l)
}

// followers are the listeners of an account that also receive its stream imports.
type followers struct {
	mu  sync.Mutex // guards all, and the shadows of their subscriptions
	all map[*Listener]struct{}
}

// renew is called after a change of the account's stream imports.
func (f *followers) renew(x *Exchange) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for l := range f.all {
		x.connectFollower(l)
	}
}

func (f *followers) drop(l *Listener) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, follows := f.all[l]; follows {
		delete(f.all, l)
		dropShadows(nil, &l.sub)
	}
}

// connectFollower connects a listener with the current stream imports. The caller holds the lock of the followers.
func (x *Exchange) connectFollower(l *Listener) {
	renewShadows(nil, &l.sub, x.sources.Load(), func(sub *Subscription, source streamSource) *shadow {
		s, err := newShadow(x.Account, nil, sub, source)
		if err != nil {
			x.hub.log.Errorf("Stream import from account %q for %q: %v", source.im.Account, sub.Subject, err)
			return nil
		}
		return s
	})
}
