package server

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/loop"
)

// cpuQuota is the CPU quota when the program starts, in CPUs; 0 is none.
var cpuQuota = machine.CPUQuota()

// withinQuota returns the number of loops, at most most, that a quota keeps busy. Go's own
// choice for a quota is at least two.
func withinQuota(most int, quota float64) int {
	if quota > 0 && quota < float64(most) {
		return int(math.Ceil(quota))
	}
	return most
}

// checkPolling returns an error if the loops cannot poll as the options say.
func (o *Options) checkPolling() error {
	switch {
	case o.BusyPoll < 0:
		return fmt.Errorf("busy-poll must not be negative, but is %v", o.BusyPoll)
	case o.BusyPoll == 0:
	case o.NoBusyPoll:
		return errors.New("busy_poll and no_busy_poll contradict each other: remove one of them")
	case o.Engine == "gnet":
		return errors.New("busy-poll needs the engine epoll or io_uring, which exist on Linux: gnet cannot poll")
	}
	return nil
}

// pollsBriefly reports whether loops poll for an event that is about to come. Under a CPU
// quota they do not: polls would use up the quota, and the kernel would then stop the process.
func (o *Options) pollsBriefly() bool { return !o.NoBusyPoll && cpuQuota == 0 }

// Polling describes how the loops poll, for package monitor.
func (s *Server) Polling() string {
	switch o := s.options(); {
	case o.BusyPoll == loop.PollAlways:
		return "always"
	case o.BusyPoll > 0:
		return o.BusyPoll.String()
	case o.pollsBriefly() && o.Engine != "gnet":
		return "brief"
	}
	return "off"
}

// BusyPoll returns the time for which pinned shards poll. Package jetstream asks its core for it.
func (j *jetStream) BusyPoll() time.Duration { return j.srv.options().shardPolling() }

// shardPolling is BusyPoll, or 0 if polling shards would leave no processor to other goroutines.
func (o *Options) shardPolling() time.Duration {
	if runtime.GOMAXPROCS(0) < o.processorsForPolling() {
		return 0
	}
	return o.BusyPoll
}

func (o *Options) processorsForPolling() int { return o.allLoops() + len(o.pinned().Shards) + 1 }

// logPolling tells how the loops poll, if that is not the default.
func (s *Server) logPolling() {
	o := s.options()
	switch o.BusyPoll {
	case 0:
		if cpuQuota > 0 {
			s.log.Noticef("  Polling:  off, because the CPU quota is %.3g", cpuQuota)
		}
		return
	case loop.PollAlways:
		s.log.Noticef("  Polling:  always")
	default:
		s.log.Noticef("  Polling:  for %v after traffic", o.BusyPoll)
	}
	polling := o.allLoops()
	if len(o.PinCPUs) > 0 {
		polling = o.Loops + len(o.pinned().Links)
	}
	shards := len(o.pinned().Shards)
	if o.shardPolling() > 0 {
		polling += shards
	} else if shards > 0 {
		s.log.Warnf("Pinned shards do not poll, because GOMAXPROCS is below %d", o.processorsForPolling())
	}
	if cpuQuota > 0 && float64(polling) >= cpuQuota {
		s.log.Warnf("Polling loops can use up the CPU quota (loops: %d, quota: %.3g), and the kernel then stops the server for a while",
			polling, cpuQuota)
	} else if cpus := runtime.NumCPU(); polling >= cpus {
		s.log.Warnf("Polling loops can occupy all usable CPUs (loops: %d, CPUs: %d), so other threads and local clients wait: use fewer loops",
			polling, cpus)
	}
}
