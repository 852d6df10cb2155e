package server

import (
	"fmt"
	"slices"
	"time"

	"peregrine/internal/base/watchdog"
	"peregrine/internal/monitor"
	"peregrine/internal/seams/delays"
	"peregrine/internal/seams/survey"
)

// watch runs until the server stops. The watchdog and the search for stalls share their timer, so an idle server wakes up only once.
func (s *Server) watch() {
	s.watchdog.Run(func(d time.Duration) bool { return s.delays.Sleep(d, s.quit) })
}

// received counts the incoming messages, except for those of the system account, which even an idle cluster has.
func (s *Server) received() int64 {
	n := s.hub.Totals().InMsgs
	if system := s.systemAccount(); system != nil {
		n -= system.Totals().InMsgs
	}
	return n
}

// Delays gives JetStream the recorder for its latency.
func (j *jetStream) Delays() *delays.Recorder { return j.srv.delays }

// Latency returns the times of publishes and requests, and the slow events. It is only for package monitor.
func (s *Server) Latency() (survey.Latency, []survey.SlowEvent) { return s.delays.Survey() }

// watched returns the parts that the watchdog probes. The loops have started.
func (s *Server) watched() []*watchdog.Part {
	if s.loopParts == nil {
		for _, l := range s.group.Loops() {
			s.loopParts = append(s.loopParts, &watchdog.Part{
				Name: fmt.Sprintf("Event loop %d", l.Index()), Patience: watchdog.Patience,
				Probe: func(answer func(bool)) { l.Post(func() { answer(true) }) },
			})
		}
	}
	if j := s.jetStream.Load(); j != nil && !j.stopped.Load() {
		return slices.Concat(s.loopParts, j.js.Watched())
	}
	return s.loopParts
}

// Stuck describes the event loops, shards and disks that have made no progress for some seconds.
func (s *Server) Stuck() []string { return slices.Clone(s.watchdog.Stuck()) }

// Queues returns the server's internal queues by name.
func (s *Server) Queues() map[string]monitor.Queue {
	queues := map[string]monitor.Queue{"System sendQ": {Pending: s.sys.Waiting()}}
	for _, q := range s.hub.Queues() {
		queues["System recvQ "+q.Name] = monitor.Queue{Pending: q.Waiting, InProgress: q.Running}
	}
	if j := s.jetStream.Load(); j != nil {
		for name, n := range j.js.Queues() {
			queues[name] = monitor.Queue{Pending: n}
		}
	}
	return queues
}

// PeerNetworks describes the connections to the other servers of the cluster. It is only for package monitor.
func (s *Server) PeerNetworks() []survey.PeerNetwork { return s.links.PeerNetworks() }
