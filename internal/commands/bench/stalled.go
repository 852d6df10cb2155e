package bench

import (
	"math"
	"time"

	"peregrine/internal/base/machine/probe"
)

// stalled is subscribers that do not read while messages are sent to all of
// them: the memory that the server needs for what waits. Afterwards they read
// everything, so a server that has closed one of them fails. The connections have the
// segments of an Ethernet, so that the messages wait in the server and not in the system.
type stalled struct {
	readers  int
	payload  int
	messages int // each reader gets all of them
}

// ethernetSegment is the payload of a TCP segment on an Ethernet.
const ethernetSegment = 1460

// calm is the time that a server has to take all messages, and after the last delivery to
// return its memory.
const calm = 2 * time.Second

func (s stalled) run(r *run) error {
	if r.target.PID == 0 {
		return ErrNeedsProcess
	}
	if err := r.allowFiles(s.readers + s.messages); err != nil {
		return err
	}
	f := r.newFlow(math.MaxInt)
	near := *r.target
	near.segment = ethernetSegment
	r.target = &near
	readers, err := r.dialEach(s.readers, func(_ int, c *conn) error { return c.roundTrip([]byte("SUB stalled 1\r\n")) })
	if err != nil {
		return err
	}
	// Each message has a publisher of its own. nats-server lets a publisher wait until one full
	// socket takes its bytes, so a single one would not get far.
	publishers, err := r.dialEach(s.messages, func(id int, c *conn) error {
		p := publisher{r: r, c: c, id: id, block: newBlock("stalled", "", s.payload, 1, 1)}
		return p.writeBlock()
	})
	if err != nil {
		return err
	}
	if err := r.pause(calm); err != nil {
		return err
	}
	if _, err := r.settledMemory(); err != nil {
		return err
	}
	f.sent.Store(uint64(len(publishers)) * uint64(s.readers))
	for _, c := range readers {
		if err := r.watch(c, &frames{order: orderExactly, next: make([]uint64, s.messages), done: f}); err != nil {
			return err
		}
	}
	if err := r.settle(f); err != nil {
		return err
	}
	r.recordMemory()
	if err := r.pause(calm); err != nil {
		return err
	}
	now, _, err := probe.ReadMemory(r.target.PID)
	r.values["rss_after_mb"] = float64(now) / (1 << 20)
	return err
}
