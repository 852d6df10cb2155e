package consumer

import (
	"cmp"
	"slices"
	"sync"

	"peregrine/jetstream/store"
)

// A Limiter is a Port that bounds the memory of its consumer. The results may change at any time.
type Limiter interface {
	// ReadBytes returns the size of the messages of one Fetch. A larger message is read alone.
	ReadBytes() int
	// RequestedBytes returns the size up to which a Fetch may exceed ReadBytes, if a pull request waits for all its messages.
	RequestedBytes() int
	// WindowBytes returns the size beyond which the window of flow control does not grow.
	WindowBytes() int
}

const (
	aheadFirst = 8  // messages of the first lookup for a small pull request
	aheadMin   = 64 // of the first lookup otherwise; lookups grow while they return full results
	aheadMax   = 1024
	aheadBytes = 128 << 10 // bytes per lookup, if the port is not a Limiter
	aheadEntry = 128       // bytes that a message counts at least
)

// within returns how many of the views fit the given number of bytes, but at least one.
func within(views []store.View, bytes int) int {
	size := 0
	for i := range views {
		if size += views[i].Size(); size > bytes {
			return max(i, 1)
		}
	}
	return len(views)
}

// lookahead holds the messages after the last delivery: those in memory, and those that were
// read from disk or are being read. A nil lookahead is empty.
//
//	entries   5 present │ 7 present │ 8 on disk │ 9 on disk │ …
//
// While the messages of one read are delivered, the next ones are read.
type lookahead struct {
	views   []store.View // memory for fill
	cold    []store.View // memory for the result of fill
	entries []entry
	head    int
	latest  int       // where the entries of the last search begin
	cool    bool      // that search found messages on disk, so the next one begins early
	newest  bool      // the entries are of Consumer.skip
	want    int       // number of messages for the next search; 0: aheadMin
	from    store.Seq // the sequence at which the next search begins
	waiting int       // number of entries that are being read
}

type entry struct {
	seq   store.Seq
	state entryState
	msg   store.Message
}

type entryState uint8

const (
	absent  entryState = iota // no message, or one that was removed meanwhile
	onDisk                    // being read
	present                   // in msg
)

var lookaheads = sync.Pool{New: func() any { return &lookahead{views: make([]store.View, 0, aheadMin)} }}

func newLookahead() *lookahead { return lookaheads.Get().(*lookahead) }

// release frees the memory, unless messages are still being read.
func (l *lookahead) release() *lookahead {
	if l == nil || l.waiting > 0 {
		return l
	}
	clear(l.entries)
	*l = lookahead{views: l.views[:0], cold: l.cold[:0], entries: l.entries[:0]}
	lookaheads.Put(l)
	return nil
}

// clear removes all entries. Messages that are being read will be ignored.
func (l *lookahead) clear() *lookahead {
	if l == nil {
		return nil
	}
	for i := range l.entries {
		if l.entries[i].state != onDisk {
			l.entries[i].state = absent
		}
		l.entries[i].seq = 0
	}
	l.from = 0
	l.newest = false
	return l.release()
}

// drop removes the entry of a message that was removed from the stream.
func (l *lookahead) drop(seq store.Seq) {
	if l == nil {
		return
	}
	for i := l.head; i < len(l.entries); i++ {
		if l.entries[i].seq == seq {
			l.entries[i].seq = 0
			if l.entries[i].state != onDisk {
				l.entries[i].state = absent
			}
			return
		}
	}
}

// room returns memory for the views of a search for that many bytes of messages.
func (l *lookahead) room(bytes int) []store.View {
	n := min(cmp.Or(l.want, aheadMin), max(bytes/aheadEntry, 1))
	if cap(l.views) > 4*max(bytes/aheadEntry, 2) { // memory has become scarce
		l.views = nil
		l.cold = nil
		l.entries = slices.Clone(l.entries)
	}
	if cap(l.views) < n {
		l.views = make([]store.View, 0, n)
	}
	return l.views[:0:n]
}

// learn sizes the next search. The last one has found views, and n of them were used.
func (l *lookahead) learn(views []store.View, n int) {
	if n < len(views) || n == cap(views) {
		l.want = min(2*n, aheadMax)
	}
}

// behind reports whether it is time to look for more messages, although some are left: those of the last search are next,
// and they came from disk. Then at most two reads have messages here, one of them in progress.
func (l *lookahead) behind() bool { return l.cool && l.head >= l.latest && !l.busy() }

// fill adds entries for views. It returns the views that have to be read from
// disk: all of them, or a copy of some.
func (l *lookahead) fill(views []store.View, next store.Seq) (cold []store.View) {
	n := copy(l.entries, l.entries[l.head:])
	clear(l.entries[n:])
	l.entries = l.entries[:n]
	l.head = 0
	l.latest = n
	l.from = next
	l.cold = l.cold[:0]
	l.entries = slices.Grow(l.entries, len(views))[:n+len(views)]
	on, kept := 0, 0
	for i := range views {
		v := &views[i]
		e := &l.entries[n+i]
		e.seq = v.Seq()
		switch {
		case !v.Hot():
			e.state = onDisk
			on++
		case v.Load(&e.msg) == nil:
			e.state = present
			if v.Kept() {
				kept += v.Size()
			}
		}
	}
	if kept > 0 {
		l.copyKept(views, kept)
	}
	l.waiting += on
	l.cool = on > 0
	if on == len(views) {
		return views
	}
	for i := range views {
		if !views[i].Hot() {
			l.cold = append(l.cold, views[i])
		}
	}
	return l.cold
}

// copyKept gives the last entries their own memory if they are in chunks that the stream may drop. They have size bytes.
func (l *lookahead) copyKept(views []store.View, size int) {
	memory := make([]byte, 0, size)
	for i := range views {
		if views[i].Kept() {
			memory = l.entries[l.latest+i].msg.CopyTo(memory)
		}
	}
}

// first reads the first message into m. The outcome is nothing if there are no
// messages left.
func (l *lookahead) first(m *store.Message) (store.Seq, outcome) {
	if l == nil {
		return 0, nothing
	}
	for ; l.head < len(l.entries); l.head++ {
		e := &l.entries[l.head]
		switch {
		case e.state == onDisk:
			return e.seq, reading
		case e.seq == 0 || e.state == absent:
		default:
			*m = e.msg
			return e.seq, found
		}
	}
	return 0, nothing
}

// done removes the first message after its delivery.
func (l *lookahead) done(seq store.Seq) *lookahead {
	if l == nil || l.head == len(l.entries) || l.entries[l.head].seq != seq {
		return l
	}
	l.entries[l.head] = entry{}
	l.head++
	return l
}

// busy reports whether messages are being read.
func (l *lookahead) busy() bool { return l != nil && l.waiting > 0 }

// fetched adds the messages that were read.
func (l *lookahead) fetched(msgs []store.Message) *lookahead {
	if l == nil {
		return nil
	}
	for i := range l.entries {
		if e := &l.entries[i]; e.state == onDisk && len(msgs) > 0 {
			e.state = absent
			if msgs[0].Seq != 0 && msgs[0].Seq == e.seq {
				e.state = present
				e.msg = msgs[0]
			}
			msgs = msgs[1:]
			l.waiting--
		}
	}
	return l
}
