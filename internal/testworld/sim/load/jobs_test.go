package load

import (
	"fmt"
	"testing"

	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// Gets return the dead letter of job 1 at sequence 1, and later that of job 2. Only a failed disk of a standalone server excuses that.
func TestDeadLetterWhoseSequenceIsReused(t *testing.T) {
	const failedAt, healthyAt = 5, 6
	replace := func(servers int, shownAt ...int64) (k *jobs, failure *virtual.Failure) {
		s := virtual.New(1)
		l := &Load{s: s, servers: failingAt{at: failedAt}, plan: Plan{Servers: servers}, filler: make([]byte, 2*payloadMax)}
		k = &jobs{Load: l, config: api.StreamConfig{Name: "S"}, consumer: asset{path: "S.C"}, letters: map[uint64]*letter{}}
		k.all = []*job{{number: 1}, {number: 2}}
		show := func(number int, at int64) {
			header := fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: S.C.%d.%[1]d.0\r\n\r\n", number)
			m := api.StoredMsg{Sequence: 1, Subject: "$DLQ.S.C.S.0", Header: header, Data: l.payload(number, numberBytes)}
			k.record(&client{Load: l}, &m, at)
		}
		return k, s.Run(func() {
			for _, at := range shownAt {
				show(1, at)
			}
			show(2, healthyAt)
		})
	}
	k, failure := replace(1, failedAt)
	if failure != nil || len(k.all[0].letters) != 0 || len(k.all[1].letters) != 1 {
		t.Errorf("the jobs have %d and %d dead letters, want 0 and 1: %v", len(k.all[0].letters), len(k.all[1].letters), failure)
	}
	refused := func(servers int, shownAt ...int64) {
		t.Helper()
		if _, failure := replace(servers, shownAt...); failure == nil || failure.Check != virtual.Altered {
			t.Errorf("the check ends with %v", failure)
		}
	}
	refused(1, healthyAt)
	refused(1, failedAt, healthyAt)
	refused(1, healthyAt, failedAt)
	refused(3, failedAt)
}
