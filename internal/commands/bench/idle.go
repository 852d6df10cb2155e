package bench

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/machine/probe"
)

// idle measures the memory of connections that hold one subscription
// each and then stay silent.
type idle struct{ conns int }

// dialers is the number of connections that are made at the same time.
const dialers = 8

func (i idle) run(r *run) error {
	if err := r.allowFiles(i.conns); err != nil {
		return err
	}
	if r.target.PID == 0 {
		return ErrNeedsProcess
	}
	// The first connection is not measured, because it includes memory that the
	// server allocates only once.
	if _, err := r.dial(); err != nil {
		return err
	}
	before, err := r.settledMemory()
	if err != nil {
		return err
	}
	start := time.Now()
	if err := r.dialMany(i.conns); err != nil {
		return err
	}
	r.values["conns_per_s"] = float64(i.conns) / time.Since(start).Seconds()
	after, err := r.settledMemory()
	if err != nil {
		return err
	}
	r.recordGrowth("kib_per_conn", before, after, float64(i.conns))
	r.recordMemory()
	return nil
}

// dialMany opens n connections with one subscription each. A reader thread
// reads them.
func (r *run) dialMany(n int) error {
	opened, err := r.dialEach(n, func(k int, c *conn) error {
		return c.roundTrip(fmt.Appendf(nil, "SUB idle%s.%d 1\r\n", r.target.scope, k))
	})
	if err != nil {
		return err
	}
	for _, c := range opened {
		if err := r.watch(c, &frames{}); err != nil {
			return err
		}
	}
	return nil
}

// dialEach opens n connections, several at a time, and calls begin for each.
func (r *run) dialEach(n int, begin func(k int, c *conn) error) ([]*conn, error) {
	var next atomic.Int64
	var all sync.WaitGroup
	errs := make(chan error, dialers)
	opened := make([]*conn, n)
	for range dialers {
		all.Go(func() {
			for k := int(next.Add(1)) - 1; k < n && r.ctx.Err() == nil; k = int(next.Add(1)) - 1 {
				c, err := r.dial()
				if err == nil {
					opened[k] = c
					err = begin(k, c)
				}
				if err != nil {
					errs <- fmt.Errorf("connection %d of %d: %w", k+1, n, err)
					return
				}
			}
		})
	}
	all.Wait()
	select {
	case err := <-errs:
		return nil, err
	default:
		return opened, r.ctx.Err()
	}
}

// memory has the sizes of a process in bytes.
type memory struct{ private, resident int64 }

// settledMemory returns the server's memory once it is stable: two
// readings 200 ms apart differ by at most 1 %, or 3 s have passed.
func (r *run) settledMemory() (memory, error) {
	var last memory
	for range 15 {
		resident, _, err := probe.ReadMemory(r.target.PID)
		if err != nil {
			return memory{}, err
		}
		now := memory{probe.ReadPrivateMemory(r.target.PID), resident}
		if diff := resident - last.resident; diff < resident/100 && -diff < resident/100 {
			return now, nil
		}
		last = now
		if err := r.pause(200 * time.Millisecond); err != nil {
			return memory{}, err
		}
	}
	return last, nil
}

// recordGrowth sets the figure for the resident memory of each of n things, and the one for their private memory.
func (r *run) recordGrowth(name string, before, after memory, n float64) {
	r.values[name] = float64(after.resident-before.resident) / 1024 / n
	r.values["own_"+name] = float64(after.private-before.private) / 1024 / n
}
