package fifo

import (
	"math/rand/v2"
	"testing"
)

func TestElementsLeaveInOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var q Queue[int]
	pushed, popped := 0, 0
	for range 10_000 {
		if q.Len() == 0 || random.IntN(100) < 55 {
			q.Push(pushed)
			pushed++
			continue
		}
		if got := q.Pop(); got != popped || q.Len() != pushed-popped-1 {
			t.Fatalf("got %d, want %d; %d of %d are left", got, popped, q.Len(), pushed)
		}
		popped++
	}
}
