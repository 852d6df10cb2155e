package commitlog

import (
	"errors"
	"fmt"
	"slices"

	"peregrine/internal/vfs"
)

// A Scrub is one round through the full segments that owners still need. It runs
// beside appends. It belongs to one goroutine at a time, which must be allowed to
// wait for the disk.
type Scrub struct {
	Bytes int64 // number of bytes read

	log    *Log
	number uint64 // segments before this one are finished
	window window
	tail   tail
}

// scrubBytes is the number of bytes that one call of Next checks, or the length
// of a batch if that is longer.
const scrubBytes = 1 << 20

// errUnsound means that a segment differs from the data written.
var errUnsound = errors.New("commitlog: unsound")

// NewScrub starts a round.
func (l *Log) NewScrub() *Scrub { return &Scrub{log: l} }

// Next checks the next piece. more is false at the end of the round. The data of a
// damaged segment are mostly still in the memory of their owners. So Next asks the
// owners that need this segment, or an earlier one, for checkpoints (Events.Checkpoint).
// When no owner needs the segment any more, its file moves to quarantine. Until then, an
// Open would find the same damage.
func (sc *Scrub) Next() (found []Damage, more bool) {
	s, to := sc.segment()
	if s == nil {
		return nil, false
	}
	done, err := sc.piece(s, to)
	if errors.Is(err, vfs.ErrCrashed) {
		return nil, false
	}
	if err != nil {
		done = true
		sc.Bytes += s.size
		if found, err = sc.log.judge(s, to); err != nil || !sc.log.isolate(s, found) {
			found = nil
		}
	}
	if done {
		sc.number = s.number + 1
	}
	return found, true
}

// segment returns the next segment to check, with the link from the segment
// after it, which shows its end. It returns nil if there is none left.
func (sc *Scrub) segment() (*segment, link) {
	l := sc.log
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.core
	for i, s := range c.live[:len(c.live)-1] {
		if s.number < sc.number || s.damaged || s.number >= c.written.Segment() {
			continue
		}
		if sc.window.segment != s {
			sc.window.reset(s, s.size)
			sc.tail = tail{known: s.begins.end != 0, end: s.begins.end, chain: s.begins.chain}
		}
		return s, c.live[i+1].begins
	}
	return nil, link{}
}

// piece checks some batches of a segment. done means that these were the last
// ones. Errors: errUnsound, and those of the disk.
func (sc *Scrub) piece(s *segment, to link) (done bool, err error) {
	w, t := &sc.window, &sc.tail
	off := int64(segmentHead)
	if t.known && t.end.Segment() == s.number {
		off = t.end.block().Offset()
	} else if err := sc.headers(s); err != nil {
		return false, err
	}
	for from := off; off < from+scrubBytes; off = t.end.block().Offset() {
		if t.end == to.end && t.chain == to.chain {
			return true, nil
		}
		h, ok, err := w.batchAt(off)
		if err != nil {
			return false, err
		}
		if !ok || !t.follows(&h) {
			return false, errUnsound
		}
		t.enter(s, &h, off)
		if err := w.records(t, off+h.bytes, func(Record) error { return nil }); err != nil {
			return false, err
		}
		sc.Bytes += vfs.AlignUp(h.bytes)
	}
	return false, nil
}

// headers checks both copies of a segment's header.
func (sc *Scrub) headers(s *segment) error {
	b, err := sc.window.view(0, segmentHead)
	if err != nil {
		return err
	}
	for i := range segmentHead / vfs.BlockSize {
		if h, ok := segmentHeadOf(b[i*vfs.BlockSize:], i); !ok || h.number != s.number || h.slot != s.slot {
			return errUnsound
		}
	}
	sc.Bytes += segmentHead
	return nil
}

// judge checks the whole segment again, as an opening does, and returns the damaged ranges.
func (l *Log) judge(s *segment, to link) ([]Damage, error) {
	l.mu.Lock()
	own := *s
	l.mu.Unlock()
	r := &recovery{live: []*segment{&own}, clean: to.end, cleanChain: to.chain, owners: map[OwnerID]*ownerSeen{}, used: map[*segment]bool{}}
	r.window.fence = true
	if err := r.run(); err != nil {
		return nil, err
	}
	again := Scrub{window: window{fence: true}}
	again.window.reset(&own, own.size)
	if err := again.headers(&own); err != nil {
		r.damages = append(r.damages, Damage{From: at(own.number, 0), To: at(own.number, segmentHead), File: own.name,
			Reason: "a copy of the segment's header is not valid"})
	}
	return r.damages, nil
}

// isolate records damage of a segment and asks for checkpoints that make the segment
// unnecessary. It returns false if there is no damage, or if no owner needs the
// segment any more.
func (l *Log) isolate(s *segment, found []Damage) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.core
	i := slices.Index(c.live, s)
	if i < 0 || len(found) == 0 {
		return false
	}
	s.damaged = true
	l.damages = append(l.damages, found...)
	for _, d := range found {
		c.options.Logf("%s", d)
	}
	c.ask(i + 1)
	l.wake()
	return true
}

// String returns a text for operators.
func (d Damage) String() string {
	return fmt.Sprintf("Commit log is damaged from %v to %v: %s %s", d.From, d.To, d.Reason, d.File)
}
