package stream

import (
	"strings"
	"testing"
	"time"

	"peregrine/internal/base/memory"
)

func TestOpenBatchesLeaveRoomForAnotherAccount(t *testing.T) {
	shared := &Slots{Most: 40_000}
	for _, size := range []int{39_000, 9_000} {
		h := begin(t, atomicStream)
		account := new(memory.Account)
		h.s.options.Batches.Memory = shared
		h.s.options.Batches.Account = account
		h.pub("empty", "a", strings.Repeat("x", size), "Nats-Batch-Id: 1", "Nats-Batch-Sequence: 1")
		h.pub("10210", "a", strings.Repeat("x", 2000), "Nats-Batch-Id: 2", "Nats-Batch-Sequence: 1")
		defer func() {
			h.pass(11*time.Second, time.Second)
			if used := account.Used(memory.Batches); used != 0 {
				t.Errorf("the account keeps %d bytes", used)
			}
		}()
	}
}
