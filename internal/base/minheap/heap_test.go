package minheap

import (
	"slices"
	"testing"

	"peregrine/internal/testworld/seeds"
)

type item struct{ key, index int }

func (a *item) Before(b *item) bool { return a.key < b.key }
func (a *item) SetIndex(i int)      { a.index = i }

func TestHeapAgreesWithAList(t *testing.T) {
	r := seeds.Rand(t, 1)
	var h Heap[*item]
	var list []*item
	drop := func(e *item) { list = slices.DeleteFunc(list, func(x *item) bool { return x == e }) }
	for range 5000 {
		switch op := r.IntN(6); {
		case op < 3 || len(list) == 0:
			e := &item{key: r.IntN(100)}
			Push(&h, e)
			list = append(list, e)
		case op == 3:
			e := list[r.IntN(len(list))]
			e.key = r.IntN(100)
			Fix(h, e.index)
		case op == 4:
			e := list[r.IntN(len(list))]
			if got := Remove(&h, e.index); got != e {
				t.Fatalf("removed %v, want %v", got, e)
			}
			drop(e)
		default:
			want := slices.MinFunc(list, func(a, b *item) int { return a.key - b.key })
			got := Pop(&h)
			if got.key != want.key {
				t.Fatalf("popped %d, want %d", got.key, want.key)
			}
			drop(got)
		}
		if len(h) != len(list) {
			t.Fatalf("%d elements, want %d", len(h), len(list))
		}
	}
}

func TestDownMakesAHeap(t *testing.T) {
	var h Heap[*item]
	for _, key := range seeds.Rand(t, 1).Perm(100) {
		h = append(h, &item{key: key})
	}
	for i := len(h)/2 - 1; i >= 0; i-- {
		Down(h, i)
	}
	for want := range 100 {
		if got := Pop(&h).key; got != want {
			t.Fatalf("popped %d, want %d", got, want)
		}
	}
}
