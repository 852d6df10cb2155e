package dial

import "time"

// Times of attempts to connect.
const (
	Pause    = time.Second
	pauseMax = 30 * time.Second
	Jitter   = 100 * time.Millisecond
)

// Patience is added to a configured timeout when a handshake waits for an INFO. A proxy accepts connections also while the network behind
// it is down.
const Patience = 2 * time.Second

// Backoff returns a pause that doubles with each failed attempt.
func Backoff(attempts int) time.Duration { return min(Pause<<min(attempts, 5), pauseMax) }

// ReportDue reports whether a failed attempt to connect is logged as an error: the first attempt, then every nth. Attempts count from 1.
func ReportDue(attempt, n int) bool { return attempt == 1 || attempt%max(n, 1) == 0 }
