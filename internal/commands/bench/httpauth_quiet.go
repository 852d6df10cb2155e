package bench

import (
	"math"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"peregrine/internal/base/machine/probe"
)

// The quiet clients of the set http-auth.
const quietCount, quietRate = 8, 1000

// quietDuring returns the latency of new quiet pairs while work runs. phase keeps their subjects apart from those of earlier ones.
func (r *run) quietDuring(phase int, work func() error) (*hdrhistogram.Histogram, error) {
	answers, err := r.readAside()
	if err != nil {
		return nil, err
	}
	q := &quietPairs{r: r, rate: quietRate, flow: r.newFlow(1 << 20), hist: newHistogram(), answers: answers}
	for i := range quietCount {
		if err := q.open(phase*quietCount + i); err != nil {
			return nil, err
		}
	}
	r.write(q.ask)
	if err := r.pause(r.Warmup); err != nil {
		return nil, err
	}
	q.from.Store(nanotime())
	if err := work(); err != nil {
		return nil, err
	}
	err = r.settle(q.flow)
	r.stop.Store(err != nil)
	return q.hist, err
}

// compareQuiet records the latency of quiet pairs while work runs, against that before begin.
func (r *run) compareQuiet(begin, work func() error) error {
	calm, err := r.quietDuring(0, func() error { return r.pause(r.Duration) })
	if err == nil {
		err = begin()
	}
	if err != nil {
		return err
	}
	beside, err := r.quietDuring(1, work)
	if err != nil || calm.TotalCount() == 0 || beside.TotalCount() == 0 {
		return err
	}
	r.recordLatency(beside)
	r.values["beside_p50_factor"] = float64(beside.ValueAtPercentile(50)) / float64(calm.ValueAtPercentile(50))
	r.values["beside_p99_factor"] = float64(beside.ValueAtPercentile(99)) / float64(calm.ValueAtPercentile(99))
	return nil
}

// tokenStorm lets many clients log in with tokens, and before that with a password. The latter shows what the connections alone cost.
// The clients of a wave leave before the next one comes, because all together would need too many ports and descriptors.
type tokenStorm struct{ clients, waves int }

func (s tokenStorm) run(r *run) error {
	wave := r.scaled(s.clients, dialers)
	if err := r.allowFiles(2 * wave); err != nil {
		return err
	}
	n := wave * r.scaled(s.waves, 1)
	logins := slices.Repeat([]login{r.target.login}, n)
	var plain *hdrhistogram.Histogram
	prepare := func() (err error) {
		plain, err = r.quietDuring(2, func() error { return r.logInAll(logins[:wave], wave) })
		for i := 0; i < n && err == nil; i++ {
			logins[i] = login{}
			logins[i].token, err = r.target.httpAuth.token(i)
		}
		return err
	}
	err := r.compareQuiet(prepare, func() error { return r.logInAll(logins, wave) })
	if err == nil && r.hist != nil && plain.TotalCount() > 0 {
		r.values["password_p99_factor"] = float64(r.hist.ValueAtPercentile(99)) / float64(plain.ValueAtPercentile(99))
	}
	return err
}

// logInAll connects clients as fast as one thread can; none waits for the login of another. That thread gives way to all others, so
// that it delays the quiet clients no more than clients on other machines would.
func (r *run) logInAll(logins []login, wave int) error {
	done := make(chan error)
	began := time.Now()
	go func() {
		probe.GiveWay()
		var err error
		for rest := logins; len(rest) > 0 && err == nil; rest = rest[wave:] {
			err = r.connectAll(rest[:wave], len(rest) > wave)
		}
		done <- err
	}()
	err := <-done
	r.values["conns_per_s"] = float64(len(logins)) / time.Since(began).Seconds()
	return err
}

// connectAll returns when all clients have logged in. With leave, it closes their connections then.
func (r *run) connectAll(logins []login, leave bool) (err error) {
	conns := make([]*conn, len(logins))
	for i, l := range logins {
		if conns[i], err = open(r.target); err != nil {
			return err
		}
		r.own(conns[i])
		if err := conns[i].write(l.connectLine()); err != nil {
			return err
		}
	}
	for _, c := range conns {
		if err := c.awaitPong(); err != nil {
			return err
		}
	}
	for i := 0; leave && i < len(conns); i++ {
		conns[i].close()
	}
	return nil
}

// heldFlood measures a publisher that has a rate limit.
func heldFlood(r *run) error {
	got := r.newFlow(1)
	flood := func() error {
		if _, err := r.subscriber([]byte("SUB flood 1\r\n"), &frames{order: orderNone, done: got}); err != nil {
			return err
		}
		c, err := r.dialAs(login{user: "flood", pass: authPassword})
		if err != nil {
			return err
		}
		go func() { // ends with the connection; a flood that ends earlier shows in its rate
			for b := newBlock("flood", "", 128, 32<<10, 256); c.write(b.bytes) == nil; {
			}
		}()
		return r.pause(2 * floodBurst)
	}
	return r.compareQuiet(flood, func() error {
		seen, err := r.measure(r.Duration, got)
		if err == nil {
			r.values["msgs_per_s"] = float64(seen.total()) / seen.wall.Seconds()
			r.values["rate_error_pct"] = 100 * math.Abs(r.values["msgs_per_s"]/floodRate-1)
		}
		return err
	})
}
