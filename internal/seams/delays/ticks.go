package delays

import (
	"fmt"
	"slices"
	"time"

	"peregrine/internal/seams/survey"
)

const (
	// quickTick is the shortest time between two ticks. It is half of the usual period of a CPU quota, so that ticks fall into the
	// throttled part of a period.
	quickTick = 50 * time.Millisecond
	// servingTick is the longest time between two ticks while the server has traffic. A stall looks shorter by up to that time.
	servingTick = 100 * time.Millisecond
	// servingTime is the time after a message for which the server counts as having traffic.
	servingTime = 6 * time.Second
	// cpuPerTick is the CPU time that the process uses between two ticks. A tick takes a few thousandths of that.
	cpuPerTick = 10 * time.Millisecond
	// alertTime is the time after a delay or after throttling for which ticks are quick, whatever the process uses.
	alertTime = 30 * time.Second
	// throttledLeast is the least duration of a stall that counts as throttling.
	throttledLeast = 20 * time.Millisecond
	// stallsMax is the number of stalls that can explain a delay.
	stallsMax = 64
)

// ticks has the readings of the last tick.
type ticks struct {
	at             time.Time
	cpu, throttled time.Duration
	newlyThrottled time.Duration // since the tick before
	pause          time.Duration // until the next tick; 0 before the first one
	alertUntil     time.Time
	traffic        int64 // changes with each incoming message
	servingUntil   time.Time
}

// Sleep waits for d, and watches the process meanwhile. It returns false as soon as quit is closed.
func (r *Recorder) Sleep(d time.Duration, quit <-chan struct{}) bool {
	now := r.now()
	if r.ticks.at.IsZero() {
		r.begin(now)
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	for end := now.Add(d); r.ticks.at.Before(end); {
		due := end
		if next := r.ticks.at.Add(r.ticks.pause); r.ticks.pause > 0 && next.Before(end) {
			due = next // it counts from the last tick, so that a stall within that tick makes this one late
		}
		timer.Reset(due.Sub(r.now()))
		select {
		case <-quit:
			r.log.flush()
			return false
		case <-timer.C:
		case <-r.reported:
		}
		r.tick(due)
	}
	return true
}

func (r *Recorder) begin(now time.Time) {
	r.ticks = ticks{at: now, cpu: r.cpu(), throttled: r.throttled()}
	r.ended = now
}

// tick turns stalls and delays into events, and chooses the time of the next tick. due is the time for which the timer was set.
func (r *Recorder) tick(due time.Time) {
	var reports []report
	for range len(r.reports) { // before the clock is read, so that no stall of these delays can come later
		reports = append(reports, <-r.reports)
	}
	last := r.ticks
	now := r.now()
	r.ticks.at = now
	r.ticks.cpu = r.cpu()
	r.ticks.throttled = r.throttled()
	r.ticks.traffic = r.traffic()
	throttled := r.ticks.throttled - last.throttled
	r.ticks.newlyThrottled = throttled

	r.noteStall(period{due, now}, throttled)
	for _, late := range reports {
		if late.Cause == "" {
			r.noteStall(late.period, throttled+last.newlyThrottled) // the last tick may have come between the stall and its report
		}
	}
	for _, delay := range reports {
		if delay.Cause == "" {
			continue
		}
		r.ticks.alertUntil = now.Add(alertTime)
		if !r.explained(delay.period) {
			r.note(delay)
		}
	}
	if throttled >= throttledLeast {
		r.ticks.alertUntil = now.Add(alertTime)
	}
	if r.ticks.traffic != last.traffic {
		r.ticks.servingUntil = now.Add(servingTime)
	}
	r.ticks.pause = r.ticks.nextPause(&last)
	r.log.write(now)

	if r.events.expire(now) {
		s := *r.shown.Load()
		s.events, s.noticed = r.events.copy()
		r.shown.Store(&s)
	}
	r.extendHistory(now)
}

// traffic returns a number that changes with each message from a client, and with each publish that another server passes on.
func (r *Recorder) traffic() int64 {
	n := r.received()
	for _, s := range *r.shards.Load() {
		n += s.Total.sum.Load()
	}
	return n
}

func (r *Recorder) note(delay report) {
	r.events.add(delay)
	r.log.add(delay)
}

// nextPause returns the time until the next tick (I1).
func (t *ticks) nextPause(last *ticks) time.Duration {
	if t.at.Before(t.alertUntil) {
		return quickTick
	}
	longest := kept
	if t.at.Before(t.servingUntil) {
		longest = servingTick
	}
	used := t.cpu - last.cpu
	if used <= 0 {
		return longest
	}
	pause := float64(t.at.Sub(last.at)) * float64(cpuPerTick) / float64(used)
	return max(time.Duration(min(pause, float64(longest))), quickTick)
}

// noteStall takes the time by which a timer was late, and the time for which the cgroup was throttled since the last tick.
func (r *Recorder) noteStall(p period, throttled time.Duration) {
	took := p.to.Sub(p.from)
	if took < throttledLeast {
		return
	}
	if n := len(r.stalls); n > 0 && p.from.Before(r.stalls[n-1].to) && r.stalls[n-1].from.Before(p.to) { // two timers have seen it
		if took <= r.stalls[n-1].to.Sub(r.stalls[n-1].from) {
			return
		}
		r.stalls = r.stalls[:n-1]
	}
	if len(r.stalls) == stallsMax {
		r.stalls = slices.Delete(r.stalls, 0, 1)
	}
	r.stalls = append(r.stalls, p)

	delay := Delay{Took: took}
	switch {
	case throttled >= took/2:
		delay.Cause = survey.CauseThrottled
		delay.Text = fmt.Sprintf("The process stood still for %v, because its cgroup had used up its CPU quota.", Round(took))
	case took >= Slow:
		delay.Cause = survey.CausePaused
		delay.Text = fmt.Sprintf("The process stood still for at least %v: it was suspended, swapped out, or waited for a CPU.", Round(took))
	default:
		return
	}
	r.note(report{delay, p})
}

// explained reports whether stalls cover a third of a period. A timer misses the part of a stall before it is due.
func (r *Recorder) explained(p period) bool {
	var covered time.Duration
	for _, s := range r.stalls {
		covered += max(min(s.to.Sub(s.from), s.to.Sub(p.from), p.to.Sub(s.from), p.to.Sub(p.from)), 0)
	}
	return covered >= p.to.Sub(p.from)/3
}

// Round rounds a duration for the text of an event.
func Round(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
