package detector

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"
)

const step = 50 * time.Millisecond

// A world has two servers. Server 0 dials the channels.
type world struct {
	t         *testing.T
	now       time.Duration
	detectors [2]*Detector
	pipes     []*pipe
	lines     []*line
	dials     int
	cut       bool // nothing passes
}

// A pipe is a watched connection.
type pipe struct {
	ends [2]socket
	rate uint32 // bytes in each step; 0: dead
	lane bool
}

type socket struct {
	conn                   *Conn
	written, read          uint32
	inserted               uint32 // by a proxy
	onWrite                func()
	seen                   uint32 // written at the call of OnNextWrite
	full, busy, stuck, end bool
	avoided                bool
}

func (s *socket) Progress() (written, read uint32, full bool) {
	return s.written, s.read + s.inserted, s.full
}
func (s *socket) Avoid(on bool)       { s.avoided = on }
func (s *socket) LimitBackoff(bool)   {}
func (s *socket) Abort(time.Duration) { s.end = true }

func (s *socket) OnNextWrite(f func()) {
	s.onWrite = f
	s.seen = s.written
}

func (s *socket) Inspect(done func(bool)) {
	if !s.stuck {
		done(!s.busy)
	}
}

func (s *socket) Fill() {
	if !s.stuck && !s.full {
		s.written++
	}
}

// A line is a channel.
type line struct {
	ends [2]lineEnd
	dead bool
}

type lineEnd struct{ queue [][]byte }

func (e *lineEnd) Send(report []byte) { e.queue = append(e.queue, bytes.Clone(report)) }
func (e *lineEnd) Close()             {}

func newWorld(t *testing.T, lane bool) (*world, *pipe) {
	w := &world{t: t, now: time.Hour}
	for i := range w.detectors {
		w.detectors[i] = New(Options{Clock: func() time.Duration { return w.now }, Schedule: func(time.Duration) {},
			Cancel: func() {}, Warnf: t.Logf, Noticef: t.Logf})
	}
	p := w.open(lane)
	w.detectors[0].SetDialer("peer", func(int) { w.dials++ })
	w.run(10 * time.Second)
	return w, p
}

func (w *world) open(lane bool) *pipe {
	p := &pipe{rate: 1 << 20, lane: lane}
	for i, d := range w.detectors {
		p.ends[i].written, p.ends[i].read = 1<<32-10, 1<<32-10
		p.ends[i].conn = d.Track(Spec{Process: "peer", Key: fmt.Sprint(len(w.pipes)), Role: fmt.Sprint(lane), Lane: lane}, &p.ends[i])
	}
	w.pipes = append(w.pipes, p)
	return p
}

func (w *world) run(d time.Duration) {
	for range d / step {
		w.now += step
		for i, d := range w.detectors {
			for _, p := range w.pipes {
				if p.lane && w.now%(4*time.Second) == 0 {
					p.ends[i].Fill()
				}
				if s := &p.ends[i]; s.onWrite != nil && s.written != s.seen {
					s.onWrite()
					s.onWrite = nil
				}
			}
			if d.ticking && w.now%Interval == time.Duration(i)*step {
				d.Tick()
			}
		}
		if !w.cut {
			w.transmit()
		}
		w.dials = 0
	}
}

func (w *world) transmit() {
	if w.dials > 0 {
		l := new(line)
		w.lines = append(w.lines, l)
		for i, d := range w.detectors {
			d.Attach("peer", &l.ends[i], i == 0)
		}
	}
	for i, d := range w.detectors {
		for _, p := range w.pipes {
			if to := &p.ends[i]; !to.busy && !to.stuck {
				to.read += min(p.ends[1-i].written-to.read, p.rate)
			}
		}
		for _, l := range w.lines {
			for from := &l.ends[1-i]; len(from.queue) > 0 && !l.dead; from.queue = from.queue[1:] {
				if err := d.Receive("peer", &l.ends[i], from.queue[0]); err != nil {
					w.t.Fatal(err)
				}
			}
		}
	}
}

func (w *world) expect(p *pipe, ended bool) {
	w.t.Helper()
	if p.ends[0].end != ended || p.ends[1].end != ended {
		w.t.Fatalf("ended: %v and %v, want %v", p.ends[0].end, p.ends[1].end, ended)
	}
}

func TestDeadConnectionEndsOnBothServers(t *testing.T) {
	for name, c := range map[string]struct {
		lane   bool
		within time.Duration
		also   func(*world, *pipe)
	}{
		"route":       {false, 4500 * time.Millisecond, func(*world, *pipe) {}},
		"lane":        {true, 2500 * time.Millisecond, func(*world, *pipe) {}},
		"full socket": {false, 4500 * time.Millisecond, func(_ *world, p *pipe) { p.ends[0].full = true }},
		"channel too": {false, 4500 * time.Millisecond, func(w *world, _ *pipe) { w.lines[0].dead = true }},
	} {
		t.Run(name, func(t *testing.T) {
			w, p := newWorld(t, c.lane)
			sound := w.open(c.lane)
			p.rate = 0
			p.ends[0].written += 100
			c.also(w, p)
			w.run(c.within)
			w.expect(p, true)
			w.expect(sound, false)
			for i, d := range w.detectors {
				if s := d.Status()[0]; s.Fault == "" || s.Unhealthy == c.lane || s.Replaced != 1 || (d.LaneDelay("peer") > 0) != c.lane {
					t.Errorf("server %d: %+v, lanes wait for %v", i, s, d.LaneDelay("peer"))
				}
				p.ends[i].conn.End()
			}
			if outage := w.open(c.lane).ends[0].conn.Outage(); (outage == 0) != c.lane {
				t.Errorf("outage of %v", outage)
			}
			if s := w.detectors[0].Status()[0]; s.Fault != "" {
				t.Errorf("after the replacement: %+v", s)
			}
		})
	}
}

func TestResetThatOneEndMisses(t *testing.T) {
	w, p := newWorld(t, false)
	p.ends[0].conn.End()
	w.run(4500 * time.Millisecond)
	if !p.ends[1].end {
		t.Error("the other end stays")
	}
}

func TestBusyIsNotDead(t *testing.T) {
	for name, change := range map[string]func(*world, *pipe){
		"slow line":       func(_ *world, p *pipe) { p.rate = 1 },
		"paused receiver": func(_ *world, p *pipe) { p.ends[1].busy = true },
		"stuck receiver":  func(_ *world, p *pipe) { p.ends[1].stuck = true },
		"stuck sender":    func(_ *world, p *pipe) { p.ends[0].stuck, p.ends[0].full = true, true },
		"dead channel":    func(w *world, _ *pipe) { w.lines[0].dead = true },
		"proxy":           func(_ *world, p *pipe) { p.ends[1].inserted = 7 },
		"proxy and stuck sender": func(_ *world, p *pipe) {
			p.ends[1].inserted = 7
			p.ends[0].stuck = true
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, p := newWorld(t, !strings.Contains(name, "stuck")) // a stuck server sends no signs of life, which ends a lane
			p.ends[0].written += 100_000
			change(w, p)
			w.run(10 * time.Minute)
			w.expect(p, false)
		})
	}
}

// TCP has retransmitted just before the end of the partition, so it waits for as long again.
func TestRouteOutlivesPartition(t *testing.T) {
	for length := step; length < time.Minute; length += length/4/step*step + step {
		for _, recovers := range []bool{true, false} {
			w, p := newWorld(t, false)
			w.cut = true
			p.rate = 0
			p.ends[0].written += 100
			w.run(length)
			w.cut = false
			w.run(length + 200*time.Millisecond)
			w.expect(p, false)
			if recovers {
				p.rate = 1000
			}
			w.run(length/2 + 5*time.Second)
			w.expect(p, !recovers)
		}
	}
}

func TestLossyLineGetsMorePatience(t *testing.T) {
	w, p := newWorld(t, false)
	for _, stall := range []time.Duration{2 * time.Second, 5 * time.Second} {
		p.rate = 0
		p.ends[0].written += 100
		w.run(stall)
		p.rate = 1000
		w.run(2 * time.Second)
	}
	w.expect(p, false)
}

func TestEndedPeerIsForgotten(t *testing.T) {
	w, p := newWorld(t, false)
	p.ends[0].conn.End()
	w.cut = true
	w.run(endedTime + time.Second)
	if d := w.detectors[0]; len(d.peers) > 0 || d.ticking {
		t.Errorf("%d peers, timer: %v", len(d.peers), d.ticking)
	}
}

func TestMalformedReports(t *testing.T) {
	w, _ := newWorld(t, false)
	for _, report := range [][]byte{nil, make([]byte, headBytes+1), make([]byte, reportBytesMax+entryBytes), head{echo: -1}.append(nil)} {
		if w.detectors[0].Receive("peer", &w.lines[0].ends[0], report) == nil {
			t.Errorf("a report of %d bytes is accepted", len(report))
		}
	}
}

func TestIdlePeerNeedsNoTimer(t *testing.T) {
	w, p := newWorld(t, false)
	for i := range p.ends {
		p.ends[i].written += 100
		w.run(Interval + 2*step)
		if w.detectors[0].ticking || w.detectors[1].ticking {
			t.Errorf("a timer runs after a write of server %d has arrived", i)
		}
		w.run(time.Minute)
	}
}

// Server 1 cannot dial, so server 0 must not be idle when all connections die.
func TestSteadySenderKeepsItsPeerAwake(t *testing.T) {
	w, p := newWorld(t, false)
	for range 10 {
		p.ends[1].written += 100
		w.run(Interval)
	}
	p.rate = 0
	p.ends[1].written += 100
	w.lines[0].dead = true
	w.run(5 * time.Second)
	w.expect(p, true)
}

func TestOutageOutlivesItsPeer(t *testing.T) {
	w, p := newWorld(t, false)
	p.ends[0].conn.End()
	w.cut = true
	w.run(10 * time.Minute)
	if outage := w.open(false).ends[0].conn.Outage(); outage < 10*time.Minute {
		t.Errorf("outage of %v", outage)
	}
}

func TestRouteThatDiesAgainStaysAFault(t *testing.T) {
	w, p := newWorld(t, false)
	for range 2 {
		p.rate = 0
		p.ends[0].written += 100
		w.run(5 * time.Second)
		p.ends[0].conn.End()
		p.ends[1].conn.End()
		p = w.open(false)
	}
	for _, want := range []bool{true, false} {
		if s := w.detectors[0].Status()[0]; s.Unhealthy != want {
			t.Errorf("%+v, want unhealthy: %v", s, want)
		}
		w.run(10 * time.Second)
	}
}

func TestPacketLossDelaysTheVerdict(t *testing.T) {
	w, p := newWorld(t, false)
	p.rate = 0
	p.ends[0].written += 100
	for _, ended := range []bool{false, true} {
		for range 10 {
			w.detectors[1].NotePacketLoss("peer")
			w.run(2 * time.Second)
		}
		w.expect(p, ended)
	}
}

func TestSilenceEndsLanesAndLeavesRoutesToThePings(t *testing.T) {
	w, route := newWorld(t, false)
	lane := w.open(true)
	route.ends[1].busy = true
	route.ends[0].written += 100
	w.run(time.Minute)
	if route.ends[0].conn.MissedPings() {
		t.Error("a busy server counts as silent")
	}
	w.cut = true
	w.run(5 * time.Second)
	w.expect(lane, false)
	w.run(6 * time.Second)
	w.expect(lane, true)
	w.expect(route, false)
	if !route.ends[0].conn.MissedPings() || !route.ends[0].avoided {
		t.Error("a silent server counts as busy")
	}
	w.cut = false
	w.run(2 * time.Second)
	if route.ends[0].avoided {
		t.Error("the server is still avoided")
	}
}

func TestFailover(t *testing.T) {
	for _, c := range []struct {
		sameAddress bool
		first, want time.Duration // in seconds
	}{{true, 1, 4}, {false, 5, 12}, {true, 20, 40}, {false, 20, 40}} {
		var f Failover
		got := c.first
		for !f.OtherAnswers(got*time.Second, c.sameAddress) {
			got++
		}
		if got != c.want {
			t.Errorf("%+v: the link moves after %d s", c, got)
		}
	}
}
