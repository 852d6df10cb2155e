package commitlog

import (
	"fmt"

	"peregrine/internal/vfs"
)

// recovery reads a log during Open. It replays the records, finds the end, and
// distinguishes an incomplete last write from damage.
//
// A batch is live if it links to the data before it: it has the same position and
// chain. If the next batch does not link, recovery examines all valid batches
// further on. If one of them, or the metadata of a clean stop, proves that data
// beyond the gap had been synced, then data on disk have changed: this is damage.
// Otherwise the last write was incomplete, and no later data were ever committed.
type recovery struct {
	window window
	live   []*segment // by number
	clean  Position   // end of the log when it was closed; 0 if it was not

	cleanChain uint64
	evidence   Position // position that the log must have reached, see opening.evidence
	replay     Replay

	tail     tail
	batchEnd int64 // end of the tail's batch in its segment
	found    []candidate
	searched bool

	owners  map[OwnerID]*ownerSeen
	recent  [1024]*ownerSeen  // some of them, by the last digits of their numbers
	used    map[*segment]bool // segments with records, now or earlier
	damages []Damage
	records int
	torn    bool // an incomplete write follows the end
}

// ownerSeen holds the scan's information about an owner.
type ownerSeen struct {
	id          OwnerID
	first, last Position
	records     int
}

// candidate is a valid batch header after a gap.
type candidate struct {
	index  int // in live
	off    int64
	header batchHeader
}

func (c *candidate) position(r *recovery) Position { return at(r.live[c.index].number, c.off) }

// run scans all segments.
func (r *recovery) run() error { return r.scan(0, segmentHead) }

// scan replays the batches from off of a segment on.
func (r *recovery) scan(index int, off int64) error {
	for index < len(r.live) {
		next, nextOff, ok, err := r.link(index, off)
		if err != nil {
			return err
		}
		if !ok {
			next, nextOff, ok, err = r.gap(index, off)
			if err != nil || !ok {
				return err
			}
		}
		if err := r.take(next, nextOff); err != nil {
			return err
		}
		index, off = next, r.tail.end.block().Offset()
	}
	return nil
}

// link returns the batch that continues the log: at off of the segment, or at
// the start of a later one.
func (r *recovery) link(index int, off int64) (int, int64, bool, error) {
	for i := index; i < len(r.live); i++ {
		r.open(i)
		h, ok, err := r.window.batchAt(off)
		if err != nil {
			return 0, 0, false, err
		}
		if ok && r.follows(&h, i) {
			return i, off, true, nil
		}
		off = segmentHead
	}
	return 0, 0, false, nil
}

// follows reports whether a batch in a segment continues the log. The first
// batch of the log is accepted if it is in the first segment, or if it says
// that the first segment is empty.
func (r *recovery) follows(h *batchHeader, index int) bool {
	t := &r.tail
	if !t.known {
		return index == 0 || h.prev < at(r.live[0].number, 0)
	}
	return h.prev == t.end && h.chain == t.chain && h.epoch >= t.epoch
}

// open sets the window to a segment, up to the end of its file. The size in the header
// may be larger.
func (r *recovery) open(index int) {
	s := r.live[index]
	if r.window.segment == s {
		return
	}
	limit := s.size
	if size, err := s.file.Size(); err == nil {
		limit = min(limit, vfs.AlignUp(size))
	}
	r.window.reset(s, limit)
}

// take replays the batch at off.
func (r *recovery) take(index int, off int64) error {
	r.open(index)
	h, _, err := r.window.batchAt(off)
	if err != nil {
		return err
	}
	r.used[r.live[index]] = true
	if off == segmentHead {
		r.live[index].begins = link{h.prev, h.chain}
	}
	r.tail.enter(r.live[index], &h, off)
	r.batchEnd = off + h.bytes
	return r.window.records(&r.tail, r.batchEnd, r.each)
}

func (r *recovery) each(rec Record) error {
	r.records++
	recent := &r.recent[rec.Owner%OwnerID(len(r.recent))]
	if rec.Dropped {
		delete(r.owners, rec.Owner)
		*recent = nil
		return r.replay.record(rec)
	}
	seen := *recent
	if seen == nil || seen.id != rec.Owner {
		if seen = r.owners[rec.Owner]; seen == nil {
			seen = &ownerSeen{id: rec.Owner, first: rec.Position}
			r.owners[rec.Owner] = seen
		}
		*recent = seen
	}
	seen.last = rec.Position
	seen.records++
	return r.replay.record(rec)
}

// gap is called if no batch links to the tail. It returns false at the end of
// the log. Otherwise there is damage, and the log continues at the returned
// batch.
func (r *recovery) gap(index int, off int64) (int, int64, bool, error) {
	if err := r.search(index, off); err != nil {
		return 0, 0, false, err
	}
	whole := !r.tail.known || r.tail.end.Offset() == r.batchEnd
	short, err := r.short(index, off, whole)
	if err != nil {
		return 0, 0, false, err
	}
	if !short && !r.proven() {
		r.torn = len(r.found) > 0 || !whole
		if !r.torn && r.clean == 0 && index < len(r.live) {
			r.open(index)
			b, err := r.window.recordAt(off + batchHead)
			if err != nil {
				return 0, 0, false, err
			}
			r.torn = b != nil // a batch without its header
		}
		return 0, 0, false, nil
	}
	resume, to := r.resume(index, off)
	proof := link{r.clean, r.cleanChain}
	if resume != nil {
		proof = link{resume.header.prev, resume.header.chain}
	}
	saved, err := r.salvage(index, off, proof)
	if err != nil {
		return 0, 0, false, err
	}
	if !saved {
		if err := r.damage(index, off, to); err != nil {
			return 0, 0, false, err
		}
	}
	if resume == nil {
		return 0, 0, false, nil
	}
	return resume.index, resume.off, true, nil
}

// short reports whether the file ends at the place where the log would continue.
// Segment files are created with their full size, so the missing part may have
// had committed records.
func (r *recovery) short(index int, off int64, whole bool) (bool, error) {
	if index >= len(r.live) || r.clean != 0 && r.tail.end >= r.clean {
		return false, nil
	}
	s := r.live[index]
	size, err := s.file.Size()
	if err != nil || size >= s.size {
		return false, err
	}
	return off >= size || !whole && r.batchEnd > size, nil
}

// link is the end of some records, with the checksum of the last one.
type link struct {
	end   Position
	chain uint64
}

// salvage replays records after damage that are certainly live: a chain of
// valid records that reaches the place from which the log is known to continue.
// The damage then ends where this chain begins.
func (r *recovery) salvage(index int, off int64, proof link) (bool, error) {
	i := r.indexOf(proof.end)
	s := r.live[i]
	if s.number != proof.end.Segment() || proof.end <= r.tail.end {
		return false, nil
	}
	r.open(i)
	from := int64(segmentHead + batchHead)
	if r.tail.end.Segment() == s.number {
		from = r.tail.end.Offset() + recordAlign
	}
	budget := salvageHashes * (proof.end.Offset() - from)
	for {
		start, chain, ok, err := r.window.salvage(from, proof.end.Offset(), &budget)
		if !ok || err != nil {
			return false, err
		}
		t := tail{end: at(s.number, start), chain: chain}
		if err := r.window.records(&t, proof.end.Offset(), func(Record) error { return nil }); err != nil {
			return false, err
		}
		if t.end == proof.end && t.chain == proof.chain {
			if err := r.damage(index, off, at(s.number, start)); err != nil {
				return false, err
			}
			r.tail.chain = chain
			return true, r.window.records(&r.tail, proof.end.Offset(), r.each)
		}
		from = t.end.Offset() + recordAlign
	}
}

// search finds all valid batch headers from off of a segment to the end of the
// log. It runs once; later gaps use the rest of the list.
func (r *recovery) search(index int, off int64) error {
	if r.searched {
		from := at(r.live[index].number, off)
		for len(r.found) > 0 && r.found[0].position(r) < from {
			r.found = r.found[1:]
		}
		return nil
	}
	if r.clean != 0 && r.tail.end >= r.clean {
		return nil // the log was closed cleanly at this place
	}
	r.searched = true
	for i := index; i < len(r.live); i++ {
		r.open(i)
		for ; off < r.window.limit; off += vfs.BlockSize {
			h, ok, err := r.window.batchAt(off)
			if err != nil {
				return err
			}
			if ok {
				r.found = append(r.found, candidate{index: i, off: off, header: h})
			}
		}
		off = segmentHead
	}
	return nil
}

// proven reports whether data after the tail had been synced.
func (r *recovery) proven() bool {
	end := r.tail.end // 0 if no record was valid
	if r.clean > end || r.window.bad || r.evidence > end {
		return true
	}
	end = max(end, at(r.live[0].number, 0)) // a sync of an earlier segment proves nothing
	for i := range r.found {
		if r.found[i].header.synced > end {
			return true
		}
	}
	return false
}

// has reports whether the segment of p has a file.
func (r *recovery) has(p Position) bool { return r.live[r.indexOf(p)].number == p.Segment() }

func (r *recovery) indexOf(p Position) int {
	for i, s := range r.live {
		if s.number >= p.Segment() {
			return i
		}
	}
	return len(r.live) - 1
}

// resume returns the first live batch after damage, or nil, and the end of the
// damage.
func (r *recovery) resume(index int, off int64) (*candidate, Position) {
	for i := range r.found {
		if c := &r.found[i]; !r.dead(c) {
			return c, c.position(r)
		}
	}
	return nil, max(r.clean, r.evidence, at(r.live[index].number, off+vfs.BlockSize)).block()
}

// dead reports whether a batch is invalid because a later epoch began at or
// before it.
func (r *recovery) dead(c *candidate) bool {
	p := c.position(r)
	if r.tail.known && r.tail.epoch > c.header.epoch && r.tail.base <= p {
		return true
	}
	for i := range r.found {
		if h := &r.found[i].header; h.epoch > c.header.epoch && h.base <= p {
			return true
		}
	}
	return false
}

// damage fences the range from the tail up to a position.
func (r *recovery) damage(index int, off int64, to Position) error {
	from := r.tail.end
	if !r.tail.known {
		from = at(r.live[index].number, off)
	}
	d := Damage{From: from, To: to, File: r.live[index].name,
		Reason: fmt.Sprintf("what was synced at offset %d is not there", off)}
	if from.Segment() < to.Segment() && !r.has(to-1) {
		d.Reason = "segment file is missing behind it"
	}
	for _, s := range r.live {
		if at(s.number, s.size) >= from && at(s.number, 0) < to {
			s.damaged = true
			r.used[s] = true
		}
	}
	r.window.bad = false
	r.damages = append(r.damages, d)
	r.tail.known = true
	r.tail.end, r.tail.chain = to, 0
	return r.replay.damaged(d)
}
