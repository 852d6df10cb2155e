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
	if _, err := r.subscriber([]byte("SUB varied"+r.target.scope+".* 1\r\n"), in); err != nil {
		return err
	}
	c, err := r.dial()
	if err != nil {
		return err
	}
	return r.repeat(c, v.blocks(r.random(), r.target.scope), f)
}

// repeat measures a publisher that sends the blocks again and again.
func (r *run) repeat(c *conn, blocks []*block, f *flow) error {
	c.writer = true
	if err := r.watch(c, &frames{}); err != nil {
		return err
	}
	p := publisher{r: r, c: c, flow: f, copies: 1}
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
	return r.measureRate(f, 0)
}

func (v varied) blocks(rnd *rand.Rand, scope string) []*block {
	return encodeBlocks(v.messages, func(dst []byte) ([]byte, int) {
		size := int(float64(v.from) * math.Pow(float64(v.to)/float64(v.from), rnd.Float64()))
		return pubFrame(dst, fmt.Sprintf("varied%s.%05d", scope, rnd.IntN(v.subjects)), "", size), size
	})
}

// encodeBlocks encodes messages in blocks of blockBytes or a little more. frame appends one, and also returns the size of its payload.
func encodeBlocks(messages int, frame func(dst []byte) ([]byte, int)) (all []*block) {
	var b *block
	for range messages {
		if b == nil || len(b.bytes) >= blockBytes {
			b = &block{}
			all = append(all, b)
		}
		var size int
		b.bytes, size = frame(b.bytes)
		b.at = append(b.at, len(b.bytes)-2-size)
		b.frames++
	}
	return all
}
