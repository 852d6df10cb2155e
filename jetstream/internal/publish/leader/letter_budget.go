package leader

import "peregrine/internal/base/memory"

// letterBudget bounds the dead letters in flight for all consumers of a shard. Senders that find no room resume in FIFO order.
type letterBudget struct {
	bytes   memory.Counter
	waiting []*letterSender
}

// letterShare is the part of one sender.
type letterShare struct {
	bytes   int64
	waits   bool // it is in letterBudget.waiting
	resumed bool // it has waited, and may pass the others
}

// full reports whether the budget is used up. The budget is always large enough for all rounds of a single consumer.
func (b *letterBudget) full(s *Set) bool {
	return b.bytes.Load() >= max(4*s.shared.Budget.Output(), 2*sentBytes)
}

// admits reports whether l may begin a round. Otherwise resume lets it proceed later.
func (b *letterBudget) admits(l *letterSender) bool {
	if !b.full(l.c.set) && (len(b.waiting) == 0 || l.share.resumed) {
		return true
	}
	if !l.share.waits {
		l.share.waits, b.waiting = true, append(b.waiting, l)
	}
	return false
}

// count is called after each change of a sender's rounds.
func (b *letterBudget) count(l *letterSender, rounds []*letterRound) {
	before := l.share.bytes
	l.share.bytes = 0
	for _, r := range rounds {
		l.share.bytes += int64(r.bytes)
	}
	b.bytes.Add(l.share.bytes - before)
}

// resume runs at the end of each turn. The senders proceed in the next one, so only a few are woken for the free room.
func (b *letterBudget) resume(s *Set) {
	for left := 4; left > 0 && len(b.waiting) > 0 && !b.full(s); {
		l := b.waiting[0]
		b.waiting[0] = nil
		b.waiting = b.waiting[1:]
		l.share.waits = false
		if l.c.gone {
			continue
		}
		left--
		l.c.stream.host.Do(func() {
			if !l.c.gone {
				l.share.resumed = true
				l.proceed()
				l.share.resumed = false
				l.c.afterEvent()
			}
		})
	}
}
