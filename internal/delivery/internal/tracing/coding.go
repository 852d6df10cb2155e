package tracing

import (
	"bytes"
	"compress/gzip"
	"strings"

	"github.com/klauspost/compress/s2"

	"peregrine/codec"
)

// Coding is the compression of a trace or answer that its reader asked for.
type Coding string

const (
	CodingNone     Coding = ""
	codingGzip     Coding = "gzip"
	codingSnappy   Coding = "snappy"
	codingIdentity Coding = "identity" // the reader asked for an unknown coding
)

// CodingOf returns the coding for the value of an Accept-Encoding header.
func CodingOf(accepted string) Coding {
	accepted = strings.ToLower(accepted)
	switch {
	case accepted == "":
		return CodingNone
	case strings.Contains(accepted, "snappy"), strings.Contains(accepted, "s2"):
		return codingSnappy
	case strings.Contains(accepted, "gzip"):
		return codingGzip
	}
	return codingIdentity
}

// Pack compresses b. header is a header block that names the coding, or nil.
func (c Coding) Pack(b []byte) (header, packed []byte) {
	var room bytes.Buffer
	switch c {
	case CodingNone:
		return nil, b
	case codingGzip:
		z := gzip.NewWriter(&room)
		_, _ = z.Write(b) // writing to a buffer does not fail
		_ = z.Close()
		b = room.Bytes()
	case codingSnappy:
		z := s2.NewWriter(&room, s2.WriterSnappyCompat(), s2.WriterConcurrency(1))
		_, _ = z.Write(b)
		_ = z.Close()
		b = room.Bytes()
	case codingIdentity:
	}
	header = codec.AppendHeaderLine(codec.AppendHeaderStart(nil), "Content-Encoding", string(c))
	return codec.AppendHeaderEnd(header), b
}
