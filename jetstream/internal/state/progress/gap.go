package progress

import "fmt"

// GapHeader is part of the answer to a mirror or source with a filter, if its request has created a durable consumer. It has the
// sequences from the requested start on that the origin has removed while no such consumer kept them.
const GapHeader = "Peregrine-Gap"

// Gap is a range of sequences, of which Count are missing.
type Gap struct{ First, Last, Count uint64 }

// String returns the value for GapHeader.
func (g Gap) String() string { return fmt.Sprint(g.First, g.Last, g.Count) }

// ParseGap is the inverse of String. It returns an empty gap for an invalid value.
func ParseGap(value []byte) (g Gap) {
	_, err := fmt.Sscan(string(value), &g.First, &g.Last, &g.Count)
	if err != nil || g.First > g.Last || g.Count-1 > g.Last-g.First {
		return Gap{}
	}
	return g
}
