package codec

import "encoding/binary"

// Run counts the frames after the first one of b that have the same control line, byte
// for byte. Publishers often repeat their control line. f is that first frame, a
// complete PUB or HPUB with a Tail, and n its length. All frames of the run have length
// n, so frame i, counted from 1, is b[i*n:(i+1)*n], and all places and sizes in f are
// valid for it.
//
// Run examines at most max bytes behind the first frame.
func Run(b []byte, f *Frame, n, max int) (frames int) {
	end := min(len(b), n+max)
	if f.Line < wordSize {
		return 0 // no PUB line is so short
	}
	// Lines that differ mostly differ at their end, in the last token of the subject
	// or in the size. So the end is compared first. Three words cover most lines.
	last := f.Line - wordSize
	middle := min(wordSize, last)
	head, body, tail := word(b), word(b[middle:]), word(b[last:])
	for at := n; at+n <= end; at += n {
		next := b[at : at+n]
		if word(next[last:]) != tail || word(next) != head || word(next[middle:]) != body || next[n-2] != '\r' || next[n-1] != '\n' ||
			last > 2*wordSize && string(next[2*wordSize:last]) != string(b[2*wordSize:last]) {
			break
		}
		frames++
	}
	return frames
}

const wordSize = 8

func word(b []byte) uint64 { return binary.LittleEndian.Uint64(b) }
