package main

import (
	"context"
	"time"

	"peregrine/internal/base/machine/probe"
)

// schedule gives each operation its intended send time.
type schedule struct {
	start    time.Time
	interval time.Duration
}

func newSchedule(rate int) schedule { return schedule{time.Now(), time.Second / time.Duration(rate)} }

func (s schedule) due(i int) time.Time { return s.start.Add(time.Duration(i) * s.interval) }

// samples are the latencies of a run, in the order of sending.
type samples struct {
	schedule
	latencies []time.Duration
	writeRate float64 // acknowledged background writes per second
	cores     float64 // CPU time of the server for each second, with the warm-up
}

// pace calls operation at a fixed rate. A stall also counts against every operation that was due meanwhile.
func pace(ctx context.Context, rate int, length time.Duration, operation func() error) (samples, error) {
	defer probe.PacingThread()()
	s := samples{latencies: make([]time.Duration, max(1, int(length.Seconds()*float64(rate))))}
	s.schedule = newSchedule(rate)
	for i := range s.latencies {
		probe.SleepUntil(s.due(i))
		err := operation()
		s.latencies[i] = time.Since(s.due(i))
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			return samples{}, err
		}
	}
	return s, nil
}

// measure warms up, and then takes the samples of a run.
func (o *options) measure(ctx context.Context, rate int, operation func() error) (samples, error) {
	if err := probe.PinSelf(o.ClientCPU); err != nil {
		return samples{}, err
	}
	defer probe.PinSelf(o.allCPUs)
	if _, err := pace(ctx, rate, o.warmup, operation); err != nil {
		return samples{}, err
	}
	return pace(ctx, rate, o.Duration, operation)
}
