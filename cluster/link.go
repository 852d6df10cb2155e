package cluster

import (
	"errors"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"peregrine/codec"
	"peregrine/delivery"
	"peregrine/loop"
)

// Dialect is what differs between routes, leaf nodes and gateways. Methods get the link that
// they are about. Those in the first group run on the link's loop.
type Dialect interface {
	// Opened begins the handshake.
	Opened(l *Link)
	// Line handles a line that is neither a ping, nor interest, nor a message. Arg is borrowed.
	Line(l *Link, f *codec.LinkFrame)
	// Pong is called when the other server has answered a PING.
	Pong(l *Link)
	// Accepts reports whether the other server may tell this interest. It is not called for the
	// end of interest.
	Accepts(l *Link, acc *delivery.Account, f *codec.LinkFrame) bool
	// Heard is called when the interest of the other server has changed; weight 0 is the end. cluster names
	// the leaf nodes that have the subscribers, and is empty otherwise.
	Heard(l *Link, acc *delivery.Account, i Interest, cluster string, weight int32)
	// Closed is called once. The interest of the other server is forgotten in later turns.
	Closed(l *Link, why Reason)

	// Any goroutine may call the following methods. They must not wait.

	// Carries reports whether the link is told the interest of an account.
	Carries(l *Link, account string) bool
	// Weight returns how many of the subscribers in e the link is told of, in the line that is
	// about the leaf nodes of a cluster; "" is the line about all others. 0 is no interest. The caller
	// holds a lock.
	Weight(l *Link, cluster string, e *Entry) int32
	// Apart reports whether the link gets a line of its own about the leaf nodes of b's cluster.
	Apart(l *Link, b *Behind) bool
	// AppendInterest appends the line with the present weight of an interest.
	AppendInterest(dst []byte, l *Link, account string, i Interest, cluster string, weight int32) []byte
	// Passes reports whether a message may go over the link.
	Passes(l *Link, m *delivery.Message) bool
	// Envelope returns how messages of an account are written.
	Envelope(l *Link, account string) delivery.Envelope
}

// Kind names a kind of link for the log.
type Kind struct {
	Type Type
	Name string // "Route"
	Long string // "Router"
	Door delivery.Door
	// Near is set if the interest behind such links is told to the servers of the cluster, as that
	// of leaf nodes is.
	Near bool
}

// Link is a connection to another server. It implements loop.Handler.
type Link struct {
	delivery.Origin // publishes the messages of the other server

	// Fixed when the connection opens.
	links    *Links
	dialect  Dialect
	kind     *Kind
	lastNote []int // by loop, each owned by it: index of the newest note for the link in noteQueues.out

	// Cluster is the cluster behind a leaf node. It is set before the link is ready.
	Cluster string
	// origin is the cluster of the leaf node that the present message of a route comes from. Owned by the loop.
	origin []byte

	lastSeen atomic.Int64 // loop time of the last line
	numSubs  atomic.Int64
	tls      atomic.Pointer[LinkTLS] // nil until the link is ready, and without TLS

	// Owned by the loop.
	parser     codec.LinkParser
	frame      codec.LinkFrame
	pinging    linkPing
	packing    *compression    // nil: the link is not compressed
	thresholds []time.Duration // of s2_auto, else nil
	ready      bool            // interest and messages are accepted
	closing    bool
	late       bool                         // output has missed its deadline, and the link is counted as slow
	accounts   map[string]*delivery.Account // cache; emptied by a reload
	last       *delivery.Account            // account of the last line
	strange    map[string]map[string]int32  // interest in accounts that this server does not know, with its weight; see appendHeardKey
	carriers   map[*delivery.Account]*carrier
	recent     *carrier // of the last account with interest; nil: none
	key        []byte   // temporary memory of hear

	first func(b []byte)    // gets the first bytes of the other server instead of the parser; may be nil
	next  func(rest []byte) // gets the bytes behind the present line instead of the parser; may be nil
	// taker handles a message unless it returns false; may be nil.
	taker func(l *Link, acc *delivery.Account, f *codec.LinkFrame, sh *loop.Shared) bool
	// told handles a line about interest unless it returns false; may be nil.
	told func(l *Link, f *codec.LinkFrame) bool
	// around is called before the interest of an account is told for the first time, and when it is complete; may be nil.
	around func(l *Link, account string, complete bool)
}

// linkPing tracks whether the other server is alive.
type linkPing struct {
	timer       loop.Timer
	every       time.Duration
	most        int // unanswered PINGs
	sentAt      int64
	outstanding int
}

// newLink returns the handler of a new connection, on its loop.
func (s *Links) newLink(c *loop.Conn, peer netip.AddrPort, kind *Kind, of codec.Dialect, d Dialect) *Link {
	l := &Link{links: s, dialect: d, kind: kind, lastNote: make([]int, len(s.notes()))}
	l.Dispatcher, l.Conn, l.Peer, l.Opened, l.Door, l.Relays = s.c.Hub.Dispatchers()[c.Loop().Index()], c, peer, time.Now(), &kind.Door, true
	l.Owner, l.Kind, l.parser.Dialect = l, kind.Type, of
	l.parser.MaxControlLine = s.c.MaxControlLine
	l.accounts, l.carriers = map[string]*delivery.Account{}, map[*delivery.Account]*carrier{}
	l.lastSeen.Store(l.Dispatcher.Loop.Now())
	l.Dispatcher.ConnOpened()
	return l
}

// Data implements loop.Handler.
func (l *Link) Data(_ *loop.Conn, b []byte, sh *loop.Shared) (consumed, need int) {
	d, f := l.Dispatcher, &l.frame
	d.Sender = &l.Origin
	if first := l.first; first != nil {
		l.first = nil
		first(b)
		return len(b), 0
	}
	for consumed < len(b) && !l.closing && !l.Held() {
		n, err := l.parser.Next(b[consumed:], f)
		if err != nil {
			l.refuse(err)
			break
		}
		if n == 0 {
			if need = l.parser.Need(); need > 0 && !l.ready { // a stranger's payload gets no memory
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
		if next := l.next; next != nil {
			l.next = nil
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

// strangerBacklog bounds the answers, in bytes, that wait for a server which has not logged in.
const strangerBacklog = 64 << 10

// line handles a line without a payload.
func (l *Link) line(f *codec.LinkFrame) {
	if l.Dispatcher.Trace {
		l.Tracef("<<- [%s]", traced(f))
	}
	switch f.Verb {
	case codec.LinkPing:
		if !l.ready && l.Conn.Pending() > strangerBacklog {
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
		if l.told == nil || !l.told(l, f) {
			l.hear(f)
		}
	case codec.LinkErr:
		if leaf, ok := l.dialect.(*leafLink); ok {
			leaf.failed(l, string(f.Arg))
			return
		}
		l.Errorf("%s Error %s", l.kind.Name, f.Arg)
		l.Close(ParseError)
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

// checkPassword stops reading until a password is compared. Then it calls done on the link's loop, unless the link has ended.
func (l *Link) checkPassword(configured, given string, done func(ok bool)) {
	l.Hold()
	l.links.c.CheckPassword(l.Conn, l.Peer, configured, given, func(ok bool) {
		l.Dispatcher.Loop.Post(func() {
			if l.Release(); !l.closing {
				done(ok)
			}
		})
	})
}

// Ready makes the link accept interest and messages, and tells it the interest of this server.
func (l *Link) Ready() {
	l.ready = true
	if state, ok := l.Conn.TLSState(); ok {
		l.tls.Store(&LinkTLS{Version: state.Version, CipherSuite: state.CipherSuite, Peer: state.PeerCertificates})
	}
	l.links.add(l)
	l.listen(l.links.c.Accounts())
}

// StartPing sends a PING soon, and then each interval. most may stay without an answer.
func (l *Link) StartPing(every time.Duration, most int) {
	l.pinging.every, l.pinging.most = every, most
	l.RTT.CompareAndSwap(0, int64(time.Since(l.Opened))) // until a PING tells it better
	first := min(every, firstPing)
	l.armPing(first + time.Duration(l.Dispatcher.Random()%uint64(first/5+1)))
}

// firstPing is when the round trip of a new link is measured.
const firstPing = time.Second

func (l *Link) armPing(after time.Duration) {
	l.Dispatcher.Loop.AfterFunc(&l.pinging.timer, after, func() {
		p := &l.pinging
		if l.closing {
			return
		}
		l.Debugf("%s Ping Timer", l.kind.Long)
		if p.outstanding+1 > p.most {
			l.links.stale[l.kind.Type].Add(1)
			l.Debugf("Stale Client Connection - Closing")
			l.Refuse(StaleConnection, string(StaleConnection))
			return
		}
		l.Ping()
		l.armPing(p.every)
	})
}

// Ping sends a PING.
func (l *Link) Ping() {
	l.pinging.outstanding++
	l.pinging.sentAt = l.Dispatcher.Loop.Now()
	l.Send([]byte("PING\r\n"))
}

func (l *Link) pong() {
	p := &l.pinging
	p.outstanding = 0
	if p.sentAt != 0 {
		l.RTT.Store(max(l.Dispatcher.Loop.Now()-p.sentAt, 1))
		p.sentAt = 0
		l.adapt(time.Duration(l.RTT.Load()))
	}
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

// refuse ends the link because of a wrong line.
func (l *Link) refuse(err error) {
	var e *codec.Error
	if !errors.As(err, &e) {
		l.Close(ReadError)
		return
	}
	l.Errorf("%s", e.Shown())
	if l.kind == gatewayKind && !l.ready { // whatever a stranger says first, it is no CONNECT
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
	if !l.closing {
		l.closing = true
		l.Conn.Close(why)
	}
}

// Closed implements loop.Handler.
func (l *Link) Closed(_ *loop.Conn, err error) {
	l.closing = true
	own := l.Dispatcher.Loop
	own.Cancel(&l.pinging.timer)
	l.Dispatcher.ConnClosed()
	l.links.remove(l)
	own.Later(l.forgetAll) // many links may end in one turn
	why := reasonOf(err)
	if why == SlowConsumer && !l.late {
		l.links.slow[l.kind.Type].Add(1)
	}
	l.dialect.Closed(l, why)
}

// compress compresses all further bytes in both directions.
func (l *Link) compress(mode string, thresholds []time.Duration) {
	l.packing = newCompression(mode)
	if mode == CompressionAuto {
		l.thresholds = thresholds
		l.adapt(time.Since(l.Opened))
	}
	l.Conn.StartFraming(l.packing)
}

// adapt selects the level of s2_auto for a round trip time.
func (l *Link) adapt(rtt time.Duration) {
	if l.thresholds != nil {
		level := levelFor(rtt, l.thresholds)
		l.packing.level.Store(&level)
	}
}

// Compression returns the present mode, "off" without compression.
func (l *Link) Compression() string {
	if l.packing == nil {
		return CompressionOff
	}
	return *l.packing.level.Load()
}

// secured is implemented by dialects of links with TLS.
type secured interface {
	// Secured is called on the link's loop when the TLS handshake has succeeded.
	Secured(l *Link)
}

// Secured implements loop.SecureHandler.
func (l *Link) Secured(_ *loop.Conn, err error) {
	if err != nil {
		l.Errorf("TLS %s handshake error: %v", strings.ToLower(l.kind.Name), err)
		l.Close(TLSHandshakeError)
		return
	}
	l.dialect.(secured).Secured(l)
}

// Late implements loop.Lagging.
func (l *Link) Late(*loop.Conn) {
	pieces, bytes := l.Conn.Backlog()
	l.late = true
	l.links.slow[l.kind.Type].Add(1)
	l.Noticef("Slow Consumer Detected: WriteDeadline of %v exceeded with %d chunks of %d total bytes.", l.links.c.WriteDeadline, pieces, bytes)
}

// Recovered implements loop.Lagging.
func (l *Link) Recovered(_ *loop.Conn, lag loop.Lag) {
	l.late = false
	l.Noticef("Slow Consumer Recovered: Flush took %.3fs with %d chunks of %d total bytes.", lag.Took.Seconds(), lag.Pieces, lag.Bytes)
}
