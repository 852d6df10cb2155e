package codec

// sizeDigitsMax bounds every number of the protocol: 999,999,999.
const sizeDigitsMax = 9

// parseSize parses 1 to 9 decimal digits, with or without leading zeros. It
// returns -1 for any other text.
func parseSize(tok []byte) int {
	if len(tok) == 0 || len(tok) > sizeDigitsMax {
		return -1
	}
	n := 0
	for _, c := range tok {
		d := c - '0'
		if d > 9 {
			return -1
		}
		n = n*10 + int(d)
	}
	return n
}

// isBlank reports whether c separates a verb from its arguments, and the
// arguments of PUB and HPUB from each other.
func isBlank(c byte) bool { return c == ' ' || c == '\t' }

// span is a range [lo,hi) of the bytes given to Next. Spans in use are never
// empty, so hi == 0 means absent.
type span struct{ lo, hi int32 }

func (s span) of(b []byte) []byte {
	if s.hi == 0 {
		return nil
	}
	return b[s.lo:s.hi]
}

// tokensMax is one more than the arguments of any verb, so that too many
// arguments are noticed.
const tokensMax = 6

// split finds the tokens in b[a.lo:a.hi]. Blanks separate them, and with crlf
// also CR and LF. split returns the number of tokens, but stores only the first
// tokensMax.
func split(b []byte, a span, crlf bool, toks *[tokensMax]span) int {
	n, start := 0, int32(-1)
	for i := a.lo; i <= a.hi; i++ {
		if i < a.hi {
			if c := b[i]; !isBlank(c) && !(crlf && (c == '\r' || c == '\n')) {
				if start < 0 {
					start = i
				}
				continue
			}
		}
		if start >= 0 {
			if n < tokensMax {
				toks[n] = span{start, i}
			}
			n, start = n+1, -1
		}
	}
	return n
}
