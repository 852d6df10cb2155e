package node

import (
	"fmt"
	"slices"
	"strings"

	"peregrine/jetstream"
	"peregrine/sublist"
)

// account has all subscriptions, and is the jetstream.Namespace of the only account with streams. Removals
// replace the lists, so a receiver may change them during a delivery.
type account struct {
	subscriptions []*subscription
	watches       []*watch
	routes        *routes
	leaves        []*leafEnd // open ones
	version       uint64     // counts the subscriptions of this server
}

// subscription belongs to JetStream, to a client or to another server.
type subscription struct {
	pattern  string
	literal  int  // length of pattern before its first wildcard
	system   bool // it belongs to the system account
	receiver jetstream.Receiver
	conn     *Conn
	take     func(Message) // of a resident
	queue    string        // group; "": none
	tag      string        // selects the captures that a message is for
	captures bool
	route    *end
	leaf     *leafEnd
	theirs   *subscription // with route or leaf: the subscription on the other server
}

type watch struct {
	subject   string
	listening bool
	changed   func(bool)
}

// Name implements jetstream.Namespace.
func (a *account) Name() string { return "A" }

// Imports implements jetstream.Namespace.
func (a *account) Imports(string) bool { return false }

// Listening implements jetstream.Namespace.
func (a *account) Listening(subject string) bool {
	return slices.ContainsFunc(a.subscriptions, func(s *subscription) bool { return !s.system && s.matches(subject) })
}

func (s *subscription) matches(subject string) bool {
	n := s.literal // its last bytes differ most often
	if n > len(subject) || (n > 1 && (subject[n-1] != s.pattern[n-1] || subject[n-2] != s.pattern[n-2])) {
		return false
	}
	return subject[:n] == s.pattern[:n] && sublist.SubsetMatch(subject, s.pattern)
}

// Join implements jetstream.Namespace.
func (a *account) Join(pattern string, r jetstream.Receiver) (func(), error) {
	return a.JoinQueue(pattern, "", r)
}

// JoinQueue is Join for a member of a queue group.
func (a *account) JoinQueue(pattern, queue string, r jetstream.Receiver) (func(), error) {
	return a.join(&subscription{pattern: pattern, queue: queue, receiver: r})
}

func (a *account) join(s *subscription) (func(), error) {
	if !sublist.IsValidSubject(s.pattern) {
		return nil, fmt.Errorf("invalid subject %q", s.pattern)
	}
	a.add(s)
	return func() { a.remove(func(o *subscription) bool { return o == s }) }, nil
}

// Watch implements jetstream.Namespace. No simulated client joins a queue group.
func (a *account) Watch(subject, group string, changed func(bool)) func() {
	if group != "" {
		changed(false)
		return func() {}
	}
	w := &watch{subject, a.has(subject), changed}
	a.watches = append(slices.Clip(a.watches), w)
	changed(w.listening)
	return func() { a.watches = slices.DeleteFunc(slices.Clone(a.watches), func(o *watch) bool { return o == w }) }
}

func (a *account) has(pattern string) bool {
	return slices.ContainsFunc(a.subscriptions, func(s *subscription) bool { return s.pattern == pattern })
}

func (a *account) add(s *subscription) {
	s.literal = strings.IndexAny(s.pattern+">", "*>")
	a.subscriptions = append(a.subscriptions, s)
	if s.route == nil {
		a.version++
		a.routes.announce(s, false)
	}
	a.tellLeaves(s, false)
	a.notify()
}

func (a *account) remove(which func(*subscription) bool) {
	a.subscriptions = slices.DeleteFunc(slices.Clone(a.subscriptions), func(s *subscription) bool {
		if !which(s) {
			return false
		}
		if s.route == nil {
			a.routes.announce(s, true)
		}
		a.tellLeaves(s, true)
		return true
	})
	a.notify()
}

// notify calls the watches whose subject has gained or lost its interest.
func (a *account) notify() {
	for _, w := range a.watches {
		if now := a.has(w.subject); now != w.listening {
			w.listening = now
			w.changed(now)
		}
	}
}

// systemAccount is the jetstream.Namespace of the system account.
type systemAccount struct{ *account }

func (systemAccount) Name() string { return "$SYS" }

func (a systemAccount) Listening(subject string) bool {
	return slices.ContainsFunc(a.subscriptions, func(s *subscription) bool { return s.system && s.matches(subject) })
}

func (a systemAccount) Join(pattern string, r jetstream.Receiver) (func(), error) {
	return a.JoinQueue(pattern, "", r)
}

func (a systemAccount) JoinQueue(pattern, queue string, r jetstream.Receiver) (func(), error) {
	return a.join(&subscription{pattern: pattern, queue: queue, receiver: r, system: true})
}
