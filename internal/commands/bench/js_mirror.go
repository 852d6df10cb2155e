package bench

import (
	"fmt"
	"time"
)

// mirroring is a mirror that is made when its origin, a stream of the same server, is full.
type mirroring struct {
	messages int
	payload  int
}

// lookPause is between two looks at a mirror: questions should not slow it down.
const lookPause = 5 * time.Millisecond

func (s mirroring) run(r *run) error {
	m, err := r.manager()
	if err != nil {
		return err
	}
	subject := func(int) string { return "bench.00000" }
	if err := m.streams(1, subject, ""); err != nil {
		return err
	}
	if err := r.fill(s.messages, contents{subjects: []string{subject(0)}, payload: s.payload}); err != nil {
		return fmt.Errorf("fill the origin: %w", err)
	}
	f := r.newFlow(1 << 30)
	f.sent.Store(uint64(s.messages))
	config := fmt.Sprintf(`{"name":"MIRROR","storage":"file","num_replicas":1,"mirror":{"name":%q}}`, m.name)
	if _, err := m.ask("$JS.API.STREAM.CREATE.MIRROR", config); err != nil {
		return err
	}
	// The first messages are left out: a server may wait before it begins.
	if err := s.follow(r, m, f, uint64(s.messages/20)); err != nil {
		return err
	}
	before, err := r.snapshot([]*flow{f})
	if err != nil {
		return err
	}
	if err := s.follow(r, m, f, uint64(s.messages)); err != nil {
		return err
	}
	after, err := r.snapshot([]*flow{f})
	if err != nil {
		return err
	}
	seen := before.until(after)
	r.record(seen, float64(seen.total()), 0)
	return nil
}

// follow returns when the mirror has n messages. f counts them.
func (s mirroring) follow(r *run, m *manager, f *flow, n uint64) error {
	for since := nanotime(); ; {
		has, err := m.stored("MIRROR")
		if err != nil {
			return err
		}
		if got := f.got.Load(); has > got {
			f.arrived(has - got)
			since = nanotime()
		}
		if has >= n {
			return nil
		}
		if nanotime()-since > int64(r.Patience) {
			return fmt.Errorf("%w: the mirror has %d of %d messages", errSilent, has, s.messages)
		}
		if err := r.pause(lookPause); err != nil {
			return err
		}
	}
}
