package store

// Chunks are whole chunks that a Picker reads for the cache of their stream, see Messages.Keep. A nil value is empty.
type Chunks struct {
	list []wholeChunk // in the order of the read
	next int          // the first one that the Picker has not passed
	size int
}

type wholeChunk struct {
	view    View
	records []byte // nil until the chunk is read
}

// ChunkOf returns the chunk of a cold view.
func ChunkOf(v *View) *Chunks {
	return &Chunks{list: []wholeChunk{{view: *v}}, size: int(v.cold.sizes[v.chunk])}
}

// Reusable returns the chunks that a read of views has to decode, if it wants less than half of their content. Other readers, or the
// next read of this one, will want the rest. The result has about room bytes at most, but one chunk at least.
func Reusable(views []View, room int) *Chunks {
	var c Chunks
	wanted, decoded := 0, 0
	var last *View
	for i := range views {
		v := &views[i]
		if v.cold == nil || v.Separate() {
			continue
		}
		wanted += int(v.to - v.from)
		if last != nil && last.sameChunk(v) {
			continue
		}
		last = v
		size := int(v.cold.sizes[v.chunk])
		if decoded += size; c.size == 0 || decoded <= room {
			c.list = append(c.list, wholeChunk{view: *v})
			c.size += size
		}
	}
	if 2*wanted >= decoded {
		return nil
	}
	return new(c)
}

func (v *View) sameChunk(other *View) bool {
	return v.chunk == other.chunk && v.cold.name == other.cold.name
}

// Size returns the memory of the chunks in bytes.
func (c *Chunks) Size() int {
	if c == nil {
		return 0
	}
	return c.size
}

// Each visits the chunks that were read, with a view of one of their messages.
func (c *Chunks) Each(visit func(v *View, records []byte)) {
	for i := 0; c != nil && i < len(c.list); i++ {
		if w := &c.list[i]; w.records != nil {
			visit(&w.view, w.records)
		}
	}
}

// find returns the entry for the chunk of v, or nil.
func (c *Chunks) find(v *View) *wholeChunk {
	for i := 0; c != nil && c.next+i < len(c.list); i++ {
		if w := &c.list[c.next+i]; w.view.sameChunk(v) {
			c.next += i + 1
			return w
		}
	}
	return nil
}
