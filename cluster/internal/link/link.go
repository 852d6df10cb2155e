package link

import (
	"crypto/x509"
	"errors"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"peregrine/cluster/internal/bundle"
	"peregrine/cluster/internal/compress"
	"peregrine/cluster/internal/detector"
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// Link is a connection to another server. It implements loop.Handler.
type Link struct {
	delivery.Origin // publishes the messages of the other server

	// Fixed when the connection opens. Only a handshake may still change Traits.
	Registry  *Registry
	dialect   Dialect
	Traits    *Kind
	lastCheck []int // by loop, each owned by it: index of the link's newest recheck in recheckQueues.out

	// Cluster is the cluster behind a leaf node. It is set before the link is ready.
	Cluster string
	// Server is the ServerOrigin of a leaf node that has dialled. It is set before the link is ready.
	Server string
	// siblings has the ServerOrigin of each other server in the leaf node's cluster; nil: none is known.
	siblings atomic.Pointer[map[string]bool]
	// Shared is set if the leaf node and its hub have one JetStream. It is set before the link is ready.
	Shared bool
	// Source identifies the remote that has dialled. If two links have the same Source, the newer link replaces
	// the older one. It is set before the link is ready, and is empty if the remote cannot be recognised.
	Source string
	// origin is the cluster of the leaf node that the present message of a route or gateway comes from. Owned by the loop.
	origin []byte
	// withheld is set if an isolated leaf node did not get the present message. Owned by the loop.
	withheld bool
	// grouped is set if the present message names a queue group. Owned by the loop.
	grouped bool

	lastSeen atomic.Int64 // loop time of the last line
	numSubs  atomic.Int64
	// interestBytes is the memory of the remote interest. The loop owns it.
	interestBytes int64
	tls           atomic.Pointer[TLSState] // nil until the link is ready, and without TLS
	started       atomic.Pointer[Bundle]   // has the messages of this link; nil: the link's own connection has them

	spec         *detector.Spec // of a route that the detector watches; set before its bundle forms
	tracked      *detector.Conn // nil: the connection is not watched; owned by the loop
	condemned    atomic.Bool
	unresponsive atomic.Bool // queue groups should prefer other members

	// For a gateway or leaf link. Owned by the loop.
	checks     *checks    // nil: the link has only the regular pings
	inquiryKey string     // the login for a second connection that checks this link
	inquiry    *Inquiry   // nil: none runs
	moved      loop.Timer // started when another server announces the leaf node

	// Owned by the loop.
	parser          codec.LinkParser
	frame           codec.LinkFrame
	skip            int64 // bytes of an oversized message that have not arrived yet
	long            longLine
	ping            pingState
	flush           flushState
	resume          loop.Timer        // resumes readers after a route was replaced
	relay           *relayEnd         // nil: the link carries no packets
	bundle          *Bundle           // in which this is the control connection or a data connection; nil: none
	index           int               // of a data connection in its bundle
	compressor      *compress.Framing // nil: the link is not compressed
	thresholds      []time.Duration   // of s2_auto, else nil
	ready           bool              // interest and messages are accepted
	closing         bool
	late            bool                         // output has missed its deadline, and the link is counted as slow
	accounts        map[string]*delivery.Account // cache; emptied by a reload
	last            *delivery.Account            // account of the last line
	unknownAccounts map[string]map[string]int32  // interest in accounts that this server does not know, with its weight; see appendInterestKey
	forwarders      map[*delivery.Account]*Forwarder
	recent          *Forwarder // of the last account with interest; nil: none
	key             []byte     // temporary memory of handleInterest

	OnNextBytes func(b []byte)    // gets the next bytes of the other server instead of the parser; may be nil
	OnRest      func(rest []byte) // gets the bytes behind the present line instead of the parser; may be nil
	// OnMessage handles a message unless it returns false; may be nil.
	OnMessage func(l *Link, acc *delivery.Account, f *codec.LinkFrame, sh *loop.Shared) bool
	// OnInterest handles a line about interest unless it returns false; may be nil.
	OnInterest func(l *Link, f *codec.LinkFrame) bool
	// OnAccountSync is called before the link first sends the interest of an account, and again after the last line; may be nil.
	OnAccountSync func(l *Link, account string, complete bool)
}

// pingState tracks whether the other server is alive.
type pingState struct {
	timer          loop.Timer
	interval       time.Duration
	maxOutstanding int // unanswered PINGs
	sentAt         int64
	outstanding    int
}

// NewLink returns the handler of a new connection, on its loop.
func (s *Registry) NewLink(c *loop.Conn, peer netip.AddrPort, kind *Kind, of codec.Dialect, d Dialect) *Link {
	l := &Link{Registry: s, dialect: d, Traits: kind, lastCheck: make([]int, len(s.rechecks()))}
	l.Dispatcher = s.Config.Hub.Dispatchers()[c.Loop().Index()]
	l.Conn = c
	l.Peer = peer
	l.Opened = time.Now()
	l.Transport = &kind.Transport
	l.Relays = true
	l.Owner = l
	l.Kind = kind.Type
	l.parser.Dialect = of
	l.parser.MaxControlLine = s.Config.MaxControlLine
	l.accounts = map[string]*delivery.Account{}
	l.forwarders = map[*delivery.Account]*Forwarder{}
	l.lastSeen.Store(l.Dispatcher.Loop.Now())
	l.Dispatcher.ConnOpened()
	return l
}

// Detached returns a link without a connection. Simulations pass it to the methods of a Dialect.
func Detached(kind *Kind) *Link {
	l := &Link{Traits: kind}
	l.Owner = l
	l.Kind = kind.Type
	l.Relays = true
	return l
}

// ID returns the id of the link's connection.
func (l *Link) ID() ID { return ID(l.Conn.ID()) }

// IsReady reports whether the handshake is over. It runs on the link's loop.
func (l *Link) IsReady() bool { return l.ready }

// IsClosing reports whether the link is ending or has ended. It runs on the link's loop.
func (l *Link) IsClosing() bool { return l.closing }

// SetMaxPayload limits the messages of the other server to n bytes. The link skips a larger one, and stays. It runs on the link's loop.
func (l *Link) SetMaxPayload(n int32) { l.parser.MaxPayload = n }

// skipOversized begins to skip the frame f at the start of b if err says that it is too large. The frame gets no memory.
func (l *Link) skipOversized(err error, f *codec.LinkFrame, b []byte) bool {
	switch e, ok := errors.AsType[*codec.Error](err); {
	case ok && e.Kind == codec.PayloadTooBig:
		l.LogOversized(f.Subject, f.Size)
		l.skip = int64(f.Line) + int64(f.Size) + int64(len("\r\n"))
	case !ok || e.Kind != codec.ControlLine || !l.dropLongLine(b):
		return false
	}
	p := &l.parser
	*p = codec.LinkParser{Dialect: p.Dialect, OneAccount: p.OneAccount, MaxControlLine: p.MaxControlLine, MaxPayload: p.MaxPayload}
	return true
}

// LogOversized reports that a message of the other server is dropped because of its size in bytes.
func (l *Link) LogOversized(subject []byte, size int) {
	l.Errorf("Message on %q dropped: its %d bytes exceed the max_payload of this server or account", subject, size)
}

// Reload applies new settings for pings and for the level of compression, and empties the cache of accounts.
// It runs on the link's loop.
func (l *Link) Reload(pingInterval time.Duration, maxPingsOut int, mode string, thresholds []time.Duration) {
	l.ping.interval = pingInterval
	l.ping.maxOutstanding = maxPingsOut
	clear(l.accounts)
	if l.compressor != nil && compress.IsLevel(mode) {
		l.thresholds = nil
		l.compressor.SetLevel(mode)
		if mode == compress.Auto {
			l.thresholds = thresholds
		}
	}
}

// Data implements loop.Handler.
func (l *Link) Data(_ *loop.Conn, b []byte, sh *loop.Shared) (consumed, need int) {
	d := l.Dispatcher
	f := &l.frame
	d.Sender = &l.Origin
	l.checks.wake()
	if first := l.OnNextBytes; first != nil {
		l.OnNextBytes = nil
		first(b)
		return len(b), 0
	}
	for consumed < len(b) && !l.closing && !l.Held() {
		if l.skip > 0 {
			n := min(l.skip, int64(len(b)-consumed))
			l.skip -= n
			consumed += int(n)
			continue
		}
		if l.long.active {
			var n int
			n, l.skip = l.long.take(b[consumed:])
			consumed += n
			if l.skip < 0 {
				l.Refuse(ControlLineExceeded, codec.ControlLine.Reply())
			}
			continue
		}
		if l.relay != nil && b[consumed] == packetMark {
			var n int
			n, need = l.takePacket(b[consumed:])
			consumed += n
			if n == 0 || d.Loop.Spent() {
				break
			}
			continue
		}
		if l.bundle != nil && b[consumed] == bundle.MarkByte {
			n := l.takeMark(b[consumed:])
			consumed += n
			if n == 0 {
				break
			}
			continue
		}
		n, err := l.parser.Next(b[consumed:], f)
		if err != nil {
			if l.skipOversized(err, f, b[consumed:]) {
				continue
			}
			l.parseFailed(err)
			break
		}
		if n == 0 {
			if need = l.parser.Need(); need > 0 && !l.ready { // a payload before the login gets no memory
				l.Refuse(AuthenticationFailure, "Authorization Violation")
			}
			break
		}
		consumed += n
		if f.Verb == codec.LinkMsg {
			consumed += l.message(f, sh, b[consumed-n:])
		} else {
			l.line(f)
		}
		if next := l.OnRest; next != nil {
			l.OnRest = nil
			next(b[consumed:])
			return len(b), 0
		}
		if d.Loop.Spent() {
			break
		}
	}
	l.lastSeen.Store(d.Loop.Now())
	if l.Account != nil {
		d.PublishTally(&l.Origin)
	}
	if l.closing {
		return len(b), 0
	}
	return consumed, need
}

// preLoginBacklog bounds the answers, in bytes, that wait for a server which has not logged in.
const preLoginBacklog = 64 << 10

// line handles a line without a payload.
func (l *Link) line(f *codec.LinkFrame) {
	if l.Dispatcher.Trace {
		l.Tracef("<<- [%s]", traced(f))
	}
	switch f.Verb {
	case codec.LinkPing:
		if !l.ready && l.Conn.Pending() > preLoginBacklog {
			l.closing = true
			l.Conn.Abort(ProtocolViolation)
			return
		}
		l.Send([]byte("PONG\r\n"))
	case codec.LinkPong:
		l.pong()
	case codec.LinkSub, codec.LinkUnsub:
		if !l.ready {
			l.Refuse(AuthenticationFailure, "Authorization Violation")
			return
		}
		if l.OnInterest == nil || !l.OnInterest(l, f) {
			l.handleInterest(f)
		}
	case codec.LinkErr:
		l.dialect.PeerError(l, string(f.Arg))
	case codec.LinkOK:
	default:
		l.dialect.Line(l, f)
	}
}

// traced returns a line for the log, without secrets.
func traced(f *codec.LinkFrame) string {
	switch f.Verb {
	case codec.LinkPing:
		return "PING"
	case codec.LinkPong:
		return "PONG"
	case codec.LinkSub:
		return "RS+ " + string(f.Arg)
	case codec.LinkUnsub:
		return "RS- " + string(f.Arg)
	case codec.LinkConnect:
		return "CONNECT"
	case codec.LinkInfo:
		return "INFO"
	}
	return string(f.Arg)
}

// CheckPassword stops reading until a password is compared. Then it calls done on the link's loop, unless the link has ended.
func (l *Link) CheckPassword(configured, given string, done func(ok bool)) {
	l.Hold()
	l.Registry.Config.CheckPassword(l.Conn, l.Peer, configured, given, func(ok bool) {
		l.Dispatcher.Loop.Post(func() {
			l.Release()
			if !l.closing {
				done(ok)
			}
		})
	})
}

// Ready makes the link accept interest and messages, and sends the interest of this server.
func (l *Link) Ready() {
	l.ready = true
	if state, ok := l.Conn.TLSState(); ok {
		l.tls.Store(&TLSState{Version: state.Version, CipherSuite: state.CipherSuite, Peer: state.PeerCertificates})
	}
	l.Registry.add(l)
	l.syncAccounts(l.Registry.Config.Accounts())
	l.resumeReaders()
}

// StartPing sends a PING soon, and then each interval. The link ends if more than most PINGs have no answer
// while its line carries nothing.
func (l *Link) StartPing(every time.Duration, most int) {
	l.ping.interval = every
	l.ping.maxOutstanding = most
	l.RTT.CompareAndSwap(0, int64(time.Since(l.Opened))) // until a PING measures the round trip
	first := min(every, firstPing)
	l.armPing(first + time.Duration(l.Dispatcher.Random()%uint64(first/5+1)))
}

// firstPing is when the round trip of a new link is measured.
const firstPing = time.Second

func (l *Link) armPing(after time.Duration) {
	l.Dispatcher.Loop.AfterFunc(&l.ping.timer, after, func() {
		if b := l.started.Load(); b != nil && l.ping.outstanding > 0 {
			b.moves(l.ping.interval, l.pingDue)
			return
		}
		l.pingDue(false)
	})
}

// pingDue sends the next PING, or ends a stale link. dataMoves is set if a data connection has recently carried bytes.
func (l *Link) pingDue(dataMoves bool) {
	p := &l.ping
	if l.closing {
		return
	}
	l.Debugf("%s Ping Timer", l.Traits.Long)
	if p.outstanding > 0 && (dataMoves || l.Conn.Heard(p.interval) || l.Conn.Sending(p.interval)) {
		p.outstanding = 0 // the PING or its answer waits behind other bytes on a slow line
	}
	if p.outstanding+1 > p.maxOutstanding && l.tracked.MissedPings() {
		l.Registry.stale[l.Traits.Type].Add(1)
		l.Debugf("Stale Client Connection - Closing")
		l.Refuse(StaleConnection, string(StaleConnection))
		return
	}
	l.Ping()
	l.armPing(p.interval)
}

// Ping sends a PING.
func (l *Link) Ping() {
	l.ping.outstanding++
	l.flush.pings++
	l.ping.sentAt = l.Dispatcher.Loop.Now()
	l.Send([]byte("PING\r\n"))
}

func (l *Link) pong() {
	p := &l.ping
	p.outstanding = 0
	if p.sentAt != 0 {
		l.RTT.Store(max(l.Dispatcher.Loop.Now()-p.sentAt, 1))
		p.sentAt = 0
		l.adapt(time.Duration(l.RTT.Load()))
	}
	l.flush.answered()
	l.checks.answered()
	l.dialect.Pong(l)
}

// Refuse ends the link after an -ERR line, which is left out if text is empty.
func (l *Link) Refuse(why Reason, text string) {
	if text != "" {
		l.Send(codec.AppendErr(nil, text))
		l.Errorf("%s", text)
	}
	l.Close(why)
}

// parseFailed ends the link because of a wrong line.
func (l *Link) parseFailed(err error) {
	e, ok := errors.AsType[*codec.Error](err)
	if !ok {
		l.Close(ReadError)
		return
	}
	l.Errorf("%s", e.Shown())
	if l.Traits.LoginFirst && !l.ready { // an invalid first line is no CONNECT
		l.Refuse(AuthenticationFailure, "Authorization Violation")
		return
	}
	if text := e.Kind.Reply(); text != "" {
		l.Send(codec.AppendErr(nil, text))
	}
	if e.Kind == codec.ControlLine {
		l.Close(ControlLineExceeded)
		return
	}
	l.Close(ProtocolViolation)
}

// Close ends the link when its output is written.
func (l *Link) Close(why Reason) {
	if l.closing {
		return
	}
	if b := l.started.Load(); b != nil { // the other server reads all messages before it sees the end of any connection
		b.sender.Barrier(bundle.All, nil)
		b.flush()
	}
	l.closing = true
	l.Conn.Close(why)
}

// Closed implements loop.Handler.
func (l *Link) Closed(_ *loop.Conn, err error) {
	l.closing = true
	own := l.Dispatcher.Loop
	own.Cancel(&l.ping.timer)
	own.Cancel(&l.resume)
	own.Cancel(&l.moved)
	l.untrack()
	l.notePullsAfterLoss()
	b := l.bundle
	if !l.controls() {
		l.flush.close()
	}
	l.Dispatcher.ConnClosed()
	l.Registry.remove(l)
	if l.relay != nil {
		l.Registry.Router().Remove(l.relay.handle)
	}
	own.Later(l.removeAllInterest) // many links may end in one turn
	why := reasonOf(err)
	if l.Condemned() { // the other server may have closed first
		why = StaleConnection
	}
	if why == OutboundLimit {
		_, bytes := l.Conn.Backlog()
		l.Noticef("Slow Consumer Detected: peregrine.outbound_limit of %d Exceeded, %d bytes waited for this link", l.Conn.OutboundLimit(), bytes)
	}
	if (why == SlowConsumer || why == OutboundLimit) && !l.late {
		l.Registry.slow[l.Traits.Type].Add(1)
	}
	switch {
	case l.controls(): // a new route may begin only after the last message of this one
		b.end(why, func() {
			l.flush.close()
			l.dialect.Closed(l, why)
		})
		return
	case b != nil:
		b.lost(why)
	case l.ready && l.Traits.Type != TypeRoute: // the publishers behind the link may return on another loop
		l.Registry.Drain(l.Dispatcher)
	}
	l.dialect.Closed(l, why)
}

// StartCompression compresses all further bytes in both directions.
func (l *Link) StartCompression(mode string, thresholds []time.Duration) {
	l.compressor = compress.New(mode)
	if mode == compress.Auto {
		l.thresholds = thresholds
		l.adapt(time.Since(l.Opened))
	}
	l.Conn.StartFraming(l.compressor)
}

// adapt selects the level of s2_auto for a round trip time.
func (l *Link) adapt(rtt time.Duration) {
	if l.thresholds != nil {
		l.compressor.SetLevel(compress.LevelFor(rtt, l.thresholds))
	}
}

// Compression returns the present mode, "off" without compression.
func (l *Link) Compression() string {
	if l.compressor == nil {
		return compress.Off
	}
	return l.compressor.Mode()
}

// Secured implements loop.SecureHandler.
func (l *Link) Secured(_ *loop.Conn, err error) {
	if err != nil {
		l.Errorf("TLS %s handshake error: %v", strings.ToLower(l.Traits.Name), err)
		if wrong, ok := errors.AsType[x509.HostnameError](err); ok {
			l.Registry.Dialer.WrongName(l.Peer.String(), wrong.Host)
		}
		l.Close(TLSHandshakeError)
		return
	}
	l.dialect.Secured(l)
}

// Late implements loop.Lagging.
func (l *Link) Late(*loop.Conn) {
	pieces, bytes := l.Conn.Backlog()
	l.late = true
	l.Registry.slow[l.Traits.Type].Add(1)
	l.Noticef("Slow Consumer Detected: WriteDeadline of %v exceeded with %d chunks of %d total bytes.", l.Registry.Config.WriteDeadline,
		pieces, bytes)
}

// Recovered implements loop.Lagging.
func (l *Link) Recovered(_ *loop.Conn, lag loop.Lag) {
	l.late = false
	l.Noticef("Slow Consumer Recovered: Flush took %.3fs with %d chunks of %d total bytes.", lag.Took.Seconds(), lag.Pieces, lag.Bytes)
}
