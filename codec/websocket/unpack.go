package websocket

import (
	"bytes"
	"compress/flate" // the decoder of klauspost/compress keeps its Huffman tables across Reset, and thus across connections
	"errors"
	"io"
	"sync"
)

const (
	// packedRoom is what a packed message may have beyond the largest payload, in bytes. It may contain many protocol messages.
	packedRoom = 7 << 20
	// creditMax is how far the packed bytes that were read may run ahead of twice the unpacked ones. Blocks without content cost
	// time, but they do not fill the caller's buffer, which ends its turn.
	creditMax = 256 << 10
	// unpackerKeep is the largest buffer, in bytes, that is worth keeping for the next
	// message.
	unpackerKeep = 256 << 10
)

// messageEnd stands behind each packed message: the end of a flush, which senders leave
// out, and an empty last block.
var messageEnd = []byte{0, 0, 0xff, 0xff, 1, 0, 0, 0xff, 0xff}

// errTooLong is the error for a packed message that is over a limit.
var errTooLong = errors.New("maximum payload exceeded")

var errPadded = errors.New("compressed message is much larger than its content")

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
	at     int // bytes of buf that inflow has read
	credit int // bytes that the next read may take, see creditMax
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
	u.at = 0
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

// read unpacks into p. It returns io.EOF, perhaps with the last bytes, at the end of the message.
func (u *unpacker) read(p []byte) (int, error) {
	if !u.begun {
		u.begun = true
		u.credit = creditMax
		u.buf = append(u.buf, messageEnd...)
		if err := u.inflow.(flate.Resetter).Reset(&u.source, nil); err != nil {
			return 0, err
		}
	}
	offered := min(len(u.buf)-u.at, u.credit)
	u.source.Reset(u.buf[u.at : u.at+offered])
	n, err := u.inflow.Read(p)
	used := offered - u.source.Len()
	u.at += used
	u.credit = min(u.credit-used+2*n, creditMax)
	if errors.Is(err, io.ErrUnexpectedEOF) && u.at < len(u.buf) {
		err = errPadded
	}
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
