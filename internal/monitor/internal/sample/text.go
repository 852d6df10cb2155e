package sample

import "strings"

// textMax is the length in bytes from which a text is cut. Names of streams and consumers are
// never longer, so they stay unique.
const textMax = 256

// Text prepares a text that a client or another server has chosen for a label or a table: the
// result is short and valid UTF-8.
func Text(s string) string {
	if len(s) > textMax {
		return strings.ToValidUTF8(s[:textMax], "") + "…"
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}
