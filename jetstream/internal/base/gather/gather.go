package gather

import "time"

// Callers follows the callers of one log or raft group. The zero value recommends no wait.
type Callers struct {
	from, until int64 // the time in which the missing callers may return
	missing     int
	score       int
}

const (
	// A return in time adds 1 to the score, and a late one takes scoreLate. Random arrivals then rarely reach scoreToWait.
	scoreLate   = 2
	scoreToWait = 4
	scoreMax    = 7
	// One caller in stragglerPart is not waited for.
	stragglerPart = 16
)

// Bytes returns about the size of a write whose transfer takes as long as the latency of the disk. Larger writes are limited by
// the bandwidth, so they gain nothing from a wait. It assumes 128 MiB/s, the baseline of common cloud volumes.
func Bytes(latency time.Duration) int { return int(latency.Microseconds()) * 128 }

// Answered reports that a commit has answered n callers. latency is the time of one write.
func (c *Callers) Answered(n int, now int64, latency time.Duration) {
	c.expire(now)
	if n > 0 {
		c.missing += n - n/stragglerPart
		c.from = now
		c.until = now + int64(latency/2)
	}
}

// Arrived reports the requests of n callers.
func (c *Callers) Arrived(n int, now int64) {
	c.expire(now)
	if c.missing == 0 {
		return
	}
	c.missing = max(c.missing-n, 0)
	if c.missing == 0 {
		c.score = min(c.score+1, scoreMax)
	}
}

// Synchronous reports whether answered callers usually return in time.
func (c *Callers) Synchronous() bool { return c.score >= scoreToWait }

// Until returns the time until which a write with that many waiting callers should be delayed, or 0. It is always 0 for a lone caller.
func (c *Callers) Until(waiting int, now int64) int64 {
	c.expire(now)
	if !c.Synchronous() || c.missing == 0 || c.missing+waiting < 2 {
		return 0
	}
	return c.until
}

func (c *Callers) expire(now int64) {
	if c.missing > 0 && (now >= c.until || now < c.from) { // the clock may be set back
		c.missing = 0
		c.score = max(c.score-scoreLate, 0)
	}
}
