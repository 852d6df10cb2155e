package bookmark

import (
	"fmt"
	"strconv"
	"strings"
)

const (
	// Header has the Bookmark of a request.
	Header = "Peregrine-Bookmark"
	// KeptHeader is part of a refusal. It has the last sequence that is still from the time of the bookmark.
	KeptHeader = "Peregrine-Bookmark-Kept"
)

// A Bookmark says that an origin had reached a sequence at a time of its own clock.
type Bookmark struct {
	Seq  uint64 // 0: there is no bookmark
	Time int64  // Unix nanoseconds; 0: unknown
}

// String returns the value of Header.
func (b Bookmark) String() string { return fmt.Sprint(b.Seq, " ", b.Time) }

// Parse is the inverse of String.
func Parse(value string) (b Bookmark, ok bool) {
	first, second, _ := strings.Cut(value, " ")
	seq, seqErr := strconv.ParseUint(first, 10, 62)
	time, timeErr := strconv.ParseUint(second, 10, 63)
	return Bookmark{seq, int64(time)}, seqErr == nil && timeErr == nil && seq > 0
}
