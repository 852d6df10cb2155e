package grammar

import (
	"fmt"
	"sort"
	"strings"
	"unicode"
	"unicode/utf8"
)

// end is the result of next at the end of the file. A NUL byte gives the same result.
const end = 0

// scanner walks over the runes of one file.
type scanner struct {
	src      string
	newlines []int // offsets of the line feeds
	pos      int   // offset of the next rune
	width    int   // bytes of the last rune taken, 0 at the end
	start    int   // offset where the item being read begins
}

func newScanner(src string) scanner {
	s := scanner{src: src, newlines: make([]int, 0, strings.Count(src, "\n"))}
	for i := range len(src) {
		if src[i] == '\n' {
			s.newlines = append(s.newlines, i)
		}
	}
	return s
}

// next takes a rune.
func (s *scanner) next() rune {
	if s.pos >= len(s.src) {
		s.width = 0
		return end
	}
	r, width := utf8.DecodeRuneInString(s.src[s.pos:])
	s.width = width
	s.pos += width
	return r
}

// backup undoes the last call of next. It must not be called twice in a row.
func (s *scanner) backup() { s.pos -= s.width }

func (s *scanner) peek() rune {
	r := s.next()
	s.backup()
	return r
}

// begin makes the item start here.
func (s *scanner) begin() { s.start = s.pos }

// text returns the item read so far.
func (s *scanner) text() string { return s.src[s.start:s.pos] }

// atEnd reports whether the file ended exactly where the item began. Such an item is
// ignored.
func (s *scanner) atEnd() bool { return s.pos <= s.start }

// line returns the line number of the next rune, from 1.
func (s *scanner) line() int { return sort.SearchInts(s.newlines, s.pos) + 1 }

// lineStart returns the offset from which the columns of an item at offset are counted.
func (s *scanner) lineStart(offset int) int {
	if n := sort.SearchInts(s.newlines, offset); n > 0 {
		return s.newlines[n-1]
	}
	return 0
}

// locate returns the line in which the item ends, and the column of an item of
// the given length that ends here.
func (s *scanner) locate(length int) (line, column int) {
	return s.line(), s.pos - s.lineStart(s.start) - length
}

// skipSpace takes white space, line ends included.
func (s *scanner) skipSpace() {
	for isSpace(s.next()) {
	}
	s.backup()
}

// skipBlanks takes blanks, tabs and wide blanks.
func (s *scanner) skipBlanks() {
	for isGap(s.next()) {
	}
	s.backup()
}

// skipComment takes the rest of the line but not its end.
func (s *scanner) skipComment() {
	for {
		if r := s.peek(); isNewline(r) || r == end {
			s.begin()
			return
		}
		s.next()
	}
}

// comment takes a comment if r, the rune just taken, begins one.
func (s *scanner) comment(r rune) bool {
	switch r {
	case '#':
	case '/':
		if s.next() != '/' {
			s.backup()
			// backup works only once, so the slash stays taken.
			s.width = 0
			return false
		}
	default:
		return false
	}
	s.skipComment()
	return true
}

func isBlank(r rune) bool     { return r == ' ' || r == '\t' }
func isGap(r rune) bool       { return isBlank(r) || isWide(r) }
func isSpace(r rune) bool     { return unicode.IsSpace(r) || isWide(r) }
func isNewline(r rune) bool   { return r == '\n' || r == '\r' }
func isSeparator(r rune) bool { return r == '=' || r == ':' }

// isWide reports whether r is a blank or an invisible rune outside of ASCII. Text that
// is copied from web pages and word processors has such blanks.
func isWide(r rune) bool {
	return r > unicode.MaxASCII && (unicode.Is(unicode.Zs, r) || r == zeroWidthSpace || r == byteOrderMark)
}

const zeroWidthSpace = '\u200B'

// isInvisible reports whether r shows nothing, so that nobody types it in a password. The
// two joiners have a meaning in some scripts.
func isInvisible(r rune) bool {
	return r > unicode.MaxASCII && r != '\u200C' && r != '\u200D' && unicode.Is(unicode.Cf, r)
}

// endsWide reports whether r, the rune just taken, is the first of the wide blanks
// behind a value. Wide blanks within a value belong to the value.
func (s *scanner) endsWide(r rune) bool {
	if !isWide(r) {
		return false
	}
	rest := strings.TrimLeftFunc(s.src[s.pos:], isWide)
	return rest == "" || strings.ContainsRune(" \t\r\n;,]}#\x00", rune(rest[0])) || strings.HasPrefix(rest, "//")
}

// shown formats a rune for a message.
func shown(r rune) string {
	if r == '\n' {
		return `\n`
	}
	return string(r)
}

// fail returns a syntax error at the current position.
func (p *parser) fail(format string, args ...any) error {
	line := p.line()
	text := fmt.Sprintf(format, args...)
	return &Error{
		Pos:  Pos{p.file, line, p.pos - p.lineStart(p.pos)},
		Text: fmt.Sprintf("Parse error on line %d: '%s'", line, text),
	}
}
