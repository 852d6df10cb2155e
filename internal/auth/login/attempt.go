package login

import (
	"io"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/loop"
)

// Applicant is a client that logs in, in whichever protocol. All methods except Directory run on
// the loop of its connection.
type Applicant interface {
	// Directory returns the present directory of the client's listener. Any goroutine may call it.
	Directory() *account.Directory
	// Describe returns a new description of the client, with its credentials.
	Describe() *account.Client
	// Closing reports whether the connection has begun to close.
	Closing() bool
	// Hold stops reading from the connection until Release.
	Hold()
	Release()
	// Probe sends bytes that a client accepts before its login, if the protocol has any. A peer that
	// has gone resets the connection when it gets them.
	Probe()
	// TimedOut closes the connection, because the decision has taken too long.
	TimedOut()
}

// Times of clients that wait for a decision.
const (
	// holdMax is how long a client waits.
	holdMax = 2 * time.Minute
	// holdInterval is the time between two checks whether the client is still
	// connected.
	holdInterval = time.Second
	// probeWait is how long the server waits for the reset that a probe provokes
	// if the client has gone.
	probeWait = 200 * time.Millisecond
)

// Attempt is the login of a client that waits for its decision. It belongs to the connection's loop.
type Attempt struct {
	service *Service
	conn    *loop.Conn
	who     Applicant
	done    func(*account.Identity, error)

	decision *decision  // the one under way
	timer    loop.Timer // until the next check of the peer
	probedAt int64      // loop time of the probe of a peer that sends no more; 0: none
}

// Begin decides about a client, and calls done on the loop of conn with an identity or an error.
// The caller should Check the identity before it uses it.
//
// If the decision is quick, Begin calls done and returns nil. Otherwise the connection is held, and
// done runs in a later turn, unless the connection begins to close before that. A decision that a
// reload has overtaken is made again. Begin runs on the loop.
func (s *Service) Begin(conn *loop.Conn, who Applicant, done func(*account.Identity, error)) *Attempt {
	a := &Attempt{service: s, conn: conn, who: who, done: done}
	if a.ask() {
		return nil
	}
	who.Hold()
	return a
}

// Abandon drops the work that still waits for the client. The owner of the connection must call it
// when the connection has closed. a may be nil.
func (a *Attempt) Abandon() {
	if a != nil {
		a.conn.Loop().Cancel(&a.timer)
		a.decision.gone.Store(true)
	}
}

// An authenticator may answer before Authenticate returns or after it. These
// states tell the two cases apart.
const (
	calling  uint32 = iota // Authenticate has neither returned nor answered
	answered               // the answer came before Authenticate returned
	waiting                // Authenticate has returned without an answer
)

// answer is the answer of an authenticator.
type answer struct {
	once  sync.Once // only the first answer counts
	state atomic.Uint32
	asked uint64 // generation of the directory when the question was asked
	id    *account.Identity
	err   error
}

// ask asks the authenticator. If that answers at once, ask calls done and returns true.
func (a *Attempt) ask() (decided bool) {
	r := &answer{asked: a.service.host.Settings().Directory.Generation}
	a.decision = &decision{service: a.service, conn: a.conn, from: a}
	a.probedAt = 0
	a.decision.authenticator().Authenticate(a.who.Describe(), func(id *account.Identity, err error) {
		r.once.Do(func() {
			r.id = id
			r.err = err
			if !r.state.CompareAndSwap(calling, answered) {
				a.conn.Loop().PostSoon(func() { a.resume(r) })
			}
		})
	})
	if r.state.CompareAndSwap(calling, waiting) {
		a.watch()
		return false
	}
	a.done(r.id, r.err)
	return true
}

// resume continues an attempt whose authenticator has answered.
func (a *Attempt) resume(r *answer) {
	if a.who.Closing() {
		return
	}
	a.conn.Loop().Cancel(&a.timer)
	if r.asked == a.service.host.Settings().Directory.Generation {
		a.done(r.id, r.err)
	} else if !a.ask() { // a reload has changed the directory since the question
		return
	}
	a.who.Release()
}

// watch checks from time to time that the client is still connected, until holdMax has passed.
func (a *Attempt) watch() {
	on := a.conn.Loop()
	until := on.Now() + int64(holdMax)
	var look func()
	look = func() {
		switch {
		case a.who.Closing():
		case on.Now() >= until:
			a.who.TimedOut()
		case a.presence() != loop.PeerGone:
			on.AfterFunc(&a.timer, holdInterval, look)
		}
	}
	on.AfterFunc(&a.timer, holdInterval, look)
}

func (a *Attempt) directory() *account.Directory { return a.who.Directory() }

// presence implements requester. A peer that has closed its sending side may still wait for
// answers, as a command behind a pipe does, or may have gone. A probe tells the two apart.
func (a *Attempt) presence() loop.PeerState {
	if a.who.Closing() {
		return loop.PeerGone
	}
	switch a.conn.Peer() {
	case loop.PeerGone:
		a.conn.Abort(io.EOF)
		return loop.PeerGone
	case loop.PeerDone:
		now := a.conn.Loop().Now()
		if a.probedAt == 0 {
			a.probedAt = now
			a.who.Probe()
		}
		if now-a.probedAt < int64(probeWait) {
			return loop.PeerDone
		}
	}
	return loop.PeerThere
}
