package api

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestCandidatesLeaveOutUnrelatedStreams(t *testing.T) {
	for _, n := range []int{10, 1000} {
		var set StreamSet
		for i := range n {
			set.Put(&StreamConfig{Name: fmt.Sprint("S", i),
				Subjects: []string{fmt.Sprint("t.", i, ".a.>"), fmt.Sprint("t.", i, ".b")}}, time.Time{}, "")
		}
		set.Put(&StreamConfig{Name: "W", Subjects: []string{"*.*.c"}}, time.Time{}, "")
		set.Put(&StreamConfig{Name: "mirror"}, time.Time{}, "")
		for filter, want := range map[string][]string{
			"t.7.a.x": {"S7"}, "t.7.>": {"S7", "W"}, "t.7.*": {"S7", "W"}, "*.3.b": {"S3"}, "u.v": nil, "": set.Names(), ">": set.Names()[:n+1],
		} {
			if got := set.Candidates(filter); !slices.Equal(got, want) {
				t.Errorf("%d streams, filter %q: %d candidates, want %d", n, filter, len(got), len(want))
			}
		}
	}
}
