package backuprepo

import (
	"testing"
	"time"
)

// The target has had no raft group at its point, so the redrive in a term follows that point, whatever the clocks say.
func TestReturnAfterAMoveFollowsThePoint(t *testing.T) {
	t.Parallel()
	point := &Point{Owner: 1, Created: 10, Time: 30, Leadership: [3]uint64{7}}
	if target := (Target{Returned: true, Time: 20, Leadership: [2]uint64{0, 2}}); !target.returnedAfter(point, 1) {
		t.Error("the point counts as having the letter")
	}
}

func TestReturnToARecreatedStreamIsInDoubt(t *testing.T) {
	t.Parallel()
	f := func(created, taken time.Duration, inDoubt bool) {
		t.Helper()
		jobs := &Point{Key: Key{"A", "jobs"}, Created: int64(created), Time: int64(taken), Leadership: [3]uint64{7, 0, 1}}
		letters := &Point{Key: Key{"A", "dlq"}, Targets: []Target{{Key: jobs.Key, Returned: true, Time: int64(time.Hour)}}}
		c := &Catalog{Streams: map[Key][]*Point{jobs.Key: {jobs}, letters.Key: {letters}}}
		c.runs = map[Key][]*run{jobs.Key: nil, letters.Key: nil}
		if list, _ := c.choose(false); (list[0].Doubt != "") != inDoubt {
			t.Errorf("created at %v, and taken at %v: %q", created, taken, list[0].Doubt)
		}
	}
	f(time.Hour+time.Second, time.Hour+2*time.Second, true)
	f(time.Hour+time.Second, 2*time.Hour, false)
	f(time.Minute, time.Hour+2*time.Second, false)
}
