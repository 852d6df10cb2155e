package mqtt

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/internal/base/backpressure"
	"peregrine/internal/delivery"
	"peregrine/internal/protocols/mqtt/broker"
)

// When the unfinished events of a broker reach Service.Share, every source of its messages waits:
//
//	a client                   is not read; nor is one that alone has a sixteenth of the share
//	a stream that republishes  slows its own publishers, see package backpressure
//	the brokers of the domain  are told, and do not read their publishers
//	a leaf or gateway link     is not read, if this server has JetStream
//	any other link             is not read just before its messages would be dropped
//
// A link may carry the answers of JetStream that the broker needs. So it waits only while the broker makes progress. Publishers wait
// for as long as it is behind, because they would get acknowledgements for messages that it drops.

// pressure is the state of that wait.
type pressure struct {
	fromLink    atomic.Bool // a link has brought a message for the full broker
	peersBehind atomic.Bool // publishers have to wait for another broker
	stalled     atomic.Bool // links do not wait, see progress

	// Owned by the runner's loop.
	moved    bool // this step has finished an event
	progress progress
	logAt    int64 // earliest time of the next warning
}

// progress follows a broker while it is behind. The zero value is for one that is not.
type progress struct {
	since, movedAt int64
	stalled        bool
	retryAt        int64         // from then on, progress ends the stall
	backoff        time.Duration // grows with each stall, because the paused links may be its cause
}

func (p *progress) step(now int64, moved bool, patience time.Duration) {
	if moved || p.since == 0 {
		p.since = cmp.Or(p.since, now)
		p.movedAt = now
		p.stalled = p.stalled && now < p.retryAt
	}
	if !p.stalled && now-p.movedAt >= int64(patience) {
		p.stalled = true
		p.retryAt = now + int64(p.backoff)
		p.backoff = min(2*(p.backoff+patience), time.Minute)
	}
}

// pausedSender is a connection that is not read. conn is nil unless it is an MQTT client.
type pausedSender struct {
	origin *delivery.Origin
	conn   *Conn
}

// pressureReview bounds the time between two steps while a source waits.
const pressureReview = 250 * time.Millisecond

// linkPatience returns how long links wait without progress. A single server does not need them for its own streams.
func (r *runner) linkPatience() time.Duration {
	const least = 2 * time.Second
	if s := r.settings.Load(); s.Local && !s.Replicated {
		return max(s.Timeout/2, least)
	}
	return least
}

// linkWaits reports whether a link waits for a broker that is behind.
func (r *runner) linkWaits(link *delivery.Origin) bool {
	early := link.Kind != account.Routes && r.settings.Load().Local
	return !r.pressure.stalled.Load() && (early || r.cost.Load() >= r.service.overflowBytes()/4*3)
}

func isClient(o *delivery.Origin) bool { return o != nil && o.Owner == nil }

// reaches reports whether cost has reached that part of the account's share.
func (r *runner) reaches(cost, divisor int64) bool {
	return cost >= accountShareMin && cost >= r.service.Share()/divisor
}

// full reports whether the publishers of this server have to wait.
func (r *runner) full() bool { return r.reaches(r.cost.Load(), 1) || r.pressure.peersBehind.Load() }

// connShares is the number of connections that can fill the share of their account.
const connShares = 16

// Pressure implements backpressure.Cause.
func (r *runner) Pressure() backpressure.Distance {
	return backpressure.LocalIf(r.cost.Load() >= r.service.Share()/4*3)
}

// throttle slows the source of a message that the broker has taken. It runs on the loop of d.
func (r *runner) throttle(d *delivery.Dispatcher, from *delivery.Origin) {
	switch {
	case !r.reaches(r.cost.Load(), 1):
	case from == nil:
		sender, _ := d.OwnSender()
		sender.WaitFor(r)
	case isClient(from):
		r.pause(pausedSender{origin: from})
	default:
		r.pressure.fromLink.Store(true)
		if r.linkWaits(from) {
			r.pause(pausedSender{origin: from})
		}
	}
}

// pause stops reading a connection. It runs on the connection's loop.
func (r *runner) pause(p pausedSender) {
	list := &r.paused
	if !isClient(p.origin) {
		list = &r.pausedLinks
	}
	r.mu.Lock()
	if n := len(*list); n == 0 || (*list)[n-1] != p {
		p.origin.Hold()
		*list = append(*list, p)
	}
	r.unlockAndRing()
}

// reviewPressure resumes the senders that need not wait any more. It returns next, or an earlier time for the next step.
func (r *runner) reviewPressure(now, next int64) int64 {
	p := &r.pressure
	behind := r.Pressure() != backpressure.None
	peersBehind := r.broker.PeersBehind() && !r.retired.Load()
	if behind {
		p.progress.step(now, p.moved, r.linkPatience())
	} else {
		p.progress = progress{}
		update(&p.fromLink, false)
	}
	p.moved = false
	update(&p.stalled, p.progress.stalled)
	update(&p.peersBehind, peersBehind)
	slowsPeers := behind && p.fromLink.Load()
	r.broker.SetBehind(slowsPeers)
	if slowsPeers && now >= max(p.logAt, p.progress.since+int64(time.Second)) {
		p.logAt = now + int64(time.Minute)
		r.service.Log.Warnf("MQTT in account %q is behind, and throttles other servers (see docs/mqtt.md#backpressure)", r.account.Name)
	}
	r.mu.Lock()
	r.pausedLinks = resume(r.pausedLinks, func(s pausedSender) bool { return behind && r.linkWaits(s.origin) })
	if !behind && !peersBehind {
		r.paused = resume(r.paused, func(s pausedSender) bool { return s.conn != nil && r.reaches(2*s.conn.cost.Load(), connShares) })
	}
	r.mu.Unlock()
	if at := now + int64(pressureReview); (behind || peersBehind) && (next == 0 || at < next) {
		return at
	}
	return next
}

// update leaves the cache line of an unchanged flag with its readers.
func update(flag *atomic.Bool, value bool) {
	if flag.Load() != value {
		flag.Store(value)
	}
}

// resume returns the senders that still wait, and reads from the others again.
func resume(paused []pausedSender, waits func(pausedSender) bool) []pausedSender {
	return slices.DeleteFunc(paused, func(p pausedSender) bool {
		if waits(p) {
			return false
		}
		p.origin.Dispatcher.Loop.Post(p.origin.Release)
		return true
	})
}

// admits reports whether the runner takes a message. It drops one only if its source has not waited, and memory has run out.
func (r *runner) admits(from *delivery.Origin) bool {
	if isClient(from) || !r.overflows() {
		return true
	}
	r.service.unstored.Add(1)
	r.service.lastLoss.Store(&lastLoss{receiverName{account: r.account.Name}, time.Now()})
	if n := r.dropped.Add(1); n&(n-1) == 0 {
		r.service.Log.Warnf("MQTT in account %q cannot keep up; %d messages of other servers or of streams were dropped so far",
			r.account.Name, n)
	}
	return false
}

// noteMissed tells the broker of a dropped message, even while it takes no events. Any goroutine may call it.
func (r *runner) noteMissed(pick broker.Pick) {
	r.mu.Lock()
	if r.missed == nil {
		r.missed = make(map[broker.Pick]struct{})
	}
	r.missed[pick] = struct{}{}
	r.unlockAndRing()
}
