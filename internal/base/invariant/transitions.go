package invariant

import (
	"fmt"
	"slices"
)

// Transitions lists for each state of a machine the states that may follow it.
type Transitions[S comparable] map[S][]S

// Enter sets *state to next. With Enabled, it panics if the table lacks that transition.
func (t Transitions[S]) Enter(state *S, next S) {
	if Enabled && !slices.Contains(t[*state], next) {
		panic(fmt.Sprintf("invariant: no transition of %T from %v to %v", next, *state, next))
	}
	*state = next
}
