package backuprepo

import (
	"bytes"
	"encoding/binary"
)

// coder encodes or decodes, so that one method describes a type for both directions.
type coder struct {
	reads bool
	b     []byte // the output so far, or the rest of the input
	bad   bool

	// The names of packs so far.
	packs   []string
	numbers map[string]uint64
}

func (c *coder) fail() {
	c.bad = true
	c.b = nil
}

func (c *coder) uint(values ...*uint64) {
	for _, v := range values {
		if !c.reads {
			c.b = binary.AppendUvarint(c.b, *v)
		} else if got, n := binary.Uvarint(c.b); n > 0 {
			*v = got
			c.b = c.b[n:]
		} else {
			c.fail()
		}
	}
}

func (c *coder) int(values ...*int64) {
	for _, v := range values {
		u := uint64(*v<<1) ^ uint64(*v>>63)
		c.uint(&u)
		*v = int64(u>>1) ^ -int64(u&1)
	}
}

func (c *coder) fixed(values ...*uint64) {
	for _, v := range values {
		switch {
		case !c.reads:
			c.b = little.AppendUint64(c.b, *v)
		case len(c.b) < 8:
			c.fail()
		default:
			*v = little.Uint64(c.b)
			c.b = c.b[8:]
		}
	}
}

// flags codes booleans as the bits of one number, the first one in the lowest bit.
func (c *coder) flags(values ...*bool) {
	var bits uint64
	for i, v := range values {
		if *v {
			bits |= 1 << i
		}
	}
	c.uint(&bits)
	for i, v := range values {
		*v = bits&(1<<i) != 0
	}
}

// length codes the number of elements that follow. Each of them has at least one byte.
func (c *coder) length(n int) int {
	u := uint64(n)
	c.uint(&u)
	if c.reads && (c.bad || u > uint64(len(c.b))) {
		c.fail()
		return 0
	}
	return int(u)
}

func (c *coder) text(values ...*string) {
	for _, v := range values {
		n := c.length(len(*v))
		if c.reads {
			*v = string(c.b[:n])
			c.b = c.b[n:]
		} else {
			c.b = append(c.b, *v...)
		}
	}
}

func (c *coder) seqs(values ...*Seqs) {
	for _, v := range values {
		n := c.length(len(*v))
		if !c.reads {
			c.b = append(c.b, *v...)
			continue
		}
		*v = bytes.Clone(c.b[:n])
		c.b = c.b[n:]
		if !v.valid() {
			c.fail()
		}
	}
}

// pack codes the name of a pack as its number within the object, from 0. The name follows the first use of a number.
func (c *coder) pack(name *string) {
	n, known := c.numbers[*name]
	if !known {
		n = uint64(len(c.packs))
	}
	c.uint(&n)
	switch {
	case n < uint64(len(c.packs)):
		*name = c.packs[n]
		return
	case n > uint64(len(c.packs)):
		c.fail()
		return
	}
	c.text(name)
	c.packs = append(c.packs, *name)
	if o, ok := parseName(*name); *name != "" && (!ok || o.kind != kindPack) {
		c.fail()
	}
	if !c.reads {
		if c.numbers == nil {
			c.numbers = map[string]uint64{}
		}
		c.numbers[*name] = n
	}
}

func codeList[T any](c *coder, list *[]T, code func(*T)) {
	n := c.length(len(*list))
	for i := 0; i < n && !c.bad; i++ {
		if c.reads {
			*list = append(*list, *new(T))
		}
		code(&(*list)[i])
	}
}
