package bench

import (
	"fmt"
	"math"
	"strconv"
)

// A publisher writes blockBytes at once, as much as the buffer of a stock
// client holds. Of messages with largeMessage bytes or more it writes
// largeBlockBytes at once, because one system call for each would cost the
// generator more than the server under test.
const (
	blockBytes      = 32 << 10
	largeBlockBytes = 128 << 10
	largeMessage    = 4 << 10
)

// shape is a saturating load. It consists of groups of publishers and
// subscribers, each with a subject of its own.
type shape struct {
	groups  int
	pubs    int // per group
	subs    int // per group; each receives all messages, unless queue is set
	queue   bool
	payload int
	spread  int // number of subjects that a publisher uses in turn; 0: one
	// unthrottled publishers have no window; only the server slows them down.
	unthrottled bool
}

// ackBlocks is the number of blocks between two PINGs of a publisher without
// subscribers. The PONG proves that the server has processed the blocks.
const ackBlocks = 8

func (s shape) run(r *run) error {
	var flows []*flow
	for g := range s.groups {
		f, err := s.group(r, g)
		if err != nil {
			return err
		}
		flows = append(flows, f)
	}
	seen, err := r.measureWarm(flows...)
	if err != nil {
		return err
	}
	perUnit := 1
	if s.subs == 0 {
		perUnit = ackBlocks * s.block(r, 0).frames
	}
	r.record(seen, float64(seen.total())*float64(perUnit), s.deliveryBytes(r.target))
	return r.settle(flows...)
}

// subjects returns the subjects to which a group publishes.
func (s shape) subjects(t *Target, group int) (all []string) {
	if s.spread == 0 {
		return []string{fmt.Sprintf("bench%s.%02d", t.scope, group)}
	}
	for i := range s.spread {
		all = append(all, fmt.Sprintf("bench%s.%02d.%03d", t.scope, group, i))
	}
	return all
}

// interest returns the subject to which a group subscribes.
func (s shape) interest(t *Target, group int) string {
	if s.spread == 0 {
		return s.subjects(t, group)[0]
	}
	return fmt.Sprintf("bench%s.%02d.*", t.scope, group)
}

func (s shape) block(r *run, group int) *block {
	size := blockBytes
	if s.payload >= largeMessage {
		size = largeBlockBytes
	}
	return newMixedBlock(s.subjects(r.target, group), "", s.payload, size, max(1, s.windowPerSub(r)/4))
}

// deliveryBytes returns the size of one message as a subscriber receives it, or
// without subscribers as the server does.
func (s shape) deliveryBytes(t *Target) int {
	return len("MSG ") + len(s.subjects(t, 0)[0]) + len(" 1 ") + len(strconv.Itoa(s.payload)) + 4 + s.payload
}

// windowPerSub converts the window of a run into messages per subscriber.
func (s shape) windowPerSub(r *run) int {
	return max(2, r.Window/s.deliveryBytes(r.target)/max(1, s.groups*s.subs))
}

// group opens the connections of one group and starts its publishers.
func (s shape) group(r *run, g int) (*flow, error) {
	window := s.windowPerSub(r) * max(1, s.copies())
	if s.subs == 0 {
		window = max(4, r.Window/(ackBlocks*len(s.block(r, g).bytes))/s.groups)
	}
	if s.unthrottled {
		window = math.MaxInt
	}
	f := r.newFlow(window)
	for range s.subs {
		if err := s.subscribe(r, g, f); err != nil {
			return nil, err
		}
	}
	if err := r.awaitLink(); err != nil {
		return nil, err
	}
	for p := range s.pubs {
		c, err := r.dial()
		if err != nil {
			return nil, err
		}
		c.writer = true
		in := &frames{}
		if s.subs == 0 {
			in.pong = func() { f.arrived(1) }
		}
		if err := r.watch(c, in); err != nil {
			return nil, err
		}
		p := &publisher{r: r, c: c, flow: f, id: p, block: s.block(r, g), copies: uint64(s.copies())}
		if s.subs == 0 {
			r.write(p.publishAcked)
		} else {
			r.write(p.publish)
		}
	}
	return f, nil
}

// copies returns the number of deliveries of one message.
func (s shape) copies() int {
	if s.queue {
		return 1
	}
	return s.subs
}

func (s shape) subscribe(r *run, g int, f *flow) error {
	sub, want := "SUB "+s.interest(r.target, g)+" 1\r\n", orderExactly
	if s.queue {
		sub, want = "SUB "+s.interest(r.target, g)+" workers 1\r\n", orderRising
	}
	if s.payload < stampBytes {
		want = orderNone
	}
	_, err := r.subscriber([]byte(sub), &frames{order: want, next: make([]uint64, s.pubs), done: f})
	return err
}

// publisher owns the write side of one connection.
type publisher struct {
	r      *run
	c      *conn
	flow   *flow
	id     int
	seq    uint64
	block  *block
	copies uint64 // deliveries per message
	mute   bool   // sends no PONGs, so that the server keeps the round trip time that it has measured
}

// publish writes blocks as fast as the server and the window allow.
func (p *publisher) publish() error {
	for !p.r.stop.Load() {
		if !p.flow.claim(uint64(p.block.frames) * p.copies) {
			return nil
		}
		if err := p.writeBlock(); err != nil {
			return err
		}
	}
	return nil
}

// publishAcked publishes for a shape without subscribers. It counts each
// ackBlocks blocks when the server has answered the PING after them.
func (p *publisher) publishAcked() error {
	for !p.r.stop.Load() {
		if !p.flow.claim(1) {
			return nil
		}
		for range ackBlocks {
			if err := p.writeBlock(); err != nil {
				return err
			}
		}
		if err := p.c.write([]byte("PING\r\n")); err != nil {
			return err
		}
	}
	return nil
}

func (p *publisher) writeBlock() error {
	p.block.stampFrom(stamp(p.id, p.seq))
	p.seq += uint64(p.block.frames)
	if p.c.pongDue.Swap(false) && !p.mute {
		if err := p.c.write([]byte("PONG\r\n")); err != nil {
			return err
		}
	}
	return p.c.write(p.block.bytes)
}
