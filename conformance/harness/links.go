package harness

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// links passes on the connections between the servers of a Cluster. Each server advertises a port of the test instead
// of its cluster port. The first line of a connection, CONNECT, has the id of the server that has dialled.
type links struct {
	addresses []string // by server
	workers   sync.WaitGroup

	mu                sync.Mutex
	changed           sync.Cond
	ids               map[string]int // the servers by the ids of their processes
	apart             []int          // these servers reach only each other
	delay             delay
	held              []int            // no bytes pass between these two servers
	late              int              // reads that are in a long delay
	drops             func(Chunk) bool // may be nil
	accepted, dropsAt int              // the connections so far, and when drops was set
	open              []io.Closer
	closed            bool
}

// delay is the state of Cluster.Delay.
type delay struct {
	from, to int
	marker   []byte
	time     time.Duration
}

// pipe is one connection. links.mu guards it.
type pipe struct {
	number  int
	dead    bool
	reports bool // it carries the reports of the failure detector
}

// A Chunk is one read from a connection between two servers.
type Chunk struct {
	From, To int
	Old      bool // the connection was open at the call of Drop
	Bytes    []byte
}

// Drop lets a connection die silently and for ever at the first chunk that drops selects. Calls of drops do not overlap, and nil selects
// nothing. Drop needs Cuttable.
func (c *Cluster) Drop(drops func(Chunk) bool) {
	l := c.links
	l.change(func() { l.drops, l.dropsAt = drops, l.accepted })
}

// Hold keeps back all bytes between two servers while f runs. It needs Cuttable.
func (c *Cluster) Hold(a, b int, f func()) {
	l := c.links
	l.change(func() { l.held = []int{a, b} })
	defer l.change(func() { l.held = nil })
	f()
}

func newLinks(t *testing.T, host string, targets []string) *links {
	l := &links{ids: map[string]int{}}
	l.changed.L = &l.mu
	t.Cleanup(l.close)
	for to, target := range targets {
		ln, err := net.Listen("tcp", host+":0")
		if err != nil {
			t.Fatal(err)
		}
		l.addresses = append(l.addresses, ln.Addr().String())
		l.keep(ln)
		l.workers.Go(func() {
			for {
				c, err := ln.Accept()
				if err != nil {
					return
				}
				l.workers.Go(func() { l.serve(c, to, target) })
			}
		})
	}
	return l
}

func (l *links) serve(near net.Conn, to int, target string) {
	defer near.Close()
	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer far.Close()
	l.keep(near, far)
	from := to // no bytes are held until the dialler is known
	var pipe pipe
	l.change(func() {
		l.accepted++
		pipe.number = l.accepted
	})
	l.workers.Go(func() { l.copy(&pipe, near, far, &to, &from) })
	in := bufio.NewReader(near)
	line, err := in.ReadString('\n')
	if err != nil {
		return
	}
	l.await(func() bool {
		for id, server := range l.ids {
			if server != to && strings.Contains(line, id) {
				from = server
				pipe.reports = strings.Contains(line, "peregrine-reports")
				return true
			}
		}
		return false
	})
	l.copy(&pipe, far, io.MultiReader(strings.NewReader(line), in), &from, &to)
}

// copy passes bytes and the end of the connection on, whenever the two servers reach each other. l.mu guards from and to.
func (l *links) copy(pipe *pipe, target net.Conn, source io.Reader, from, to *int) {
	defer target.Close()
	buf := make([]byte, 64<<10)
	var carried []byte // the last marker that this connection has carried
	for {
		n, err := source.Read(buf)
		var d delay
		l.await(func() bool {
			if l.delay.from == *from && l.delay.to == *to {
				d = l.delay
			}
			pipe.dead = pipe.dead || (l.drops != nil && l.drops(Chunk{From: *from, To: *to, Old: pipe.number <= l.dropsAt, Bytes: buf[:n]}))
			held := *from != *to && slices.Contains(l.held, *from) && slices.Contains(l.held, *to)
			return !held && !pipe.dead && (!pipe.reports || l.late == 0) && slices.Contains(l.apart, *from) == slices.Contains(l.apart, *to)
		})
		if d.time > 0 && (bytes.Equal(carried, d.marker) || bytes.Contains(buf[:n], d.marker)) {
			carried = d.marker
			l.hold(d.time)
		}
		if _, failed := target.Write(buf[:n]); err != nil || failed != nil {
			return
		}
	}
}

// hold delays a read. A long delay also stops the reports, so that the servers wait for the late connection instead of replacing it.
func (l *links) hold(d time.Duration) {
	if d >= time.Second {
		l.change(func() { l.late++ })
		defer l.change(func() { l.late-- })
	}
	time.Sleep(d)
}

func (l *links) await(done func() bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for !l.closed && !done() {
		l.changed.Wait()
	}
}

func (l *links) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
	l.changed.Broadcast()
	if l.closed {
		for _, c := range l.open {
			c.Close()
		}
	}
}

func (l *links) keep(c ...io.Closer)            { l.change(func() { l.open = append(l.open, c...) }) }
func (l *links) identify(server int, id string) { l.change(func() { l.ids[id] = server }) }
func (l *links) separate(servers []int)         { l.change(func() { l.apart = servers }) }

func (l *links) close() {
	l.change(func() { l.closed = true })
	l.workers.Wait()
}
