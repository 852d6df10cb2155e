package main

import (
	"os"
	"time"

	"peregrine/internal/base/watchdog"
)

// sameSignal is the time within which two signals count as one. Programs such as timeout(1) send
// a signal to the process and then to its group.
const sameSignal = 100 * time.Millisecond

// lateStop is the time that the process waits for Server.Shutdown beyond its deadline.
const lateStop = 2 * time.Second

// guardStop ends the process at a second signal to stop, or when a stop takes too long. It has a
// goroutine and a channel of its own, because the goroutine that answers signals may itself wait for
// a stuck loop, in a reload. The result ends the guard.
func (p *process) guardStop() (end func()) {
	signals := make(chan os.Signal, 16)
	ended := make(chan struct{})
	trapSignals(signals)
	go func() {
		var first time.Time
		var late <-chan time.Time
		lameDuck := false
		for {
			select {
			case <-ended:
				return
			case <-late:
				watchdog.LogStacks(p.log)
				p.log.Fatalf("The server has not stopped in time; exiting without a clean stop")
			case sig := <-signals:
				switch a, o := signalMeanings[sig], p.server.Options(); {
				case a == actionLameDuck && late == nil:
					lameDuck = true
					late = p.limitStop(max(o.LameDuckWait, 0) + o.LameDuckDuration + o.StopTimeout + 2*lateStop)
				case first.IsZero() && (a == actionQuit || (a == actionTerm && !lameDuck)):
					first = time.Now()
					late = p.limitStop(o.StopTimeout + lateStop)
				case !first.IsZero() && (a == actionQuit || a == actionTerm) && time.Since(first) >= sameSignal:
					p.log.Fatalf("Trapped a second %q signal; exiting without a clean stop", sig.String())
				}
			}
		}
	}()
	return func() {
		releaseSignals(signals)
		close(ended)
	}
}
