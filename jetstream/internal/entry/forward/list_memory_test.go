package forward

import (
	"fmt"
	"testing"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/internal/state/assignment"
)

func TestListThatWaitsForMemoryIsMeasuredOnce(t *testing.T) {
	const heap, requests = 64 << 20, 20
	w, requester, _ := withStream(t)
	for id := range assignment.ID(10) {
		w.assign(10+id, fmt.Sprint("Z", id), 3)
	}
	requester.env.Memory = memory.New(heap, true)
	responses := requester.env.Memory.Pool(memory.Responses)
	responses.Add(heap)
	for range requests {
		requester.ask("STREAM.LIST", "")
	}
	requester.expect(moment)
	if n := testing.AllocsPerRun(10, requester.router.ordered[0].advance); n > 0 {
		t.Errorf("each look at the waiting list makes %v allocations", n)
	}
	responses.Add(-heap)
	w.run(listTime)
	if len(requester.answers) != requests {
		t.Errorf("%d of %d requests have a response", len(requester.answers), requests)
	}
}
