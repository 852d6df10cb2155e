package delays

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/base/machine"
	"peregrine/internal/seams/survey"
)

const (
	// Slow is the least duration of a delay, and of a stall that is not throttling.
	Slow = 100 * time.Millisecond
	// kept is the time for which events and percentiles are kept.
	kept = time.Hour
	// interval is the time that one point of the history covers.
	interval = 10 * time.Second
	// reportsMax bounds the reports that wait for a tick. Further ones are dropped.
	reportsMax = 64
)

// Stages has the histograms of one shard.
type Stages struct{ Total, Queue, Fsync, Quorum Histogram }

// A Delay is a slow publish that has just ended.
type Delay struct {
	Cause survey.Cause
	Shard int // tells delays of CauseShard apart
	Took  time.Duration
	Text  string
}

// period is a time from one reading of the monotonic clock to another.
type period struct{ from, to time.Time }

// report is a delay, or with the cause "" a late timer.
type report struct {
	Delay
	period
}

// Recorder has the latency figures of one server.
type Recorder struct {
	// These read the clock, the CPU time of the process, and the time for which its cgroup was throttled.
	now            func() time.Time
	cpu, throttled func() time.Duration
	received       func() int64 // counts the messages from clients

	api      Histogram
	shards   atomic.Pointer[[]*Stages]
	shardsMu sync.Mutex // guards changes of shards
	reports  chan report
	reported chan struct{} // makes Sleep tick at once
	shown    atomic.Pointer[shown]

	// Owned by the goroutine that calls Sleep.
	ticks  ticks
	stalls []period // the newest ones
	events events
	log    eventLog
	counts totals // at the end of the last interval
	ended  time.Time
}

// shown is the result of the ticks. It is immutable.
type shown struct {
	events  []survey.SlowEvent
	noticed map[survey.Cause]int64
	history []survey.LatencyPoint
}

// New returns a recorder for this process. received counts the messages from clients, and must not wait for a loop.
func New(log logging.NoticeLog, received func() int64) *Recorder {
	r := &Recorder{
		now: time.Now, cpu: machine.CPUTime, throttled: new(machine.Throttling).Total, received: received, log: eventLog{to: log},
		reports: make(chan report, reportsMax), reported: make(chan struct{}, 1),
	}
	r.shards.Store(new([]*Stages))
	r.shown.Store(new(shown))
	return r
}

// Shard returns the histograms of a shard. It returns nil if r is nil.
func (r *Recorder) Shard(index int) *Stages {
	if r == nil {
		return nil
	}
	r.shardsMu.Lock()
	defer r.shardsMu.Unlock()
	shards := slices.Clip(*r.shards.Load())
	for len(shards) <= index {
		shards = append(shards, new(Stages))
	}
	r.shards.Store(&shards)
	return shards[index]
}

// Request counts an answered API request.
func (r *Recorder) Request(took time.Duration) {
	if r != nil {
		r.api.Record(took, 1)
	}
}

// Report notes a delay. It does not block.
func (r *Recorder) Report(d Delay) {
	if r == nil {
		return
	}
	now := r.now()
	select {
	case r.reports <- report{d, period{now.Add(-d.Took), now}}:
	default:
	}
	select {
	case r.reported <- struct{}{}:
	default:
	}
}

// TimerFired takes the lateness of a timer that the server needs anyway. Such timers reveal stalls between two ticks.
func (r *Recorder) TimerFired(late time.Duration) {
	if late >= Slow {
		r.Report(Delay{Took: late})
	}
}

// totals has the sums of all shards.
type totals struct{ publish, queue, fsync, quorum, api counts }

func (r *Recorder) totals() (t totals) {
	for _, s := range *r.shards.Load() {
		t.publish.add(&s.Total)
		t.queue.add(&s.Queue)
		t.fsync.add(&s.Fsync)
		t.quorum.add(&s.Quorum)
	}
	t.api.add(&r.api)
	return t
}

// Survey returns the histograms with the history, and the slow events.
func (r *Recorder) Survey() (survey.Latency, []survey.SlowEvent) {
	t := r.totals()
	s := r.shown.Load()
	return survey.Latency{
		Publish: t.publish.coarse(), Queue: t.queue.coarse(), Fsync: t.fsync.coarse(), Quorum: t.quorum.coarse(), API: t.api.coarse(),
		Noticed: s.noticed, Interval: interval, History: s.history,
	}, s.events
}

// extendHistory ends an interval if it is due. An interval without publishes and requests gets no point.
func (r *Recorder) extendHistory(now time.Time) {
	if now.Sub(r.ended) < interval {
		return
	}
	t := r.totals()
	before := &r.counts
	point := survey.LatencyPoint{
		End: now, Publish: t.publish.since(&before.publish), Queue: t.queue.since(&before.queue), Fsync: t.fsync.since(&before.fsync),
		Quorum: t.quorum.since(&before.quorum), API: t.api.since(&before.api),
	}
	r.counts = t
	r.ended = now

	s := *r.shown.Load()
	for len(s.history) > 0 && now.Sub(s.history[0].End) > kept {
		s.history = s.history[1:]
	}
	if point.Publish.Count+point.API.Count > 0 {
		s.history = append(s.history, point) // readers see only the earlier elements
	}
	r.shown.Store(&s)
}
