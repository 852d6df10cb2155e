package host

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The receiver gets each element once, and never before an element whose add had returned earlier. The senders reuse their elements,
// as batches do.
func TestPostedListKeepsTheOrderOfManySenders(t *testing.T) {
	const senders, each = 64, 100
	var list postedList
	var added [senders]atomic.Int64
	var got [senders]int64
	var all sync.WaitGroup
	for sender := range senders {
		all.Go(func() {
			free, other := make(chan *posted, 3), (sender+1)%senders
			for range cap(free) {
				free <- new(posted)
			}
			for n := range int64(each) {
				p := <-free
				before := added[other].Load()
				p.f = func() {
					if got[sender] != n || got[other] < before {
						t.Errorf("element %d of sender %d follows %d of its own, and %d of %d others", n, sender, got[sender], got[other], before)
					}
					got[sender]++
					free <- p
				}
				list.add(p)
				added[sender].Add(1)
			}
		})
	}
	for left, end := senders*each, time.Now().Add(time.Minute); left > 0; runtime.Gosched() {
		for p := list.take(); p != nil; left-- {
			f := p.f
			p = p.next
			f()
		}
		if time.Now().After(end) {
			t.Fatalf("%d elements are lost", left)
		}
	}
	all.Wait()
	if list.take() != nil {
		t.Error("an element is repeated")
	}
}

func TestLoadIsThatOfTheLastSecond(t *testing.T) {
	const second = int64(time.Second)
	var l load
	var busy time.Duration
	want := func(now int64, percent int) {
		t.Helper()
		if got := l.percentAt(now); got != percent {
			t.Errorf("at %v: %d %%, want %d", time.Duration(now), got, percent)
		}
	}
	turn := func(now int64, took time.Duration) {
		busy += took
		if l.due(now) {
			l.measure(now, busy)
		}
	}
	turn(1000*second, 0)
	turn(1000*second+second/2, 400*time.Millisecond)
	want(1000*second+second/2, 0)
	turn(1001*second, 400*time.Millisecond)
	want(1002*second, 80)
	want(1004*second, 0) // the shard sleeps
	turn(1011*second, time.Second)
	want(1011*second, 10)
}
