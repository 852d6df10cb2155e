package codec

import "bytes"

// MaxControlLineDefault applies to a Parser without a limit of its own.
const MaxControlLineDefault = 4096

// phase is the parser's position within a frame.
//
//	verb ─▶ follow ─▶ blanks ─▶ args ─▶ payload ─▶ (frame)
//	  └───▶ ignore ─────────────┴─────────────────▶ (frame)
type phase uint8

const (
	phaseVerb    phase = iota // the verb is incomplete
	phaseFollow               // the byte after the verb is missing
	phaseBlanks               // blanks before the first argument
	phaseArgs                 // up to LF
	phaseIgnore               // up to LF; these bytes have no meaning
	phasePayload              // the line is complete, its payload is not
)

// Parser cuts a byte stream into frames. The exported fields may change between frames.
// The zero value parses what clients send, with control lines of up to 4096 bytes,
// empty payloads and no headers.
//
// Owned by one goroutine; the bytes given to Next are borrowed.
type Parser struct {
	// MaxControlLine bounds the arguments of a line, in bytes; 0 or less means the
	// default.
	MaxControlLine int32
	// MaxConnectLine replaces MaxControlLine for CONNECT if it is above 0.
	MaxConnectLine int32
	// MaxPayload bounds headers and payload together, in bytes; a negative value means
	// no limit.
	MaxPayload int32
	// HeadersOK allows HPUB.
	HeadersOK bool
	Side      Side

	// These fields describe an incomplete frame. Offsets count from the start
	// of the bytes given to Next.
	phase   phase
	cr      bool  // arg contains a CR after its first byte
	skipped bool  // Next has returned the verb as OpNone, so the caller no longer offers it
	verb    *verb // set from phaseFollow on
	scan    int   // number of examined bytes
	line    line  // set in phasePayload; line.arg.lo from phaseArgs on
}

// line holds the positions of the parts of a parsed control line.
type line struct {
	arg                                   span
	subject, queue, reply, sid, hdr, size span
	header, total                         int // sizes in bytes; header is -1 without headers
	max                                   int64
	hasMax, payload                       bool // payload: the frame has a payload
	end                                   int  // length of the line in bytes
}

// Next parses the first frame of b into f.
//
// n > 0: f is a whole frame of n bytes; the next one starts at b[n]. If f.Op is
// OpNone, the n bytes have no meaning (many blanks after a verb, or text after
// PING); the caller drops them and continues.
//
// n == 0, err == nil: the frame is incomplete. The caller offers the same bytes
// again, followed by more; Next does not examine the old ones again. If the
// frame has a payload and its line is complete, f holds the line (Payload and
// Tail are nil) and Need returns the frame's length. The caller never has to
// keep more than the limit of a line + 1 KiB, or Need() bytes. When the payload is
// complete, the caller should offer each further byte at once, because a wrong
// byte in place of CRLF is an error immediately.
//
// err: always an *Error. The parser must not be used until Reset.
func (p *Parser) Next(b []byte, f *Frame) (n int, err error) {
	if p.phase == phaseVerb {
		var a Ahead
		if p.Side == ServerSide && p.Ahead(b, &a) {
			a.fill(b, f)
			return a.End, nil
		}
		if n := p.fast(b, f); n > 0 {
			return n, nil
		}
	}
	n, e := p.slow(b, f)
	if e != nil {
		return 0, e
	}
	return n, nil
}

// Need returns the length in bytes of the current frame (line, payload and CRLF) if its
// line is complete and its payload is not. Otherwise it returns 0. The value comes from
// the peer: without MaxPayload it may be up to 1 GB.
func (p *Parser) Need() int {
	if p.phase != phasePayload {
		return 0
	}
	return p.line.need()
}

// Reset drops an incomplete frame. The limits stay.
func (p *Parser) Reset() {
	p.phase, p.cr, p.skipped, p.verb, p.scan = phaseVerb, false, false, nil, 0
}

// Skipping reports whether Next has returned bytes of the current frame as OpNone.
// Then the next byte that the caller offers is not the first byte of the frame's
// verb.
func (p *Parser) Skipping() bool { return p.skipped }

// slow continues an incomplete frame with the full, tolerant grammar.
func (p *Parser) slow(b []byte, f *Frame) (int, *Error) {
	*f = Frame{HeaderLen: -1}
	if p.phase == phaseVerb {
		v, err := matchVerb(verbTables[p.Side&1], b)
		if v == nil {
			return 0, err
		}
		p.verb, p.scan, p.phase = v, len(v.name), phaseFollow
		if v.follow == followAny {
			p.phase = phaseIgnore
		}
	}
	if p.phase == phaseFollow {
		if p.scan == len(b) {
			return 0, nil
		}
		if p.verb.follow == followBlank && !isBlank(b[p.scan]) {
			return 0, unknown(p.verb.op, b, p.scan, p.verb.state(len(p.verb.name)))
		}
		p.phase = phaseBlanks
	}
	switch p.phase {
	case phaseIgnore:
		return p.ignore(b, f), nil
	case phaseBlanks:
		for p.scan < len(b) && isBlank(b[p.scan]) {
			p.scan++
		}
		if n := p.idle(p.scan); n > 0 || p.scan == len(b) {
			return n, nil
		}
		// Any byte here is the first byte of the arguments, even CR or LF.
		p.line = line{arg: span{lo: int32(p.scan)}, header: -1}
		p.scan++
		p.phase = phaseArgs
		fallthrough
	case phaseArgs:
		if whole, err := p.args(b); err != nil || !whole {
			return 0, err
		}
	}
	return p.finish(b, f)
}

// skipBytesMax is the number of meaningless bytes that the caller has to keep
// in order to offer a complete frame. More of them are returned as OpNone.
const skipBytesMax = 512

// idle returns the first n bytes, which have no meaning, as OpNone if there are
// too many to keep.
func (p *Parser) idle(n int) int {
	if n <= skipBytesMax {
		return 0
	}
	p.scan, p.skipped = 0, true
	return n
}

// ignore drops the bytes after PING, PONG and +OK.
func (p *Parser) ignore(b []byte, f *Frame) int {
	i := bytes.IndexByte(b[p.scan:], '\n')
	if i < 0 {
		p.scan = len(b)
		return p.idle(len(b))
	}
	n := p.scan + i + 1
	f.Op, f.Line = p.verb.op, n
	p.Reset()
	return n
}

// args looks for the end of the line and reads its arguments into p.line.
//
// One or more CRs among the arguments, wherever they are, shorten the arguments
// by one byte at the end. More bytes only make the arguments longer, so the
// limit can be checked before the line is complete, and the result does not
// depend on how the stream is cut.
func (p *Parser) args(b []byte) (whole bool, err *Error) {
	seg := b[p.scan:]
	i := bytes.IndexByte(seg, '\n')
	if i >= 0 {
		seg = seg[:i]
	}
	if !p.cr {
		p.cr = bytes.IndexByte(seg, '\r') >= 0
	}
	p.scan += len(seg)
	end := p.scan
	if p.cr {
		end--
	}
	most := p.controlLineMax()
	if p.MaxConnectLine > 0 && p.verb.op == OpConnect {
		most = int(p.MaxConnectLine)
	}
	if end-int(p.line.arg.lo) > most {
		return false, &Error{Kind: ControlLine, Op: p.verb.op, text: ControlLine.Reply()}
	}
	if i < 0 {
		return false, nil
	}
	p.line.arg.hi = int32(end)
	p.line.end = p.scan + 1
	if err := p.verb.args(p, b); err != nil {
		return false, err
	}
	p.phase = phasePayload
	return true, nil
}

func (p *Parser) controlLineMax() int {
	if p.MaxControlLine <= 0 {
		return MaxControlLineDefault
	}
	return int(p.MaxControlLine)
}

// finish fills f from p.line. If the payload is complete, it ends the frame.
func (p *Parser) finish(b []byte, f *Frame) (int, *Error) {
	l, op := &p.line, p.verb.op
	*f = Frame{
		Op: op, Line: l.end, Arg: l.arg.of(b),
		Subject: l.subject.of(b), Queue: l.queue.of(b), Reply: l.reply.of(b), SID: l.sid.of(b),
		HdrToken: l.hdr.of(b), SizeToken: l.size.of(b),
		HeaderLen: l.header, Size: l.total, HasMax: l.hasMax, Max: l.max,
	}
	if !l.payload {
		p.Reset()
		return l.end, nil
	}
	body := l.end + l.total
	if len(b) > body && b[body] != '\r' {
		return 0, unknown(op, b, body, stateEndCR)
	}
	if len(b) > body+1 && b[body+1] != '\n' {
		return 0, unknown(op, b, body+1, stateEndLF)
	}
	need := l.need()
	if len(b) < need {
		return 0, nil
	}
	f.Payload = b[l.end:body]
	if l.canonical(b, op) {
		f.Tail = b[l.subject.hi+1 : need]
	}
	p.Reset()
	return need, nil
}

// These are nats-server's state numbers for the two bytes after a payload.
const (
	stateEndCR = 41
	stateEndLF = 42
)

func (l *line) need() int { return l.end + l.total + 2 }

// canonical reports whether a publish line has the form " [reply ]sizes\r\n"
// after its subject, so that these bytes can be sent to receivers unchanged.
func (l *line) canonical(b []byte, op Op) bool {
	if op != OpPub && (op != OpHPub || l.header == 0) {
		return false
	}
	at := l.subject.hi // where the blank before the next token is expected
	for _, s := range [...]span{l.reply, l.hdr, l.size} {
		if s.hi == 0 {
			continue
		}
		if s.lo != at+1 || b[at] != ' ' {
			return false
		}
		at = s.hi
	}
	return l.end == int(at)+2 && b[at] == '\r'
}
