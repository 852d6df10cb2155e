package server

import (
	"time"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/auth/oidc"
	"peregrine/internal/auth/ratelimit"
	"peregrine/internal/protocols/httpapi"
	"peregrine/loop"
)

// throttle is the state of a session that has rate limits. The loop owns it.
type throttle struct {
	share    ratelimit.Share
	client   string     // the client id with which the share was joined
	timer    loop.Timer // armed while the session is held
	pauses   int64      // times that the session was held, or a message refused
	pausedAt int64      // loop time of the last of them
}

// slowedSpan is the time after a pause for which a client still counts as slowed. It bridges the moments in which the client is read.
const slowedSpan = 5 * time.Second

// slows reports whether the client is being slowed. t may be nil.
func (t *throttle) slows(now int64) bool {
	return t.hasSlowed() && (t.timer.Armed() || now-t.pausedAt < int64(slowedSpan))
}

// hasSlowed reports whether the client has ever been over its rate. t may be nil.
func (t *throttle) hasSlowed() bool { return t != nil && t.pauses > 0 }

func (t *throttle) notePause(c *session) {
	if t.pauses == 0 {
		c.w.srv.slowedClients.Add(1)
		c.noticef("Client is over its rate limit and is slowed down")
	}
	t.pauses, t.pausedAt = t.pauses+1, c.w.Loop.Now()
}

// pauseMin is the usual least time for which a client is not read. Shorter pauses would only cost wake-ups.
const pauseMin = 20 * time.Millisecond

// joinRates gives the session the budgets of a user in place of its present ones. It returns false if a new login exceeds a limit
// of connections; the caller then closes the session. A client that has logged in as that user before stays in any case.
func (c *session) joinRates(a *liveAccount, user ratelimit.User) bool {
	s := c.w.srv
	now := c.w.Loop.Now()
	old := c.throttle
	if old != nil {
		s.rates.Leave(old.share, old.client, now) // a budget with debts stays in the table
	}
	var share ratelimit.Share
	var full bool
	client := c.protocol.ClientID()
	if !s.system(a) {
		share, full = s.rates.Join(a.Name, user, client, now)
	}
	switch {
	case share == nil:
		c.endThrottle()
	case old == nil:
		c.throttle = &throttle{share: share, client: client}
	default:
		old.share = share
		old.client = client
		if old.timer.Armed() {
			c.w.Loop.AfterFunc(&old.timer, share.Pause(now), c.Release)
		}
	}
	return !full || (c.Who != nil && c.Account == a && rateUser(c.Who) == user)
}

func rateUser(id *account.Identity) ratelimit.User {
	return ratelimit.User{Name: account.KeyID(id.User), Issuer: oidc.IssuerURL(id)}
}

// reviewRates applies the present limits to a session that may publish. Without a login it is nobody's, and only its CONNECT is
// refused for a limit of connections.
func (c *session) reviewRates() {
	switch {
	case c.stage.closing:
	case c.Who != nil:
		c.joinRates(c.Account, rateUser(c.Who))
	case !c.auth.awaiting && !c.auth.held() && c.preface.phase == speaking:
		c.joinRates(c.Account, ratelimit.User{})
	}
}

// endThrottle lifts the limits. The caller has left the share.
func (c *session) endThrottle() {
	t := c.throttle
	c.throttle = nil
	if t != nil && t.timer.Armed() {
		c.w.Loop.Cancel(&t.timer)
		if !c.stage.closing {
			c.Release()
		}
	}
}

// leaveRates runs when the session ends, or has to hurry because the server stops.
func (c *session) leaveRates() {
	if t := c.throttle; t != nil {
		c.w.srv.rates.Leave(t.share, t.client, c.w.Loop.Now())
		c.endThrottle()
	}
}

// spend counts a message of the client, and stops reading from a client that is over its rate.
func (c *session) spend(size int) {
	t := c.throttle
	now := c.w.Loop.Now()
	if t == nil {
		return
	}
	t.share.Spend(size, now)
	if pause := t.share.Pause(now); pause > 0 && !t.timer.Armed() {
		t.notePause(c)
		c.pinging.outstanding = 0 // its PONGs wait behind its messages
		c.Hold()
		c.w.Loop.AfterFunc(&t.timer, max(pause, min(pauseMin, t.share.Slack())), c.Release)
	}
}

// withinRate is spend for a session that serves several HTTP requests. It refuses the message instead of pausing.
func (t *throttle) withinRate(c *session, size int) bool {
	now := c.w.Loop.Now()
	if pause := t.share.Pause(now); pause > 0 {
		t.notePause(c)
		c.sendErr(httpapi.RateExceeded + (pause.Truncate(time.Millisecond) + time.Millisecond).String())
		return false
	}
	t.share.Spend(size, now)
	return true
}

// admitRate applies the rate limits to a publish. It returns false if the message is refused.
func (c *session) admitRate(f *codec.Frame) bool {
	if p := c.pipe(); p != nil && p.shared {
		return c.throttle.withinRate(c, f.Size)
	}
	c.spend(f.Size)
	return true
}
