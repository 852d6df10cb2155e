package broker

import "time"

// Status has the numbers of a broker.
type Status struct {
	Connections int
	Sessions    int   // that this server owns, with or without a connection
	Retained    int64 // messages of all servers; negative if JetStream does not tell
}

// retainedCount is the last answer of the stream of retained messages. All clients share it.
type retainedCount struct {
	messages int64
	until    int64 // it serves until this time
	waiting  []func(Status)
}

// countLife is the time for which an answer serves.
const countLife = time.Second

// Status calls done with the present numbers, now or in a later step.
func (b *Broker) Status(done func(Status)) {
	c := &b.retention.count
	status := func() Status { return Status{b.conns, b.Sessions(), c.messages} }
	if b.settings.Streamless || b.now.Nanos < c.until {
		done(status())
		return
	}
	if c.waiting = append(c.waiting, done); len(c.waiting) > 1 {
		return
	}
	b.retention.countStored(func(messages int64) {
		waiting := c.waiting
		*c = retainedCount{messages: messages, until: b.now.Nanos + int64(countLife)}
		for _, done := range waiting {
			done(status())
		}
	})
}
