package sublist

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
)

// A table that grows until it is divided, and becomes empty again, never loses a value for its readers.
func TestDividedTable(t *testing.T) {
	const total, firm = 2 * maxCells, 100
	var all literals
	var changes tally
	subjects := make([]string, total)
	for i := range subjects {
		subjects[i] = fmt.Sprint("a.", i)
	}
	someone := new(subscriber)
	insert := func(i int) {
		all.insert(hashOf(subjects[i]), subjects[i], member{ref: someone, weight: 1}, &changes)
	}
	for i := range firm {
		insert(i)
	}
	var done atomic.Bool
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for !done.Load() {
				for i := range firm {
					if all.find(hashOf(subjects[i]), subjects[i]) == nil {
						t.Errorf("%s is missing", subjects[i])
						return
					}
				}
			}
		})
	}
	for i := firm; i < total; i++ {
		insert(i)
	}
	if all.table.parts.Load() == nil {
		t.Error("the table is not divided")
	}
	seen := make(map[string]int)
	all.table.each(func(e *entry) bool { seen[e.subject]++; return true })
	for _, s := range subjects {
		if seen[s] != 1 {
			t.Fatalf("each visits %s %d times", s, seen[s])
		}
	}
	for i := firm; i < total; i++ {
		if !all.remove(hashOf(subjects[i]), subjects[i], member{ref: someone}, &changes) {
			t.Fatalf("%s cannot be removed", subjects[i])
		}
	}
	done.Store(true)
	readers.Wait()
	for i := range firm {
		all.remove(hashOf(subjects[i]), subjects[i], member{ref: someone}, &changes)
	}
	if all.table.live != 0 || all.table.parts.Load() != nil || all.table.cells.Load() != nil {
		t.Error("the empty table holds memory")
	}
}
