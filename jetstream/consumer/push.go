package consumer

import (
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// These are the window sizes of flow control, in bytes that a client has not
// confirmed.
const (
	windowMax   = 32 << 20
	windowFirst = windowMax / 16
)

// pushState controls the speed of a push consumer.
type pushState struct {
	active bool // there is a subscriber to the deliver subject
	since  int64
	tag    int

	window    int // bytes that may be unconfirmed; 0: no flow control
	underWay  int
	asked     string // the flow control request that has no response yet
	askedSize int
	askedAt   int64
	pace      pace

	free  int64 // time at which the rate limit allows the next message
	beat  int64 // time of the next heartbeat; 0: none
	retry int64 // end of the pause after a refused delivery, or for a slow reader; 0: none

	backlogPause time.Duration // the length of the latter; 0: the reader is not slow
}

func (p *pushState) init(cfg *Config, now int64) {
	*p = pushState{since: now}
	p.openWindow(cfg, 0)
	p.planHeartbeat(cfg, now)
}

// planHeartbeat schedules the next heartbeat, which is needed only if no message leaves
// before.
func (p *pushState) planHeartbeat(cfg *Config, now int64) {
	p.beat = 0
	if cfg.Push() && cfg.Heartbeat > 0 {
		p.beat = nanos.Add(now, cfg.Heartbeat)
	}
}

// burstPause is the time without a delivery after which a burst counts as over.
const burstPause = time.Second

// burstEnd returns the time at which a consumer with AckFlow asks for the acknowledgement of its last
// messages, or 0 if the next heartbeat is early enough for that.
func (cl *Clients) burstEnd(pending int) int64 {
	p := &cl.push
	if cl.cfg.Ack != AckFlow || cl.cfg.Heartbeat <= burstPause || pending == 0 || !p.active || p.asked != "" {
		return 0
	}
	return p.beat - int64(cl.cfg.Heartbeat-burstPause)
}

func (cl *Clients) updatePush(old *Config, now int64) {
	p := &cl.push
	if old.RateBits != cl.cfg.RateBits { // the wait that the old rate has caused may last for days
		p.free = 0
	}
	if old.DeliverSubject != cl.cfg.DeliverSubject {
		p.init(cl.cfg, now)
		p.active = cl.cfg.Push() && cl.port.Listening(cl.cfg.DeliverSubject)
	}
}

// Interest reports whether there is a subscriber to the deliver subject. tag is
// returned with everything that is sent there. Call Run afterwards.
func (cl *Clients) Interest(up bool, tag int, now int64) {
	p := &cl.push
	p.tag = tag
	p.retry = 0
	if p.active == up {
		return
	}
	waited := max(now-p.since, 0)
	p.active = up
	p.since = now
	cl.used = now
	if up {
		p.restartFlow()
		p.openWindow(cl.cfg, waited)
		p.planHeartbeat(cl.cfg, now)
	}
}

// restartFlow forgets the bytes and the flow control request that an earlier subscriber has not confirmed.
func (p *pushState) restartFlow() {
	p.underWay = 0
	p.asked = ""
	p.askedSize = 0
}

// ready reports whether flow control and the rate limit allow another message.
func (p *pushState) ready(cfg *Config, now int64) bool {
	if !p.active || (p.window > 0 && p.underWay > p.window) || now < p.pace.resume || now < p.retry {
		return false
	}
	return cfg.RateBits == 0 || p.free <= now+p.burst(cfg)
}

// burst returns the time by which a consumer may be ahead of its rate. After a
// pause, one message may always leave, however large it is.
func (p *pushState) burst(cfg *Config) int64 { return sendTime(cfg, cfg.BurstBytes) }

// sendTime returns the time needed to send that many bytes at the rate limit. It is at most 73 years, so that the current
// time plus two such times is in range.
func sendTime(cfg *Config, bytes int) int64 {
	return int64(min(float64(bytes)*8/float64(cfg.RateBits)*float64(time.Second), 1<<61))
}

// pushed counts a sent message.
func (cl *Clients) pushed(size, pending int, now int64) {
	p := &cl.push
	if cl.cfg.RateBits > 0 {
		p.free = max(p.free, now) + sendTime(cl.cfg, size)
	}
	p.planHeartbeat(cl.cfg, now)
	if p.window == 0 {
		return
	}
	p.underWay += size
	full := cl.cfg.Ack == AckFlow && cl.cfg.MaxAckPending > 0 && pending >= cl.cfg.MaxAckPending
	if p.underWay > p.window/2 || full {
		cl.askFlow(now)
	}
}

// askFlow sends a flow control request, unless one waits for its response.
func (cl *Clients) askFlow(now int64) {
	p := &cl.push
	if p.asked != "" {
		return
	}
	prefix := api.AppendFlowControlPrefix(nil, cl.cfg.Domain, cl.cfg.AccountHash, cl.cfg.Stream, cl.name)
	p.asked = string(prefix) + cl.port.NewID()
	p.askedSize = p.underWay
	p.askedAt = now
	cl.port.Tell(&Status{To: cl.cfg.DeliverSubject, Tag: p.tag, Code: 100, Text: "FlowControl Request", Reply: p.asked})
	p.pause(cl.cfg, now)
}

// FlowControl handles a client's response to a flow control request. upTo is the
// sequence up to which the client has processed messages, or 0 if the response
// does not contain it. Call Run afterwards.
func (c *Consumer) FlowControl(subject string, upTo uint64, now int64) {
	if !c.clients.flowConfirmed(subject, now) {
		return
	}
	if c.cfg.Ack == AckFlow && upTo > 0 {
		c.lastAck = now
		c.settleTo(min(store.Seq(upTo), c.state.Delivered().Stream))
	}
	if p := &c.clients.push; p.active && p.underWay > p.window { // no message can leave, so none would bring the next request
		c.clients.askFlow(now)
	}
}

// flowConfirmed opens the window. It returns false unless subject is that of the open flow control request.
func (cl *Clients) flowConfirmed(subject string, now int64) bool {
	p := &cl.push
	if p.window == 0 || subject != p.asked {
		return false
	}
	cl.used = now
	p.window = p.nextWindow(cl.cfg, now)
	if l, ok := cl.port.(Limiter); ok {
		p.window = min(p.window, l.WindowBytes())
	}
	p.underWay = max(p.underWay-p.askedSize, 0)
	p.asked = ""
	p.askedSize = 0
	p.pace.resume = 0
	return true
}
