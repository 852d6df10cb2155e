package resolver

import "time"

const (
	// contactTime bounds the wait for a link. It lets the other servers dial again. A server that stays alone is in a partition, and
	// can only use the tokens that it has.
	contactTime = 3 * time.Second
	// answerTime bounds the further wait for an answer, because the other servers may have no full resolver.
	answerTime = 3 * time.Second
	// requestPause is the first pause between two requests. It doubles. A new link may still lack the interest in a request.
	requestPause = 50 * time.Millisecond
	pollInterval = 10 * time.Millisecond
)

// Synchronize learns the deletions and revocations that the server has missed while it was down, and then admits logins. linked says
// that the server has links to others. Synchronize must be called once, after Start and after the links have started. c may be nil.
func (c *Accounts) Synchronize(linked bool) {
	if c == nil {
		return
	}
	defer close(c.synchronized)
	if r, ok := c.source().(*folderSource); ok && linked && r.reopened && !r.awaitComparison() {
		c.log.Noticef("No other server has answered with its accounts yet, so this server uses those in %s", r.folder.Dir())
	}
}

// awaitComparison reports whether another server has answered a comparison in time.
func (r *folderSource) awaitComparison() bool {
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	deadline := time.Now().Add(contactTime)
	pause := requestPause
	var due time.Time // of the next request; zero: none was sent
	for !r.compared.Load() {
		now := time.Now()
		if r.c.host.OtherServers() > 0 && now.After(due) {
			if due.IsZero() {
				deadline = now.Add(answerTime)
			}
			r.compare(r.c.sys.Find())
			due = now.Add(pause)
			pause *= 2
		}
		if now.After(deadline) {
			return false
		}
		select {
		case <-r.c.quit:
			return false
		case <-poll.C:
		}
	}
	return true
}

// Synchronized reports whether Synchronize has ended.
func (c *Accounts) Synchronized() bool {
	select {
	case <-c.synchronized:
		return true
	default:
		return false
	}
}

// AwaitSynchronization returns when Synchronize has ended, or the server stops.
func (c *Accounts) AwaitSynchronization() {
	select {
	case <-c.synchronized:
	case <-c.quit:
	}
}
