package stream

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"peregrine/jetstream/api"
)

// The larger page exceeds keptPageBytes, so it takes the second search.
func TestDetailsGoDirectlyIntoTheResponse(t *testing.T) {
	for _, n := range []uint64{9, 3001} {
		h := begin(t, nil)
		for i := range n {
			h.pub("", fmt.Sprintf("c.%060d", i), "")
		}
		var missing []uint64
		for seq := uint64(2); seq < n; seq += 2 {
			h.s.Delete(&api.MsgDeleteRequest{Seq: seq}, h.now, &h.out)
			missing = append(missing, seq)
		}
		st, _ := h.s.State()
		page := NewSubjectPage(&h.s.messages.Queries, &api.StreamInfoRequest{SubjectsFilter: "c.*"}, 1<<30)
		page.Reserve(&st)
		ReserveDeleted(&st)
		text, _ := json.Marshal(&st)
		var got api.StreamState
		err := json.Unmarshal(page.Fill(FillDeleted(&h.s.messages.Queries, text, &st)), &got)
		if err != nil || !slices.Equal(got.Deleted, missing) || len(got.Subjects) != len(missing)+1 {
			t.Errorf("%d messages: %d deleted, %d subjects, %v", n, len(got.Deleted), len(got.Subjects), err)
		}
		if allocations := testing.AllocsPerRun(10, func() { FillDeleted(&h.s.messages.Queries, text, &st) }); allocations > 5 {
			t.Errorf("%d messages: %.0f allocations", n, allocations)
		}
	}
}
