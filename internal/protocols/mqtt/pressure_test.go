package mqtt

import (
	"testing"
	"time"
)

func TestLinksWaitAgainAfterAStall(t *testing.T) {
	const moves = "+--++--+++++" // one step each second
	const want = "..s...ssss.."
	var p progress
	for i := range moves {
		p.step(int64(1+i)*int64(time.Second), moves[i] == '+', 2*time.Second)
		if p.stalled != (want[i] == 's') {
			t.Errorf("step %d: stalled is %t", i, p.stalled)
		}
	}
}
