package bench

import (
	"fmt"
	"time"

	"peregrine/internal/base/machine/probe"
)

// keeping is streams and consumers that are there and do nothing: what they cost in
// resident memory.
type keeping struct {
	streams   int
	consumers int // of one stream
}

func (s keeping) run(r *run) error {
	m, err := r.manager()
	if err != nil {
		return err
	}
	subject := func(i int) string { return fmt.Sprintf("bench.%05d", i) }
	// One of each first: what the server allocates once is not counted.
	if err := m.streams(1, func(int) string { return "first" }, ""); err != nil {
		return err
	}
	durable := func(int) string {
		return `"deliver_policy":"all","ack_policy":"explicit","replay_policy":"instant"`
	}
	if err := m.consumers(1, durable); err != nil {
		return err
	}
	before, err := r.settledMemory()
	if err != nil {
		return err
	}
	start := time.Now()
	if s.streams > 0 {
		m.name = "IDLE"
		err = m.streams(s.streams, subject, "")
	} else {
		err = m.consumers(s.consumers, durable)
	}
	if err != nil {
		return err
	}
	n := float64(s.streams + s.consumers)
	r.values["made_per_s"] = n / time.Since(start).Seconds()
	if err := r.pause(restAfter); err != nil {
		return err
	}
	after, err := r.settledMemory()
	if err != nil {
		return err
	}
	r.recordGrowth("kib_per_asset", before, after, n)
	r.recordMemory()
	return nil
}

// resting is messages for which something will happen in an hour or later: what the server
// does meanwhile.
type resting struct {
	messages int
	header   string // lines that say when
	numbered bool   // each has a subject of its own
}

// restAfter is how long a server may tidy up after the last message.
const restAfter = 5 * time.Second

func (s resting) run(r *run) error {
	m, err := r.manager()
	if err != nil {
		return err
	}
	const allow = `,"allow_msg_ttl":true,"allow_msg_schedules":true,"allow_rollup_hdrs":true`
	if err := m.streams(1, func(int) string { return "bench.>" }, allow); err != nil {
		return err
	}
	before, err := r.settledMemory()
	if err != nil {
		return err
	}
	what := contents{subjects: []string{"bench.00000"}, numbered: s.numbered, header: s.header, payload: 16}
	if err := r.fill(s.messages, what); err != nil {
		return err
	}
	if err := r.pause(restAfter); err != nil {
		return err
	}
	used, err := probe.ExactCPU(r.target.PID)
	if err != nil {
		return err
	}
	seen, err := r.measure(r.Duration)
	if err != nil {
		return err
	}
	now, err := probe.ExactCPU(r.target.PID)
	if err != nil {
		return err
	}
	r.values["idle_cpu_pct"] = 100 * (now - used).Seconds() / seen.wall.Seconds()
	after, err := r.settledMemory()
	if err != nil {
		return err
	}
	r.recordGrowth("kib_per_asset", before, after, float64(s.messages))
	r.recordMemory()
	return nil
}
