package delivery

import "testing"

func TestBacklogKeepsOrderAndLimit(t *testing.T) {
	const limit = 3
	b := newBacklog(limit)
	for range 2 { // the second round uses a list that has become empty
		for i := range int64(limit + 1) {
			if taken := b.push(&waitingMessage{size: i}); taken != (i < limit) {
				t.Fatalf("message %d: taken is %v", i, taken)
			}
		}
		for i := range int64(limit) {
			<-b.ready
			if m := b.pop(); m.size != i || b.len() != limit-1-int(i) {
				t.Fatalf("got message %d instead of %d, and %d wait", m.size, i, b.len())
			}
		}
	}
}
