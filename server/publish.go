package server

import (
	"bytes"
	"strconv"

	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/loop"
	"peregrine/sublist"
)

// publish handles PUB and HPUB. It returns the same as accept.
func (c *session) publish(f *codec.Frame, sh *loop.Shared, in []byte) (more int, series bool) {
	if f.HeaderLen > 0 && delivery.AsksForTrace(c.Account, f.Header()) {
		c.publishTraced(f, sh)
		return 0, false
	}
	return c.accept(f, sh, nil, in)
}

// accept publishes a message if the client may. t is the message's trace, or nil. in and
// the results are those of delivery.Client.Publish.
func (c *session) accept(f *codec.Frame, sh *loop.Shared, t *delivery.Trace, in []byte) (more int, series bool) {
	d := c.Dispatcher
	if c.throttle != nil {
		if in = nil; !c.admitRate(f) { // each message has to be counted
			return 0, false
		}
	}
	d.Count(f)
	if d.Trace {
		c.tracePublish(f)
	}
	if c.connect.Pedantic && !sublist.IsValidLiteral(f.Subject) {
		c.sendErr(errInvalidPublish)
		in = nil // each repetition gets the error, too
	}
	original := f.Subject
	f = c.Mapped(f, t)
	if !c.MayPublish(f.Subject) {
		c.refusePublish(f.Subject, t)
		return 0, false
	}
	if len(f.Reply) > 0 && delivery.ReservedReply(f.Reply) {
		text := quoted("Permissions Violation for Publish with Reply of ", f.Reply)
		t.Refuse(text)
		c.sendErr(text)
		c.errorf("Publish Violation - Reply %q", f.Reply)
		return 0, false
	}
	if narrowed := c.WithAsker(c.Account, f); narrowed != f {
		f, sh, in = narrowed, nil, nil
	}
	if d.TellsSenders() {
		return c.acceptWithSender(f, original, sh, t, in)
	}
	return c.pass(f, sh, t, in)
}

// acceptWithSender is the end of accept on a server with the option sender_info.
func (c *session) acceptWithSender(f *codec.Frame, original []byte, sh *loop.Shared, t *delivery.Trace, in []byte) (more int, series bool) {
	told, concerned := c.WithSender(c.Account, f, original)
	if concerned {
		in = nil // the subject of each message has to be examined
	}
	if told == f {
		return c.pass(f, sh, t, in)
	}
	// A leaf node closes its link when it gets a larger message.
	if limit := tighter(int64(c.w.srv.options().MaxPayload), c.Account.Definition.Load().Limits.Payload); limit >= 0 && int64(told.Size) > limit {
		c.sendErr(codec.PayloadTooBig.Reply())
		c.errorf("maximum payload exceeded: %d with the header of sender_info vs %d", told.Size, limit)
		if c.pipe() == nil {
			c.close(MaxPayloadExceeded)
		}
		return 0, false
	}
	return c.pass(told, nil, t, in)
}

// pass publishes a message that has passed all checks.
func (c *session) pass(f *codec.Frame, sh *loop.Shared, t *delivery.Trace, in []byte) (more int, series bool) {
	if c.connect.Verbose {
		c.ok()
		in = nil // each message needs an answer
	}
	return c.Publish(f, sh, t, in)
}

// refusePublish tells the client that it may not publish to subject.
func (c *session) refusePublish(subject []byte, t *delivery.Trace) {
	text := quoted("Permissions Violation for Publish to ", subject)
	t.Refuse(text)
	c.sendErr(text)
	c.errorf("Publish Violation - Subject %q", subject)
}

// tracePublish logs a received message.
func (c *session) tracePublish(f *codec.Frame) {
	c.traceIn(f.Op.String(), f.Arg)
	if shown := c.w.Traced(f.Payload, f.HeaderLen); len(shown) > 0 {
		c.tracef("<<- MSG_PAYLOAD: [%q]", shown)
	}
}

// publishTraced is publish for a message that may ask for a trace.
func (c *session) publishTraced(f *codec.Frame, sh *loop.Shared) {
	lines, external := delivery.TraceHeaders(f.Header())
	if lines == nil {
		c.accept(f, sh, nil, nil)
		return
	}
	t, what := c.beginTrace(f, lines, external)
	switch what {
	case delivery.TraceDrops, delivery.TraceDenied:
		if c.w.Trace {
			c.traceIn(f.Op.String(), f.Arg)
		}
		return
	case delivery.TraceEnds:
		f, sh = delivery.WithoutTrace(f), nil
	case delivery.TraceGoes:
	}
	c.accept(f, sh, t, nil)
	t.Send()
}

// beginTrace is BeginTrace, and tells the client if it may not publish to the trace's
// destination.
func (c *session) beginTrace(f *codec.Frame, lines map[string][]string, external bool) (*delivery.Trace, delivery.TraceVerdict) {
	t, what := c.BeginTrace(f, lines, external)
	if what == delivery.TraceDenied {
		c.refusePublish([]byte(t.Dest), nil)
		return nil, what
	}
	return t, what
}

// traceOversized publishes the trace of a message that is too large. args are the
// arguments of its line; line is the received part of the message, with enough of its
// headers or not.
func (c *session) traceOversized(args, line []byte) {
	_, block, _ := bytes.Cut(line, []byte{'\n'})
	fields := bytes.Fields(args)
	if len(fields) < 3 {
		return
	}
	header, err := strconv.Atoi(string(fields[len(fields)-2]))
	size, err2 := strconv.Atoi(string(fields[len(fields)-1]))
	if err != nil || err2 != nil || header <= 0 {
		return
	}
	lines, external := delivery.TraceHeaders(block[:min(header, len(block))])
	if lines == nil {
		return
	}
	if t, _ := c.beginTrace(&codec.Frame{Subject: fields[0], Size: size}, lines, external); t != nil {
		t.Refuse("maximum payload exceeded")
		t.Send()
	}
}
