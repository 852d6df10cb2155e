package system

import (
	"encoding/json"
	"strings"
	"sync/atomic"
	"time"

	"peregrine/internal/delivery"
	"peregrine/sublist"
)

// Events and small answers leave in one order, that of ServerInfo.Seq:
//
//	any goroutine ─ Tell ─▶ outbox ─▶ one goroutine: JSON ─▶ Hub.Publish
//	handlers of requests ─ TellAsker ─▶ ▲ when no event waits
//
// Large answers bypass the outbox, see Reply.

// OutboxSize bounds the events that wait for publication.
const OutboxSize = 16 << 10

// Config holds the settings of an Account.
type Config struct {
	Hub  *delivery.Hub
	Log  delivery.Log
	Quit <-chan struct{} // closed when the server begins to shut down
	// Find returns the system account, nil if there is none.
	Find func() *delivery.Account
	// Describe returns the server's description without Seq and Time.
	Describe func() ServerInfo
	// Cluster returns the name of the server's cluster, "" if it has none.
	Cluster func() string
	// MaxPending returns how many bytes may wait for a client.
	MaxPending func() int64
}

// Account is the system account as the server uses it.
type Account struct {
	c       Config
	seq     atomic.Uint64
	events  chan *notice
	answers chan *notice
	dropped atomic.Int64 // events
}

// New returns an Account. The caller starts Run.
func New(c Config) *Account {
	return &Account{c: c, events: make(chan *notice, OutboxSize), answers: make(chan *notice)}
}

// Waiting returns the number of events that wait for publication.
func (a *Account) Waiting() int { return len(a.events) }

// Find returns the system account, nil if there is none.
func (a *Account) Find() *delivery.Account { return a.c.Find() }

// Dropped returns how many events were lost because too many were waiting.
func (a *Account) Dropped() int64 { return a.dropped.Load() }

// notice is one message to publish.
type notice struct {
	acc     *delivery.Account
	subject string
	build   func(*ServerInfo) any // returns the message; runs on the outbox's goroutine
	told    func()                // nil, or called when the message was delivered or given up
}

// Tell publishes an event in acc, in the order of the calls. build returns the value to
// encode as JSON and runs on another goroutine. Tell never waits: if too many events are
// waiting, the event is dropped and the log says so.
func (a *Account) Tell(acc *delivery.Account, subject string, build func(*ServerInfo) any) {
	select {
	case a.events <- &notice{acc: acc, subject: subject, build: build}:
	default:
		if n := a.dropped.Add(1); n&(n-1) == 0 {
			a.c.Log.Warnf("Too many system messages at once, %d dropped so far, the last on %q", n, subject)
		}
	}
}

// TellAsker is Tell for answers. It waits until all events before it are published, so
// it must not be called on a loop.
func (a *Account) TellAsker(acc *delivery.Account, subject string, build func(*ServerInfo) any) {
	select {
	case a.answers <- &notice{acc: acc, subject: subject, build: build}:
	case <-a.c.Quit:
	}
}

// Hears reports whether anybody in acc listens to an event on subject. The name of an
// account can make such a subject invalid; nobody hears it then. With trace_verbose, the log listens.
func Hears(acc *delivery.Account, subject string) bool {
	return (acc.Interest.HasInterest([]byte(subject)) || delivery.TracesOwn(acc)) && sublist.IsValidPublishSubject(subject)
}

// Subject replaces %s in form by a name.
func Subject(form, name string) string { return strings.Replace(form, "%s", name, 1) }

// Run publishes events and answers until the server quits.
func (a *Account) Run() {
	for {
		select {
		case <-a.c.Quit:
			return
		case n := <-a.events:
			a.publish(n)
		case n := <-a.answers:
			for range len(a.events) {
				a.publish(<-a.events)
			}
			a.publish(n)
		}
	}
}

func (a *Account) publish(n *notice) {
	b, err := json.Marshal(n.build(a.Info()))
	if err == nil {
		err = a.c.Hub.Publish(n.acc, &delivery.OwnedMessage{Subject: n.subject, Payload: b}, func(bool) { n.done() })
	}
	if err != nil {
		a.c.Log.Warnf("Error publishing a system message on %q: %v", n.subject, err)
		n.done()
	}
}

func (n *notice) done() {
	if n.told != nil {
		n.told()
	}
}

// Farewell announces on subject that the server goes away. It returns when the message
// and all events before it were delivered, or after patience.
func (a *Account) Farewell(subject string, patience time.Duration) {
	sys := a.Find()
	if sys == nil || !Hears(sys, subject) {
		return
	}
	late := time.After(patience)
	told := make(chan struct{})
	last := &notice{
		acc: sys, subject: subject, build: func(i *ServerInfo) any { return i }, told: func() { close(told) },
	}
	select {
	case a.answers <- last:
	case <-late:
		return
	}
	select {
	case <-told:
	case <-late:
	}
}
