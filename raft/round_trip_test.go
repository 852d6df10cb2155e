package raft

import (
	"testing"
	"time"
)

// distantPair is two servers whose heartbeats take a fixed time.
type distantPair struct {
	now, delay time.Duration
	ends       [2]*Liveness
	states     [2]PeerState // of the other server
	flying     []flyingBeat
	cut        bool
}

type flyingBeat struct {
	at    time.Duration
	to    ServerID
	frame []byte
}

func (p *distantPair) Send(to ServerID, _ Lane, frame []byte) bool {
	if !p.cut {
		p.flying = append(p.flying, flyingBeat{p.now + p.delay, to, append([]byte(nil), frame...)})
	}
	return true
}

func (p *distantPair) run(t *testing.T, d time.Duration) {
	for end := p.now + d; p.now < end; p.now += 5 * time.Millisecond {
		for len(p.flying) > 0 && p.flying[0].at <= p.now {
			b := p.flying[0]
			p.flying = p.flying[1:]
			if err := p.ends[b.to-1].Receive(p.now, 3-b.to, b.frame); err != nil {
				t.Fatal(err)
			}
		}
		for _, l := range p.ends {
			l.Progress(p.now, 0)
			l.Step(p.now)
		}
	}
}

func TestSilenceFollowsTheRoundTrip(t *testing.T) {
	const ms = time.Millisecond
	p := &distantPair{now: time.Second, delay: 75 * ms}
	for i := range p.ends {
		self := ServerID(i + 1)
		l, err := NewLiveness(LivenessOptions{Identity: Identity{Server: self, Start: 1, Run: uint64(self)}, Transport: p,
			Changed: func(s PeerState) { p.states[i] = s }})
		if err != nil {
			t.Fatal(err)
		}
		l.Add(3-self, Known{})
		p.ends[i] = l
	}
	p.run(t, 2*time.Second)
	if got := p.ends[0].RoundTrip(2); got != 150*ms || !p.states[0].Up || p.states[0].RoundTrip != 100*ms {
		t.Fatalf("round trip %v, state %+v", got, p.states[0])
	}
	p.cut = true
	p.run(t, time.Second)
	if !p.states[0].Up {
		t.Error("the peer is down after a second")
	}
	p.run(t, time.Second)
	if p.states[0].Up {
		t.Error("the peer is up after two seconds")
	}
	p.cut, p.delay = false, 200*ms
	p.run(t, 3*roundTripPeriod)
	if p.ends[0].RoundTrip(2) != 400*ms {
		t.Errorf("round trip %v on a longer way", p.ends[0].RoundTrip(2))
	}
}
