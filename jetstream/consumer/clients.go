package consumer

import (
	"peregrine/jetstream/internal/base/clock"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// Clients is the part of a consumer that knows who waits for messages: the pull requests, or the subscriber of a push consumer. It
// decides who gets a message and when, but not which message. Facts about the messages are arguments: pending is the number of those
// that wait for an ack, and hasWork reports whether one waits for a delivery.
//
// Invariant: a request ends once.
type Clients struct {
	*environment
	requests   requestList
	*modeState       // emptyModeState for most pull consumers
	used       int64 // time of the last request, delivery or acknowledgement
}

// Clients returns the consumer's clients.
func (c *Consumer) Clients() *Clients { return &c.clients }

// modeState is the state that only some kinds of consumers have: those that push, that pin
// clients, and that replay messages at their original speed.
type modeState struct {
	push   pushState
	pin    pinState
	replay replayState
}

// Consumers share emptyModeState, so that an idle one needs little memory. It is never changed.
var emptyModeState modeState

// openModeState makes the mode state ready for changes, if the configuration needs it.
func (cl *Clients) openModeState() {
	if cl.modeState == &emptyModeState && (cl.cfg.Push() || cl.cfg.Original || cl.cfg.Priority == PriorityPinned) {
		cl.modeState = new(modeState)
	}
}

// endPauses ends the waits that are over.
func (cl *Clients) endPauses(now int64) {
	if at := cl.replay.wake; at != 0 && at <= now {
		cl.replay.wake = 0 // Run sets it again if the message still has to wait
	}
	if at := cl.push.pace.resume; at != 0 && at <= now {
		cl.push.pace.resume = 0
	}
	if at := cl.push.retry; at != 0 && at <= now {
		cl.push.retry = 0
	}
}

// tick ends requests and a pin that have expired, and sends heartbeats.
func (cl *Clients) tick(pending int, hasWork func() bool, now int64) {
	if at := cl.requests.soonest; at != 0 && at <= now {
		cl.tickRequests(hasWork, now)
	}
	if p := &cl.pin; p.id != "" && p.until != 0 && p.until <= now {
		cl.endPin("timeout")
	}
	if p := &cl.push; p.beat != 0 && p.beat <= now {
		if p.active {
			cl.port.Tell(&Status{To: cl.cfg.DeliverSubject, Tag: p.tag, Code: 100, Text: "Idle Heartbeat", Placed: true, Last: cl.shownDelivered(),
				Stalled: p.asked})
			if cl.cfg.Ack == AckFlow && pending > 0 { // its response is the acknowledgement
				cl.askFlow(now)
			}
		}
		p.planHeartbeat(cl.cfg, now)
	}
	if at := cl.burstEnd(pending); at != 0 && at <= now {
		cl.askFlow(now)
		cl.push.planHeartbeat(cl.cfg, now)
	}
}

// shift moves all times after a jump of the clock.
func (cl *Clients) shift(by int64) {
	nanos.Shift(by, &cl.used, &cl.requests.soonest)
	cl.requests.each(func(r *request) { nanos.Shift(by, &r.expires, &r.beat, &r.retry) })
	if cl.modeState != &emptyModeState {
		nanos.Shift(by, &cl.push.since, &cl.push.beat, &cl.push.free, &cl.push.askedAt, &cl.push.pace.resume, &cl.push.retry)
		nanos.Shift(by, &cl.pin.at, &cl.pin.until, &cl.replay.wake, &cl.replay.sent)
	}
}

// LastUsed is the time of the last request, delivery or acknowledgement.
func (cl *Clients) LastUsed() int64 { return cl.used }

// CountAsUsed keeps the time before at from counting as inactivity.
func (cl *Clients) CountAsUsed(at int64) { cl.used = max(cl.used, at) }

// Rerouted reports that a route may have lost deliveries. A push consumer sends its heartbeat early, which shows its client the gap.
// Nothing is redelivered before AckWait, because a worker may still have the message. Call Run afterwards.
func (cl *Clients) Rerouted(now int64) {
	if cl.push.beat != 0 {
		cl.push.beat = min(cl.push.beat, nanos.Add(now, firstBeat))
	}
}

// ready reports whether there is a client for the next message.
func (cl *Clients) ready(now int64) bool {
	if cl.cfg.Push() {
		return cl.push.ready(cl.cfg, now)
	}
	return cl.requests.len > 0
}

// isDue reports whether a message may leave now. It is for consumers that keep
// the original time between messages.
func (cl *Clients) isDue(m *store.Message, now int64) bool {
	r := &cl.replay
	if !cl.cfg.Original || r.until == 0 {
		return true
	}
	if m.Seq > r.until {
		r.until = 0
		return true
	}
	if r.stored != 0 {
		if at := r.sent + m.Time - r.stored; at > now && m.Time <= now+clock.Future {
			r.wake = at
			return false
		}
	}
	r.wake = 0
	r.stored = m.Time
	r.sent = now
	return true
}

// replayState keeps the original time between messages.
type replayState struct {
	until        store.Seq // the stream's last message when the consumer was created
	stored, sent int64     // times of the last message
	wake         int64     // time at which the next message may leave; 0: none waits
}

// demand returns the number of messages that are worth a first read.
func (cl *Clients) demand() int {
	if r := cl.requests.first; r != nil {
		return max(r.Batch, aheadFirst)
	}
	return aheadMin
}
