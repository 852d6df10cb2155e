package compress

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
)

var errLater = errors.New("no more for now")

// pieces gives its bytes in pieces, with an error in between.
type pieces struct {
	b    []byte
	step int
	gap  bool
}

func (p *pieces) Read(b []byte) (int, error) {
	if p.gap = !p.gap; p.gap {
		return 0, errLater
	}
	n := copy(b, p.b[:min(p.step, len(p.b))])
	p.b = p.b[n:]
	if n == 0 {
		return 0, io.EOF
	}
	return n, nil
}

func readAll(t *testing.T, c *Framing) []byte {
	t.Helper()
	var out []byte
	room := make([]byte, 1000)
	for {
		n, err := c.Read(room)
		out = append(out, room[:n]...)
		if err == io.EOF {
			return out
		}
		if err != nil && err != errLater {
			t.Fatal(err)
		}
	}
}

// Peregrine reads what the library that nats-server uses writes, and the other way round.
func TestCompression(t *testing.T) {
	want := []byte(strings.Repeat("RMSG ACC orders.new 5\r\nhello\r\n", 10000) + string(make([]byte, 100)))
	for _, level := range levels {
		c := New(level)
		var stream []byte
		for rest := want; len(rest) > 0; {
			_, n, _ := c.Next(nil, len(rest))
			stream = c.Pack(stream, rest[:n])
			rest = rest[n:]
		}
		got, err := io.ReadAll(s2.NewReader(bytes.NewReader(stream)))
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %d bytes, %v", level, len(got), err)
		}
		if small := len(stream) < len(want)/10; small != (level != Uncompressed) {
			t.Errorf("%s: %d bytes became %d", level, len(want), len(stream))
		}
	}
	var stream bytes.Buffer
	for _, part := range [][]byte{want[:10], want[10:200000], want[200000:]} {
		w := s2.NewWriter(&stream) // each flush of nats-server begins a stream
		_, _ = w.Write(part)
		_ = w.Close()
	}
	for _, step := range []int{1, 3, 1000, stream.Len()} {
		c := New(Fast)
		c.From(&pieces{b: stream.Bytes(), step: step})
		if got := readAll(t, c); !bytes.Equal(got, want) {
			t.Errorf("%d bytes in steps of %d", len(got), step)
		}
	}
}

func FuzzCompression(f *testing.F) {
	f.Add(New(Fast).Pack(nil, []byte("RS+ ACC foo\r\nRS+ ACC foo\r\nRS+ ACC foo\r\n")))
	f.Add([]byte(streamIdentifier + "\x00\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, in []byte) {
		c := New(Fast)
		c.From(bytes.NewReader(in))
		for room := make([]byte, 1000); ; {
			if _, err := c.Read(room); err != nil {
				return
			}
		}
	})
}

// The library's best level takes thousands of times as long for small blocks. On a slow machine, s2_auto
// would choose it because of that.
func TestBestCompression(t *testing.T) {
	b := []byte(strings.Repeat("LMSG orders.new 5\r\nhello\r\n", 3) + strings.Repeat("LMSG orders.1 5\r\nworld\r\n", 90))
	best, better := New(Best).Pack(nil, b), New(Better).Pack(nil, b)
	if !bytes.Equal(best, better) {
		t.Errorf("%d bytes at the best level, %d at the one before", len(best), len(better))
	}
}

func TestAgree(t *testing.T) {
	for modes, want := range map[[2]string]string{
		{"", "s2_fast"}: "", {"s2_fast", ""}: "", {"off", "s2_best"}: "off", {"s2_best", "off"}: "off",
		{"accept", "accept"}: "off", {"accept", "s2_auto"}: "s2_fast", {"accept", "s2_better"}: "s2_better",
		{"s2_fast", "accept"}: "s2_fast", {"s2_best", "s2_better"}: "s2_best", {"s2_auto", "s2_fast"}: "s2_auto",
	} {
		if got, ok := Agree(modes[0], modes[1]); got != want || !ok {
			t.Errorf("%q: %q, want %q", modes, got, want)
		}
	}
	if _, ok := Agree("accept", "zip"); ok {
		t.Error("an unknown mode was accepted")
	}
	ms := time.Millisecond
	for rtt, want := range map[time.Duration]string{5 * ms: "s2_uncompressed", 20 * ms: "s2_fast", 60 * ms: "s2_better", 200 * ms: "s2_best"} {
		if got := LevelFor(rtt, []time.Duration{10 * ms, 50 * ms, 100 * ms}); got != want {
			t.Errorf("%v: %s, want %s", rtt, got, want)
		}
	}
	if got := LevelFor(ms, []time.Duration{0, 50 * ms}); got != "s2_fast" {
		t.Errorf("without the first level: %s", got)
	}
}
