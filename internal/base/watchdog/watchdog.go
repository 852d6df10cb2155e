package watchdog

import (
	"fmt"
	"sync/atomic"
	"time"

	"peregrine/internal/base/logging"
)

// Period is the time between two rounds of Run.
const Period = 2 * time.Second

// Patience is the usual value of Part.Patience.
const Patience = 3

// Part is a goroutine or device that has to make progress.
type Part struct {
	Name string // begins a sentence, such as "Event loop 1"
	// Patience is the number of rounds without progress after which the part is stuck.
	Patience int
	// Probe makes the part call answer once. Probe must not wait.
	Probe func(answer func(progress bool))

	waiting  atomic.Bool // a probe has no answer yet
	progress atomic.Bool // reported since the last round

	// Owned by the goroutine that calls Round.
	probed bool
	missed int // rounds in a row without progress
}

// Watchdog watches parts.
type Watchdog struct {
	parts func() []*Part
	log   logging.NoticeLog
	stuck atomic.Pointer[[]string]
}

// New returns a watchdog. Each round watches the parts that parts returns then.
func New(parts func() []*Part, log logging.NoticeLog) *Watchdog {
	return &Watchdog{parts: parts, log: log}
}

// Run makes a round every Period, until sleep returns false. Unlike a ticker, this gives the parts a whole period after a late round.
func (w *Watchdog) Run(sleep func(time.Duration) bool) {
	for sleep(Period) {
		w.Round()
	}
}

// Round judges the answers to earlier probes and sends new probes. When a part becomes
// stuck, Round logs its name and the stacks of the goroutines.
func (w *Watchdog) Round() {
	var stuck []string
	fresh := false
	for _, p := range w.parts() {
		if p.progress.Swap(false) {
			if p.missed >= p.Patience {
				w.log.Noticef("%s makes progress again", p.Name)
			}
			p.missed = 0
		} else if p.probed {
			p.missed++
		}
		if p.missed >= p.Patience {
			text := fmt.Sprintf("%s has made no progress for %v", p.Name, time.Duration(p.missed)*Period)
			stuck = append(stuck, text)
			if p.missed == p.Patience {
				w.log.Errorf("%s (see docs/operations.md#a-server-is-down-or-unhealthy)", text)
				fresh = true
			}
		}
		p.probe()
	}
	w.stuck.Store(&stuck)
	if fresh {
		LogStacks(w.log)
	}
}

func (p *Part) probe() {
	if p.waiting.Swap(true) {
		return
	}
	p.probed = true
	p.Probe(func(progress bool) {
		if progress {
			p.progress.Store(true)
		}
		p.waiting.Store(false)
	})
}

// Stuck describes the parts that were stuck in the last round. The caller must not
// change the result.
func (w *Watchdog) Stuck() []string {
	if stuck := w.stuck.Load(); stuck != nil {
		return *stuck
	}
	return nil
}
