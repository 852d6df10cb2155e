package commitlog

// Forget removes erased records from the disk. Otherwise a record would stay in its
// segment's file even if no owner needs it, and a reused file would still contain old
// records after the new ones. So the log continues in a new segment and asks the owners
// that need older segments for checkpoints (Events.Checkpoint). It overwrites each old file
// as soon as that is free. This happens in the background and continues after a restart;
// see Forgetting.
//
//	Forget ─▶ new segment ─▶ checkpoints ─▶ old segments are free ─▶ zeros ─▶ done
func (l *Log) Forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.core.forget()
	l.wake()
}

// Forgetting reports whether a Forget is not complete yet.
func (l *Log) Forgetting() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.wipe != 0
}

// wipeBytes is the number of bytes that one task overwrites. New segments can
// be prepared between these tasks.
const wipeBytes = 8 << 20

// forget marks all existing segments, and those that are being prepared.
func (c *core) forget() {
	if c.stopped != nil {
		return
	}
	c.wipe = max(c.prepare.number, c.active().number)
	if c.ready != nil { // its file may contain old records
		c.free = append(c.free, c.ready)
		c.ready = nil
	}
}

// marked reports whether a segment must be overwritten before its file is reused.
func (c *core) marked(s *segment) bool { return s.number <= c.wipe && s.wiped < s.size }

// leaving reports whether the log should continue in another segment, although the active one has
// room: because of a Forget or a Rest, or because small batches would be slow in it.
func (c *core) leaving() bool {
	s := c.active()
	return s.number <= c.wipe || (s.raw && c.flood == 0 && !c.tight) || c.cramping()
}

// leaves reports whether the next batch begins another segment for that reason.
func (c *core) leaves() bool {
	return c.leaving() && c.ready != nil && !c.prepare.filling && !c.fillDue() && !c.reaches(c.options.LiveBytesMax)
}

// left asks for checkpoints that free the marked segments, once the log has left
// them.
func (c *core) left() {
	n := 0
	for n < len(c.live)-1 && c.live[n].number <= c.wipe {
		n++
	}
	if n > 0 {
		c.ask(n)
	}
}

// findMarked returns the index of a free segment to overwrite, or -1.
func (c *core) findMarked() int {
	for i, s := range c.free {
		if c.marked(s) && !s.damaged {
			return i
		}
	}
	return -1
}

// forgotten ends a Forget when all marked segments are overwritten.
func (c *core) forgotten() {
	if c.wipe != 0 && c.live[0].number > c.wipe && c.findMarked() < 0 && c.assertWiped() {
		c.wipe = 0
	}
}

// wipe overwrites the next piece of a free segment with zeros. It keeps the
// headers.
func (f *files) wipe(s *segment) error {
	from := max(s.wiped, segmentHead)
	to := min(from+wipeBytes, s.size)
	if err := f.overwrite(s.file, from, to, true); err != nil {
		return err
	}
	s.wiped = to
	return nil
}
