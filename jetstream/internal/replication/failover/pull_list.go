package failover

import (
	"bytes"
	"cmp"
	"encoding/json"
	"time"

	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/leader"
)

// A follower that was away or is new has no copies of the pull requests that are already waiting, see pull_copies.go. So the leader writes
// the waiting requests to a value of the group when a server comes up or the replicas change. It does so a few times, because the follower
// needs a moment to subscribe. The next leader treats the value as additional copies, and deletes it.

// pullsValue names that value. It is a JSON array of leader.Pull.
const pullsValue = "pulls"

// pullsValueMax bounds the reply subjects and names in the value, in bytes. Further requests are left out.
const pullsValueMax = 1 << 20

// listDelays are the times between two writes of the value.
var listDelays = [...]time.Duration{500 * time.Millisecond, 1500 * time.Millisecond, 6 * time.Second}

// pullLister is the part of a leader that writes the value.
type pullLister struct {
	listed    int // number of writes since the last cause
	listTimer timers.Timer
}

// ListPulls makes a leader write its waiting requests.
func (s *Successor) ListPulls() {
	if s.replica.Term() != 0 && s.stream.Leads() && s.stream.Leader().HasConsumers() {
		s.listed = 0
		s.shard.ArmIn(&s.listTimer, 0)
	}
}

// listTimer is a Successor as the owner of the timer of its pullLister.
type listTimer struct{ *Successor }

// Title implements timers.Owner.
func (s listTimer) Title() string { return s.stream.Title() }

// Fire implements timers.Owner.
func (s listTimer) Fire() (more bool) {
	if s.replica.Term() == 0 {
		return false
	}
	s.stream.Do(s.writePulls)
	if s.listed < len(listDelays) {
		s.shard.ArmIn(&s.listTimer, listDelays[s.listed])
		s.listed++
	}
	return false
}

// writePulls runs as a task.
func (s *Successor) writePulls() {
	if s.replica.Term() == 0 || !s.stream.Leads() {
		return
	}
	s.writeList(s.stream.Leader().WaitingPulls())
}

// writeList writes the value, and reports whether all requests fit.
func (s *Successor) writeList(pulls []leader.Pull) (complete bool) {
	size := 0
	for i, p := range pulls {
		size += len(p.Consumer) + len(p.Reply)
		if size > pullsValueMax {
			pulls = pulls[:i]
			break
		}
	}
	var value []byte
	if len(pulls) > 0 {
		value, _ = json.Marshal(pulls) // a Pull has only strings and numbers
	}
	if !bytes.Equal(value, s.group.Value(pullsValue)) {
		s.group.SetValue(pullsValue, value)
	}
	return size <= pullsValueMax
}

// readPulls turns the value into copies. It runs as a task of a new leader.
func (s *Successor) readPulls() {
	value := s.group.Value(pullsValue)
	if value == nil {
		return
	}
	var pulls []leader.Pull
	_ = json.Unmarshal(value, &pulls)          // a client that is left out waits for its own timeout
	linkLoop := s.shard.Env().Core.Loops() - 1 // these requests have not arrived here, so their clients are on other servers
	for _, p := range pulls {
		s.pulls.mu.Lock()
		s.appendCopy([]byte(p.Consumer), p.Reply, cmp.Or(p.Expires, nanos.Never), linkLoop)
		s.pulls.mu.Unlock()
	}
	s.group.SetValue(pullsValue, nil)
}
