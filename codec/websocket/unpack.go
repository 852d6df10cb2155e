package websocket

import (
	"bytes"
	"compress/flate" // the decoder of klauspost/compress keeps its Huffman tables across Reset, and thus across connections
	"errors"
	"io"
	"sync"
)

const (
	// packedMax bounds a packed message, in bytes and in multiples of MaxPayload.
	packedMax      = 64 << 20
	packedMultiple = 8
	// payloadDefault stands for a MaxPayload that is not positive.
	payloadDefault = 1 << 20
	// unpackerKeep is the largest buffer, in bytes, that is worth keeping for the next
	// message.
	unpackerKeep = 256 << 10
)

// messageEnd stands behind each packed message: the end of a flush, which senders leave
// out, and an empty last block.
var messageEnd = []byte{0, 0, 0xff, 0xff, 1, 0, 0, 0xff, 0xff}

// errTooLong is the error for a packed message that is over a limit.
var errTooLong = errors.New("maximum payload exceeded")

// badMessage is the violation of a peer whose packed message has that error.
func badMessage(err error) *Violation {
	if errors.Is(err, errTooLong) {
		return &Violation{StatusTooBig, err.Error()}
	}
	return &Violation{StatusInvalidData, err.Error()}
}

// unpacker collects a packed message and then unpacks it.
type unpacker struct {
	buf    []byte // packed
	source bytes.Reader
	inflow io.ReadCloser // a flate reader of source
	begun  bool
	size   int // bytes unpacked
}

var unpackers = sync.Pool{New: func() any {
	u := new(unpacker)
	u.inflow = flate.NewReader(&u.source)
	return u
}}

func newUnpacker() *unpacker { return unpackers.Get().(*unpacker) }

func (u *unpacker) free() {
	if cap(u.buf) > unpackerKeep {
		u.buf = nil
	}
	u.buf = u.buf[:0]
	u.begun = false
	u.size = 0
	u.source.Reset(nil)
	unpackers.Put(u)
}

// add takes a part of the packed message. It returns errTooLong beyond the limit.
func (u *unpacker) add(b []byte, most int) error {
	if len(u.buf)+len(b) > most {
		return errTooLong
	}
	u.buf = append(u.buf, b...)
	return nil
}

func payloadLimit(n int) int {
	if n <= 0 {
		return payloadDefault
	}
	return n
}

// read unpacks into p. It returns io.EOF, perhaps with the last bytes, at the end of the
// message, and errTooLong, perhaps with the bytes up to there, at the limit.
func (u *unpacker) read(p []byte, maxPayload int) (int, error) {
	if !u.begun {
		u.begun = true
		u.buf = append(u.buf, messageEnd...)
		u.source.Reset(u.buf)
		if err := u.inflow.(flate.Resetter).Reset(&u.source, nil); err != nil {
			return 0, err
		}
	}
	room := payloadLimit(maxPayload) - u.size
	if room == 0 {
		// Is there more? One byte tells.
		var more [1]byte
		if n, err := u.inflow.Read(more[:]); n == 0 {
			return 0, err
		}
		return 0, errTooLong
	}
	n, err := u.inflow.Read(p[:min(len(p), room)])
	u.size += n
	return n, err
}

// Kept returns about the memory of the compressed message that is being received or decompressed.
func (r *Reader) Kept() int {
	const inflaterBytes = 44 << 10
	if r.message == nil {
		return 0
	}
	return inflaterBytes + cap(r.message.buf)
}
