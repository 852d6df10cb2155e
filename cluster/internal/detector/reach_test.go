package detector

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A trio has three servers.
type trio struct {
	t         *testing.T
	now       time.Duration
	detectors [3]*Detector
	pairs     []*pair
}

// A pair has two routes and a channel.
type pair struct {
	servers [2]int
	routes  [2][2]socket // by role, then by server
	channel line
}

func serverName(i int) string { return fmt.Sprint("server-with-a-long-name-", i) }

func newTrio(t *testing.T) *trio {
	w := &trio{t: t, now: time.Hour}
	for i := range w.detectors {
		w.detectors[i] = New(Options{Clock: func() time.Duration { return w.now }, Schedule: func(time.Duration) {},
			Cancel: func() {}, Warnf: t.Logf, Noticef: t.Logf})
	}
	return w
}

// connect opens the routes of two servers. Only the first one wants the further roles.
func (w *trio) connect(a, b int, further ...string) *pair {
	p := &pair{servers: [2]int{a, b}}
	w.pairs = append(w.pairs, p)
	for side, i := range p.servers {
		other := serverName(p.servers[1-side])
		for role := range p.routes {
			s := &p.routes[role][side]
			s.conn = w.detectors[i].Track(Spec{Process: other, Key: fmt.Sprint(len(w.pairs), role), Role: fmt.Sprint(role),
				Wanted: append([]string{"0", "1"}, further...)}, s)
		}
		w.detectors[i].Attach(other, &p.channel.ends[side], false)
		further = nil
	}
	w.run(2 * Interval)
	return p
}

func (p *pair) close(roles ...int) {
	for _, role := range roles {
		p.routes[role][0].conn.End()
		p.routes[role][1].conn.End()
	}
}

func (w *trio) run(d time.Duration) {
	for range d / step {
		w.now += step
		for _, d := range w.detectors {
			if d.ticking && w.now%Interval == 0 {
				d.Tick()
			}
		}
		for _, p := range w.pairs {
			for side, i := range p.servers {
				for role := range p.routes {
					p.routes[role][side].read = p.routes[role][1-side].written
				}
				for from := &p.channel.ends[1-side]; len(from.queue) > 0 && !p.channel.dead; from.queue = from.queue[1:] {
					if err := w.detectors[i].Receive(serverName(p.servers[1-side]), &p.channel.ends[side], from.queue[0]); err != nil {
						w.t.Fatal(err)
					}
				}
			}
		}
	}
}

// expect compares the peers that each server blames for a failed health check, soon and minutes later.
func (w *trio) expect(want [3]string) {
	w.t.Helper()
	for _, d := range []time.Duration{5 * time.Second, 3 * time.Minute} {
		w.run(d)
		if got := w.blamed(); got != want {
			w.t.Fatalf("after %v: %q, want %q", d, got, want)
		}
	}
}

func (w *trio) blamed() (all [3]string) {
	for i, d := range w.detectors {
		for _, s := range d.Status() {
			if s.Unhealthy {
				all[i] += strings.TrimPrefix(s.Name, "server-with-a-long-name-")
			}
		}
	}
	return all
}

func TestClosedRoutes(t *testing.T) {
	for name, c := range map[string]struct {
		first, second []int // the routes that server 0 loses to each peer
		noChannel     bool  // to server 1
		want          [3]string
	}{
		"one route":               {[]int{0}, nil, false, [3]string{"1", "0", ""}},
		"a route and the channel": {[]int{0}, nil, true, [3]string{"1", "0", ""}},
		"all routes of a pair":    {[]int{0, 1}, nil, false, [3]string{"1", "0", ""}},
		"all of a pair":           {[]int{0, 1}, nil, true, [3]string{"1", "0", ""}},
		"a route to each peer":    {[]int{0}, []int{0}, false, [3]string{"12", "", ""}},
		"the server has stopped":  {[]int{0, 1}, []int{0, 1}, true, [3]string{}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTrio(t)
			first := w.connect(0, 1)
			second := w.connect(0, 2)
			w.connect(1, 2)
			w.expect([3]string{})
			first.close(c.first...)
			first.channel.dead = c.noChannel
			second.close(c.second...)
			w.expect(c.want)
			if got := w.detectors[1].Unrouted(); (len(got) == 1) != (len(c.first) == 1) {
				t.Errorf("unrouted: %q", got)
			}
			w.connect(0, 1)
			w.connect(0, 2)
			w.expect([3]string{})
			for i, d := range w.detectors {
				if d.ticking {
					t.Errorf("server %d does not become idle", i)
				}
			}
		})
	}
}

func TestServersThatNeverConnect(t *testing.T) {
	w := newTrio(t)
	w.connect(0, 2)
	w.connect(1, 2)
	w.run(startupTime - 5*time.Second)
	if got := w.blamed(); got != [3]string{} {
		t.Errorf("during the startup: %q", got)
	}
	w.expect([3]string{"1", "0", ""})
}

func TestRouteThatOneServerWantsIsNoFault(t *testing.T) {
	w := newTrio(t)
	w.connect(0, 1, "new account")
	w.expect([3]string{})
}

func TestResetThatOneEndMissesIsAMissingRoute(t *testing.T) {
	w := newTrio(t)
	w.connect(0, 1).routes[0][0].conn.End()
	w.run((unroutedTicks + 1) * Interval)
	for i, d := range w.detectors[:2] {
		if got := d.Unrouted(); len(got) != 1 {
			t.Errorf("server %d: %q", i, got)
		}
	}
}
