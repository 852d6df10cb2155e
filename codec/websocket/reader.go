package websocket

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"unicode/utf8"
)

// answersMax bounds the bytes of pongs that wait to be taken. RFC 6455 allows a server to
// answer only the last of several pings.
const answersMax = 4 << 10

// Reader reads the stream from a source of raw bytes. Its fields are set before the first
// call. It is small, because idle connections keep it.
type Reader struct {
	Source io.Reader
	// MaxPayload is the size of the protocol's largest payload in bytes. The protocol's parser enforces it.
	MaxPayload int
	// PackedMax bounds a packed message in bytes, before it is unpacked. 0: enough for MaxPayload.
	// It may change between calls.
	PackedMax int
	// Unmasked is set if client and server have agreed that frames have no masks.
	Unmasked bool
	// Unpacks is set if permessage-deflate was negotiated.
	Unpacks bool
	// Client is set on the side that has dialled: its own frames have masks, unless Unmasked is set for
	// both sides, and those of the server never do.
	Client bool
	// BinaryOnly makes a text message a violation, as MQTT asks.
	BinaryOnly bool

	inside  bool // in the payload of frame
	open    bool // a message has begun and its last fragment is to come
	packed  bool // that message, or the one of frame, is packed
	unpacks bool // message is complete
	have    uint8
	head    [headerMax]byte // have bytes of it were read
	frame   frame
	message *unpacker // the packed message that is being read or unpacked; nil for none
	rare    *rare     // nil if all of it is empty
	err     error     // the end of the stream
}

// frame is the header that was read last.
type frame struct {
	left  uint64 // bytes of the payload that were not read yet
	key   [4]byte
	at    uint8 // next byte of the key
	op    byte
	final bool
}

// rare has what most connections never have.
type rare struct {
	control []byte // payload of a control frame
	raw     []byte // raw bytes behind a packed message
	answers []byte
	closing []byte // the frame that answers the peer's close frame
}

// extra returns the rare fields for writing.
func (r *Reader) extra() *rare {
	if r.rare == nil {
		r.rare = new(rare)
	}
	return r.rare
}

func (r *Reader) packedMax() int {
	if r.PackedMax > 0 {
		return r.PackedMax
	}
	payload := int64(max(r.MaxPayload, 0))
	return int(min(payload+payload/8+packedRoom, math.MaxInt32)) // the fixed Huffman code has up to 9 bits for a byte
}

// Read implements io.Reader. A temporary error of Source, "no more for now", is passed on:
// the caller may go on reading later. At the end of the stream the error is io.EOF if the
// peer has sent a close frame, or a *Violation.
func (r *Reader) Read(p []byte) (int, error) {
	for {
		if r.unpacks {
			n, err := r.message.read(p)
			if err == nil {
				return n, nil
			}
			r.message.free()
			r.message = nil
			r.unpacks = false
			if !errors.Is(err, io.EOF) {
				r.err = badMessage(err)
			}
			if n > 0 {
				return n, nil
			}
			continue
		}
		if r.err != nil {
			return 0, r.err
		}
		var n int
		kept := r.rare != nil && len(r.rare.raw) > 0
		if kept {
			n = copy(p, r.rare.raw)
		} else {
			var err error
			if n, err = r.Source.Read(p); n == 0 {
				return 0, err
			}
		}
		size, used := r.take(p[:n])
		switch {
		case kept && used == len(r.rare.raw):
			r.rare.raw = nil
		case kept:
			r.rare.raw = r.rare.raw[used:]
		case used < n && r.err == nil:
			r.extra().raw = append([]byte(nil), p[used:n]...)
		}
		if size > 0 {
			return size, nil
		}
	}
}

// Precede puts bytes in front of those of the source.
func (r *Reader) Precede(b []byte) {
	if len(b) > 0 {
		r.extra().raw = append([]byte(nil), b...)
	}
}

// masked reports whether the frames of the peer have masks.
func (r *Reader) masked() bool { return !r.Unmasked && !r.Client }

// Answers returns pongs to send before the next data frame. They are good until the next
// call of Read.
func (r *Reader) Answers() []byte {
	if r.rare == nil {
		return nil
	}
	b := r.rare.answers
	r.rare.answers = nil
	return b
}

// take reads frames from b and moves the stream's bytes in them to the front of b. It
// stops behind a packed message, which must be unpacked first, and at the end.
func (r *Reader) take(b []byte) (size, used int) {
	for used < len(b) && r.err == nil && !r.unpacks {
		if !r.inside {
			n, ok := r.readHead(b[used:])
			used += n
			if !ok {
				continue
			}
			r.inside = true
		}
		f := &r.frame
		part := b[used : used+int(min(f.left, uint64(len(b)-used)))]
		used += len(part)
		f.left -= uint64(len(part))
		if r.masked() {
			f.at = uint8(unmask(part, f.key, int(f.at)))
		}
		switch {
		case f.op >= opClose:
			r.extra().control = append(r.extra().control, part...)
		case r.packed:
			if err := r.message.add(part, r.packedMax()); err != nil {
				r.err = badMessage(err)
			}
		default:
			size += copy(b[size:], part)
		}
		if f.left == 0 {
			r.inside = false
			r.endFrame()
		}
	}
	return size, used
}

// readHead reads a header from b. ok is false if it is not complete, or wrong.
func (r *Reader) readHead(b []byte) (used int, ok bool) {
	fill := func(need int) bool {
		n := copy(r.head[r.have:need], b[used:])
		used += n
		r.have += uint8(n)
		return int(r.have) == need
	}
	if r.have < 2 {
		if !fill(2) {
			return used, false
		}
		if r.err = r.check(r.head[0], r.head[1]); r.err != nil {
			return used, false
		}
	}
	if !fill(headerLen(r.head[1], r.masked())) {
		return used, false
	}
	r.have = 0
	f := frame{op: r.head[0] & 15, final: r.head[0]&bitFinal != 0}
	at := 2
	switch n := r.head[1] &^ bitMasked; n {
	case length16:
		f.left = uint64(binary.BigEndian.Uint16(r.head[2:]))
		at = 4
	case length64:
		f.left = binary.BigEndian.Uint64(r.head[2:])
		at = 10
		if f.left>>63 != 0 {
			r.err = violation("invalid 64-bit payload length")
			return used, false
		}
	default:
		f.left = uint64(n)
	}
	if r.masked() {
		copy(f.key[:], r.head[at:])
	}
	r.frame = f
	if f.op == opText || f.op == opBinary {
		r.open, r.packed = true, r.head[0]&bitPacked != 0
		if r.packed {
			r.message = newUnpacker()
		}
	}
	return used, true
}

// check finds violations in the first two bytes of a header.
func (r *Reader) check(first, second byte) error {
	op := first & 15
	final := first&bitFinal != 0
	packed := first&bitPacked != 0
	switch {
	case first&bitsOther != 0:
		return violation("RSV2 and RSV3 must be clear")
	case packed && !r.Unpacks:
		return violation("compressed frame received without negotiated permessage-deflate")
	case second&bitMasked == 0 && r.masked():
		return violation("mask bit missing")
	}
	switch op {
	case opClose, opPing, opPong:
		switch {
		case second&^bitMasked > controlMax:
			return violation("control frame length bigger than maximum allowed of %d bytes", controlMax)
		case !final:
			return violation("control frame does not have final bit set")
		case packed:
			return violation("control frame must not be compressed")
		}
	case opText, opBinary:
		if r.open {
			return violation("new message started before final frame for previous message was received")
		}
		if op == opText && r.BinaryOnly {
			return violation("text frame received, but only binary frames are allowed")
		}
	case opContinuation:
		if !r.open || packed {
			return violation("invalid continuation frame")
		}
	default:
		return violation("unknown opcode %d", op)
	}
	return nil
}

// endFrame acts on a frame that was read whole.
func (r *Reader) endFrame() {
	f := &r.frame
	if f.op < opClose {
		if f.final && r.err == nil {
			r.open, r.unpacks = false, r.packed
			r.packed = false
		}
		return
	}
	x := r.extra()
	switch {
	case r.err != nil:
	case f.op == opPing:
		if len(x.answers)+headerMax+len(x.control) > answersMax {
			x.answers = nil
		}
		at := len(x.answers)
		x.answers = append(appendHeader(x.answers, bitFinal|opPong, len(x.control)), x.control...)
		if r.Client && !r.Unmasked {
			x.answers = mask(x.answers, at)
		}
	case f.op == opClose:
		r.err = x.endClose()
	}
	x.control = nil
}

// endClose answers a close frame with the same status and text.
func (x *rare) endClose() error {
	b := x.control
	if len(b) == 0 {
		x.closing = appendHeader(nil, bitFinal|opClose, 0)
		return io.EOF
	}
	if len(b) == 1 {
		return violation("close frame payload cannot be 1 byte")
	}
	status := Status(binary.BigEndian.Uint16(b))
	text := b[2:]
	switch {
	case !status.valid():
		return violation("invalid close status code %d", status)
	case !utf8.Valid(text):
		x.closing = AppendClose(nil, StatusInvalidData, "invalid utf8 body in close frame")
	default:
		x.closing = AppendClose(nil, status, string(text))
	}
	return io.EOF
}

// Closing returns the close frame that the state of the stream asks for: the answer to
// the peer's close frame or the report of its violation. It returns nil if there is no
// such reason, and the server closes for one of its own.
func (r *Reader) Closing() []byte {
	b := r.closing()
	if b != nil && r.Client && !r.Unmasked {
		return mask(append([]byte(nil), b...), 0)
	}
	return b
}

func (r *Reader) closing() []byte {
	if r.rare != nil && r.rare.closing != nil {
		return r.rare.closing
	}
	if v, ok := r.err.(*Violation); ok {
		return AppendClose(nil, v.Status, v.Text)
	}
	return nil
}

// Free gives back what the reader has borrowed. Call it when the connection has closed.
func (r *Reader) Free() {
	if r.message != nil {
		r.message.free()
		r.message = nil
		r.unpacks = false
	}
	r.rare = nil
}
