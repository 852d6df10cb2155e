package bench

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/machine/probe"
)

// idle measures the resident memory of connections that hold one subscription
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
	r.values["kib_per_conn"] = float64(after-before) / 1024 / float64(i.conns)
	r.recordMemory()
	return nil
}

// dialMany opens n connections with one subscription each. A reader thread
// reads them.
func (r *run) dialMany(n int) error {
	opened, err := r.dialEach(n, func(k int, c *conn) error { return c.roundTrip(fmt.Appendf(nil, "SUB idle.%d 1\r\n", k)) })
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

// settledMemory returns the server's resident size once it is stable: two
// readings 200 ms apart differ by at most 1 %, or 3 s have passed.
func (r *run) settledMemory() (int64, error) {
	var last int64
	for range 15 {
		now, _, err := probe.ReadMemory(r.target.PID)
		if err != nil {
			return 0, err
		}
		if diff := now - last; diff < now/100 && -diff < now/100 {
			return now, nil
		}
		last = now
		if err := r.pause(200 * time.Millisecond); err != nil {
			return 0, err
		}
	}
	return last, nil
}
