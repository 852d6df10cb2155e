package simfs

import "bytes"

// memPageBytes is the unit in which copies of a file in memory share their bytes.
const memPageBytes = 4096

// contents holds the bytes of a file. Copies share a page until one of them changes it, so a sync or
// a crash costs little, and zeros cost nothing.
type contents struct {
	size  int64
	pages []memPage // may be fewer than size needs; the rest is zeros
}

type memPage struct {
	b      []byte // may be shorter than a page; the rest is zeros
	shared bool   // other contents or a fileChange have the same memory
}

// contentsOf returns contents with the bytes of b. Nobody may change b afterwards.
func contentsOf(b []byte) (c contents) {
	c.write(b, 0)
	return c
}

// share returns a copy.
func (c *contents) share() contents {
	for i := range c.pages {
		c.pages[i].shared = true
	}
	return contents{c.size, append([]memPage(nil), c.pages...)}
}

// change applies a change.
func (c *contents) change(f fileChange) {
	if f.data != nil {
		c.write(f.data, f.off)
		return
	}
	c.size = f.size
	if last := f.size / memPageBytes; last < int64(len(c.pages)) {
		c.pages = c.pages[:last+1]
		p := &c.pages[last]
		p.b = p.b[:min(len(p.b), int(f.size%memPageBytes))]
	}
}

// write stores data. Nobody may change data afterwards.
func (c *contents) write(data []byte, off int64) {
	c.size = max(c.size, off+int64(len(data)))
	for len(data) > 0 {
		index, at := int(off/memPageBytes), int(off%memPageBytes)
		n := min(len(data), memPageBytes-at)
		for len(c.pages) <= index {
			c.pages = append(c.pages, memPage{})
		}
		c.pages[index].write(data[:n:n], at)
		data = data[n:]
		off += int64(n)
	}
}

func (p *memPage) write(data []byte, at int) {
	if at == 0 && len(data) >= len(p.b) {
		*p = memPage{data, true}
		return
	}
	if p.shared {
		*p = memPage{b: append(make([]byte, 0, max(len(p.b), at+len(data))), p.b...)}
	}
	p.b = append(p.b, manyZeros[:max(at+len(data)-len(p.b), 0)]...)
	copy(p.b[at:], data)
}

// read fills p with the bytes from off on, and returns their number.
func (c *contents) read(p []byte, off int64) int {
	p = p[:max(min(int64(len(p)), c.size-off), 0)]
	for rest := p; len(rest) > 0; {
		index := off / memPageBytes
		at := int(off % memPageBytes)
		part := rest[:min(len(rest), memPageBytes-at)]
		filled := 0
		if index < int64(len(c.pages)) && at < len(c.pages[index].b) {
			filled = copy(part, c.pages[index].b[at:])
		}
		clear(part[filled:])
		rest = rest[len(part):]
		off += int64(len(part))
	}
	return len(p)
}

// slice returns a copy of n bytes from off on.
func (c *contents) slice(off, n int64) []byte {
	b := make([]byte, n)
	c.read(b, off)
	return b
}

// manyZeros is never changed.
var manyZeros [1 << 20]byte

// keep returns bytes that equal p and never change. The commit log fills each new segment with zeros.
func keep(p []byte) []byte {
	if len(p) <= len(manyZeros) && bytes.Equal(p, manyZeros[:len(p)]) {
		return manyZeros[:len(p):len(p)]
	}
	return bytes.Clone(p)
}
