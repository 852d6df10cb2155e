package codec

import (
	"encoding/binary"

	"peregrine/internal/base/machine/tokenscan"
)

// These are verbs as the first four bytes of a frame, little-endian, in lower
// case. OR-ing a byte with 0x20 converts letters to lower case and keeps the
// blank; it converts no other byte to a letter.
const (
	word4Pub  = 'p' | 'u'<<8 | 'b'<<16 | ' '<<24
	word4Sub  = 's' | 'u'<<8 | 'b'<<16 | ' '<<24
	word4Msg  = 'm' | 's'<<8 | 'g'<<16 | ' '<<24
	word4HPub = 'h' | 'p'<<8 | 'u'<<16 | 'b'<<24
	word4HMsg = 'h' | 'm'<<8 | 's'<<16 | 'g'<<24
	word4Ping = 'p' | 'i'<<8 | 'n'<<16 | 'g'<<24
	word4Pong = 'p' | 'o'<<8 | 'n'<<16 | 'g'<<24
	word4Unsu = 'u' | 'n'<<8 | 's'<<16 | 'u'<<24
	word4Fold = 0x20202020
	word3Fold = 0x00202020 // for three letters and a space
)

// fast parses a complete canonical frame that is no publish: single spaces, CRLF, no control bytes
// among the arguments, no limit exceeded, payload complete. In all other cases
// it returns 0 and does not change p; then slow parses the frame.
func (p *Parser) fast(b []byte, f *Frame) int {
	if len(b) < 6 {
		return 0
	}
	w := binary.LittleEndian.Uint32(b)
	blank := w>>24 == ' '
	switch w | word4Fold {
	case word4Msg:
		if blank && p.Side == ClientSide {
			return p.fastMsg(b, f, 4, OpMsg)
		}
	case word4HMsg:
		if b[4] == ' ' && p.Side == ClientSide {
			return p.fastMsg(b, f, 5, OpHMsg)
		}
	case word4Sub:
		if blank && p.Side == ServerSide {
			return p.fastSub(b, f)
		}
	case word4Unsu:
		if b[4]|0x20 == 'b' && b[5] == ' ' && p.Side == ServerSide {
			return p.fastUnsub(b, f)
		}
	case word4Ping:
		return fastBare(b, f, OpPing)
	case word4Pong:
		return fastBare(b, f, OpPong)
	}
	return 0
}

// fastBare takes a verb of four letters without arguments.
func fastBare(b []byte, f *Frame, op Op) int {
	if b[4] != '\r' || b[5] != '\n' {
		return 0
	}
	*f = Frame{}
	f.Op = op
	f.Line = 6
	f.HeaderLen = -1
	return 6
}

// tokens splits canonical arguments that start at b[at]: tokens separated by
// single spaces, followed by CRLF. It returns the number of tokens and the
// length of the line, or 0 if the arguments are not canonical.
func (p *Parser) tokens(b []byte, at int, t *[tokensMax]span) (n, end int) {
	start := at
	for n < tokensMax {
		e := tokenscan.End(b, at)
		if e == at || len(b)-e < 2 {
			return 0, 0
		}
		t[n] = span{int32(at), int32(e)}
		n++
		if b[e] == ' ' {
			at = e + 1
			continue
		}
		if b[e] != '\r' || b[e+1] != '\n' || e-start > p.controlLineMax() {
			return 0, 0
		}
		return n, e + 2
	}
	return 0, 0
}

// whole returns the length of a frame whose line has end bytes and whose
// payload has size bytes. It returns 0 if the frame is incomplete, over the
// limit or not followed by CRLF.
func (p *Parser) whole(b []byte, end, size int) int {
	if size < 0 || p.MaxPayload >= 0 && size > int(p.MaxPayload) {
		return 0
	}
	n := end + size + 2
	if n > len(b) || b[n-2] != '\r' || b[n-1] != '\n' {
		return 0
	}
	return n
}

// fill sets the fields of f for the publish at the start of b.
func (a *Ahead) fill(b []byte, f *Frame) {
	if f.Op != OpPub && f.Op != OpHPub { // after a publish, the other fields are zero already
		*f = Frame{}
	}
	start, line := a.Start(), a.Line()
	f.Op, f.HeaderLen = OpPub, -1
	var reply, header []byte
	if a.Reply > a.Subject {
		reply = b[a.Subject+1 : a.Reply]
	}
	if a.Header > 0 {
		f.Op, f.HeaderLen = OpHPub, a.Header
		header = b[a.Reply+1 : a.sizeAt-1]
	}
	f.Line = line
	f.Size = a.Size
	f.Subject = b[start:a.Subject]
	f.Reply = reply
	f.HdrToken = header
	f.SizeToken = b[a.sizeAt : line-len(crlf)]
	f.Arg = b[start : line-len(crlf)]
	f.Payload = b[line : a.End-len(crlf)]
	f.Tail = b[a.Subject+1 : a.End]
}

// fastMsg takes MSG and HMSG, whose arguments start at b[at].
func (p *Parser) fastMsg(b []byte, f *Frame, at int, op Op) int {
	var t [tokensMax]span
	k, end := p.tokens(b, at, &t)
	sizes, header := 1, -1
	if op == OpHMsg {
		sizes = 2
	}
	if k != sizes+2 && k != sizes+3 {
		return 0
	}
	tok := t[k-1].of(b)
	size := parseSize(tok)
	n := p.whole(b, end, size)
	if n == 0 {
		return 0
	}
	var hdr []byte
	if op == OpHMsg {
		hdr = t[k-2].of(b)
		if header = parseSize(hdr); header < 0 || header > size {
			return 0
		}
	}
	*f = Frame{}
	f.Op = op
	f.Line = end
	f.Arg = b[at : end-2]
	f.Subject = t[0].of(b)
	f.SID = t[1].of(b)
	f.HdrToken = hdr
	f.SizeToken = tok
	f.HeaderLen = header
	f.Size = size
	f.Payload = b[end : n-2]
	if k == sizes+3 {
		f.Reply = t[2].of(b)
	}
	return n
}

func (p *Parser) fastSub(b []byte, f *Frame) int {
	var t [tokensMax]span
	k, end := p.tokens(b, 4, &t)
	if k != 2 && k != 3 {
		return 0
	}
	*f = Frame{}
	f.Op = OpSub
	f.Line = end
	f.Arg = b[4 : end-2]
	f.Subject = t[0].of(b)
	f.SID = t[k-1].of(b)
	f.HeaderLen = -1
	if k == 3 {
		f.Queue = t[1].of(b)
	}
	return end
}

func (p *Parser) fastUnsub(b []byte, f *Frame) int {
	var t [tokensMax]span
	k, end := p.tokens(b, 6, &t)
	if k != 1 && k != 2 {
		return 0
	}
	*f = Frame{}
	f.Op = OpUnsub
	f.Line = end
	f.Arg = b[6 : end-2]
	f.SID = t[0].of(b)
	f.HeaderLen = -1
	if k == 2 {
		f.HasMax, f.Max = true, int64(max(0, parseSize(t[1].of(b))))
	}
	return end
}
