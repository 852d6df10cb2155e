package config

import "strings"

// validSubject reports whether s is a valid subject. Wildcards are allowed.
func validSubject(s string) bool {
	return hasTokens(s) && !strings.ContainsAny(s, "\t\n\f\r ")
}

// hasTokens reports whether s consists of tokens that are not empty, whatever
// characters they have.
func hasTokens(s string) bool {
	for {
		token, rest, more := strings.Cut(s, ".")
		if token == "" || token == ">" && more {
			return false
		}
		if !more {
			return true
		}
		s = rest
	}
}

// isWild reports whether subject has a wildcard token.
func isWild(subject string) bool {
	for token := range strings.SplitSeq(subject, ".") {
		if token == "*" || token == ">" {
			return true
		}
	}
	return false
}

// isLiteral reports whether s is a valid subject without wildcards.
func isLiteral(s string) bool { return validSubject(s) && !isWild(s) }
