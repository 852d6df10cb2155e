package server

import (
	"cmp"
	"time"

	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// pinging tracks whether the peer is alive.
type pinging struct {
	timer       loop.Timer
	sentAt      int64 // loop time of the unanswered PING; 0: none
	rttAt       int64 // loop time of the last measurement of the round trip
	outstanding int
}

const (
	firstPingMax = 2 * time.Second
	rttValid     = time.Hour
)

func sinceOpen(c *session) time.Duration { return time.Since(c.Opened) }

// startPing does nothing for a client of another protocol, which has its own keep-alive.
func (c *session) startPing() {
	if c.speaksNATS {
		c.armPing(c.pingInterval())
	}
}

func (c *session) pingInterval() time.Duration {
	o := c.w.srv.options()
	return cmp.Or(c.settings(o).pingInterval, o.PingInterval)
}

// startFirstPing schedules the first PING soon after CONNECT, so that the round trip
// time is known early. A random part spreads the load.
func (c *session) startFirstPing() {
	d := min(c.pingInterval(), firstPingMax)
	c.armPing(d + time.Duration(c.w.Random()%uint64(d/5+1)))
}

func (c *session) armPing(d time.Duration) { c.w.Loop.AfterFunc(&c.pinging.timer, d, c.pingTick) }

// pingTick sends a PING, unless the peer has just sent something. It closes the
// connection if too many PINGs have no answer.
func (c *session) pingTick() {
	if c.stage.closing {
		return
	}
	if c.Held() {
		c.startPing() // the connection is not read, so no PONG can arrive
		return
	}
	c.debugf("Client Ping Timer")
	o, now := c.w.srv.options(), c.w.Loop.Now()
	quiet := time.Duration(now - c.lastSeen.Load())
	known := c.RTT.Load() > 0 && time.Duration(now-c.pinging.rttAt) < rttValid
	if lately := c.pingInterval(); c.pinging.outstanding > 0 && (c.RTT.Load() > 0 && c.Conn.Heard(lately) || c.Conn.Sending(lately)) {
		c.pinging.outstanding = 0 // the PING or its answer waits behind other bytes on a slow line
	}
	switch {
	case known && c.lastSeen.Load() > 0 && quiet < c.pingInterval():
		c.debugf("Delaying PING due to remote client data or ping %v ago", quiet.Round(time.Second))
	case c.pinging.outstanding+1 > o.MaxPingsOut:
		c.debugf("Stale Client Connection - Closing")
		c.sendErr(errStale)
		c.close(StaleConnection)
		return
	default:
		c.sendPing(now)
	}
	c.startPing()
}

func (c *session) sendPing(now int64) {
	c.pinging.outstanding++
	c.pinging.sentAt = now
	if c.w.Trace {
		c.tracef("->> [PING]")
	}
	c.send(codec.AppendPing(nil))
}

var pongLine = []byte("PONG\r\n")

// spreadRoutes is a delivery.Ledger whose routes may give each loop a connection of its own.
type spreadRoutes interface {
	Undrained(*delivery.Dispatcher) bool
	DrainAfterFlush(d *delivery.Dispatcher, done func())
}

// onPing answers when the client's messages are ahead of all that any client of this server publishes later. For routes with
// several connections that takes until the next turn, because a barrier covers only flushed messages.
func (c *session) onPing() {
	if c.w.Trace {
		c.tracef("<<- [PING]")
	}
	if c.stage.unsubscribed { // a draining client ignores messages that follow this PONG
		c.stage.unsubscribed = false
		if c.AwaitDeliveries(func() { drainAndAnswerPing(c) }) {
			return
		}
	}
	drainAndAnswerPing(c)
}

// drainAndAnswerPing answers a PING after the routes have the client's earlier messages.
func drainAndAnswerPing(c *session) {
	if c.stage.published && !c.stage.closing {
		c.stage.published = false
		if routes, ok := delivery.ExchangeOf(c.Account).Ledger().(spreadRoutes); ok && routes.Undrained(c.Dispatcher) {
			c.Hold()
			routes.DrainAfterFlush(c.Dispatcher, func() {
				c.w.Loop.Post(func() {
					answerPing(c)
					c.Release()
				})
			})
			return
		}
	}
	answerPing(c)
}

// answerPing answers with PONG. After the first PING behind CONNECT it also sends INFO with
// the client's account, if the client accepts INFO at any time.
func answerPing(c *session) {
	if c.stage.closing {
		return
	}
	if c.w.Trace {
		c.tracef("->> [PONG]")
	}
	c.send(pongLine)
	if c.stage.ponged || !c.stage.connected {
		return
	}
	c.stage.ponged = true
	if c.connect.Protocol < 1 {
		return
	}
	info := c.w.srv.info.forClient(c)
	info.ConnectInfo = true
	info.RemoteAccount = c.Account.Name
	info.IsSystem = c.w.srv.system(c.Account)
	info.MaxPayload = c.parser.MaxPayload
	c.sendInfo(info)
}

func (c *session) onPong() {
	if c.w.Trace {
		c.tracef("<<- [PONG]")
	}
	c.pinging.outstanding = 0
	if at := c.pinging.sentAt; at != 0 {
		c.pinging.sentAt = 0
		c.setRTT(c.w.Loop.Now() - at)
	}
}

func (c *session) setRTT(ns int64) {
	c.RTT.Store(max(ns, 1))
	c.pinging.rttAt = c.w.Loop.Now()
}
