package topic

import (
	"bytes"
	"strings"

	"peregrine/codec/mqtt"
	"peregrine/internal/base/share"
)

// SubjectMax bounds a subject and its reply subject together, in bytes. A longer control line would
// close a link to another server.
const SubjectMax = 60_000

// special marks the bytes of a topic that are not simply copied.
var special = [256]bool{'/': true, '.': true, ' ': true, '+': true, '#': true, '*': true, '>': true,
	0: true, '\t': true, '\n': true, '\f': true, '\r': true, 0x7f: true}

// AppendSubject appends the subject of a topic name. It returns false if the name is empty or too long, or if it
// contains a wildcard or a control character that separates the fields of the NATS protocol.
func AppendSubject(dst, name []byte) ([]byte, bool) { return convert(dst, name, false) }

func convert(dst, text []byte, filter bool) ([]byte, bool) {
	from, level := len(dst), 0
	for i, c := range text {
		if !special[c] {
			dst = append(dst, c)
			continue
		}
		last := i == len(text)-1
		whole := i == level && (last || text[i+1] == '/')
		switch {
		case c == '/':
			if i == level {
				dst = append(dst, '/')
			}
			dst = append(dst, '.')
			level = i + 1
		case c == '.':
			dst = append(dst, "//"...)
		case c == ' ':
			dst = append(dst, "/20"...)
		case c == '+' && filter && whole:
			dst = append(dst, '*')
		case c == '#' && filter && whole && last:
			dst = append(dst, '>')
		case c == '*' && whole:
			dst = append(dst, "/2A"...)
		case c == '>' && whole:
			dst = append(dst, "/3E"...)
		case c == '*', c == '>':
			dst = append(dst, c)
		default:
			return dst, false
		}
	}
	if level == len(text) {
		dst = append(dst, '/')
	}
	return dst, len(text) > 0 && len(dst)-from <= SubjectMax
}

// AppendName appends the topic name of a subject. It returns false if the result would be a protocol
// error for the client, for example because a NATS client has published to a subject with a "+".
func AppendName(dst, subject []byte) ([]byte, bool) {
	from := len(dst)
	unusual := false
	for i := 0; i < len(subject); i++ {
		switch c := subject[i]; c {
		case '.':
			dst = append(dst, '/')
		case '/':
			if c, size := unescape(subject[i+1:]); size > 0 {
				dst = append(dst, c)
				i += size
			}
		case '+', '#':
			return dst, false
		default:
			dst = append(dst, c)
			unusual = unusual || c == 0 || c >= 0x80
		}
	}
	return dst, len(dst) > from && len(dst)-from <= 0xffff && (!unusual || mqtt.ValidText(dst[from:]))
}

// unescape returns the byte that the text after a slash stands for, and the length of that text. Any other slash is dropped.
func unescape(b []byte) (c byte, size int) {
	if len(b) > 0 && b[0] == '/' {
		return '.', 1
	}
	switch string(b[:min(2, len(b))]) {
	case "20":
		return ' ', 2
	case "2A":
		return '*', 2
	case "3E":
		return '>', 2
	}
	return 0, 0
}

// Reserved reports whether a subject belongs to the server's own traffic for MQTT.
func Reserved(subject []byte) bool { return bytes.HasPrefix(subject, []byte(reservedPrefix)) }

const (
	reservedPrefix = "$MQTT."
	sharePrefix    = "$share/"
)

// Filter is a topic filter in the terms of NATS.
type Filter struct {
	Subject string
	Group   string // the queue group of a shared subscription, see package share; "": none
}

// ParseFilter converts a topic filter. It returns false if the filter is not valid, or if it names reserved subjects.
func ParseFilter(text string) (f Filter, ok bool) {
	if rest, shared := strings.CutPrefix(text, sharePrefix); shared {
		f.Group, text, _ = strings.Cut(rest, "/")
		if f.Group == "" || strings.ContainsAny(f.Group, "+#\t\n\f\r\x7f") {
			return Filter{}, false
		}
		f.Group = strings.ReplaceAll(f.Group, " ", "/20")
	}
	subject, ok := convert(make([]byte, 0, 128), []byte(text), true)
	if !ok || Reserved(subject) || len(subject)+len(f.Group) > SubjectMax {
		return Filter{}, false
	}
	f.Subject = string(subject)
	if f.Group != "" {
		f.Group = share.Subgroup(f.Group, f.Subject)
	}
	return f, true
}

// Subjects returns the one or two subjects that make up the filter: "a/#" also matches "a", which "a.>" does not.
func (f Filter) Subjects() []string {
	// "/#" has no parent, because an empty topic does not exist.
	if parent, ok := strings.CutSuffix(f.Subject, ".>"); ok && parent != "/" {
		return []string{f.Subject, parent}
	}
	return []string{f.Subject}
}

// Hides reports whether a subscription to pattern must not receive a message on subject: a filter that
// begins with a wildcard never matches a topic that begins with "$".
func Hides(pattern string, subject []byte) bool {
	return len(subject) > 0 && subject[0] == '$' && pattern[0] != '$'
}
