package survey

import "time"

// SlowEvent is a period in which the server answered late for one reason.
type SlowEvent struct {
	Start   time.Time     `json:"start"`
	End     time.Time     `json:"end"`
	Cause   Cause         `json:"cause"`
	Longest time.Duration `json:"longest"` // the longest delay of the period
	// Text is one sentence for people. It names the delay, the cause, and the shard, stream or server concerned.
	Text string `json:"text"`
}

// Cause is the reason of a SlowEvent.
type Cause string

// These are the causes.
const (
	CauseDisk      Cause = "disk"      // writes or fsync took long
	CauseQuorum    Cause = "quorum"    // followers confirmed late
	CauseShard     Cause = "shard"     // work waited for a busy shard
	CauseThrottled Cause = "throttled" // the cgroup had used its CPU quota
	CausePaused    Cause = "paused"    // the process did not run for another reason
)

// Causes lists all causes.
var Causes = []Cause{CauseDisk, CauseQuorum, CauseShard, CauseThrottled, CausePaused}

// Latency has the times of the publishes to the streams that a server leads, and of the API requests of its clients.
type Latency struct {
	// Publish reaches from the arrival of a publish to its acknowledgement. The next three are its stages. A publish counts only
	// in the stages that its stream has.
	Publish, Queue, Fsync, Quorum Histogram
	API                           Histogram

	Noticed  map[Cause]int64 // the delays behind the slow events, since the start; shared, like History
	Interval time.Duration   // that one point of History covers
	History  []LatencyPoint  // the last hour, oldest first, without idle intervals
}

// LatencyPoint has the percentiles of one interval.
type LatencyPoint struct {
	End     time.Time   `json:"end"`
	Publish Percentiles `json:"publish,omitzero"`
	Queue   Percentiles `json:"queue,omitzero"`
	Fsync   Percentiles `json:"fsync,omitzero"`
	Quorum  Percentiles `json:"quorum,omitzero"`
	API     Percentiles `json:"api,omitzero"`
}

// Percentiles describes Count durations.
type Percentiles struct {
	Count int64         `json:"count"`
	P50   time.Duration `json:"p50"`
	P99   time.Duration `json:"p99"`
	P999  time.Duration `json:"p999"`
}
