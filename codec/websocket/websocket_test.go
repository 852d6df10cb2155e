package websocket

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/klauspost/compress/flate"

	"peregrine/internal/testworld/seeds"
)

// errLater is what a source returns when no more bytes are there now.
var errLater = errors.New("no more for now")

// pieces is a source that returns one piece for each call, and errLater between them.
type pieces struct {
	list [][]byte
	wait bool
}

func (s *pieces) Read(p []byte) (int, error) {
	if len(s.list) == 0 || s.wait {
		s.wait = false
		return 0, errLater
	}
	n := copy(p, s.list[0])
	if s.list[0] = s.list[0][n:]; len(s.list[0]) == 0 {
		s.list, s.wait = s.list[1:], true
	}
	return n, nil
}

// masked is a frame of a client.
func masked(first byte, payload string) []byte {
	key := [4]byte{0x81, 7, 0, 0xfe}
	b := appendHeader(nil, first, len(payload))
	b[1] |= bitMasked
	b = append(b, key[:]...)
	for i := range len(payload) {
		b = append(b, payload[i]^key[i&3])
	}
	return b
}

func join(frames ...[]byte) []byte { return bytes.Join(frames, nil) }

// deflated is a packed message as clients send it.
func deflated(text string) string {
	var b bytes.Buffer
	w, _ := flate.NewWriter(&b, 1)
	_, _ = io.WriteString(w, text)
	_ = w.Flush()
	return b.String()[:b.Len()-4]
}

// outcome is all that a reader makes of its input.
type outcome struct {
	stream, answers string
	err             error
	closing         string
}

// readAll reads with a buffer of size bytes until the source has no more.
func readAll(r *Reader, list [][]byte, size int) (o outcome) {
	src := &pieces{list: list}
	r.Source = src
	p := make([]byte, size)
	for {
		n, err := r.Read(p)
		o.stream += string(p[:n])
		o.answers += string(r.Answers())
		if err == errLater && (len(src.list) > 0 || src.wait) {
			continue
		}
		if err != nil {
			if err != errLater {
				o.err = err
			}
			o.closing = string(r.Closing())
			r.Free()
			return o
		}
	}
}

// conversation is what a client sends and what the reader makes of it.
type conversation struct {
	name      string
	raw       []byte
	unpacks   bool
	packedMax int
	stream    string
	answers   string
	err       string // "" for a stream that goes on
	closing   string
}

var conversations = []conversation{
	{name: "two frames", raw: join(masked(0x82, "PING\r\n"), masked(0x81, "PONG\r\n")), stream: "PING\r\nPONG\r\n"},
	{name: "length of 16 bits", raw: masked(0x82, strings.Repeat("a", 300)), stream: strings.Repeat("a", 300)},
	{name: "length of 64 bits", raw: masked(0x82, strings.Repeat("abc", 30_000)), stream: strings.Repeat("abc", 30_000)},
	{name: "empty frames", raw: join(masked(0x82, ""), masked(0x82, "x"), masked(0x02, ""), masked(0x80, "")), stream: "x"},
	{name: "ping between fragments", raw: join(masked(0x02, "PI"), masked(0x89, "a"), masked(0x8a, "b"), masked(0x80, "NG\r\n")),
		stream: "PING\r\n", answers: "\x8a\x01a"},
	{name: "packed", raw: join(masked(0xc2, deflated("PING\r\n")), masked(0x82, "plain"), masked(0xc1, deflated(strings.Repeat("z", 900)))),
		unpacks: true, stream: "PING\r\nplain" + strings.Repeat("z", 900)},
	{name: "packed in fragments", raw: join(masked(0x42, deflated("PING\r\n")[:3]), masked(0x89, ""), masked(0x00, deflated("PING\r\n")[3:]),
		masked(0x80, ""), masked(0x82, "!")),
		unpacks: true, stream: "PING\r\n!", answers: "\x8a\x00"},
	{name: "packed message with more than a payload", raw: join(masked(0xc2, deflated(strings.Repeat("a", 3*limit))), masked(0x82, "b")),
		unpacks: true, stream: strings.Repeat("a", 3*limit) + "b"},
	{name: "packed message over a lower limit", raw: masked(0xc2, strings.Repeat("a", 101)), unpacks: true, packedMax: 100,
		err: "maximum payload exceeded", closing: tooLong},
	{name: "damaged packed message", raw: join(masked(0x82, "ok"), masked(0xc2, "\xff\xff\xff")), unpacks: true, stream: "ok",
		err:     "flate: corrupt input before offset 1",
		closing: string(AppendClose(nil, StatusInvalidData, "flate: corrupt input before offset 1"))},

	{name: "close", raw: join(masked(0x82, "x"), masked(0x88, "\x03\xe8bye"), masked(0x82, "late")), stream: "x", err: "EOF",
		closing: "\x88\x05\x03\xe8bye"},
	{name: "empty close", raw: masked(0x88, ""), err: "EOF", closing: "\x88\x00"},
	{name: "close without text", raw: masked(0x88, "\x0f\xa0"), err: "EOF", closing: "\x88\x02\x0f\xa0"},
	{name: "close with a text that is no UTF-8", raw: masked(0x88, "\x03\xe8\xff"), err: "EOF",
		closing: "\x88\x22\x03\xefinvalid utf8 body in close frame"},
	violates("close of one byte", masked(0x88, "a"), "close frame payload cannot be 1 byte"),
	violates("close with a reserved status", masked(0x88, "\x03\xed"), "invalid close status code 1005"),
	violates("close with a status of nobody", masked(0x88, "\x04\x00"), "invalid close status code 1024"),

	violates("RSV2", masked(0xa2, "x"), "RSV2 and RSV3 must be clear"),
	violates("RSV3", masked(0x92, "x"), "RSV2 and RSV3 must be clear"),
	violates("packed without agreement", masked(0xc2, "x"), "compressed frame received without negotiated permessage-deflate"),
	violates("no mask", []byte("\x82\x01x"), "mask bit missing"),
	violates("long control frame", masked(0x89, strings.Repeat("a", 126)), "control frame length bigger than maximum allowed of 125 bytes"),
	violates("control frame in fragments", masked(0x09, ""), "control frame does not have final bit set"),
	violates("message in a message", join(masked(0x02, ""), masked(0x82, "")),
		"new message started before final frame for previous message was received"),
	violates("continuation of nothing", masked(0x80, "x"), "invalid continuation frame"),
	violates("unknown opcode", masked(0x83, "x"), "unknown opcode 3"),
	violates("unknown control opcode", masked(0x8b, "x"), "unknown opcode 11"),
	violates("length of 2^63", []byte("\x82\xff\x80\x00\x00\x00\x00\x00\x00\x00aaaa"), "invalid 64-bit payload length"),
	violates("length of 2^64-1", []byte("\x82\xff\xff\xff\xff\xff\xff\xff\xff\xffaaaa"), "invalid 64-bit payload length"),
	{name: "packed control frame", raw: masked(0xc9, "x"), unpacks: true, err: "control frame must not be compressed",
		closing: protocolError("control frame must not be compressed")},
	{name: "packed continuation", raw: join(masked(0x42, ""), masked(0xc0, "")), unpacks: true, err: "invalid continuation frame",
		closing: protocolError("invalid continuation frame")},
}

// violates is a conversation that ends with an error behind a good frame.
func violates(name string, raw []byte, text string) conversation {
	return conversation{name: name, raw: join(masked(0x82, "good"), raw), stream: "good", err: text, closing: protocolError(text)}
}

func protocolError(text string) string { return string(AppendClose(nil, StatusProtocolError, text)) }

var tooLong = string(AppendClose(nil, StatusTooBig, "maximum payload exceeded"))

// limit is the MaxPayload of the tests.
const limit = 4096

func (c *conversation) reader() *Reader {
	return &Reader{Unpacks: c.unpacks, MaxPayload: limit, PackedMax: c.packedMax}
}

func (c *conversation) check(t *testing.T, o outcome) {
	t.Helper()
	text := ""
	if o.err != nil {
		text = o.err.Error()
	}
	if o.stream != c.stream || o.answers != c.answers || text != c.err || o.closing != c.closing {
		t.Errorf("%s:\n got %.80q, %q, %q, %q\nwant %.80q, %q, %q, %q", c.name, o.stream, o.answers, text, o.closing, c.stream, c.answers,
			c.err, c.closing)
	}
}

// TestReader reads each conversation cut in two at every byte, with small and large buffers.
func TestReader(t *testing.T) {
	for i := range conversations {
		c := &conversations[i]
		t.Run(c.name, func(t *testing.T) {
			step := 1 + len(c.raw)/100
			for cut := 0; cut <= len(c.raw); cut += step {
				for _, size := range []int{1, 7, 4096} {
					if size < 4096 && len(c.raw) > 2000 && cut > 0 {
						continue
					}
					var list [][]byte
					for _, b := range [][]byte{c.raw[:cut], c.raw[cut:]} {
						if len(b) > 0 {
							list = append(list, bytes.Clone(b))
						}
					}
					c.check(t, readAll(c.reader(), list, size))
				}
				if t.Failed() {
					t.Fatalf("cut at byte %d", cut)
				}
			}
		})
	}
}

// A packed message costs bounded memory, and each read does bounded work, whatever the message contains.
func TestLimitsOfPackedMessages(t *testing.T) {
	noise := make([]byte, 3*creditMax)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	const emptyBlock = "\x00\x00\x00\xff\xff"
	padded := strings.Repeat(strings.Repeat(emptyBlock, 1000)+"\x00\x01\x00\xfe\xffx", 100) + "\x00"
	read := func(packed string) outcome {
		return readAll(&Reader{Unpacks: true, MaxPayload: limit}, [][]byte{masked(0xc2, packed)}, 1<<16)
	}
	for _, content := range []string{string(noise), strings.Repeat("a", 1<<20)} {
		if o := read(deflated(content)); o.err != nil || o.stream != content {
			t.Errorf("%d of %d bytes arrive: %v", len(o.stream), len(content), o.err)
		}
	}
	if o := read(strings.Repeat("a", 2*limit+packedRoom)); o.closing != tooLong {
		t.Errorf("a message that is too long itself ends with %v", o.err)
	}
	if o := read(padded); o.closing != string(AppendClose(nil, StatusInvalidData, errPadded.Error())) {
		t.Errorf("a message of empty blocks ends with %v", o.err)
	}
}

// TestReaderByteByByte gives the reader one byte at a time.
func TestReaderByteByByte(t *testing.T) {
	for i := range conversations {
		c := &conversations[i]
		if len(c.raw) > 10_000 {
			continue
		}
		var list [][]byte
		for _, b := range bytes.Clone(c.raw) {
			list = append(list, []byte{b})
		}
		c.check(t, readAll(c.reader(), list, 512))
	}
}

// TestPongsAreBounded sends pings to a server whose answers nobody takes.
func TestPongsAreBounded(t *testing.T) {
	r := &Reader{}
	var raw []byte
	for i := range 10_000 {
		raw = append(raw, masked(0x89, fmt.Sprint(i))...)
	}
	r.Source = bytes.NewReader(raw)
	if _, err := r.Read(make([]byte, len(raw))); err != io.EOF {
		t.Fatal(err)
	}
	b := r.Answers()
	if len(b) > answersMax || !bytes.HasSuffix(b, []byte("\x8a\x049999")) {
		t.Errorf("%d bytes of answers end with %q", len(b), b[max(0, len(b)-10):])
	}
}

// TestUnmask compares with the definition, at all offsets and lengths.
func TestUnmask(t *testing.T) {
	key := [4]byte{1, 2, 0x40, 0xff}
	for _, n := range []int{0, 1, 3, 7, 8, 9, 31, patternMin - 1, patternMin, patternMin + 5, 3*patternMin + 13} {
		for at := range 4 {
			b, want := make([]byte, n), make([]byte, n)
			for i := range b {
				b[i] = byte(i * 7)
				want[i] = b[i] ^ key[(at+i)&3]
			}
			if next := unmask(b, key, at); next != (at+n)&3 || !bytes.Equal(b, want) {
				t.Fatalf("%d bytes from %d of the key: next is %d", n, at, next)
			}
		}
	}
}

// readFrames takes the frames of a server apart, by the definition.
func readFrames(t *testing.T, b []byte) (firsts []byte, payloads []string) {
	t.Helper()
	for len(b) > 0 {
		first, n := b[0], int(b[1])
		b = b[2:]
		switch n {
		case length16:
			n, b = int(binary.BigEndian.Uint16(b)), b[2:]
		case length64:
			n, b = int(binary.BigEndian.Uint64(b)), b[8:]
		}
		if n > len(b) {
			t.Fatalf("a frame of %d bytes has %d", n, len(b))
		}
		firsts, payloads = append(firsts, first), append(payloads, string(b[:n]))
		b = b[n:]
	}
	return firsts, payloads
}

// write sends b as a loop does.
func write(w *Writer, b []byte) (out []byte) {
	for len(b) > 0 {
		head, n, packs := w.Next(nil, len(b))
		if packs {
			out = w.AppendPacked(out, b[:n])
		} else {
			out = append(append(out, head...), b[:n]...)
		}
		b = b[n:]
	}
	return out
}

func TestWriter(t *testing.T) {
	const chrome, safari = "Mozilla/5.0 Chrome/120 Safari/537", "Mozilla/5.0 Version/17 Safari/605"
	text := func(n int) string { return strings.Repeat("0123456789abcdef", n/16+1)[:n] }
	random := seeds.Rand(t, 1)
	noise := make([]byte, 12_000)
	for i := range noise {
		noise[i] = byte(random.Uint32())
	}
	for _, c := range []struct {
		agent  string
		packs  bool
		in     string
		firsts string
		size   int // of the first payload; 0 is not checked
	}{
		{"", false, text(125), "\x82", 125},
		{"", false, text(126), "\x82", 126},
		{"", false, text(65536), "\x82", 65536},
		{"", true, text(64), "\x82", 64},
		{"", true, text(65), "\xc2", 0},
		{"", true, string(noise), "\xc2", 0},
		{"", true, text(packMax + 500), "\xc2\xc2", 0},
		{chrome, false, text(9000), "\x82\x82\x82", browserMax},
		{chrome, true, string(noise), "\x42\x00\x80", browserMax},
		{safari, true, string(noise), "\xc2", 0},
		{safari, false, text(9000), "\x82\x82\x82", browserMax},
	} {
		w := WriterFor(c.agent, c.packs)
		out := write(&w, []byte(c.in))
		firsts, payloads := readFrames(t, out)
		if string(firsts) != c.firsts || (c.size > 0 && len(payloads[0]) != c.size) {
			t.Errorf("%q, packs %v, %d bytes: frames %x, the first with %d bytes", c.agent, c.packs, len(c.in), firsts, len(payloads[0]))
		}
		// A client reads the same bytes.
		r := &Reader{Unmasked: true, Unpacks: c.packs, MaxPayload: 1 << 20}
		if o := readAll(r, [][]byte{out}, 1<<20); o.stream != c.in || o.err != nil {
			t.Errorf("%q, packs %v, %d bytes: read %d bytes, %v", c.agent, c.packs, len(c.in), len(o.stream), o.err)
		}
	}
}

func TestAppendClose(t *testing.T) {
	long := strings.Repeat("x", 200)
	if b := AppendClose(nil, StatusPolicy, long); len(b) != 2+2+122 || !bytes.HasSuffix(b, []byte("x...")) {
		t.Errorf("a text that is too long becomes %q", b)
	}
	if b := AppendClose(nil, StatusPolicy, strings.Repeat("é", 100)); !bytes.HasSuffix(b, []byte("é...")) || len(b) > 2+controlMax {
		t.Errorf("a text that is too long becomes %q", b)
	}
}

// TestAllocations: frames of an established connection cost no memory.
func TestAllocations(t *testing.T) {
	frame := join(masked(0x82, "PUB foo 5\r\nhello\r\n"), masked(0x82, strings.Repeat("a", 2000)))
	src := bytes.NewReader(nil)
	r := &Reader{Source: src}
	p, w, head := make([]byte, 4096), WriterFor("", false), make([]byte, 0, headerMax)
	if n := testing.AllocsPerRun(100, func() {
		src.Reset(frame)
		if _, err := r.Read(p); err != nil {
			t.Fatal(err)
		}
		w.Next(head, 1000)
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// FuzzReader: the stream does not depend on where the raw bytes are cut, and no input
// makes the reader panic or take more memory than it was given.
func FuzzReader(f *testing.F) {
	for i := range conversations {
		if c := &conversations[i]; len(c.raw) < 5000 {
			f.Add(c.raw, uint64(i), c.unpacks)
		}
	}
	f.Fuzz(func(t *testing.T, raw []byte, seed uint64, unpacks bool) {
		whole := readAll(&Reader{Unpacks: unpacks, MaxPayload: limit}, [][]byte{bytes.Clone(raw)}, 1<<16)
		random := rand.New(rand.NewPCG(seed, 0))
		var list [][]byte
		for b := bytes.Clone(raw); len(b) > 0; {
			n := 1 + random.IntN(len(b))
			list, b = append(list, b[:n]), b[n:]
		}
		cut := readAll(&Reader{Unpacks: unpacks, MaxPayload: limit}, list, 1+random.IntN(100))
		if whole.stream != cut.stream || (whole.answers != cut.answers && len(whole.answers) < answersMax/2) ||
			fmt.Sprint(whole.err) != fmt.Sprint(cut.err) || whole.closing != cut.closing {
			t.Errorf("whole: %+v\ncut: %+v", whole, cut)
		}
	})
}

func BenchmarkUnmask(b *testing.B) {
	for _, n := range []int{64, 1 << 10, 64 << 10} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			buf := make([]byte, n)
			b.SetBytes(int64(n))
			for b.Loop() {
				unmask(buf, [4]byte{1, 2, 3, 4}, 1)
			}
		})
	}
}

// TestEqualBytesArePackedOnce marks the result of the compressor to see whether it runs again.
func TestEqualBytesArePackedOnce(t *testing.T) {
	var c collector
	plain := bytes.Repeat([]byte("broadcast "), 100)
	c.pack(plain)
	first := bytes.Clone(c.b)
	c.b[0]++
	c.pack(bytes.Clone(plain))
	if bytes.Equal(c.b, first) {
		t.Error("equal bytes are packed again")
	}
	plain[0]++ // the caller reuses its buffer
	c.pack(plain)
	var fresh collector
	fresh.pack(plain)
	if !bytes.Equal(c.b, fresh.b) {
		t.Error("other bytes get the former result")
	}
}

func TestOneStepPacksAtMost16KiB(t *testing.T) {
	w := WriterFor("", true)
	if _, n, _ := w.Next(nil, 1<<20); n > 16<<10 {
		t.Errorf("%d bytes", n)
	}
}
