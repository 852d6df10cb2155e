package fields

import (
	"bytes"
	"encoding/binary"
	"io"
	"math"
	"testing"
)

// model is a Reader on the stream functions of the standard library.
type model struct {
	*bytes.Reader
	failed bool
}

func (m *model) check(ok bool) bool {
	if !ok {
		m.failed = true
		m.Reset(nil)
	}
	return ok
}

func (m *model) upTo(most uint64) uint64 {
	if v, err := binary.ReadUvarint(m); m.check(err == nil && v <= most) {
		return v
	}
	return 0
}

func (m *model) signed() int64 {
	if v, err := binary.ReadVarint(m); m.check(err == nil) {
		return v
	}
	return 0
}

func (m *model) take(n uint64) string {
	if b, _ := io.ReadAll(io.LimitReader(m, int64(n))); m.check(uint64(len(b)) == n) {
		return string(b)
	}
	return ""
}

// The low three bits of each byte of calls select a method, and the other bits are its argument.
func FuzzReader(f *testing.F) {
	const upTo, number, signed, flag, count, take, oneByte, manyBytes = 0, 1, 2, 3, 4, 5, 6, 7
	for _, input := range [][]byte{
		nil, {0}, {1}, {2}, {0x7f}, {0x80}, {0x80, 0}, {3, 'a', 'b'}, {3, 'a', 'b', 'c'},
		Append(nil, 128, 1), Append(nil, math.MaxUint64, 1), Append(nil, 1<<63, 1), append(bytes.Repeat([]byte{0xff}, 9), 2),
	} {
		for _, call := range []byte{upTo | 2<<3, number, signed, flag, count, count | 1<<3, take, take | 3<<3, oneByte, manyBytes} {
			f.Add(input, []byte{call, call, number})
		}
	}
	f.Fuzz(func(t *testing.T, input, calls []byte) {
		r := Reader{Rest: input}
		m := model{Reader: bytes.NewReader(input)}
		text := func(b []byte) string {
			if cap(b) != len(b) {
				t.Fatal("an append would overwrite the input")
			}
			return string(b)
		}
		for i, call := range calls {
			var got, want any
			switch n := uint64(call >> 3); call & 7 {
			case upTo:
				got, want = r.UpTo(n), m.upTo(n)
			case number:
				got, want = r.Number(), m.upTo(math.MaxUint64)
			case signed:
				got, want = r.Signed(), m.signed()
			case flag:
				got, want = Bit(r.Flag()), m.upTo(1)
			case count:
				got, want = r.Count(int(n+1)), int(m.upTo(uint64(m.Len())/(n+1)))
			case take:
				got, want = text(r.Take(n)), m.take(n)
			case oneByte:
				got, want = r.Byte(), (m.take(1) + "\x00")[0]
			case manyBytes:
				got, want = text(r.Bytes()), m.take(m.upTo(math.MaxUint64))
			}
			if got != want || len(r.Rest) != m.Len() || r.Failed() != m.failed || r.Done() != (!m.failed && m.Len() == 0) {
				t.Fatalf("call %d: got %v and %+v, want %v, %d bytes left, failed %t", i, got, r, want, m.Len(), m.failed)
			}
		}
	})
}
