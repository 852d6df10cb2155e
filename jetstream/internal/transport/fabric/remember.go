package fabric

import "time"

// rememberTime is the least time between two calls of Options.Remember for positions. After a crash, this server accepts a
// peer that was restored from a backup taken less than this long before the crash.
const rememberTime = 2 * time.Second

// remembering tells when Fabric.Known has to be stored. Positions move only with the logs, so an idle cluster stores nothing.
type remembering struct {
	due     bool // the stored value is older than the known one
	running bool // Remembered has not been called yet
	at      time.Duration
}

// remember calls Options.Remember if that is due. The caller holds the lock.
func (f *Fabric) remember(now time.Duration) {
	if r := &f.remembering; r.due && !r.running && now >= r.at {
		*r = remembering{running: true, at: now + rememberTime}
		f.options.Remember()
	}
}

// Remembered ends the work of Options.Remember. After a failure, another call follows.
func (f *Fabric) Remembered(stored bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := &f.remembering
	r.running, r.due = false, r.due || !stored
}
