package host

import (
	"cmp"
	"fmt"
	"time"

	"peregrine/internal/seams/delays"
	"peregrine/internal/seams/survey"
	"peregrine/jetstream/internal/state/output"
)

// timing records the stages of publishes, and finds the cause of slow ones. It belongs to the shard.
type timing struct {
	stages *delays.Stages // nil: nothing is timed

	sampledAt int64
	busy      time.Duration // of all steps until sampledAt
	crowded   bool          // the shard was in steps for most of the time between the last two samples

	// A majority vote finds the stream with most of the recent work.
	busiest string
	votes   int

	reported map[survey.Cause]reportedDelay
}

type reportedDelay struct {
	at   int64
	took time.Duration
}

// votesMax limits the lead of the busiest stream, so that the vote follows a change of the load.
const votesMax = 16 * TurnItems

// A Followed log can describe the followers for which it waits.
type Followed interface{ Followers() string }

func (s *Shard) startTiming() {
	env := s.config.Env
	if s.timing.stages = env.Delays.Shard(s.Index()); s.timing.stages != nil {
		s.timing.reported = map[survey.Cause]reportedDelay{}
		s.output.TimePublishes(env.Now, s.recordTiming)
	}
}

// sampleBusy is called at the beginning of each turn.
func (s *Shard) sampleBusy(now int64) {
	t := &s.timing
	elapsed := time.Duration(now - t.sampledAt)
	if elapsed < delays.Slow/2 {
		return
	}
	busy := s.engine.TurnTimes().Busy
	t.crowded = busy-t.busy > elapsed/2
	t.sampledAt = now
	t.busy = busy
}

// Awaited counts a publish of the running task whose publisher waits for an acknowledgement.
func Awaited(st *Stream) { st.awaited++ }

// timeTask is called at the end of each task. arrived is 0 if the time is unknown.
func timeTask(st *Stream, arrived int64, items int) {
	timing := &st.shard.timing
	timing.vote(st.handle.Name, max(items, st.awaited, 1))
	if st.awaited == 0 {
		return
	}
	now := st.shard.Now()
	arrived = cmp.Or(arrived, now)
	st.out.Time(output.Publishes{
		Stream: st.handle.Name, Count: st.awaited, Arrived: arrived, InMemory: st.inMemory,
		Crowded: timing.crowded || time.Duration(now-arrived) < delays.Slow/2, // a short wait leaves only this turn to blame
	})
	st.awaited = 0
}

func (t *timing) vote(stream string, work int) {
	switch {
	case stream == t.busiest:
		t.votes = min(t.votes+work, votesMax)
	case work <= t.votes:
		t.votes -= work
	default:
		t.busiest = stream
		t.votes = work - t.votes
	}
}

func (s *Shard) recordTiming(t output.Timing) {
	stages := s.timing.stages
	total := t.Queue + t.Fsync + t.Quorum
	stages.Total.Record(total, t.Count)
	stages.Queue.Record(t.Queue, t.Count)
	if !t.InMemory {
		stages.Fsync.Record(t.Fsync, t.Count)
	}
	if t.Log != nil {
		stages.Quorum.Record(t.Quorum, t.Count)
	}
	if total >= delays.Slow {
		s.reportDelay(t, total)
	}
}

// reportDelay names the longest stage. A publish that has waited in the queue of a shard with time to spare has waited for earlier
// publishes, and those report the cause.
func (s *Shard) reportDelay(t output.Timing, total time.Duration) {
	queue := t.Queue
	if !t.Crowded {
		queue = 0
	}
	longest := max(queue, t.Fsync, t.Quorum)
	if longest < delays.Slow/2 {
		return
	}
	d := delays.Delay{Cause: survey.CauseDisk, Took: total}
	switch longest {
	case queue:
		d.Cause = survey.CauseShard
		d.Shard = s.Index()
	case t.Quorum:
		d.Cause = survey.CauseQuorum
	}
	last := s.timing.reported[d.Cause]
	if time.Duration(t.Ended-last.at) < time.Second && total < last.took+last.took/4 {
		return
	}
	s.timing.reported[d.Cause] = reportedDelay{t.Ended, total}
	d.Text = fmt.Sprintf("A publish to the stream %s took %v, of which it waited %v for %s.",
		t.Stream, delays.Round(total), delays.Round(longest), s.awaitedPart(d.Cause, t.Log))
	s.config.Env.Delays.Report(d)
}

func (s *Shard) awaitedPart(cause survey.Cause, log output.Log) string {
	followed, named := log.(Followed)
	switch {
	case cause == survey.CauseDisk:
		return "the disk"
	case cause == survey.CauseQuorum && named:
		return "a quorum of its followers: " + followed.Followers()
	case cause == survey.CauseQuorum:
		return "a quorum of its followers"
	case s.timing.votes >= TurnItems:
		return fmt.Sprintf("shard %d, which was busy mostly with the stream %s", s.Index(), s.timing.busiest)
	}
	return fmt.Sprintf("shard %d, which was busy", s.Index())
}
