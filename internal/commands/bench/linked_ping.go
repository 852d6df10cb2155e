package bench

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"peregrine/internal/base/machine/probe"
)

// routePing measures how fast a server answers the PINGs of another server of its cluster while clients keep it busy.
// The generator plays the other server.
type routePing struct {
	flood shape
	rate  int // PINGs a second
}

func (p routePing) run(r *run) error {
	// The route has a reader thread of its own, as the quiet clients of besideFlood do.
	quiet, err := r.readAside()
	if err != nil {
		return err
	}
	peer := &routePeer{rate: p.rate, hist: newHistogram()}
	if peer.c, err = r.dialRoute(); err != nil {
		return err
	}
	if err := quiet.watch(peer.c, peer); err != nil {
		return err
	}
	r.write(func() error { return peer.ping(&r.stop) })
	var flood []*flow
	for g := range p.flood.groups {
		f, err := p.flood.group(r, g)
		if err != nil {
			return err
		}
		flood = append(flood, f)
	}
	if err := r.pause(r.Warmup); err != nil {
		return err
	}
	peer.from.Store(nanotime())
	seen, err := r.measure(r.Duration, flood...)
	if err != nil {
		return err
	}
	peer.from.Store(0)
	r.record(seen, float64(seen.total()), p.flood.deliveryBytes())
	if err := r.settle(flood...); err != nil {
		return err
	}
	r.recordLatency(peer.hist)
	return nil
}

// dialRoute connects as a server of the cluster without subscriptions. The connection is closed at the end of the run.
func (r *run) dialRoute() (*conn, error) {
	nc, err := net.DialTimeout("tcp", r.target.routes, r.Patience)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnreachable, err)
	}
	c, err := adopt(nc, 0)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	r.conns = append(r.conns, c)
	r.mu.Unlock()
	c.setTimeouts(r.Patience)
	if _, err := c.readLine(); err != nil { // INFO
		return nil, fmt.Errorf("route: %w", err)
	}
	const greeting = `CONNECT {"echo":true,"verbose":false,"pedantic":false,"headers":true,"name":"GENERATOR","cluster":"bench"}` + "\r\n" +
		`INFO {"server_id":"GENERATOR","server_name":"generator","version":"2.15.4","proto":1,"headers":true,"cluster":"bench"}` + "\r\n"
	if err := c.roundTrip([]byte(greeting)); err != nil {
		return nil, fmt.Errorf("route: %w", err)
	}
	return c, nil
}

// pingsMax is the number of PINGs that may be without an answer.
const pingsMax = 1 << 12

// routePeer is the generator's end of a route. The server answers PINGs in order.
type routePeer struct {
	c        *conn
	rate     int
	hist     *hdrhistogram.Histogram // written by the reader thread
	from     atomic.Int64            // answers to PINGs after this time count; 0: none
	asked    atomic.Uint64           // PINGs sent
	answered atomic.Uint64
	sent     [pingsMax]atomic.Int64 // ring with the times of the PINGs
	line     []byte                 // the part of a line that has arrived; owned by the reader thread
}

var errManyPings = errors.New("the server has left thousands of PINGs unanswered")

// ping sends PINGs at a fixed rate, and answers those of the server.
func (p *routePeer) ping(stop *atomic.Bool) error {
	defer probe.PacingThread()()
	for next := nanotime(); !stop.Load(); {
		next += int64(time.Second) / int64(p.rate)
		sleepUntil(next)
		if p.c.pongDue.Swap(false) {
			if err := p.c.write([]byte("PONG\r\n")); err != nil {
				return err
			}
		}
		n := p.asked.Load()
		if n-p.answered.Load() >= pingsMax {
			return errManyPings
		}
		p.sent[n%pingsMax].Store(nanotime())
		p.asked.Add(1)
		if err := p.c.write([]byte("PING\r\n")); err != nil {
			return err
		}
	}
	return nil
}

// feed implements feeder. The server sends lines only, because the generator has no subscriptions there.
func (p *routePeer) feed(b []byte, now int64) error {
	for len(b) > 0 {
		part, rest, complete := bytes.Cut(b, []byte("\n"))
		p.line = append(p.line, part...)
		if !complete {
			return nil
		}
		switch b = rest; {
		case bytes.HasPrefix(p.line, []byte("PONG")):
			n := p.answered.Add(1) - 1
			if from, sent := p.from.Load(), p.sent[n%pingsMax].Load(); from != 0 && sent >= from {
				p.hist.RecordValue(max(now-sent, 1))
			}
		case bytes.HasPrefix(p.line, []byte("PING")):
			p.c.pongDue.Store(true)
		case bytes.HasPrefix(p.line, []byte("-ERR")):
			return fmt.Errorf("route: server answered %s", bytes.TrimSpace(p.line))
		}
		p.line = p.line[:0]
	}
	return nil
}
