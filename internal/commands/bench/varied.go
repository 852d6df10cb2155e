package bench

import (
	"fmt"
	"math"
	"math/rand/v2"
)

// random returns the run's source of random numbers. It gives the same numbers
// for each server.
func (r *run) random() *rand.Rand { return rand.New(rand.NewPCG(r.Seed, 2)) }

// varied measures one publisher with very different messages. Each message goes to
// one of many subjects, at random. Its size is random too, evenly distributed on a
// logarithmic scale. One subscriber receives all.
type varied struct {
	subjects int
	from, to int // payload bytes
	messages int // number of different messages, which are sent again and again
}

func (v varied) run(r *run) error {
	f := r.newFlow(r.Window / (v.to / 4))
	in := &frames{mixed: true, order: orderExactly, next: make([]uint64, 1), done: f}
	if _, err := r.subscriber([]byte("SUB varied.* 1\r\n"), in); err != nil {
		return err
	}
	c, err := r.dial()
	if err != nil {
		return err
	}
	c.writer = true
	if err := r.watch(c, &frames{}); err != nil {
		return err
	}
	p := publisher{r: r, c: c, flow: f, copies: 1}
	blocks := v.blocks(r.random())
	r.write(func() error {
		for i := 0; !r.stop.Load(); i = (i + 1) % len(blocks) {
			p.block = blocks[i]
			if !f.claim(uint64(p.block.frames)) {
				return nil
			}
			if err := p.writeBlock(); err != nil {
				return err
			}
		}
		return nil
	})
	if err := r.pause(r.Warmup); err != nil {
		return err
	}
	seen, err := r.measure(r.Duration, f)
	if err != nil {
		return err
	}
	r.record(seen, float64(seen.total()), 0)
	return r.settle(f)
}

// blocks encodes the messages in blocks of blockBytes or a little more.
func (v varied) blocks(rnd *rand.Rand) (all []*block) {
	var b *block
	for range v.messages {
		if b == nil || len(b.bytes) >= blockBytes {
			b = &block{}
			all = append(all, b)
		}
		size := int(float64(v.from) * math.Pow(float64(v.to)/float64(v.from), rnd.Float64()))
		b.bytes = pubFrame(b.bytes, fmt.Sprintf("varied.%05d", rnd.IntN(v.subjects)), "", size)
		b.at = append(b.at, len(b.bytes)-2-size)
		b.frames++
	}
	return all
}
