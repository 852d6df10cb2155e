package jetstream

import (
	"time"

	"peregrine/jetstream/internal/replication/slowness"
)

// watchSlowness returns the function for fabric.Options.Beat. It tells the other members whether this server is slow, and makes it
// hand its streams over.
func (m *member) watchSlowness() func(now, delay time.Duration) {
	var processor, disk slowness.Detector
	var syncs slowness.Disk
	var state slowness.State
	return func(now, delay time.Duration) {
		m.js.env.Delays.TimerFired(delay)
		count, total := m.js.engine.Log().SyncTimes()
		diskDelay := syncs.Delay(now, count, total, m.node.CompareDisk(syncs.Class()))
		was := state
		state = max(
			m.judge(&processor, now, delay,
				"JetStream lacks processor time: its timers are late by %v. It hands its streams to replicas that have enough",
				"JetStream has enough processor time again"),
			m.judge(&disk, now, diskDelay,
				"JetStream has a slow disk: an fsync takes over %v longer than on the other servers. It hands its streams to them",
				"JetStream no longer waits for a slow disk"))
		m.busy.Store(processor.Busy())
		if state != was {
			m.node.SetSlow(state != slowness.Prompt)
		}
		if (state == slowness.Slow) != (was == slowness.Slow) {
			m.host.SetSlow(state == slowness.Slow)
		}
	}
}

// judge passes a delay to a detector, and logs the beginning and the end of slowness.
func (m *member) judge(d *slowness.Detector, now, delay time.Duration, begins, ends string) slowness.State {
	was, _ := d.State()
	changed := d.Beat(now, delay)
	state, median := d.State()
	if changed && state == slowness.Slow {
		m.js.env.Log.Warnf(begins, median.Round(time.Millisecond))
	} else if changed && was == slowness.Slow {
		m.js.env.Log.Noticef("%s", ends)
	}
	return state
}

// noteStuck is the function for fabric.Options.Stuck.
func (m *member) noteStuck(reason string) {
	m.view.SetStuck(reason)
	if reason == "" {
		m.js.env.Log.Noticef("JetStream makes progress again")
		return
	}
	m.js.env.Log.Warnf("JetStream has left its groups: %s", reason)
}
