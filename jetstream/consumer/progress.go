package consumer

import "peregrine/jetstream/store"

// progress is the consumer's position in its stream, as far as it is only in memory.
type progress struct {
	next       store.Seq // the first sequence that was not examined yet
	numPending uint64    // number of matching messages from next on, if counted is set
	hint       store.Seq // while counted is set, no message from next up to it matches; 0: unknown
	drained    store.Seq // the stream's last sequence when nothing was left to deliver
	countSteps uint64    // the cost of the last computation of numPending
	countedTo  store.Seq // the stream's last sequence at that time

	counted     bool // false if numPending has to be computed again
	suspended   bool // Suspend has agreed since the last count, so there was a backlog
	retrying    bool // a message was unavailable since the last Tick
	floorBehind bool // a message has gone since raiseFloor has last moved the ack floor
}

// pass moves behind the next matching message.
func (p *progress) pass(seq store.Seq) {
	p.next = seq + 1
	if p.counted && p.numPending > 0 {
		p.numPending--
	}
}

// searchStart returns the sequence at which the search for the next messages begins. So a consumer
// that keeps up does not look at the messages of others.
func (p *progress) searchStart() store.Seq {
	hint := p.hint
	p.hint = 0
	if !p.counted {
		return p.next
	}
	return max(p.next, hint)
}
