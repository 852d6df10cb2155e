package server

import (
	"errors"
	"io"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/loop"
)

// admission is the login of one client, decided by the server's own authenticator.
//
//	proxied ─▶ decide ─▶ conclude ─▶ done
//	              │          └─▶ a service is asked          (turns: callouts)
//	              ├─▶ signatures, tokens                     (proofs)
//	              ├─▶ a resolver is asked for an account     (turns: lookups)
//	              └─▶ a password hash                        (turns: hashes)
type admission struct {
	srv    *Server
	sess   *session   // nil: another server logs in
	link   *loop.Conn // of that server
	client *account.Client
	answer func(*account.Identity, error)
	gone   atomic.Bool // the session has ended, so its login needs no decision

	probedAt int64 // loop time of the PING that probes a peer which sends no more; 0: none
}

// done ends the log-in.
func (l *admission) done(id *account.Identity, err error) {
	if d, ok := errors.AsType[*account.Denial](err); !ok || !d.Unjudged {
		l.srv.failures.note(l.client.Peer.Addr(), l.claimed(), err != nil)
	}
	l.answer(id, err)
}

// directory returns the directory that decides.
func (l *admission) directory() *account.Directory {
	o := l.srv.options()
	if l.sess == nil {
		return o.LeafNode.directory
	}
	return l.sess.directoryOf(o)
}

// claimed returns the key or the user name that the client sent.
func (l *admission) claimed() string {
	if c := l.client; c.Nkey != "" {
		return c.Nkey
	}
	return l.client.User
}

// await runs a slow part of the login when its turn in q has come.
func (l *admission) await(q *turns, run func()) {
	all, named := l.srv.failures.of(l.client.Peer.Addr(), l.claimed())
	k := &check{all: all, named: named, gone: &l.gone, run: run}
	k.there = func() bool { return l.there(func() { q.add(k) }) }
	q.add(k)
}

// Times of sessions that wait for their authenticator.
const (
	// holdInterval is the time between two checks whether the client is still
	// connected.
	holdInterval = time.Second
	// probeWait is how long the server waits for the reset that a PING provokes
	// if the client has gone.
	probeWait = 200 * time.Millisecond
)

// there reports whether the client is still connected and waits for its login. The
// login of a client that has left is dropped without further work. If the loop cannot
// tell yet, there returns false and the loop calls again after probeWait. A worker
// calls there, which asks the session's loop and waits for its answer.
func (l *admission) there(again func()) bool {
	answer := make(chan bool, 1)
	c, conn := l.sess, l.link
	if c != nil {
		conn = c.Conn
	}
	posted := conn.Loop().Post(func() {
		if c == nil {
			answer <- serverThere(conn)
			return
		}
		state := c.lookForPeer(l)
		if state == loop.PeerDone {
			c.w.Loop.AfterFunc(new(loop.Timer), probeWait, again)
		}
		answer <- state == loop.PeerThere
	})
	if !posted {
		return false
	}
	select {
	case yes := <-answer:
		return yes
	case <-l.srv.quit:
		return false
	}
}

// lookForPeer finds out whether the peer of a held session is still connected. A peer
// that has closed its sending side may still wait for answers, as a command behind a
// pipe does, or may have gone. lookForPeer sends it a PING: a peer that has gone
// resets the connection. PeerDone means that the result is not known yet.
func (c *session) lookForPeer(l *admission) loop.PeerState {
	if c.stage.closing {
		return loop.PeerGone
	}
	switch c.Conn.Peer() {
	case loop.PeerGone:
		c.Conn.Abort(io.EOF)
		return loop.PeerGone
	case loop.PeerDone:
		now := c.w.Loop.Now()
		if l.probedAt == 0 {
			l.probedAt = now
			c.send(codec.AppendPing(nil))
		}
		if now-l.probedAt < int64(probeWait) {
			return loop.PeerDone
		}
	}
	return loop.PeerThere
}

// hold stops reading from a session until its authenticator answers.
func (c *session) hold() {
	c.auth.held = true
	c.Hold()
	until := c.w.Loop.Now() + int64(authHoldMax)
	var look func()
	look = func() {
		switch {
		case c.stage.closing || !c.auth.held:
		case c.w.Loop.Now() >= until:
			c.authTimeout()
		case c.lookForPeer(c.auth.admission) != loop.PeerGone:
			c.w.Loop.AfterFunc(&c.auth.timer, holdInterval, look)
		}
	}
	c.w.Loop.AfterFunc(&c.auth.timer, holdInterval, look)
}
