package commitlog

// An Owner is an owner of records in the log. It states the oldest position
// that it needs. Segments that no owner needs are reused.
type Owner struct {
	log *Log
	id  OwnerID

	// The log's lock guards these fields.
	writer   *Writer  // nil until a writer claims the owner
	need     Position // oldest needed position; 0: none
	last     Position // position of its newest record
	segment  *segment // the segment of need; the owner is in the segment's list of pins
	older    *Owner   // neighbours in that list
	newer    *Owner
	asked    Position // largest position for which a checkpoint was requested
	askedAt  uint64   // time of the open request of a round; 0: none
	released bool
}

// ID returns the owner's number.
func (o *Owner) ID() OwnerID { return o.id }

// Need states that the owner needs no record before p any more. The caller's
// reason must be durable, because after a crash the replay may begin at p. If p
// is after the owner's last record, it needs none. Needs only increase; an older
// p is ignored.
func (o *Owner) Need(p Position) {
	l := o.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if o.released || o.need == 0 || p <= o.need {
		return
	}
	l.core.unpin(o)
	l.core.checkpointed(o)
	if p <= o.last {
		l.core.pin(o, p)
	}
	l.core.released()
	l.wake()
}

// Oldest returns the oldest position that the owner needs, or 0 if it needs
// none.
func (o *Owner) Oldest() Position {
	o.log.mu.Lock()
	defer o.log.mu.Unlock()
	return o.need
}

// Release removes an owner whose drop record (Batch.AddDrop) is committed. The
// Owner must not be used afterwards.
func (o *Owner) Release() {
	l := o.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if o.released {
		return
	}
	l.core.unpin(o)
	o.released = true
	delete(l.core.owners, o.id)
	l.core.released()
	l.wake()
}

// appended records the position of a new record.
func (o *Owner) appended(e *entry) {
	if o.released {
		panic("commitlog: append for an owner that was released")
	}
	o.last = e.position
	if o.need == 0 && e.flags&flagDropped == 0 {
		o.log.core.pin(o, e.position)
	}
}

// pin makes the owner keep the segment of p.
func (c *core) pin(o *Owner, p Position) {
	s := c.segmentOf(p)
	if s == nil { // reused or fenced: take the next existing segment
		if s = c.segmentAfter(p); s == nil {
			return
		}
	}
	o.need, o.segment = p, s
	o.older, o.newer = nil, s.pins
	if s.pins != nil {
		s.pins.older = o
	}
	s.pins = o
}

// unpin undoes pin.
func (c *core) unpin(o *Owner) {
	if o.need == 0 {
		return
	}
	if o.newer != nil {
		o.newer.older = o.older
	}
	if o.older != nil {
		o.older.newer = o.newer
	} else {
		o.segment.pins = o.newer
	}
	o.need, o.segment, o.older, o.newer = 0, nil, nil, nil
}

// claim returns the owner with this number. It creates the owner if necessary.
func (c *core) claim(l *Log, id OwnerID) *Owner {
	o := c.owners[id]
	if o == nil {
		o = &Owner{log: l, id: id}
		c.owners[id] = o
	}
	return o
}

// pressure returns the size of the log at which it asks for checkpoints.
func (c *core) pressure() int64 {
	if c.tight || c.shrinking() {
		return 0
	}
	return c.options.PressureBytes
}

// press asks the owners that keep the oldest segments for checkpoints. It asks
// so many that the remaining segments would be at most half of the pressure
// limit.
func (c *core) press() {
	left, most := c.liveBytes(), c.pressure()
	if left <= most {
		return
	}
	old := c.live[:0]
	for left > most/2 && len(old) < len(c.live)-1 {
		left -= c.live[len(old)].size
		old = c.live[:len(old)+1]
	}
	if len(old) == 0 {
		return
	}
	c.ask(len(old))
}

// ask asks the owners that keep the first n segments for checkpoints.
func (c *core) ask(n int) {
	before := at(c.live[n].number, segmentHead)
	for _, s := range c.live[:n] {
		for o := s.pins; o != nil; o = o.newer {
			c.askOwner(o, before)
		}
	}
}

// askOwner asks an owner for a checkpoint, once for each position.
func (c *core) askOwner(o *Owner, before Position) {
	if o.writer != nil && o.asked < before {
		o.asked = before
		c.events = append(c.events, event{kind: eventCheckpoint, writer: o.writer, owner: o, position: before})
	}
}
