package link

import (
	"fmt"
	"time"

	"peregrine/cluster/internal/detector"
	"peregrine/internal/seams/survey"
	"peregrine/loop"
)

// A hub may have thousands of leaf nodes, and their lines may be slow or metered. So gateways and leaf links have no permanent channel.
// The server that has dialled sends a PING after any traffic. If the answer is overdue, it begins an Inquiry. The other server
// sends a PING only if its messages cause none, and can only report the fault. Both write fillers while they are behind with their input,
// so that busy does not look like dead.

const (
	// An answer is overdue after answerTimeMin plus twice the longest recent wait, or after answerTimeMax.
	answerTimeMin, answerTimeMax = time.Second, 8 * time.Second
	waitHalfLife                 = 10 * time.Second
	// A link that still receives bytes is probably slow. It gets one inquiry of slowInquiryTime in each slowInquiryPause.
	slowInquiryTime, slowInquiryPause = 8 * time.Second, time.Minute
	// faultTime without an answer or any other progress is a fault for monitoring.
	faultTime = 3 * time.Second
	// From elsewhereTime on, every second inquiry looks for another server.
	elsewhereTime = 5 * time.Second
	// inquiryBackoff divides the time without an answer, and gives the pause between two inquiries.
	inquiryBackoff = 8
	// The other server cannot begin an inquiry when its next message is lost. So PINGs go on after its last one.
	// followBackoff divides the time since then, and gives their interval. followMax is that of TCP keepalive, whose packets they replace.
	followBackoff, followMax = 4, 15 * time.Second
	// fillTicks with input and without output cause a filler.
	fillTicks = 2
)

// checks has the PINGs of a gateway or leaf link. The link's loop owns it, and the times are that loop's.
type checks struct {
	link        *Link
	server, key string
	dial        func(*Inquiry) // nil: the other server has dialled
	timer       loop.Timer
	idle        bool
	limited     bool // the socket retransmits every second

	ping    uint64 // number of the PING that has no answer yet, or 0
	sentAt  time.Duration
	written uint32 // by the socket, including that PING

	longest, longestAt time.Duration // wait for an answer
	messageAt          time.Duration // the arrival of the last message
	inquiredAt         time.Duration
	slowUntil          time.Duration // no further inquiry about a slow link before this time

	failover  detector.Failover
	aliveAt   time.Duration // the last sign of life of the other server
	elsewhere bool          // of the last inquiry

	// At the last tick.
	bytesIn, bytesOut       uint32
	messagesIn, messagesOut int64
	mute                    int // ticks with input and without output
}

// StartChecks watches a gateway or leaf link that this server has dialled. server is the id of the other end, and key the result of its
// OfferInquiries, or empty. dial must not block. StartChecks runs on the link's loop.
func (l *Link) StartChecks(server, key string, dial func(*Inquiry)) {
	if key != "" && !l.closing {
		l.checks = &checks{link: l, server: server, key: key, dial: dial}
		l.checks.schedule()
	}
}

// StartAcceptedChecks watches a gateway or leaf link that a Peregrine server has dialled. It runs on the link's loop.
func (l *Link) StartAcceptedChecks() {
	l.checks = &checks{link: l}
	l.checks.schedule()
}

// dials reports whether this server has dialled the link. c may be nil.
func (c *checks) dials() bool { return c != nil && c.dial != nil }

func (c *checks) now() time.Duration { return time.Duration(c.link.Dispatcher.Loop.Now()) }

func (c *checks) schedule() { c.link.Dispatcher.Loop.AfterFunc(&c.timer, detector.Interval, c.tick) }

// wake follows traffic. c may be nil.
func (c *checks) wake() {
	if c != nil && c.idle {
		c.idle = false
		c.schedule()
	}
}

func (c *checks) tick() {
	l := c.link
	if l.closing {
		return
	}
	c.idle = false
	c.schedule()
	if in := l.InMsgs.Load(); in != c.messagesIn {
		c.messagesIn = in
		c.messageAt = c.now()
	}
	out, _ := l.Conn.Sent()
	sent := out != c.messagesOut
	c.messagesOut = out
	busy := c.showLife()
	switch {
	case c.ping != 0:
		c.await(c.now())
	case c.dials(), sent && !l.Conn.Heard(answerTimeMin):
		c.sendPing()
	case !busy && !sent:
		c.sleep(c.bytesOut)
	}
}

// showLife writes a filler if one is due. busy says that input has arrived since the last tick, or waits.
func (c *checks) showLife() (busy bool) {
	l := c.link
	written, read, _ := l.Conn.Progress()
	busy = read != c.bytesIn || !l.Conn.Starved()
	if written != c.bytesOut {
		c.mute = 0
	} else if busy {
		c.mute++
	}
	c.bytesIn, c.bytesOut = read, written
	if c.mute >= fillTicks && l.Conn.Pending() == 0 {
		l.fill()
	}
	return busy
}

func (c *checks) sendPing() {
	l := c.link
	l.flush.pings++
	c.ping = l.flush.pings
	c.sentAt = c.now()
	l.Send([]byte("PING\r\n"))
	l.Dispatcher.Loop.AfterFlush(func() { c.written, _, _ = l.Conn.Progress() })
}

// await begins and ends inquiries while the answer is missing.
func (c *checks) await(now time.Duration) {
	l := c.link
	waited := now - c.sentAt
	if waited+detector.Interval/2 < min(answerTimeMin+2*c.recentWait(now), answerTimeMax) {
		return
	}
	l.Conn.LimitBackoff(true)
	c.limited = true
	recently := min(waited/2, slowInquiryTime)
	receives := l.Conn.Heard(recently)
	sends := l.Conn.Sending(recently)
	c.setFault(waited >= faultTime && !receives && !sends && l.Conn.Starved())
	if receives || sends {
		c.noteLife()
	}
	switch {
	case !c.dials():
	case l.inquiry != nil:
		if (receives || sends) && now-c.inquiredAt >= slowInquiryTime {
			l.inquiry.end()
		}
	case sends, !l.Conn.Starved(), receives && now < c.slowUntil, now-c.inquiredAt < waited/inquiryBackoff:
	default:
		if receives {
			c.slowUntil = now + slowInquiryPause
		}
		c.inquiredAt = now
		l.inquiry = newInquiry(l, c.key)
		c.elsewhere = !c.elsewhere && c.silence() >= elsewhereTime
		l.inquiry.elsewhere = c.elsewhere
		c.dial(l.inquiry)
	}
}

func (c *checks) noteLife() {
	c.aliveAt = c.now()
	c.failover = detector.Failover{}
}

// silence returns the time for which the PING has waited without any sign of life.
func (c *checks) silence() time.Duration { return c.now() - max(c.sentAt, c.aliveAt) }

func (c *checks) recentWait(now time.Duration) time.Duration {
	return c.longest >> ((now - c.longestAt) / waitHalfLife)
}

// answered follows each PONG. c may be nil.
func (c *checks) answered() {
	if c == nil || c.ping == 0 || c.ping > c.link.flush.pongs {
		return
	}
	l := c.link
	c.ping = 0
	c.noteLife()
	if now := c.now(); now-c.sentAt >= c.recentWait(now) {
		c.longest = min(now-c.sentAt, answerTimeMax)
		c.longestAt = now
	}
	if c.limited {
		c.limited = false
		c.setFault(false)
		l.Conn.LimitBackoff(false)
	}
	if c.dials() {
		l.inquiry.end()
		c.sleep(c.written)
	}
}

// sleep stops the ticks until the next traffic, if the socket has taken only so many bytes.
func (c *checks) sleep(bytes uint32) {
	l := c.link
	l.Conn.OnNextWrite(func() { l.Dispatcher.Loop.Post(c.wake) })
	if written, _, _ := l.Conn.Progress(); written != bytes || l.InMsgs.Load() != c.messagesIn {
		return
	}
	c.idle = true
	l.Dispatcher.Loop.Cancel(&c.timer)
	if !c.isRemote() {
		return
	}
	pause := followMax
	if c.messageAt != 0 {
		pause = min(max((c.now()-c.messageAt)/followBackoff, detector.Interval), followMax)
	}
	l.Dispatcher.Loop.AfterFunc(&c.timer, pause, c.tick)
}

// isRemote reports whether this is a leaf link that this server has dialled. c may be nil.
func (c *checks) isRemote() bool { return c.dials() && c.link.Traits.Type == TypeLeafNode }

func (c *checks) setFault(fails bool) {
	l := c.link
	l.unresponsive.Store(fails)
	if !fails {
		l.Registry.unanswered.Delete(l)
		return
	}
	name := l.Neighbour.Name
	status := survey.PeerNetwork{Name: name, Fault: fmt.Sprintf("server %q does not answer", name), ToHub: c.isRemote(),
		Gateway: l.Traits.Type == TypeGateway}
	if _, known := l.Registry.unanswered.Swap(l, status); !known {
		l.Warnf("Server %q does not answer: it hangs, or the network to it is down", name)
	}
}

// PeerNetworks returns the status of the detector, and the gateways and leaf links that do not answer.
func (s *Registry) PeerNetworks() []survey.PeerNetwork {
	all := s.Detector.Status()
	for _, status := range s.unanswered.Range {
		all = append(all, status.(survey.PeerNetwork))
	}
	if g := s.Supercluster(); g != nil {
		for _, name := range g.Unlinked() {
			all = append(all, survey.PeerNetwork{Name: name, Fault: fmt.Sprintf("gateway %q is not connected", name), Gateway: true})
		}
	}
	return all
}
