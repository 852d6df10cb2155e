package broker

import "strings"

// memoryBudget counts the messages in the queues of the sessions that are not stored.
type memoryBudget struct {
	bytes int // of all sessions
}

// entryCost is the memory of an entry without its message, in bytes.
const entryCost = 96

// hold counts an entry in memory. Sessions share the message, so the account counts it once.
func (mem *memoryBudget) hold(f *inflight, j *Job) { mem.count(f, j, 1) }

// release reverses hold.
func (mem *memoryBudget) release(f *inflight, j *Job) { mem.count(f, j, -1) }

func (mem *memoryBudget) count(f *inflight, j *Job, n int) {
	size := j.Message.Size() + entryCost
	f.memoryBytes += n * size
	mem.bytes += n * entryCost
	if j.holders += n; j.holders == max(n, 0) {
		mem.bytes += n * size
	}
}

func (mem *memoryBudget) dropEntry(f *inflight, d *delivery) {
	if d.entry != nil {
		mem.release(f, d.entry.job)
		d.entry = nil
	}
}

func (mem *memoryBudget) dropInflight(f *inflight) {
	for i := range f.window {
		mem.dropEntry(f, &f.window[i])
	}
	for i := range f.memory {
		mem.release(f, f.memory[i].job)
	}
}

// These are about the memory of a session and of a filter without their texts, in bytes. A filter includes its target, and the
// subscription of the target. A session includes its last connection, which heap profiles show in use after the disconnect.
const sessionCost, filterCost = 4 << 10, 768

func sessionBytes(id string) int { return sessionCost + len(id) }

func filterBytes(text string) int {
	const usualLevels, levelBytes = 8, 256 // a level may need a node in the broker's index, and one in the account's
	return filterCost + 3*len(text) + max(strings.Count(text, "/")-usualLevels, 0)*levelBytes
}

func (w *Will) bytes() int {
	if w == nil {
		return 0
	}
	return len(w.Subject) + len(w.Payload) + len(w.Properties)
}

// countWill counts a will that no connection of this server accounts for.
func (e *env) countWill(s *session) {
	bytes := 0
	if s.will != nil && s.conn == nil {
		bytes = s.will.will.bytes()
	}
	e.countSession(s, bytes-s.willBytes)
	s.willBytes = bytes
}

// leavesState reports whether a connection would leave more state than its session has now.
func (c *Conn) leavesState(s *session) bool {
	const usualWill = 1 << 10
	return c.Expiry > 0 && (!s.stored || (c.Will.bytes() > max(usualWill, s.willBytes) && c.Will.Delay > 0))
}

// Bytes returns about the memory of the persistent sessions of all servers with their filters, but without their messages.
func (b *Broker) Bytes() int { return b.bytes - b.cleanBytes }

// CleanBytes is Bytes for the sessions that end with their connections.
func (b *Broker) CleanBytes() int { return b.cleanBytes }

// countSession adds to the memory of a session.
func (e *env) countSession(s *session, bytes int) {
	s.bytes += bytes
	e.bytes += bytes
	if s.transient {
		e.cleanBytes += bytes
	}
}

// setTransient moves the memory of a session between Bytes and CleanBytes.
func (e *env) setTransient(s *session, transient bool) {
	bytes := s.bytes
	e.countSession(s, -bytes)
	s.transient = transient
	e.countSession(s, bytes)
}

// NoMemory is the reason for refusing a new stored session, or a new filter of one.
const NoMemory = "the server has no memory for more MQTT sessions and their filters"

// ShareMax is the largest result of Settings.Share.
const ShareMax = 32 << 20

func (e *env) share() int {
	if e.settings.Share == nil {
		return ShareMax
	}
	if e.stepShare == 0 {
		e.stepShare = int(e.settings.Share())
	}
	return e.stepShare
}

// QueuedBytes returns the memory of the messages that wait for sessions that are not stored, or for an answer of JetStream.
func (b *Broker) QueuedBytes() int {
	if b.settings.Linked { // it keeps a copy of each write
		return b.memory.bytes + b.requests.writing
	}
	return b.memory.bytes
}
