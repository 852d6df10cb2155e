package codec

import (
	"bytes"
	"math"

	"peregrine/internal/base/machine/tokenscan"
)

// Links are connections between servers. Their three dialects have the same shape, a
// control line with or without a payload, and most verbs in common:
//
//	route.go     between the servers of a cluster
//	gateway.go   between clusters
//	leafnode.go  between a leaf node and its hub

// Verb is the meaning of a line between servers. Several spellings may have the same
// meaning: RMSG, HMSG and LMSG are all LinkMsg.
type Verb uint8

const (
	LinkNone       Verb = iota
	LinkInfo            // INFO
	LinkConnect         // CONNECT
	LinkPing            // PING
	LinkPong            // PONG
	LinkOK              // +OK
	LinkErr             // -ERR
	LinkMsg             // a message
	LinkSub             // interest begins, or its weight changes
	LinkUnsub           // interest ends
	LinkAccountOn       // A+: interest in an account begins
	LinkAccountOff      // A-: an account has no interest at all
)

// LinkFrame is one line between servers, with its payload. Its slices are borrowed from the
// bytes given to LinkParser.Next.
//
//	LinkInfo, LinkConnect, LinkErr   Arg
//	LinkMsg                          Arg Account Origin Groups, and all fields of a PUB or HPUB
//	LinkSub, LinkUnsub               Arg Account Origin Subject Queue Weight
//	LinkAccountOn, LinkAccountOff    Arg Account
//
// A message has the Op of a publish, so that it can be delivered like one. Its Tail is nil if
// it names queue groups.
type LinkFrame struct {
	Frame
	Verb    Verb
	Account []byte // nil: the line has none
	Origin  []byte // cluster of the leaf node that the line is about; nil: none
	Groups  Names  // queue groups that receive the message
	Weight  int32  // members of the queue group; 0 for a plain subscription
}

// Names is a list of names with blanks in between.
type Names []byte

// Next returns the first name and the others. The first name of an empty list is nil.
func (n Names) Next() (first []byte, others Names) {
	t := cutFirst(n, span{0, int32(len(n))})
	if t.hi == 0 {
		return nil, nil
	}
	return t.of(n), n[t.hi:]
}

// Has reports whether name is in the list.
func (n Names) Has(name string) bool {
	for len(n) > 0 {
		var first []byte
		if first, n = n.Next(); string(first) == name {
			return true
		}
	}
	return false
}

// linkVerb is one row of the table of a dialect.
type linkVerb struct {
	name string // upper case
	verb Verb
	args func(p *LinkParser, b []byte, a span, f *LinkFrame) bool // nil: the arguments stay as they are
}

// Dialect selects the verbs that a LinkParser accepts.
type Dialect uint8

const (
	Route Dialect = iota
	Gateway
	LeafNode
)

// linkTables have the most frequent verb first.
var linkTables = [...][]linkVerb{Route: routeVerbs, Gateway: gatewayVerbs, LeafNode: leafVerbs}

// LinkControlLine is the usual limit for the arguments of a line between servers: 16 times
// that of clients.
const LinkControlLine = 16 * MaxControlLineDefault

// LinkControlLineFor returns that limit for a server whose clients have the limit given. It exceeds theirs
// by at most 1 MiB, because each read buffer has room for the longest line.
func LinkControlLineFor(clients int32) int32 {
	n := int64(max(clients, MaxControlLineDefault))
	return int32(min(16*n, n+1<<20, math.MaxInt32))
}

// LinkParser cuts the bytes of another server into frames. The exported fields may change
// between frames. One goroutine owns it.
type LinkParser struct {
	Dialect Dialect
	// OneAccount is set on a link that belongs to one account: its lines do not name
	// accounts.
	OneAccount bool
	// MaxControlLine bounds the arguments of a line, in bytes; 0 is LinkControlLine.
	MaxControlLine int32
	// MaxPayload bounds headers and payload together, in bytes; 0 is no limit.
	MaxPayload int32

	scanned int // bytes of the present line without LF
	need    int // length of the present frame, once it is known
}

// Next parses the first frame of b into f. If n is 0 without an error, the frame is
// incomplete: the caller offers the same bytes again, followed by more. Errors are of type
// *Error, and end the use of the parser.
func (p *LinkParser) Next(b []byte, f *LinkFrame) (n int, err error) {
	if p.need-len(b) >= len(crlf) { // a wrong CR is refused without waiting for the LF
		return 0, nil
	}
	most := p.lineMax()
	i := bytes.IndexByte(b[p.scanned:], '\n')
	if i < 0 {
		p.scanned = len(b)
		if len(b) > most+linkVerbMax {
			return 0, &Error{Kind: ControlLine, text: ControlLine.Reply()}
		}
		// A wrong verb is refused at once. Its line may never end.
		if v := p.verb(b); v == nil && len(b) >= linkVerbMax {
			return 0, unknown(OpNone, b, 0, 0)
		}
		return 0, nil
	}
	end := p.scanned + i
	v := p.verb(b[:end])
	if v == nil {
		return 0, unknown(OpNone, b, 0, 0)
	}
	*f = LinkFrame{Verb: v.verb}
	f.HeaderLen, f.Line = -1, end+1
	a := trim(b, span{int32(len(v.name)), int32(end)})
	if int(a.hi-a.lo) > most {
		return 0, &Error{Kind: ControlLine, text: ControlLine.Reply()}
	}
	f.Arg = b[a.lo:a.hi]
	if v.args != nil && !v.args(p, b, a, f) {
		return 0, badArgs(OpNone, "Parse Error on "+v.name, f.Arg)
	}
	n = end + 1
	if v.verb == LinkMsg {
		if p.MaxPayload > 0 && f.Size > int(p.MaxPayload) {
			return 0, tooBig(OpNone, f.Arg, f.Size, p.MaxPayload)
		}
		if n, err = p.payload(b, f); n == 0 {
			return 0, err
		}
	}
	p.scanned, p.need = 0, 0
	return n, nil
}

// payload completes a message.
func (p *LinkParser) payload(b []byte, f *LinkFrame) (int, error) {
	body := f.Line + f.Size
	need := body + len(crlf)
	if (len(b) > body && b[body] != '\r') || (len(b) > body+1 && b[body+1] != '\n') {
		return 0, unknown(OpNone, b, body, stateEndCR)
	}
	if len(b) < need {
		p.need = need
		return 0, nil
	}
	f.Payload = b[f.Line:body]
	if f.Tail != nil {
		f.Tail = f.Tail[:len(f.Tail)+f.Size+len(crlf)]
	}
	return need, nil
}

// Need returns the length in bytes of the present frame if its line is complete and its
// payload is not, otherwise 0.
func (p *LinkParser) Need() int { return p.need }

func (p *LinkParser) lineMax() int {
	if p.MaxControlLine <= 0 {
		return LinkControlLine
	}
	return int(p.MaxControlLine)
}

// linkVerbMax is longer than the longest verb, CONNECT, with a blank.
const linkVerbMax = 9

// verb returns the row of the verb at the start of b, or nil.
func (p *LinkParser) verb(b []byte) *linkVerb {
	table := linkTables[p.Dialect]
	for i := range table {
		v := &table[i]
		if n := len(v.name); len(b) >= n && equalFold(b[:n], v.name) && (len(b) == n || b[n] <= ' ' || v.args == nil) {
			return v
		}
	}
	return nil
}

// equalFold compares b with an upper-case word of the same length.
func equalFold(b []byte, word string) bool {
	for i, c := range b {
		if 'a' <= c && c <= 'z' {
			c -= 'a' - 'A'
		}
		if c != word[i] {
			return false
		}
	}
	return true
}

// trim removes blanks and CRs at both ends.
func trim(b []byte, a span) span {
	for a.lo < a.hi && isBlank(b[a.lo]) {
		a.lo++
	}
	for a.lo < a.hi && (isBlank(b[a.hi-1]) || b[a.hi-1] == '\r') {
		a.hi--
	}
	return a
}

// cutFirst returns the first token of b[a.lo:a.hi]; its end is 0 if there is none.
func cutFirst(b []byte, a span) span {
	for a.lo < a.hi && isBlank(b[a.lo]) {
		a.lo++
	}
	if a.lo == a.hi {
		return span{}
	}
	end := int(a.lo)
	for {
		if end = tokenscan.End(b[:a.hi], end); end == int(a.hi) || isBlank(b[end]) {
			return span{a.lo, int32(end)}
		}
		end++ // another control character is a part of the token
	}
}

// cutLast returns the last token of b[a.lo:a.hi], which has no blanks at its end.
func cutLast(b []byte, a span) span {
	at := a.hi
	for at > a.lo && !isBlank(b[at-1]) {
		at--
	}
	if at == a.hi {
		return span{}
	}
	return span{at, a.hi}
}

// shape tells which arguments a line has before its subject, and how many sizes a message
// has.
type shape struct {
	origin, account bool
	sizes           int // 2: "<header> <total>"
}

// names reads the arguments before the subject. It returns the rest.
func (s shape) names(b []byte, a span, f *LinkFrame) span {
	if s.origin {
		t := cutFirst(b, a)
		f.Origin = t.of(b)
		a.lo = max(a.lo, t.hi)
	}
	if s.account {
		t := cutFirst(b, a)
		f.Account = t.of(b)
		a.lo = max(a.lo, t.hi)
	}
	return a
}

// cutSubject reads the subject. It returns the rest.
func cutSubject(b []byte, a span, f *LinkFrame) (rest span, subject span) {
	subject = cutFirst(b, a)
	f.Subject = subject.of(b)
	a.lo = max(a.lo, subject.hi)
	return trim(b, a), subject
}

// message reads one of
//
//	[origin] [account] subject [reply] sizes
//	[origin] [account] subject | groups sizes
//	[origin] [account] subject + reply groups sizes
func (s shape) message(b []byte, a span, f *LinkFrame) bool {
	end := a.hi
	a = s.names(b, a, f)
	if s.canonicalMessage(b, int(a.lo), f) {
		return true
	}
	a, subject := cutSubject(b, a, f)
	if f.Subject == nil {
		return false
	}
	size := cutLast(b, a)
	f.SizeToken = size.of(b)
	if f.Size = parseSize(f.SizeToken); f.Size < 0 {
		return false
	}
	a = trim(b, span{a.lo, size.lo})
	f.Op = OpPub
	sizes := size // the first of them
	canonical := int(end)+len(crlf) == f.Line && b[end] == '\r'
	if s.sizes == 2 {
		sizes = cutLast(b, a)
		n := parseSize(sizes.of(b))
		if n < 0 || n > f.Size {
			return false
		}
		a = trim(b, span{a.lo, sizes.lo})
		canonical = canonical && n > 0 && joined(b, sizes, size)
		if n > 0 {
			f.Op = OpHPub
			f.HeaderLen = n
			f.HdrToken = sizes.of(b)
		}
	}
	t := cutFirst(b, a)
	switch {
	case t.hi == 0:
		canonical = canonical && joined(b, subject, sizes)
	case t.hi == a.hi:
		f.Reply = t.of(b)
		canonical = canonical && joined(b, subject, t) && joined(b, t, sizes)
	default:
		return groups(b, a, t, f)
	}
	if canonical {
		f.Tail = b[subject.hi+1 : f.Line]
	}
	return true
}

// canonicalMessage reads the arguments from the subject on if they have the form of a canonical publish. The subject begins at
// b[start], or behind a space there.
func (s shape) canonicalMessage(b []byte, start int, f *LinkFrame) bool {
	if b[start] == ' ' {
		start++
	}
	var a Ahead
	last := a.scan(b, start, s.sizes == 2)
	if last == 0 {
		return false
	}
	f.Op = OpPub
	f.Size = a.Size
	f.Subject = b[start:a.Subject]
	f.SizeToken = b[a.sizeAt:last]
	f.Tail = b[a.Subject+1 : f.Line]
	if a.Reply > a.Subject {
		f.Reply = b[a.Subject+1 : a.Reply]
	}
	if a.Header > 0 {
		f.Op = OpHPub
		f.HeaderLen = a.Header
		f.HdrToken = b[a.Reply+1 : a.sizeAt-1]
	}
	return true
}

// joined reports whether exactly one space is between two tokens.
func joined(b []byte, first, second span) bool {
	return second.lo == first.hi+1 && b[first.hi] == ' '
}

// groups reads "| groups" or "+ reply groups"; sign is the first token.
func groups(b []byte, a, sign span, f *LinkFrame) bool {
	if sign.hi-sign.lo != 1 {
		return false
	}
	a.lo = sign.hi
	switch b[sign.lo] {
	case '+':
		reply := cutFirst(b, a)
		f.Reply = reply.of(b)
		a.lo = reply.hi
	case '|':
	default:
		return false
	}
	a = trim(b, a)
	f.Groups = Names(b[a.lo:a.hi])
	return true
}

// interest reads "[origin] [account] subject [group [weight]]". A group needs a weight if weighed is
// set.
func (s shape) interest(b []byte, a span, f *LinkFrame, weighed bool) bool {
	a, _ = cutSubject(b, s.names(b, a, f), f)
	if f.Subject == nil {
		return false
	}
	group := cutFirst(b, a)
	if group.hi == 0 {
		return true
	}
	f.Queue = group.of(b)
	weight := trim(b, span{group.hi, a.hi})
	if !weighed {
		return weight.lo == weight.hi
	}
	n := parseSize(b[weight.lo:weight.hi])
	f.Weight = int32(n)
	return n > 0
}

// appendInterest appends "verb [origin] [account] subject[ group[ weight]]\r\n". Empty parts are left
// out.
func appendInterest(dst []byte, verb, origin, account, subject, group string, weight int32) []byte {
	dst = append(dst, verb...)
	for _, part := range [...]string{origin, account} {
		if part != "" {
			dst = append(append(dst, part...), ' ')
		}
	}
	dst = append(dst, subject...)
	if group != "" {
		dst = append(append(dst, ' '), group...)
		if weight > 0 {
			dst = AppendUint(append(dst, ' '), uint64(weight))
		}
	}
	return append(dst, crlf...)
}
