package jetstream

import (
	"time"

	"peregrine/jetstream/stream"
)

// nowConsumers is the number of consumers up to which a loop stores messages in a stream itself.
// Each consumer may have to count each message.
const nowConsumers = 256

// publishNow stores the first messages of a small batch on the calling loop, and removes them from
// the batch. It does so if the log commits records without a write, and the shard is asleep and
// has told everything that happened. The publisher then waits for no other thread. Deliveries
// to consumers, timers and files remain work of the shard.
func (s *shard) publishNow(b *batch) {
	if !s.engine.Staging() || len(b.items) >= wakeItems || b.bytes >= wakeBytes || !b.onlyForLog() || !s.engine.Hold() {
		return
	}
	defer s.engine.Release()
	if !s.rests() || s.engine.Full() || !s.light(&b.items[0]) {
		return
	}
	s.now = time.Now().UnixNano()
	n := 0
	for ok := true; ok; ok = n < len(b.items) && s.light(&b.items[n]) {
		b.items[n].stream.asset.publish(&b.items[n])
		n++
	}
	s.commit()
	s.seal()
	s.alarm()
	s.engine.Changed(s.now)
	if len(s.ready) > 0 {
		s.engine.Ring()
	}
	rest := copy(b.items, b.items[n:])
	clear(b.items[rest:])
	b.items = b.items[:rest]
}

// light reports whether a loop may store the message of an item.
func (s *shard) light(i *item) bool {
	a := i.stream.asset
	if a == nil || a.gone || i.trial || i.traced != nil || len(a.consumers) > nowConsumers {
		return false
	}
	subject, reply, header, payload := i.parts()
	return a.core.Light(&stream.Message{Subject: subject, Reply: reply, Header: header, Payload: payload})
}
