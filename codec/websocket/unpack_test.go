package websocket

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

// Connections share pooled decompressors. A message with an empty Huffman table must not be decoded with the table of an earlier one.
func TestDecompressorKeepsNoTable(t *testing.T) {
	const emptyTable = "\x14\x8a\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00"
	decompress := func(u *unpacker, message string) (size int, err error) {
		*u = unpacker{inflow: u.inflow, buf: []byte(message)}
		for err == nil {
			var n int
			n, err = u.read(make([]byte, 4096))
			size += n
		}
		return size, err
	}
	var earlier strings.Builder
	for i := range 500 {
		fmt.Fprintf(&earlier, "PUB orders.%d\r\n", i*i)
	}
	used := unpackers.New().(*unpacker)
	if _, err := decompress(used, deflated(earlier.String())); err != io.EOF {
		t.Fatal(err)
	}
	got := fmt.Sprint(decompress(used, emptyTable))
	if want := fmt.Sprint(decompress(unpackers.New().(*unpacker), emptyTable)); got != want {
		t.Errorf("a reused decompressor returns %q, a new one %q", got, want)
	}
}
