package sublist

// Result lists the receivers of a message. It is immutable and shared, and may be kept,
// unless it is the caller's own scratch.
type Result[T any] struct {
	// Plain holds every plain subscriber, grouped by loop, loops ascending.
	Plain []*T
	// Groups holds the queue groups, each name once, in no particular order.
	Groups []Group[T]
}

// Group is a queue group. One of its members receives the message.
type Group[T any] struct {
	Name    string
	Members []*T
	// Weights holds the number of subscribers that each member represents. It is
	// empty if every member represents one.
	Weights []int32
	total   uint64 // sum of Weights
}

// Pick returns the index of the member to try first. random must be uniformly
// distributed. Members are weighted by the number of subscribers that they represent.
// If a member refuses, the caller tries the next ones in order, with wrap-around.
func (g *Group[T]) Pick(random uint64) int {
	if len(g.Weights) == 0 {
		return int(random % uint64(len(g.Members)))
	}
	n := random % g.total
	for i, w := range g.Weights {
		if n < uint64(w) {
			return i
		}
		n -= uint64(w)
	}
	return len(g.Members) - 1
}

// Weight returns the number of subscribers that member i represents.
func (g *Group[T]) Weight(i int) int32 {
	if len(g.Weights) == 0 {
		return 1
	}
	return g.Weights[i]
}
