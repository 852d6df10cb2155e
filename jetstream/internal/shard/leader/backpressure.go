package leader

import (
	"bytes"

	"peregrine/internal/base/backpressure"
)

// republisher returns the sender for a republished message of s. Many loops may publish to a stream, and only one delivers the
// copies, so the sender also waits for that loop.
func republisher(s *Stream) *backpressure.Sender {
	sender := &s.handle.Republisher
	if s.set.output.Pressure() != backpressure.None {
		sender.WaitFor(s.set.output)
	}
	return sender
}

// pushPressure pauses a push consumer while a stream or link that gets its deliveries is full.
type pushPressure struct {
	sender backpressure.Sender
	watch  backpressure.Watch
}

// senderOf returns the sender for the deliveries of c. A pull consumer has none, because one worker must not pause the others.
func senderOf(c *Consumer) *backpressure.Sender {
	if !c.config.IsPush() {
		return nil
	}
	return &c.pressure.sender
}

// throttled reports whether c has to wait for a receiver. If so, it is woken later.
func throttled(c *Consumer) bool {
	p := &c.pressure
	if !p.sender.Waits() {
		return false
	}
	if !p.watch.Running() {
		p.watch.Start(&p.sender, c.stream.env, func() {
			c.stream.host.Do(func() {
				if !c.gone {
					c.wake()
				}
			})
		})
	}
	return true
}

// heldFlow is a flow control response that a source withholds while a target of its stream's republish is full.
type heldFlow struct {
	subject string // empty: none
	header  []byte
	watch   backpressure.Watch
}

// Send implements origin.Port.
func (src *Source) Send(subject string, header []byte) {
	held := &src.flow
	if held.subject != subject { // else a heartbeat has repeated the request
		src.answerFlow()
		held.subject = subject
		held.header = bytes.Clone(header)
	}
	src.releaseFlow()
}

// releaseFlow sends the withheld answer as soon as the stream may take more messages.
func (src *Source) releaseFlow() {
	s := src.stream
	switch {
	case src.gone || s.gone:
	case s.handle.Republisher.Waits():
		src.flow.watch.Start(&s.handle.Republisher, s.env, func() { s.host.Do(src.releaseFlow) })
	default:
		src.answerFlow()
	}
}
