package latency

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type reports chan string

func (r reports) Report(far *Event[int]) {
	if far == nil {
		r <- "alone"
	} else {
		r <- far.ID
	}
}

func TestHalvesJoinInEitherOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h Halves[int]
		near := make(reports, 8)
		h.AddNear("a", near)
		h.AddFar("b", &Event[int]{ID: "b"})
		h.AddFar("a", &Event[int]{ID: "a"})
		h.AddNear("b", near)
		h.AddNear("only near", near)
		h.AddFar("only far", &Event[int]{ID: "never"})
		time.Sleep(halfTime) // virtual time
		synctest.Wait()
		close(near)
		var got []string
		for id := range near {
			got = append(got, id)
		}
		if want := []string{"a", "b", "alone"}; !slices.Equal(got, want) || len(h.all) > 0 {
			t.Errorf("reports %q, want %q; %d halves are left", got, want, len(h.all))
		}
	})
}
