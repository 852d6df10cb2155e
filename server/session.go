package server

import (
	"errors"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/codec/websocket"
	"peregrine/internal/delivery"
	"peregrine/loop"
	"peregrine/server/internal/listener"
)

// session is one client's side of the protocol.
type session struct {
	delivery.Client // publishes and receives

	// Fixed at open.
	w          *worker
	endpoint   *endpoint // the listener whose settings apply
	protocol   listener.Protocol
	kind       account.ConnectionTypes // one kind
	speaksNATS bool                    // the client gets PING and -ERR, and may leave out a login that is not required

	lastSeen atomic.Int64 // loop time of the last verb except PONG; other loops read it

	// Owned by the loop.
	auth     authState
	parser   codec.Parser
	connect  *connectOptions // shared, so it never changes
	preface  preface
	stage    stage
	late     bool // the client has passed its last write deadline
	pinging  pinging
	request  *request  // of a WebSocket client; nil: nothing in it counts for the login
	throttle *throttle // nil: no rate limit
	prev     *session
	next     *session
}

// stage is the progress of a session's start.
type stage struct {
	connected    bool // CONNECT was accepted
	ponged       bool // the server has answered a PING since
	published    bool // since the last PING
	unsubscribed bool // since the last PING
	draining     bool // the connection has ended, but its throttled input is still published
	closing      bool
}

// openWeb starts the session of a NATS client after its upgrade to WebSocket.
func (w *worker) openWeb(e *endpoint, c *loop.Conn, peer netip.AddrPort, p *websocket.Peer, full bool) *session {
	s := w.newSession(e, c, peer, account.WebSocket, forwarded(webSocketTransport, p))
	s.request = w.srv.options().readRequest(p)
	if s.tooLate() {
		return s
	}
	s.firstInfo()
	if full {
		s.tooManyConnections()
	} else {
		s.begin()
	}
	return s
}

// tooLate closes a session that was accepted just before the server stopped accepting. Otherwise it would be served only
// for a moment, or not at all.
func (c *session) tooLate() bool {
	if !c.w.srv.leaving.Load() {
		return false
	}
	c.close(ServerShutdown)
	return true
}

// admit closes a new session, and returns false, if the server is leaving or full.
func (c *session) admit(full bool) bool {
	if c.tooLate() {
		return false
	}
	if full {
		c.tooManyConnections()
	}
	return !full
}

// settings returns the options in o of the session's listener.
func (c *session) settings(o *Options) clientSettings { return c.endpoint.spec.settings(o) }

func (w *worker) newSession(e *endpoint, c *loop.Conn, peer netip.AddrPort, kind account.ConnectionTypes,
	transport *delivery.Transport) *session {
	s := &session{w: w, endpoint: e, kind: kind, speaksNATS: true}
	s.protocol = natsProtocol{s}
	s.Transport = transport
	s.Dispatcher, s.Conn, s.Peer, s.Opened, s.Account = w.Dispatcher, c, peer, time.Now(), w.srv.global
	o := w.srv.options()
	s.parser = codec.Parser{
		MaxControlLine: o.MaxControlLine, MaxConnectLine: o.MaxConnectLine, MaxPayload: o.MaxPayload, Side: codec.ServerSide,
	}
	s.setConnect(&defaultConnect)
	c.SetLimits(w.srv.clientLimits.Load())
	c.SetAccount(&s.Account.Memory)
	w.link(s)
	s.debugf("Client connection created")
	s.Account.Join(false)
	s.startAuth()
	return s
}

// Data implements loop.Handler.
func (c *session) Data(lc *loop.Conn, b []byte, sh *loop.Shared) (consumed, need int) {
	if c.preface.phase != speaking {
		used, open := c.early(b)
		if open && used < len(b) {
			consumed, need = c.Data(lc, b[used:], sh)
		}
		return used + consumed, need
	}
	d := c.Dispatcher
	d.Sender = &c.Origin
	f := &d.Frame
	active := false
	if c.auth.awaiting && len(b) > 0 && !c.parser.Skipping() && !c.mayStart(b[0]) {
		if c.stage.closing {
			return len(b), 0
		}
		return 0, 0
	}
	for consumed < len(b) && !c.stage.closing && !c.Held() {
		n, err := c.parser.Next(b[consumed:], f)
		if err != nil {
			c.refuse(err, b[consumed:])
			break
		}
		if n == 0 {
			need = c.parser.Need()
			break
		}
		consumed += n
		if f.Op == codec.OpPub || f.Op == codec.OpHPub {
			more, series := c.publish(f, sh, b[consumed-n:])
			if series && more == 0 {
				more = c.PublishSeries(&c.parser, b[consumed:])
			}
			consumed += more
			active, c.stage.published = true, true
		} else {
			c.handle(f)
			active = active || f.Op != codec.OpPong
		}
		if d.Loop.Spent() {
			break // the parser sees the rest again, after other clients had their turns
		}
	}
	if active {
		c.lastSeen.Store(d.Loop.Now())
	}
	d.PublishTally(&c.Origin)
	if c.stage.closing {
		return len(b), 0
	}
	return consumed, need
}

// handle executes a frame that carries no message.
func (c *session) handle(f *codec.Frame) {
	switch f.Op {
	case codec.OpPing:
		c.onPing()
	case codec.OpPong:
		c.onPong()
	case codec.OpSub:
		if !c.stage.draining {
			c.subscribe(f)
		}
	case codec.OpUnsub:
		c.stage.unsubscribed = true
		c.unsubscribe(f)
	case codec.OpConnect:
		c.onConnect(f)
	case codec.OpInfo:
		c.onInfo(f)
	case codec.OpErr:
		c.errorf("Client Error %s", f.Arg)
		c.close(ParseError)
	}
}

// refuse closes the session because of a protocol error. b is borrowed and begins with
// the wrong input.
func (c *session) refuse(err error, b []byte) {
	e, ok := errors.AsType[*codec.Error](err)
	if !ok {
		c.errorf("%v", err)
		c.close(ProtocolViolation)
		return
	}
	if c.w.Trace && len(e.Arg) > 0 {
		c.traceIn(e.Op.String(), e.Arg)
	}
	if e.Kind == codec.PayloadTooBig && e.Op == codec.OpHPub {
		c.traceOversized(e.Arg, b)
	}
	if text := e.Kind.Reply(); text != "" {
		c.sendErr(text)
	}
	if e.Kind == codec.UnknownOperation {
		c.errorf("Client %s", e.Shown())
	} else {
		c.errorf("%s", e.Error())
	}
	switch e.Kind {
	case codec.ControlLine:
		c.close(MaxControlLineExceeded)
	case codec.PayloadTooBig:
		c.close(MaxPayloadExceeded)
	default:
		c.close(ProtocolViolation)
	}
}

// close closes the connection after all queued output was written. A slowed client's waiting messages may be published first.
func (c *session) close(r Reason) {
	if !c.w.srv.drains.instead(c, r) {
		c.closeNow(r)
	}
}

// closeNow is close without a wait for input.
func (c *session) closeNow(r Reason) {
	if c.stage.closing {
		return
	}
	c.stage.closing = true
	c.protocol.Closing(r)
	c.Conn.Close(r)
}

// Closed implements loop.Handler.
func (c *session) Closed(_ *loop.Conn, err error) {
	c.protocol.Ended()
	w := c.w
	w.srv.drains.end(c, reasonOf(err, false))
	c.stage.closing = true
	r := c.closedEarly(reasonOf(err, false), err)
	w.Loop.Cancel(&c.pinging.timer)
	w.Loop.Cancel(&c.auth.timer)
	c.auth.attempt.Abandon()
	c.leaveRates()
	if r == SlowConsumerPendingBytes || r == SlowConsumerWriteDeadline {
		c.slowConsumer(r, err)
	}
	if errors.Is(err, loop.ErrNoMemory) {
		c.errorf("Closed, because %v", err)
	}
	if errors.Is(err, loop.ErrInputStalled) {
		c.errorf("closed, because it has stopped within a message whose memory other publishers wait for")
	}
	if v, ok := errors.AsType[*websocket.Violation](err); ok {
		c.errorf("read error: %v", v)
	}
	c.debugf("Client connection closed: %s", r)
	if r == StaleConnection {
		w.srv.staleConns.Add(1)
	}
	num, left := len(c.Subs), c.subInfos(closedSubsMax)
	c.tellDisconnect(r)
	c.DropAllSubs()
	c.Account.Leave(false)
	w.srv.api.connsChanged(c.Account)
	w.srv.remember(c, r, num, left)
	w.unlink(c) // at last: a connection that is not counted any more has its record
}

// slowConsumer counts and logs that the client does not read fast enough. As in the
// reference, each missed write deadline counts. err is the error of the loop.
func (c *session) slowConsumer(r Reason, err error) {
	s := c.w.srv
	c.Account.SlowConsumers.Add(1)
	if errors.Is(err, loop.ErrMemoryExceeded) {
		_, bytes := c.Conn.Backlog()
		c.noticef("Slow Consumer Detected: peregrine.outbound_limit of %d Exceeded, %d bytes waited for this client",
			c.Conn.OutboundLimit(), bytes)
	} else if r == SlowConsumerPendingBytes {
		c.noticef("Slow Consumer Detected: MaxPending of %d Exceeded", s.options().MaxPending)
	} else {
		what := "Detected"
		if c.late {
			what = "State"
		}
		chunks, bytes := c.Conn.Backlog()
		c.noticef("Slow Consumer %s: WriteDeadline of %v exceeded with %d chunks of %d total bytes.",
			what, s.options().WriteDeadline, chunks, bytes)
	}
	s.slowConsumers.Add(1)
}

// Late implements loop.Lagging.
func (c *session) Late(*loop.Conn) {
	c.slowConsumer(SlowConsumerWriteDeadline, nil)
	c.late = true
}

// Recovered implements loop.Lagging.
func (c *session) Recovered(_ *loop.Conn, l loop.Lag) {
	c.late = false
	c.noticef("Slow Consumer Recovered: Flush took %.3fs with %d chunks of %d total bytes.", l.Took.Seconds(), l.Pieces, l.Bytes)
}

// subInfos describes at most max subscriptions.
func (c *session) subInfos(max int) []SubInfo {
	out := make([]SubInfo, 0, min(len(c.Subs), max))
	for _, sub := range c.Subs {
		if len(out) == max {
			break
		}
		out = append(out, SubInfo{
			Subject: sub.Subject, Queue: sub.Queue, SID: sub.SID,
			Delivered: sub.Delivered.Load(), Max: sub.Max.Load(),
		})
	}
	return out
}

// send queues bytes of the NATS protocol for the client. A client of another protocol gets none of them.
func (c *session) send(b []byte) {
	if c.speaksNATS {
		c.Send(b)
	}
}

func (c *session) sendErr(text string) {
	if c.w.Trace && c.speaksNATS {
		c.tracef("->> [-ERR %s]", text)
	}
	c.send(codec.AppendErr(nil, text))
}

var okLine = codec.AppendOK(nil)

// ok answers a verb with +OK if the client is in verbose mode.
func (c *session) ok() {
	if c.connect.Verbose {
		if c.w.Trace {
			c.tracef("->> [OK]")
		}
		c.send(okLine)
	}
}

// quoted appends b to text as a quoted Go string.
func quoted(text string, b []byte) string { return text + strconv.Quote(string(b)) }

func (c *session) errorf(format string, args ...any)  { c.Errorf(format, args...) }
func (c *session) noticef(format string, args ...any) { c.Noticef(format, args...) }
func (c *session) debugf(format string, args ...any)  { c.Debugf(format, args...) }
func (c *session) tracef(format string, args ...any)  { c.Tracef(format, args...) }

func (c *session) traceIn(verb string, arg []byte) { c.tracef("<<- [%s %s]", verb, arg) }
