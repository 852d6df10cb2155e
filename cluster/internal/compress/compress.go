package compress

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/s2"
)

// Modes of compression, as servers name them in INFO.
const (
	Off          = "off"
	Accept       = "accept" // use the mode of the other server
	Auto         = "s2_auto"
	Uncompressed = "s2_uncompressed"
	Fast         = "s2_fast"
	Better       = "s2_better"
	Best         = "s2_best"
)

var levels = []string{Uncompressed, Fast, Better, Best}

// Agree returns the mode of a link for this server's mode and the other server's mode, as INFO has
// it. Both are empty if a server cannot compress. ok is false if the other server's mode is unknown.
func Agree(own, other string) (mode string, ok bool) {
	s2 := other == Auto || slices.Contains(levels, other)
	switch {
	case own == "" || other == "":
		return "", true
	case own == Off || other == Off:
		return Off, true
	case other != Accept && !s2:
		return "", false
	case own != Accept:
		return own, true
	case other == Accept:
		return Off, true
	case other == Auto:
		return Fast, true
	}
	return other, true
}

// Compresses reports whether a mode changes the bytes of a link.
func Compresses(mode string) bool { return mode != "" && mode != Off }

// LevelFor returns the level that s2_auto uses at a round trip time. Each threshold leads to the next
// level; 0 leaves a level out.
func LevelFor(rtt time.Duration, thresholds []time.Duration) string {
	level := 0
	for i, t := range thresholds {
		if (t > 0 && rtt > t) || (t == 0 && level == i) {
			level = i + 1
		}
	}
	return levels[min(level, len(levels)-1)]
}

// Chunks of a compressed stream: type, length in 3 bytes, content. The content of data begins with a
// checksum of the plain bytes.
const (
	chunkCompressed   = 0x00
	chunkPlain        = 0x01
	chunkReserved     = 0x80 // from here on, unknown chunks may be skipped
	chunkHeader       = 4
	chunkSum          = 4
	chunkPlainMax     = 4 << 20 // plain bytes in a chunk of other servers
	chunkOwnMax       = 64 << 10
	streamIdentifier  = "\xff\x06\x00\x00S2sTwO"
	compressedRoomMax = 1 << 20 // memory that an idle link keeps
)

var errChunk = errors.New("cluster: invalid compressed stream")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// chunkChecksum is the masked CRC-32C of the framing format.
func chunkChecksum(b []byte) uint32 {
	c := crc32.Checksum(b, castagnoli)
	return (c>>15 | c<<17) + 0xa282ead8
}

// Framing compresses the bytes of a link. It implements loop.Framing. The loop owns it, except for
// level.
type Framing struct {
	level  atomic.Pointer[string]
	source io.Reader
	in     []byte // chunks that are not complete
	at     int    // of the next chunk in in
	plain  []byte // content of the last chunk
	read   int    // bytes of plain that were read
	begun  bool   // the identifier is sent
}

// New returns the framing for a link that compresses at a level.
func New(level string) *Framing {
	c := new(Framing)
	c.level.Store(&level)
	return c
}

// Kept implements loop.Framing. The size of a chunk bounds the buffers of a link, so they are not counted.
func (*Framing) Kept() int { return 0 }

// Mode returns the present level. Any goroutine may call it.
func (c *Framing) Mode() string { return *c.level.Load() }

// SetLevel changes the level for further output.
func (c *Framing) SetLevel(level string) { c.level.Store(&level) }

// From implements loop.Framing.
func (c *Framing) From(source io.Reader) { c.source = source }

// Read implements loop.Framing.
func (c *Framing) Read(p []byte) (int, error) {
	for {
		if c.read < len(c.plain) {
			n := copy(p, c.plain[c.read:])
			c.read += n
			return n, nil
		}
		ok, err := c.next()
		if err != nil {
			return 0, err
		}
		if ok {
			continue
		}
		if err := c.fill(); err != nil {
			return 0, err
		}
	}
}

// fill reads more bytes from the source.
func (c *Framing) fill() error {
	if c.at > 0 {
		c.in = c.in[:copy(c.in, c.in[c.at:])]
		c.at = 0
	}
	c.in = slices.Grow(c.in, 16<<10)
	n, err := c.source.Read(c.in[len(c.in):cap(c.in)])
	c.in = c.in[:len(c.in)+n]
	if n > 0 {
		return nil // the error comes again
	}
	if len(c.in) == 0 && cap(c.in) > compressedRoomMax {
		c.in = nil
	}
	return err
}

// next opens the next chunk. It returns false if that is not complete.
func (c *Framing) next() (bool, error) {
	b := c.in[c.at:]
	if len(b) < chunkHeader {
		return false, nil
	}
	size := int(b[1]) | int(b[2])<<8 | int(b[3])<<16
	if size > chunkPlainMax+chunkPlainMax/6+chunkSum+32 {
		return false, errChunk
	}
	if len(b) < chunkHeader+size {
		return false, nil
	}
	kind := b[0]
	body := b[chunkHeader : chunkHeader+size]
	c.at += chunkHeader + size
	c.read = 0
	c.plain = c.plain[:0]
	switch {
	case kind == chunkCompressed || kind == chunkPlain:
		if len(body) < chunkSum {
			return false, errChunk
		}
		sum := binary.LittleEndian.Uint32(body)
		data := body[chunkSum:]
		if kind == chunkPlain {
			c.plain = append(c.plain, data...)
		} else {
			n, err := s2.DecodedLen(data)
			if err != nil || n > chunkPlainMax {
				return false, errChunk
			}
			if c.plain, err = s2.Decode(slices.Grow(c.plain, n)[:n], data); err != nil {
				return false, errChunk
			}
		}
		if chunkChecksum(c.plain) != sum {
			return false, errChunk
		}
	case kind < chunkReserved:
		return false, errChunk
	}
	return true, nil
}

// Answers implements loop.Framing.
func (c *Framing) Answers() []byte { return nil }

// Next implements loop.Framing.
func (c *Framing) Next(dst []byte, waiting int) ([]byte, int, bool) {
	return dst, min(waiting, chunkOwnMax), true
}

// Pack implements loop.Framing.
func (c *Framing) Pack(dst, b []byte) []byte {
	if !c.begun {
		c.begun = true
		dst = append(dst, streamIdentifier...)
	}
	head := len(dst)
	dst = binary.LittleEndian.AppendUint32(append(dst, 0, 0, 0, 0), chunkChecksum(b))
	data := len(dst)
	kind := byte(chunkPlain)
	if level := *c.level.Load(); level != Uncompressed {
		dst = slices.Grow(dst, s2.MaxEncodedLen(len(b)))
		room := dst[data:data:cap(dst)]
		var packed []byte
		if level == Fast {
			//lint:ignore SA1019 the protocol of nats-server uses S2
			packed = s2.Encode(room[:cap(room)], b)
		} else {
			// s2.EncodeBest takes milliseconds for the smallest block, and no other connection of the loop
			// is served meanwhile. Its output is 4 % smaller.
			//lint:ignore SA1019 the protocol of nats-server uses S2
			packed = s2.EncodeBetter(room[:cap(room)], b)
		}
		if len(packed) < len(b)-len(b)/8 {
			kind = chunkCompressed
			dst = dst[:data+len(packed)]
		}
	}
	if kind == chunkPlain {
		dst = append(dst, b...)
	}
	size := len(dst) - head - chunkHeader
	dst[head] = kind
	dst[head+1] = byte(size)
	dst[head+2] = byte(size >> 8)
	dst[head+3] = byte(size >> 16)
	return dst
}

// Last implements loop.Framing.
func (c *Framing) Last(error) []byte { return nil }

// Free implements loop.Framing.
func (c *Framing) Free() { c.in, c.plain = nil, nil }

// IsLevel reports whether a mode compresses without the other server's choice.
func IsLevel(mode string) bool { return Compresses(mode) && mode != Accept }
