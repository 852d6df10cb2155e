package consumerstate

import (
	"math"
	"sync"

	"peregrine/jetstream/store/internal/format"
)

// consumerEdits are changes of a consumer that are not logged yet. All consumers share
// them through a pool, so an idle consumer needs no memory for them.
type consumerEdits struct {
	cleared    bool         // all earlier pending messages were settled
	seqs       []format.Seq // messages that became pending or were settled, perhaps several times
	attributes []Attribute  // set or removed, likewise; the last change of a key counts
	change     Change
	record     []byte
}

var spareEdits = sync.Pool{New: func() any { return new(consumerEdits) }}

// Changes of a consumer that are made one by one take effect in memory at once, and
// Commit logs all of them as one record:
//
//	Put, Settle, Stand, Clear, SetAttribute ─▶ state in memory ─▶ Commit ─▶ one record, then the mark

// collect returns the changes since the last Commit.
func (c *State) collect() *consumerEdits {
	if c.edits == nil {
		c.edits = spareEdits.Get().(*consumerEdits)
	}
	return c.edits
}

// Put adds a pending message, or replaces an existing one.
func (c *State) Put(p PendingMessage) {
	e := c.collect()
	e.seqs = append(e.seqs, p.Stream)
	c.pending.put(p)
}

// Settle removes a pending message. It returns false if the message was not pending.
func (c *State) Settle(seq format.Seq) bool {
	if !c.pending.remove(seq) {
		return false
	}
	e := c.collect()
	e.seqs = append(e.seqs, seq)
	return true
}

// Stand sets the positions of the last delivery and of the ack floor.
func (c *State) Stand(delivered, floor Position) {
	if c.delivered != delivered || c.floor != floor {
		c.collect()
		c.delivered, c.floor = delivered, floor
	}
}

// Clear removes all pending messages.
func (c *State) Clear() {
	if c.pending.live > 0 {
		e := c.collect()
		e.cleared = true
		e.seqs = e.seqs[:0]
		c.pending = pendingSet{}
	}
}

// Each calls visit for each pending message, in no particular order, until visit returns false. visit may settle that message.
func (c *State) Each(visit func(PendingMessage) bool) {
	for p := range c.pending.all {
		if !visit(p) {
			return
		}
	}
}

// Commit logs the changes since the last Commit as one record. Without changes it logs nothing. log may be nil.
func Commit(c *State, log format.Log) {
	e := c.edits
	if e == nil {
		return
	}
	c.edits = nil
	c.pending.tidy()
	if log != nil {
		ch := c.changeOf(e)
		e.record = AppendChange(e.record[:0], ch)
		var tail []byte // the record ends with this value, which never changes, so the log needs no copy while it waits for the disk
		if n := len(ch.Attributes); n > 0 {
			tail = ch.Attributes[n-1].Value
		}
		log.Append(Kind(ch, e.cleared), e.record[:len(e.record)-len(tail)], tail)
		ch.reset()
	}
	clear(e.attributes)
	e.cleared = false
	e.seqs = e.seqs[:0]
	e.attributes = e.attributes[:0]
	spareEdits.Put(e)
}

// release returns edits to the pool whose change has served as scratch memory.
func (e *consumerEdits) release() {
	if ch := &e.change; cap(ch.Pending)+cap(ch.Settled) <= math.MaxUint16 {
		ch.reset()
		spareEdits.Put(e)
	}
}
