package websocket

import (
	"bytes"
	"strings"
	"sync"

	"github.com/klauspost/compress/flate"
)

const (
	// packMin is the number of waiting bytes from which a message is packed.
	packMin = 65
	// packMax is the size in bytes of the largest message that is packed at once: packing
	// must not hold up the other connections of a loop.
	packMax = 16 << 10
	// browserMax bounds the payload of a frame for a browser, in bytes.
	browserMax = 4 << 10
)

// Writer puts the bytes for a client into frames.
type Writer struct {
	// Packs is set if permessage-deflate was negotiated.
	Packs bool
	// Browser is set if frames have to be small. Whole is set if, in spite of that, a
	// packed message must not have fragments.
	Browser, Whole bool
	// Masks is set if the frames have masks: the writer is that of a client.
	Masks bool
	// MessageMax bounds a packed message before it is packed, in bytes, because peers refuse
	// messages that unpack to more than their max_payload. 0 is no bound of its own.
	MessageMax int
}

// WriterFor returns a writer for a client whose request has the User-Agent agent.
func WriterFor(agent string, packs bool) Writer {
	return Writer{
		Packs:   packs,
		Browser: strings.HasPrefix(agent, "Mozilla/"),
		Whole:   strings.Contains(agent, "Version/") && strings.Contains(agent, "Safari/"),
	}
}

// Next begins the next frame; waiting is how many bytes there are to send, at least 1. The
// next n of them belong to the frame. Unless packs is set, they follow the header, which
// is appended to dst. Otherwise AppendPacked makes the frame.
func (w *Writer) Next(dst []byte, waiting int) (head []byte, n int, packs bool) {
	if w.Masks || (w.Packs && waiting >= packMin) {
		if w.Packs && w.MessageMax > 0 {
			waiting = min(waiting, w.MessageMax)
		}
		return dst, min(waiting, packMax), true
	}
	if w.Browser {
		waiting = min(waiting, browserMax)
	}
	return appendHeader(dst, bitFinal|opBinary, waiting), waiting, false
}

// CloseFrame returns a close frame.
func (w *Writer) CloseFrame(status Status, text string) []byte {
	b := AppendClose(nil, status, text)
	if w.Masks {
		b = mask(b, 0)
	}
	return b
}

// AppendPacked appends b as a packed message, or one with a mask.
func (w *Writer) AppendPacked(dst, b []byte) []byte {
	if !w.Masks {
		return w.appendPacked(dst, b)
	}
	at := len(dst)
	if w.Packs && len(b) >= packMin {
		return mask(w.appendPacked(dst, b), at)
	}
	return mask(append(appendHeader(dst, bitFinal|opBinary, len(b)), b...), at)
}

func (w *Writer) appendPacked(dst, b []byte) []byte {
	out := collectors.Get().(*collector)
	defer collectors.Put(out)
	out.pack(b)
	packed := out.b[:len(out.b)-4] // without the end of the flush, which the reader adds
	first := byte(bitPacked | opBinary)
	for w.Browser && !w.Whole && len(packed) > browserMax {
		dst = append(appendHeader(dst, first, browserMax), packed[:browserMax]...)
		packed = packed[browserMax:]
		first = opContinuation
	}
	return append(appendHeader(dst, first|bitFinal, len(packed)), packed...)
}

// packerMin is the size in bytes from which a compressor with state is faster than one
// without.
const packerMin = 8 << 10

// packers have about 800 KiB each. A loop needs only one, for the time of a message.
var packers = sync.Pool{New: func() any {
	w, _ := flate.NewWriter(nil, flate.BestSpeed) // fails only for a wrong level
	return w
}}

// collector collects what a compressor writes.
type collector struct {
	b     []byte
	plain []byte // the input for b
}

// pack sets c.b to the compressed form of b. The receivers of a broadcast often get equal bytes, which are compressed once.
func (c *collector) pack(b []byte) {
	if len(c.b) > 0 && bytes.Equal(b, c.plain) {
		return
	}
	c.plain = append(c.plain[:0], b...)
	c.b = c.b[:0]
	// Writing to memory does not fail.
	if len(b) < packerMin {
		_ = flate.StatelessDeflate(c, b, false, nil)
		return
	}
	w := packers.Get().(*flate.Writer)
	w.Reset(c)
	_, _ = w.Write(b)
	_ = w.Flush()
	w.Reset(nil)
	packers.Put(w)
}

var collectors = sync.Pool{New: func() any { return new(collector) }}

func (c *collector) Write(p []byte) (int, error) {
	c.b = append(c.b, p...)
	return len(p), nil
}
