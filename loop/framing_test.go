//go:build unix

package loop

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// Frames of these tests. Shape, little-endian: kind u8 | length u32 | content.
const (
	kindData   = 'd'
	kindPacked = 'p' // each byte is one higher
	kindAsk    = 'a' // the answer is kindAnswer with the same content
	kindAnswer = 'A'
	kindLast   = 'l'
	kindWrong  = 'w'

	kindHead = 5
)

func appendKind(dst []byte, kind byte, n int) []byte {
	return binary.LittleEndian.AppendUint32(append(dst, kind), uint32(n))
}

func shift(b []byte, by byte) []byte {
	out := make([]byte, len(b))
	for i := range b {
		out[i] = b[i] + by
	}
	return out
}

// nextFrame takes a whole frame from the front of b; ok is false without one.
func nextFrame(b []byte) (kind byte, content, rest []byte, ok bool) {
	if len(b) < kindHead {
		return 0, nil, b, false
	}
	n := int(binary.LittleEndian.Uint32(b[1:]))
	if len(b) < kindHead+n {
		return 0, nil, b, false
	}
	return b[0], b[kindHead : kindHead+n], b[kindHead+n:], true
}

var errWrongFrame = errors.New("wrong frame")

// testFraming is the loop's side.
type testFraming struct {
	source  io.Reader
	raw     []byte
	plain   []byte
	answers []byte
	packs   bool
	freed   int
}

func (*testFraming) Kept() int { return 0 }

func (f *testFraming) From(source io.Reader) { f.source = source }

func (f *testFraming) Read(p []byte) (int, error) {
	var buf [3000]byte
	for {
		if len(f.plain) > 0 {
			n := copy(p, f.plain)
			f.plain = f.plain[n:]
			return n, nil
		}
		kind, content, rest, ok := nextFrame(f.raw)
		if !ok {
			n, err := f.source.Read(buf[:])
			if n == 0 {
				return 0, err
			}
			f.raw = append(slices.Clip(f.raw), buf[:n]...)
			continue
		}
		f.raw = rest
		switch kind {
		case kindData:
			f.plain = content
		case kindPacked:
			f.plain = shift(content, 0xff)
		case kindAsk:
			f.answers = append(appendKind(f.answers, kindAnswer, len(content)), content...)
		default:
			return 0, errWrongFrame
		}
	}
}

func (f *testFraming) Answers() []byte {
	b := f.answers
	f.answers = nil
	return b
}

func (f *testFraming) Next(dst []byte, waiting int) (head []byte, n int, packs bool) {
	if f.packs && waiting%2 == 0 {
		return dst, min(waiting, 10_000), true
	}
	return appendKind(dst, kindData, min(waiting, 50_000)), min(waiting, 50_000), false
}

func (f *testFraming) Pack(dst, b []byte) []byte {
	return append(appendKind(dst, kindPacked, len(b)), shift(b, 1)...)
}

func (f *testFraming) Last(err error) []byte {
	return append(appendKind(nil, kindLast, len(err.Error())), err.Error()...)
}

func (f *testFraming) Free() { f.freed++ }

// peerFrames is the far side.
type peerFrames struct {
	raw     []byte
	plain   int // bytes at the front of what was received that are no frames any more
	kinds   map[byte]int
	answers []string
	last    string
	packs   bool
}

// open replaces new frames at the end of b by their content.
func (p *peerFrames) open(b []byte) []byte {
	p.raw = append(p.raw, b[p.plain:]...)
	b = b[:p.plain]
	for {
		kind, content, rest, ok := nextFrame(p.raw)
		if !ok {
			return b
		}
		p.raw = rest
		p.kinds[kind]++
		switch kind {
		case kindData:
			b = append(b, content...)
		case kindPacked:
			b = append(b, shift(content, 0xff)...)
		case kindAnswer:
			p.answers = append(p.answers, string(content))
		case kindLast:
			p.last = string(content)
		default:
			panic("a frame begins where none can")
		}
	}
}

// wrap puts f into frames of several sizes and kinds.
func (p *peerFrames) wrap(f []byte) (out []byte) {
	for n := 1; len(f) > 0; n = 3*n + 1 {
		part := f[:min(n, len(f))]
		f = f[len(part):]
		if p.packs && n%2 == 0 {
			out = append(appendKind(out, kindPacked, len(part)), shift(part, 1)...)
		} else {
			out = append(appendKind(out, kindData, len(part)), part...)
		}
	}
	return out
}

// framed puts frames around what k and its peer say.
func (k *simSock) framed(packs bool) *testFraming {
	f := &testFraming{packs: packs}
	k.frames = &peerFrames{packs: packs, kinds: make(map[byte]int)}
	k.conn.loop.Post(func() { k.conn.StartFraming(f) })
	k.s.wake(k.conn.loop.index)
	return f
}

// eachFraming runs body without and with packed frames, without and with TLS.
func eachFraming(t *testing.T, loops int, body func(s *sim, open func(loop int) *simSock)) {
	for _, packs := range []bool{false, true} {
		for _, secure := range []bool{false, true} {
			simTLS(t, loops, func(s *sim) {
				o, client := testServer()
				body(s, func(loop int) *simSock {
					k := s.adopt(loop, nil)
					if secure {
						k.secure(o, client, wide)
					}
					k.framed(packs)
					return k
				})
			})
		}
	}
}

// TestFramingSizes sends frames of every size at which the way of reading changes, from a
// connection of this loop and of another one, in reads of several sizes.
func TestFramingSizes(t *testing.T) {
	for _, n := range []int{0, 100, fillMin, recordMax, 100_000, fillStep + 1} {
		for _, flags := range []byte{0, flagLend, flagRefer} {
			for _, step := range []int{wide, 5000} {
				eachFraming(t, 2, func(s *sim, open func(int) *simSock) {
					p, a, b := open(0), open(0), open(1)
					a.window, b.window = wide, wide
					for range 3 {
						p.send(frame(flags, n, a.index, b.index))
						p.send(frame(flags, 10, a.index, b.index))
					}
					for len(p.in) > 0 {
						p.read(step)
					}
					s.settle()
					if !a.arrived() || !b.arrived() || a.next[0] != 6 || b.next[0] != 6 {
						t.Errorf("%d bytes, flags %b, steps of %d: %d and %d of 6 records", n, flags, step, a.next[0], b.next[0])
					}
				})
			}
		}
	}
}

// TestFramingSlowSocket: a socket takes frames byte by byte, answers come between them.
func TestFramingSlowSocket(t *testing.T) {
	eachFraming(t, 2, func(s *sim, open func(int) *simSock) {
		p, sub := open(0), open(1)
		sub.window = 0
		ask := append(appendKind(nil, kindAsk, 3), "hey"...)
		for _, n := range []int{0, 1, 100, 20_000} {
			p.send(frame(flagLend, n, sub.index))
			for len(p.in) > 0 {
				p.read(wide)
			}
			if sub.peer == nil { // else the frame would have to be encrypted
				sub.in = append(sub.in, ask...)
				sub.read(wide)
			}
		}
		for i := 0; !sub.arrived(); i++ {
			sub.window++
			if i > 1<<16 {
				t.Fatal("the records do not come")
			}
			s.settle()
		}
		if sub.next[0] != 4 || (sub.peer == nil && len(sub.frames.answers) != 4) {
			t.Errorf("%d of 4 records, %d of 4 answers", sub.next[0], len(sub.frames.answers))
		}
	})
}

// TestFramingEnds: what is queued goes out before the last frame, the last frame before
// the end, and the framing is freed once.
func TestFramingEnds(t *testing.T) {
	for _, c := range []struct {
		name string
		end  func(k *simSock)
		last string
	}{
		{"closed", func(k *simSock) { k.conn.loop.Post(func() { k.conn.Close(io.ErrClosedPipe) }) }, io.ErrClosedPipe.Error()},
		{"aborted", func(k *simSock) { k.conn.loop.Post(func() { k.conn.Abort(io.ErrClosedPipe) }) }, ""},
		{"wrong frame", func(k *simSock) { k.in = appendKind(nil, kindWrong, 0); k.read(wide) }, errWrongFrame.Error()},
		{"broken", func(k *simSock) {
			k.broken = true
			k.conn.loop.Post(func() { k.s.record(k.conn.loop, k, nil, nil, 0) })
		}, ""},
	} {
		simTLS(t, 1, func(s *sim) {
			k := s.adopt(0, nil)
			f := k.framed(false)
			k.window = wide
			k.conn.loop.Post(func() { s.record(k.conn.loop, k, []byte("before the end"), nil, 0) })
			if c.name != "closed" {
				s.settle()
			}
			c.end(k)
			s.settle()
			if k.next[0] != 1 || k.frames.last != c.last || f.freed != 1 || k.handler.closed != 1 {
				t.Errorf("%s: %d of 1 record, the last frame has %q, freed %d times, closed %d times (%v)",
					c.name, k.next[0], k.frames.last, f.freed, k.handler.closed, k.handler.err)
			}
			if errors.Is(k.handler.err, unix.EPIPE) != (c.name == "broken") {
				t.Errorf("%s: closed with %v", c.name, k.handler.err)
			}
		})
	}
}

// TestFramingKeepsOrderUnderLoad sends from two loops to one that takes little at a time.
func TestFramingKeepsOrderUnderLoad(t *testing.T) {
	eachFraming(t, 2, func(s *sim, open func(int) *simSock) {
		p, q, sub := open(0), open(1), open(1)
		for i := range 40 {
			p.send(frame(flagLend*byte(i&1), 700*i, sub.index))
			q.send(frame(flagRefer*byte(i&1), 333*i, sub.index))
		}
		for len(p.in)+len(q.in) > 0 || !sub.arrived() {
			for _, k := range []*simSock{p, q} {
				if k.canRead() {
					k.read(9000)
				}
			}
			sub.window += 1700
			s.settle()
		}
		if sub.next[0] != 40 || sub.next[1] != 40 {
			t.Errorf("%v of 40 records", sub.next)
		}
	})
}

// A writer may reserve room and then add nothing, as a link does for interest that it may not send.
func TestFramingOfUnusedRoom(t *testing.T) {
	simTLS(t, 1, func(s *sim) {
		k := s.adopt(0, nil)
		k.framed(false)
		k.window = 0
		l, waiting := k.conn.loop, -1
		l.Post(func() {
			q := l.Queue(k.conn, 10)
			l.Commit(q, l.Reserve(q, 10))
			k.conn.tls.frame(l, q, sealAhead)
			_, waiting = k.conn.tls.waiting()
		})
		s.settle()
		if waiting != 0 {
			t.Errorf("%d bytes of empty frames", waiting)
		}
	})
}
