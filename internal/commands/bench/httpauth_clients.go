package bench

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// bareVerb makes Main serve the bare handler. Only the generator itself uses it.
const bareVerb = "serve-bare-http"

// bareMain answers every request with 204.
func bareMain(args []string, stderr io.Writer) int {
	f := flag.NewFlagSet(bareVerb, flag.ContinueOnError)
	f.SetOutput(stderr)
	host := f.String("a", "127.0.0.1", "address")
	port := f.String("p", "0", "port")
	if f.Parse(args) != nil {
		return exitUsage
	}
	err := http.ListenAndServe(net.JoinHostPort(*host, *port),
		http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	fmt.Fprintln(stderr, "bare handler:", err)
	return exitFailed
}

// httpClient is a kept connection that sends prepared requests.
type httpClient struct {
	net.Conn
	patience time.Duration
	buf      [512]byte
}

// dialHTTP opens a connection that is closed at the end of the run.
func (r *run) dialHTTP(address string) (*httpClient, error) {
	c, err := net.DialTimeout("tcp", address, r.Patience)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(r.ctx, func() { c.Close() })
	return &httpClient{Conn: c, patience: r.Patience}, nil
}

// ask sends a request, and reads at least the head of a response with the given status.
func (c *httpClient) ask(request []byte, status string) error {
	if err := c.SetDeadline(time.Now().Add(c.patience)); err != nil {
		return err
	}
	if _, err := c.Write(request); err != nil {
		return err
	}
	got := c.buf[:0]
	for !bytes.Contains(got, []byte("\r\n\r\n")) && len(got) < len(c.buf) {
		n, err := c.Read(c.buf[len(got):])
		got = c.buf[:len(got)+n]
		if err != nil {
			return err
		}
	}
	if !bytes.HasPrefix(got, []byte(status)) {
		return fmt.Errorf("unexpected response: %q", got)
	}
	return nil
}

func basicLogin(user string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+authPassword))
}

// httpPublishers measures the server and the bare handler with the same requests, one after the other.
type httpPublishers struct {
	conns, payload int
	token          bool // otherwise a hashed password
}

func (h httpPublishers) run(r *run) error {
	d := r.target.httpAuth
	secret := basicLogin("hashed")
	if h.token {
		token, err := d.token(0)
		if err != nil {
			return err
		}
		secret = "Bearer " + token
	}
	request := fmt.Appendf(nil,
		"PUT /v1/nats/subjects/users.user-0 HTTP/1.1\r\nHost: bench\r\nAuthorization: %s\r\nContent-Length: %d\r\n\r\n%s",
		secret, h.payload, strings.Repeat("x", h.payload))
	own, err := h.load(r, d.http, request)
	if err != nil {
		return err
	}
	r.record(own, float64(own.total()), 0)
	p, err := d.bare.start(r.ctx)
	if err != nil {
		return err
	}
	defer p.stop()
	bare, err := h.load(r, p.Addr, request)
	if err == nil && bare.total() > 0 {
		r.values["bare_per_s"] = float64(bare.total()) / bare.wall.Seconds()
		r.values["of_bare"] = r.values["msgs_per_s"] / r.values["bare_per_s"]
	}
	return err
}

func (h httpPublishers) load(r *run, address string, request []byte) (span, error) {
	const published = "HTTP/1.1 204"
	done := r.newFlow(h.conns)
	defer func() {
		r.stop.Store(true)
		r.writers.Wait()
		r.stop.Store(r.ctx.Err() != nil)
	}()
	for range h.conns {
		c, err := r.dialHTTP(address)
		if err == nil {
			err = c.ask(request, published) // the login is no part of the measurement
		}
		if err != nil {
			return span{}, err
		}
		r.write(func() (err error) {
			for err == nil && !r.stop.Load() {
				err = c.ask(request, published)
				done.got.Add(1)
			}
			return err
		})
	}
	return r.measureWarm(done)
}

// idleEvents is idle for subscribers of server-sent events.
type idleEvents struct{ conns int }

func (i idleEvents) run(r *run) error {
	n := r.scaled(i.conns, dialers)
	if err := r.allowFiles(3 * n); err != nil { // the server has the same limit, and a pair of sockets for each session
		return err
	}
	listen := func(k int) error {
		c, err := r.dialHTTP(r.target.httpAuth.http)
		if err != nil {
			return err
		}
		return c.ask(fmt.Appendf(nil, "GET /v1/nats/subjects/idle.%d HTTP/1.1\r\nHost: bench\r\nAuthorization: %s\r\n\r\n", k,
			basicLogin("quiet")), "HTTP/1.1 200")
	}
	if err := listen(n); err != nil { // includes memory that the server allocates only once
		return err
	}
	before, err := r.settledMemory()
	if err != nil {
		return err
	}
	var all sync.WaitGroup
	errs := make([]error, dialers)
	for d := range dialers {
		all.Go(func() {
			for k := d; k < n && errs[d] == nil; k += dialers {
				errs[d] = listen(k)
			}
		})
	}
	all.Wait()
	after, err := r.settledMemory()
	r.recordGrowth("kib_per_conn", before, after, float64(n))
	r.recordMemory()
	return errors.Join(append(errs, err)...)
}
