package codec

import (
	"bytes"
	"strings"
)

// Text is the type of a header's key or value.
type Text interface{ ~string | ~[]byte }

// AppendHeaderStatus appends a status line, "NATS/1.0 code[ description]\r\n".
func AppendHeaderStatus(dst []byte, code int, description string) []byte {
	dst = AppendUint(append(dst, headerMagic+" "...), uint64(code))
	if description != "" {
		dst = appendOneLine(append(dst, ' '), description)
	}
	return append(dst, crlf...)
}

// AppendHeaderStart appends the status line of an ordinary block.
func AppendHeaderStart(dst []byte) []byte { return append(dst, headerMagic+crlf...) }

// AppendHeaderLine appends "key: value\r\n". It replaces CR and LF in value by blanks,
// so a value cannot start another line.
func AppendHeaderLine[K, V Text](dst []byte, key K, value V) []byte {
	dst = append(append(dst, key...), ": "...)
	return append(appendOneLine(dst, value), crlf...)
}

// AppendHeaderEnd appends the empty line that ends a block.
func AppendHeaderEnd(dst []byte) []byte { return append(dst, crlf...) }

func appendOneLine[V Text](dst []byte, value V) []byte {
	at := len(dst)
	dst = append(dst, value...)
	for i := at; i < len(dst); i++ {
		if dst[i] == '\r' || dst[i] == '\n' {
			dst[i] = ' '
		}
	}
	return dst
}

// AppendNoResponders appends a header block with status 503, which means that
// nobody listens on subject. Its length is NoRespondersLen + len(subject).
func AppendNoResponders(dst, subject []byte) []byte {
	dst = append(dst, noRespondersHead...)
	return append(append(dst, subject...), crlf+crlf...)
}

const (
	noRespondersHead = headerMagic + " 503\r\nNats-Subject: "
	// NoRespondersLen is the length in bytes of a no-responders block without
	// its subject.
	NoRespondersLen = len(noRespondersHead) + 2*len(crlf)
)

// AppendNoRespondersMsg appends an HMSG frame with that block, for the subscription sid
// to reply.
func AppendNoRespondersMsg(dst, reply, sid, subject []byte) []byte {
	n := NoRespondersLen + len(subject)
	dst = AppendHMsgHead(dst, reply, sid, nil, n, n)
	return append(AppendNoResponders(dst, subject), crlf...)
}

// headerOpen returns hdr without the empty line at its end, so that lines can
// be added. If hdr is not a block, it returns the beginning of a new one.
func headerOpen(hdr []byte) []byte {
	if len(hdr) < len(HeaderEmpty) {
		return []byte(HeaderEmpty[:len(HeaderEmpty)-len(crlf)])
	}
	return bytes.TrimSuffix(hdr, crlfBytes)
}

// AppendHeaderAdd appends hdr with an additional line at its end. If hdr is empty, it
// appends a block with that line. hdr is borrowed and must not overlap dst.
func AppendHeaderAdd[V Text](dst, hdr []byte, key string, value V) []byte {
	dst = append(dst, headerOpen(hdr)...)
	return AppendHeaderEnd(AppendHeaderLine(dst, key, value))
}

// AppendHeaderSet appends hdr with value in the first line of key and without other
// lines of key. If there is no such line, it adds one at the end. hdr is borrowed and
// must not overlap dst.
func AppendHeaderSet[V Text](dst, hdr []byte, key string, value V) []byte {
	at := headerFind(hdr, key, 0)
	if at < 0 {
		return AppendHeaderAdd(dst, hdr, key, value)
	}
	dst = append(dst, hdr[:at]...)
	dst = AppendHeaderLine(dst, key, value)
	return appendWithout(dst, hdr, key, headerLineEnd(hdr, at))
}

// AppendHeaderLast appends hdr with exactly one line of key, at the end. hdr is
// borrowed and must not overlap dst.
func AppendHeaderLast[V Text](dst, hdr []byte, key string, value V) []byte {
	dst = appendWithout(dst, headerOpen(hdr), key, 0)
	return AppendHeaderEnd(AppendHeaderLine(dst, key, value))
}

// AppendHeaderAlone is like AppendHeaderLast, but also removes every line that a
// lenient reader could take for key: with other capitals, with blanks around the key,
// or after a line that ends with only a line feed or only a carriage return.
func AppendHeaderAlone[V Text](dst, hdr []byte, key string, value V) []byte {
	rest := headerOpen(hdr)
	for len(rest) > 0 {
		end := bytes.IndexByte(rest, '\n') + 1
		if end == 0 {
			end = len(rest)
		}
		if cr := bytes.IndexByte(rest[:end], '\r') + 1; cr > 0 && cr < end-1 {
			end = cr
		}
		line := rest[:end]
		rest = rest[end:]
		colon := bytes.IndexByte(line, ':')
		if colon < len(key) || !strings.EqualFold(string(bytes.TrimSpace(line[:colon])), key) {
			dst = append(dst, line...)
		}
	}
	return AppendHeaderEnd(AppendHeaderLine(dst, key, value))
}

// appendWithout appends hdr[from:] without the lines of key in it; from is the
// start of a line.
func appendWithout(dst, hdr []byte, key string, from int) []byte {
	for {
		at := headerFind(hdr, key, from)
		if at < 0 {
			return append(dst, hdr[from:]...)
		}
		dst = append(dst, hdr[from:at]...)
		from = headerLineEnd(hdr, at)
	}
}

// headerLineEnd returns where the line at hdr[at] ends, its CRLF included.
func headerLineEnd(hdr []byte, at int) int {
	if i := bytes.Index(hdr[at:], crlfBytes); i >= 0 {
		return at + i + len(crlf)
	}
	return len(hdr)
}

// HeaderDelete removes every line of key from hdr in place. It returns the rest, or nil
// if no line is left. The caller owns hdr, which must not belong to a Frame.
func HeaderDelete(hdr []byte, key string) []byte {
	from := headerFind(hdr, key, 0)
	if from < 0 {
		return hdr
	}
	return headerOrNil(appendWithout(hdr[:from], hdr, key, headerLineEnd(hdr, from)))
}

// HeaderDeletePrefix removes every line that begins with prefix from hdr in place. It
// returns the rest, or nil if no line is left.
func HeaderDeletePrefix(hdr []byte, prefix string) []byte {
	w := headerLineEnd(hdr, 0)
	if w == len(hdr) {
		return hdr
	}
	for r := w; r < len(hdr); {
		end := headerLineEnd(hdr, r)
		if line := hdr[r:end]; len(line) < len(prefix) || string(line[:len(prefix)]) != prefix || len(line) == len(crlf) {
			w += copy(hdr[w:], line)
		}
		r = end
	}
	return headerOrNil(hdr[:w])
}

func headerOrNil(hdr []byte) []byte {
	if len(hdr) <= len(HeaderEmpty) {
		return nil
	}
	return hdr
}

// AppendHeaderReplacing appends a header block in which each line whose key ends with suffix has the given value.
func AppendHeaderReplacing(dst, block []byte, suffix string, value []byte) []byte {
	for line := range bytes.Lines(block) {
		if key, _, ok := bytes.Cut(line, []byte{':'}); ok && bytes.HasSuffix(key, []byte(suffix)) {
			dst = AppendHeaderLine(dst, string(key), value)
		} else {
			dst = append(dst, line...)
		}
	}
	return dst
}
