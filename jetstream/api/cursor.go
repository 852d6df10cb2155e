package api

import "math"

// cursor reads a flat JSON object with plain values, without allocating. Clients send their small
// requests in this form. On anything else the cursor fails, and the caller uses encoding/json.
type cursor struct {
	rest   []byte
	inside bool // a member has been read
	failed bool
}

// object starts on b, which is borrowed.
func object(b []byte) cursor {
	b = trimSpace(b)
	if len(b) < 2 || b[0] != '{' {
		return cursor{failed: true}
	}
	return cursor{rest: b[1:]}
}

// next returns the key of the next member, or false at the end and after a failure.
func (c *cursor) next() (key []byte, ok bool) {
	if c.failed {
		return nil, false
	}
	c.blanks()
	if c.take('}') {
		c.failed = len(c.rest) != 0
		return nil, false
	}
	if c.inside && !c.take(',') {
		return nil, c.fail()
	}
	c.inside = true
	c.blanks()
	key = c.text()
	c.blanks()
	if c.failed || !c.take(':') {
		return nil, c.fail()
	}
	c.blanks()
	return key, true
}

func (c *cursor) fail() bool {
	c.failed = true
	return false
}

func (c *cursor) blanks() {
	for len(c.rest) > 0 && isSpace(c.rest[0]) {
		c.rest = c.rest[1:]
	}
}

func (c *cursor) take(b byte) bool {
	if len(c.rest) == 0 || c.rest[0] != b {
		return false
	}
	c.rest = c.rest[1:]
	return true
}

// text reads a string of plain ASCII without escapes.
func (c *cursor) text() []byte {
	if !c.take('"') {
		c.fail()
		return nil
	}
	for i, b := range c.rest {
		if b == '"' {
			s := c.rest[:i:i]
			c.rest = c.rest[i+1:]
			return s
		}
		if b < ' ' || b == '\\' || b >= 0x80 {
			break
		}
	}
	c.fail()
	return nil
}

// int reads an integer without a fraction or an exponent.
// smallInt reads a number for an int, which may have 32 bits.
func (c *cursor) smallInt() int { return int(min(max(c.int(), math.MinInt), math.MaxInt)) }

func (c *cursor) int() int64 {
	minus := c.take('-')
	i := 0
	for i < len(c.rest) && c.rest[i]-'0' <= 9 {
		i++
	}
	n, ok := parseUint(c.rest[:i])
	if !ok || n > math.MaxInt64 || i > 1 && c.rest[0] == '0' || i < len(c.rest) && !ends(c.rest[i]) {
		c.fail()
		return 0
	}
	c.rest = c.rest[i:]
	if minus {
		return -int64(n)
	}
	return int64(n)
}

func ends(b byte) bool { return b == ',' || b == '}' || isSpace(b) }

func (c *cursor) bool() bool { return c.word("true") || !c.word("false") && c.fail() }

func (c *cursor) word(w string) bool {
	if n := len(w); len(c.rest) > n && string(c.rest[:n]) == w && ends(c.rest[n]) {
		c.rest = c.rest[n:]
		return true
	}
	return false
}
