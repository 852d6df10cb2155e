package memory

import (
	"context"
	"slices"
	"strings"
	"testing"
)

const mib = 1 << 20

func TestFullQueuesFitTheHeap(t *testing.T) {
	ofClusters := []Use{Entries, SmallEntries, Votes, Credit, PeerMessages}
	for i, heap := range []int64{72 * mib, 72 * mib, 400 * mib, 400 * mib} {
		b := New(heap, true)
		clustered := i%2 == 1
		if clustered {
			b.Replicate()
		}
		for _, u := range []Use{Connections, Subscriptions, Streams} {
			for p := b.Pool(u); p.Admits(Portion); {
				p.Add(Portion)
			}
			if b.Pool(u).Used() < heap/32 {
				t.Errorf("%s get only %d bytes", uses[u].name, b.Pool(u).Used())
			}
		}
		for u := range useCount {
			if !clustered && slices.Contains(ofClusters, u) {
				continue
			}
			for uses[u].part > 0 && b.Pool(u).Reserve(Portion) {
				if b.Pool(u).Used() > max(uses[u].floor, Portion) && b.used.Load() > heap/8*7 {
					t.Fatalf("%s exceeds its floor with the memory for garbage: %v", uses[u].name, b.Usage())
				}
			}
			if b.Pool(u).Used() < uses[u].floor {
				t.Errorf("%s does not get its floor: %v", uses[u].name, b.Usage())
			}
		}
		// Only floors and credit may use the memory for garbage, because each queue must advance.
		if used := b.used.Load(); b.counted() > heap/16*15 || used > heap {
			t.Errorf("%d of %d bytes are used: %v", used, heap, b.Usage())
		}
	}
}

func TestLimitsFollowOtherMemory(t *testing.T) {
	b := New(100*mib, false)
	check := func(want int64) {
		t.Helper()
		if got := b.Pool(Outbound).Limit(); got != want*mib {
			t.Errorf("the limit is %d, want %d MiB", got, want)
		}
	}
	b.Pool(Outbound).Add(10 * mib)
	check(50)
	var c Counter
	c.Attach(b.Pool(Publishes))
	for range 20 << 10 {
		c.Add(1 << 10)
	}
	check(40)
	b.Observe(50 * mib)
	check(30)
	b.Resize(200*mib, false)
	check(80)
	c.Set(0)
	check(90)
}

func TestQueueIsFairBetweenAccounts(t *testing.T) {
	b := New(100*mib, true)
	q := NewQueue(b, LargeInput, 40)
	var greedy, modest Account
	var granted []string
	ask := func(a *Account, names ...string) {
		for _, name := range names {
			q.Enqueue(a, 10, func() bool {
				granted = append(granted, name)
				return true
			})
		}
	}
	ask(&greedy, "g1", "g2", "g3", "g4", "g5")
	ask(&modest, "m1", "m2")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if len(granted) != 5 || q.Await(ended, &greedy, 10) {
		t.Fatalf("granted: %v", granted)
	}
	for range 5 {
		q.Release(&greedy, 10)
	}
	q.Release(&modest, 20)
	if !slices.Equal(granted[4:], []string{"m1", "m2", "g5"}) || q.Waiting() || b.Pool(LargeInput).Used() != 0 {
		t.Errorf("granted: %v; %d bytes are left", granted, b.Pool(LargeInput).Used())
	}
}

func TestReturnedBuffersAreUnaccountedAfterTwoCollections(t *testing.T) {
	b := New(100*mib, true)
	b.Pool(Outbound).Add(30 * mib)
	b.Pool(Outbound).Add(-20 * mib)
	for _, want := range [][2]int64{{20 * mib, 5 * mib}, {0, 25 * mib}} {
		b.Observe(35 * mib)
		if got := [2]int64{b.Pool(Returned).Used(), b.Pool(Unaccounted).Used()}; got != want {
			t.Errorf("returned and unaccounted: %v, want %v", got, want)
		}
	}
}

func TestReturnedBuffersCountWhileAnotherQueueGrows(t *testing.T) {
	b := New(100*mib, true)
	b.Pool(Publishes).Add(20 * mib)
	b.Pool(Publishes).Add(-20 * mib)
	b.Pool(Outbound).Add(30 * mib)
	b.Observe(55 * mib)
	if got := [2]int64{b.Pool(Returned).Used(), b.Pool(Unaccounted).Used()}; got != [2]int64{20 * mib, 5 * mib} {
		t.Errorf("returned and unaccounted: %v", got)
	}
}

func TestResponsesCountWithTheirEscapes(t *testing.T) {
	type page struct{ Subjects map[string][]string }
	for text, fits := range map[string]bool{"x": true, "<": false} {
		body := &struct{ page }{page{map[string][]string{"k": {strings.Repeat(text, 2*mib)}}}}
		if err := New(72*mib, true).CheckJSON(body); (err == nil) != fits {
			t.Errorf("%q: %v", text, err)
		}
		if err := New(72*mib, false).CheckJSON(body); err != nil {
			t.Errorf("%q, without a hard limit: %v", text, err)
		}
	}
}

func TestFullPoolHasAReserveForOtherAccounts(t *testing.T) {
	p := New(72*mib, true).Pool(Requests)
	for i := range 1000 {
		var a Account
		for p.ReserveFor(&a, Portion) {
		}
		if i == 1 && a.Used(Requests) < mib/2 {
			t.Errorf("the second account gets %d bytes", a.Used(Requests))
		}
	}
	if p.Used() > 2*p.Limit() {
		t.Errorf("all accounts have %d bytes, and the limit is %d", p.Used(), p.Limit())
	}
}

func TestFallingLimitLeavesRoomForAnotherAccount(t *testing.T) {
	b := New(72*mib, true)
	q := NewQueue(b, LargeInput, 0)
	var stalled, other Account
	for q.Reserve(&stalled, mib) {
	}
	b.Pool(Publishes).Add(50 * mib)
	if !q.Reserve(&other, mib) {
		t.Errorf("no room beside %d bytes, with a limit of %d", q.Used(), q.Limit())
	}
}

func TestManyLoopsShrinkTheState(t *testing.T) {
	f := func(fixed, want int64) {
		t.Helper()
		b := New(72*mib, true)
		b.Pool(Fixed).Add(fixed * mib)
		if _, limit := b.State(); limit != want*mib {
			t.Errorf("the limit is %d, want %d MiB", limit, want)
		}
	}
	f(13, 40)
	f(28, 30)
	f(150, 18)
}
