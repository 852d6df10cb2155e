package link

import (
	"peregrine/internal/base/memory"
	"peregrine/internal/delivery"
)

const noMemory Reason = "Maximum Memory Exceeded"

// countInterest follows the addition (1) or removal (-1) of a remote interest. The other servers of a cluster count it as state too,
// so they reject further subscriptions before it fills this one. A leaf node does not, so it is closed if its interest does not fit.
func (l *Link) countInterest(key string, change int64) {
	const entryBytes, announcedBytes, unit = 250, 200, 4 << 10
	l.numSubs.Add(change)
	before := l.interestBytes / unit
	l.interestBytes += change * (entryBytes + memory.OfSubject(key))
	if l.Traits.Distance == delivery.ViaLeaf { // this server passes it on
		l.interestBytes += change * announcedBytes
	}
	more := (l.interestBytes/unit - before) * unit
	if more == 0 {
		return
	}
	b := l.Conn.Memory()
	pool := b.Pool(memory.Subscriptions)
	pool.Add(more)
	if more > 0 && l.Traits.Distance == delivery.ViaLeaf && l.interestBytes > 4*unit && !pool.AdmitsLittle() && pool.Used() > b.Heap()/8 {
		l.Dispatcher.Loop.Later(func() { l.Close(noMemory) })
	}
}
