package host

import (
	"bytes"
	"cmp"
	"encoding/json"
	"time"

	"peregrine/jetstream/internal/leader"
	"peregrine/jetstream/internal/nanos"
	"peregrine/jetstream/internal/timers"
)

// A follower that was away or is new has no copies of the pull requests that wait already, see pull_copies.go. So the leader
// writes the waiting requests to a value of the group when a server comes or the members change. It does so a few times,
// because the follower needs a moment to subscribe. The next leader takes the value for further copies, and deletes it.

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

// listPulls makes all leaders write their waiting requests. Any goroutine may call it.
func (c *Cluster) listPulls() {
	for _, s := range c.config.Shards {
		s.post(func() {
			for _, st := range s.ledStreams() {
				if st.member != nil {
					st.member.listPulls()
				}
			}
		})
	}
}

func (m *member) listPulls() {
	if m.term != 0 && m.stream.Leads() && m.stream.leader.HasConsumers() {
		m.listed = 0
		m.shard.armIn(&m.listTimer, 0)
	}
}

// listTimer is a member as the owner of the timer of its pullLister.
type listTimer struct{ *member }

// Title implements timers.Owner.
func (m listTimer) Title() string { return m.title() }

// Fire implements timers.Owner.
func (m listTimer) Fire() (more bool) {
	if m.term == 0 {
		return false
	}
	if m.stream.Do(m.writePulls); m.listed < len(listDelays) {
		m.shard.armIn(&m.listTimer, listDelays[m.listed])
		m.listed++
	}
	return false
}

// writePulls runs as a task.
func (m *member) writePulls() {
	if m.term == 0 || !m.stream.Leads() {
		return
	}
	pulls, size := m.stream.leader.WaitingPulls(), 0
	for i, p := range pulls {
		if size += len(p.Consumer) + len(p.Reply); size > pullsValueMax {
			pulls = pulls[:i]
			break
		}
	}
	var value []byte
	if len(pulls) > 0 {
		value, _ = json.Marshal(pulls) // a Pull has only strings and numbers
	}
	if !bytes.Equal(value, m.group.Value(pullsValue)) {
		m.group.SetValue(pullsValue, value)
	}
}

// readPulls turns the value into copies. It runs as a task of a new leader.
func (m *member) readPulls() {
	value := m.group.Value(pullsValue)
	if value == nil {
		return
	}
	var pulls []leader.Pull
	_ = json.Unmarshal(value, &pulls) // a client that is left out waits for its own timeout
	for _, p := range pulls {
		m.pulls.mu.Lock()
		m.addCopy([]byte(p.Consumer), p.Reply, cmp.Or(p.Expires, nanos.Never))
		m.pulls.mu.Unlock()
	}
	m.group.SetValue(pullsValue, nil)
}
