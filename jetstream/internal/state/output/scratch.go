package output

// Scratch is memory for the parts of one message, until a Queue has copied them.
type Scratch struct{ buf []byte }

// scratchMax is the size of the memory that a Scratch keeps.
const scratchMax = 64 << 10

// Take returns empty memory to append to.
func (s *Scratch) Take() []byte { return s.buf[:0] }

// Return keeps the result of Take, with all that was appended, for the next message.
func (s *Scratch) Return(buf []byte) {
	if cap(buf) != cap(s.buf) && cap(buf) <= scratchMax {
		s.buf = buf
	}
}
