package server

import (
	"errors"
	"fmt"
	"runtime"

	"peregrine/loop"
)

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

// pollsBriefly reports whether loops poll for an event that is about to come.
func (o *Options) pollsBriefly() bool { return !o.NoBusyPoll }

// logPolling tells how the loops poll, if that is not the default.
func (s *Server) logPolling() {
	o := s.options()
	switch o.BusyPoll {
	case 0:
		return
	case loop.PollAlways:
		s.log.Noticef("  Polling:  always")
	default:
		s.log.Noticef("  Polling:  for %v after traffic", o.BusyPoll)
	}
	polling := o.allLoops()
	if len(o.PinCPUs) > 0 {
		polling = o.Loops
	}
	if cpus := runtime.NumCPU(); polling >= cpus {
		s.log.Warnf("Polling loops can occupy all usable CPUs (loops: %d, CPUs: %d), so other threads and local clients wait: use fewer loops", polling, cpus)
	}
}
