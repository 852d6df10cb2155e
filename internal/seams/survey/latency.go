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
