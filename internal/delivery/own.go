package delivery

import (
	"sync"
	"time"

	"peregrine/account"
	"peregrine/internal/base/backpressure"
)

// A message of the server itself has no connection that could be paused. Instead, a full receiver or link throttles its
// backpressure.Sender.

// ownMessage describes the message of the server that a dispatcher is delivering, in all accounts that it reaches.
type ownMessage struct {
	sender     *backpressure.Sender // may be nil
	unpaced    bool                 // nothing else bounds these messages
	retried    bool                 // the server resends the message after a refusal
	checkLinks bool                 // a link with a backlog slows the sender
}

// linkChecks selects the messages for which a dispatcher reads the backlog of links. That read is too slow for each message.
type linkChecks struct {
	sender *backpressure.Sender // of the last check in this task
	bytes  int                  // since then
}

const linkCheckBytes = 64 << 10

func (c *linkChecks) due(item *batchItem) bool {
	c.bytes += len(item.bytes)
	if c.sender == item.sender && c.bytes < linkCheckBytes {
		return false
	}
	*c = linkChecks{sender: item.sender}
	return true
}

// OwnSender tells a Receiver how to slow down a message of the server itself. sender is nil if nothing can wait. unpaced means that
// nothing else bounds such messages either, so a receiver has to drop them when it overflows.
func (d *Dispatcher) OwnSender() (sender *backpressure.Sender, unpaced bool) {
	return d.own.sender, d.own.unpaced
}

// OwnRetried reports Outgoing.Retried of the server's message to a Receiver.
func (d *Dispatcher) OwnRetried() bool { return d.own.retried }

// describeOwn prepares the delivery of an item.
func (d *Dispatcher) describeOwn(item *batchItem) ownMessage {
	if item.sender != nil {
		return ownMessage{sender: item.sender, checkLinks: d.linkChecks.due(item)}
	}
	awaitsAnswer := item.reply > 0 && item.as == 0
	return ownMessage{unpaced: !awaitsAnswer && !item.asks, retried: item.retried}
}

// deliverOwn delivers d.msg, which the server has published in acc.
func (d *Dispatcher) deliverOwn(acc *Account, own ownMessage) (reached bool) {
	d.own = own
	r := d.cache.MatchInto(acc.Interest, d.msg.Subject, &d.scratch)
	d.msg.among = r
	if s := d.hub.sequencing.Load(); s != nil {
		d.sequence(s, acc, &d.msg)
	}
	d.msg.copied = len(r.Plain)+len(r.Groups) > 1
	reached = d.deliverAll(&d.msg, r)
	d.own = ownMessage{}
	return reached
}

const (
	// slowLinkBytes is the backlog at which a link throttles senders. Clients are throttled at the same size.
	slowLinkBytes = 8 << 20
	// slowLinkPatience is the time without progress after which a link slows no sender.
	slowLinkPatience = 3 * time.Second
)

// checkLink slows the current sender if r is a route or gateway with a backlog. A leaf link slows no sender, because one
// low-bandwidth link would set the rate of a stream for all of its users.
func (d *Dispatcher) checkLink(r Receiver) {
	via, ok := r.(LinkReceiver)
	if !ok {
		return
	}
	link := via.Link()
	if link == nil || link.Kind == account.LeafNodes || link.linkBacklog() < slowLinkBytes {
		return
	}
	if link.slow.Load() == nil {
		link.slow.CompareAndSwap(nil, &slowLink{link: link})
	}
	if cause := link.slow.Load(); cause.Pressure() != backpressure.None {
		d.own.sender.WaitFor(cause)
	}
}

// slowLink is a link as a backpressure.Cause.
type slowLink struct {
	link *Origin

	mu      sync.Mutex // guards the rest
	backlog int64      // at the last call of Pressure
	movedAt time.Time  // when the backlog has last shrunk, or has reached slowLinkBytes
}

func (s *slowLink) Pressure() backpressure.Distance {
	if s.link.Silent() || s.link.Conn.Gone() {
		return backpressure.None
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	backlog := s.link.linkBacklog()
	if backlog < s.backlog || s.backlog < slowLinkBytes {
		s.movedAt = time.Now()
	}
	s.backlog = backlog
	return backpressure.LocalIf(backlog >= slowLinkBytes && time.Since(s.movedAt) < slowLinkPatience)
}
