package store

import (
	"encoding/binary"
	"slices"

	"peregrine/vfs"
)

// checkpoint is a checkpoint that is being written, with the stream's state at its beginning.
//
//	begin ──▶ write and sync blocks ──▶ log committed ≥ position ──▶ state.a, state.b ──▶ Need, remove garbage
//
// The state must not be durable before the log is. Otherwise, after a crash, the log would
// give positions below that of the state to new records, and a replay would skip them.
type checkpoint struct {
	position uint64
	state    *frozenState
	head     []byte // the blocks, encoded
	blocks   []block
	refs     []*block // the originals of the copies in blocks
	sizes    []uint32 // sizes of their chunks
	garbage  int      // number of files that it no longer needs
	freed    int64    // their size
	direct   *Direct  // the log must write it first, because it could bring a removed file back; nil: none
	partial  bool     // the file of a partial state goes, too
}

// checkpointJob starts a checkpoint.
func (s *Messages) checkpointJob() *Job {
	s.want = false
	c := &checkpoint{garbage: len(s.garbage), freed: s.garbageBytes, partial: s.partial.filed}
	if pinned, bytes := s.pinnedGarbage(); s.partial.held {
		c = &checkpoint{}
	} else if len(pinned) > 0 {
		s.garbage = append(slices.DeleteFunc(s.garbage, func(g garbage) bool { return slices.Contains(pinned, g) }), pinned...)
		c.garbage, c.freed = c.garbage-len(pinned), c.freed-bytes
	}
	c.direct = s.newestOfEntries()
	if s.options.Log != nil {
		c.position = s.options.Log.End()
	}
	return s.blocksJob(c, func() { s.next = c })
}

// blocksJob captures the present state in c, and returns the job that syncs its blocks. complete runs when c has all places.
func (s *Messages) blocksJob(c *checkpoint, complete func()) *Job {
	for _, b := range s.blocks {
		s.closeChunk(b)
	}
	c.state = s.freeze(c.position)
	for _, b := range s.blocks {
		if b.end == 0 && b.size == 0 {
			continue
		}
		c.blocks = append(c.blocks, *b)
		c.refs = append(c.refs, b)
		for _, chunk := range b.chunks {
			c.sizes = append(c.sizes, chunk.size)
		}
	}
	erase := map[*block]bool{}
	for _, b := range c.refs {
		if s.tainted(b) {
			erase[b] = true
		}
	}
	j := s.writeJob(true)
	done := j.finish
	j.finish = func(j *Job) {
		done(j)
		c.addBlocks(s, erase)
		complete()
	}
	return j
}

// addBlocks completes the state, now that the positions of all chunks are known.
// Everything else in it is from the beginning of the checkpoint.
func (c *checkpoint) addBlocks(s *Messages, erase map[*block]bool) {
	c.head = binary.AppendUvarint(c.head, uint64(len(c.blocks)))
	sizes := c.sizes
	for i := range c.blocks {
		b, now := &c.blocks[i], c.refs[i]
		b.parts = now.parts
		chunks := make([]*chunk, len(b.chunks))
		for k, from := range b.chunks {
			chunks[k] = &chunk{size: sizes[k], place: from.place}
		}
		sizes = sizes[len(chunks):]
		b.chunks = chunks
		b.size = b.filled()
		c.head = s.appendBlock(c.head, b, erase[now])
	}
	c.blocks, c.refs, c.sizes = nil, nil, nil
}

// filled returns the end of a block's data in its file.
func (b *block) filled() (end int64) {
	for _, c := range b.chunks {
		if c.place.written() {
			end = max(end, c.place.off+c.place.room())
		}
	}
	for i := range b.parts {
		p := &b.parts[i].place
		end = max(end, p.off+p.room())
	}
	return end
}

// stateJob returns the job that makes a checkpoint durable.
func (s *Messages) stateJob(c *checkpoint) *Job {
	generation := s.generation + 1
	key, attach := s.key, s.attachment()
	list, proven := append([]garbage{}, s.garbage[:c.garbage]...), s.proven
	return &Job{
		retry: func() {}, // nothing to do: s.next still has the checkpoint
		run: func(j *Job) error {
			d := disk{files: j.files, key: key, codec: j.codec}
			content, err := d.encodeState(attach(append(c.state.append(nil), c.head...)), generation)
			if err != nil {
				return err
			}
			if err := j.writeState(content, proven); err != nil {
				return err
			}
			if c.partial {
				if err := j.removePartial(); err != nil {
					return err
				}
			}
			return j.remove(list)
		},
		finish: func(j *Job) {
			s.generation, s.position, s.proven = generation, c.position, true
			s.garbage = append([]garbage{}, s.garbage[c.garbage:]...)
			s.garbageBytes -= c.freed
			s.next, s.partial.filed = nil, s.partial.held || s.partial.filed && !c.partial
			s.stale = s.stale && s.unsound()
			if s.options.Log != nil {
				s.options.Log.Need(c.position)
			}
		},
	}
}

// Stale reports that the files should be written again although the stream has
// not changed, because they have an old key or damage was found. It returns false
// after one or more checkpoints, and after the jobs of Work between them.
func (s *Messages) Stale() bool {
	return s.disk != nil && s.stopped == nil && s.stale && len(s.pins) == 0
}

// unsound reports whether there are still files to rewrite or to remove.
func (s *Messages) unsound() bool {
	for b := range s.erasing {
		if !b.bad && b.end > 0 && !s.awaitsPatch(b) {
			return true
		}
	}
	for _, b := range s.blocks {
		if b.heal && !b.bad && b.end > 0 && !s.awaitsPatch(b) {
			return true
		}
	}
	return !s.partial.held && (len(s.garbage) > 0 || s.partial.filed)
}

// writeState writes both copies such that one of them is valid at any time. proven
// means that this process has written them before.
func (j *Job) writeState(content []byte, proven bool) error {
	return vfs.WriteTwice(j.files.FS, [2]string{j.path(stateNames[0]), j.path(stateNames[1])}, content, proven)
}
