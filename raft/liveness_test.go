package raft

import (
	"testing"
	"time"

	"peregrine/internal/base/fields"
)

// listener is a Liveness whose two peers are played by the test.
type listener struct {
	*Liveness
	t   *testing.T
	now time.Duration
	up  map[ServerID]bool
}

func (*listener) Send(ServerID, Lane, []byte) bool { return true }

func newListener(t *testing.T) *listener {
	l := &listener{t: t, now: time.Second, up: map[ServerID]bool{}}
	var err error
	l.Liveness, err = NewLiveness(LivenessOptions{Identity: Identity{Server: 1, Start: 1, Run: 1}, Transport: l,
		Changed: func(p PeerState) { l.up[p.Server] = p.Up }})
	if err != nil {
		t.Fatal(err)
	}
	l.Add(2, Known{})
	l.Add(3, Known{})
	l.run(time.Second, 2, 3)
	return l
}

// run lets time pass in which the given peers are punctual.
func (l *listener) run(d time.Duration, peers ...ServerID) {
	for end := l.now + d; l.now < end; l.now += defaultHeartbeat {
		for _, p := range peers {
			if err := l.Receive(l.now, p, fields.Append(appendFrameHead(nil, frameHeartbeat, 7), 1, 0, 0, 0, 1, 0)); err != nil {
				l.t.Fatal(err)
			}
		}
		l.Progress(l.now, 0)
		l.Step(l.now)
	}
}

// wantTimeout checks after which silence peer 2 is down, while the given peers go on.
func (l *listener) wantTimeout(want time.Duration, others ...ServerID) {
	l.t.Helper()
	from := l.now
	for l.up[2] && l.now-from < time.Minute {
		l.run(defaultHeartbeat, others...)
	}
	if got := l.now - from; got != want {
		l.t.Errorf("the peer is down after %v, want %v", got, want)
	}
}

func TestTimeoutFollowsRecentDelays(t *testing.T) {
	const ms = time.Millisecond
	newListener(t).wantTimeout(500*ms, 3)
	newListener(t).wantTimeout(1000 * ms) // all peers are silent

	l := newListener(t) // the peer has lacked CPU
	l.run(300*ms, 3)
	l.run(time.Second, 2, 3)
	l.wantTimeout(1700*ms, 3)

	l = newListener(t) // this server has lacked CPU
	l.now += 300 * ms
	l.run(time.Second, 2, 3)
	l.wantTimeout(1700*ms, 3)

	l = newListener(t) // the timeout is bounded, and a delay is forgotten
	l.now += 1500 * ms
	l.run(time.Second, 2, 3)
	l.wantTimeout(2*time.Second, 3)
	l.run(100*time.Second, 3)
	l.run(time.Second, 2, 3) // an outage is no delay
	l.wantTimeout(600*ms, 3)
}

func TestPauseIsNoSignOfStuckShards(t *testing.T) {
	l := newListener(t)
	l.now += time.Minute
	l.Step(l.now)
	if !l.up[2] || !l.up[3] {
		t.Errorf("peers after a pause of this process: %v", l.up)
	}
}
