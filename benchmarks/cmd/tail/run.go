package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/benchmarks/internal/rig"
	"peregrine/internal/base/machine/probe"
)

var (
	ackPrefix  = []byte(`{"stream":`)
	errTooSlow = errors.New("timeout: an answer is missing, or the rate is too high")
)

// once measures one run of a server or a control.
func (o *options) once(ctx context.Context, r row, v rig.Variant) (s samples, err error) {
	var dir string
	if !isControl(v) {
		if dir, err = o.data(ctx, v.Binary, r.beside); err != nil {
			return s, err
		}
		if err := syncFiles(dir); err != nil {
			return s, err
		}
		defer func() { err = errors.Join(err, syncFiles(dir)) }()
	}
	runtime.GC()
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute+2*(o.warmup+o.Duration), errTooSlow)
	defer cancel()
	switch v.Name {
	case echoControl:
		return o.measureEcho(ctx, r.rate)
	case fsyncControl:
		return o.measureFsync(ctx, r.rate)
	}
	cpus := o.allCPUs
	if v.Confined {
		cpus = o.ServerCPU
	}
	servers, err := v.Start(ctx, dir, 1, cpus)
	if err != nil {
		return s, err
	}
	defer servers.Stop()
	return o.measureServer(ctx, r, servers[0])
}

func (o *options) measureServer(ctx context.Context, r row, server rig.Server) (samples, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	if err := o.prepare(ctx, r, server); err != nil {
		return samples{}, err
	}
	operation, err := r.connect(ctx, server.Addr)
	if err != nil {
		return samples{}, err
	}
	if r.beside == (background{}) {
		return o.measureWithCPU(ctx, r.rate, operation, server.PID)
	}
	writeRate, err := o.startWriter(ctx, fail, server.Addr, r.beside.prefix)
	if err != nil {
		return samples{}, err
	}
	s, err := o.measureWithCPU(ctx, r.rate, operation, server.PID)
	s.writeRate = writeRate()
	return s, err
}

// measureWithCPU is measure that also records the CPU usage of a process.
func (o *options) measureWithCPU(ctx context.Context, rate int, operation func() error, pid int) (samples, error) {
	begun := time.Now()
	before, errBefore := probe.ExactCPU(pid)
	s, err := o.measure(ctx, rate, operation)
	after, errAfter := probe.ExactCPU(pid)
	s.cores = (after - before).Seconds() / time.Since(begun).Seconds()
	return s, cmp.Or(err, errBefore, errAfter)
}

// prepare creates the stream for awaited publishes, and checks that the large stream is complete after the restart.
func (o *options) prepare(ctx context.Context, r row, server rig.Server) error {
	js, err := server.Connect()
	if err != nil {
		return err
	}
	defer js.Conn().Close()
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "events", Subjects: []string{"events"}})
	if err != nil || r.beside == (background{}) {
		return err
	}
	stream, err := js.Stream(ctx, r.beside.stream)
	if err != nil {
		return err
	}
	if got := stream.CachedInfo().State.NumSubjects; got != uint64(o.keys) {
		return fmt.Errorf("%s has %d of %d subjects", r.beside.stream, got, o.keys)
	}
	return nil
}

// connect returns the measured operation. One thread is both requester and responder, on two connections.
func (r row) connect(ctx context.Context, address string) (func() error, error) {
	client, err := subscribe(ctx, address, "inbox")
	if err != nil {
		return nil, err
	}
	if r.publish {
		return client.roundTrip(publishFrame("events", "inbox"), ackPrefix), nil
	}
	responder, err := subscribe(ctx, address, "service")
	if err != nil {
		return nil, err
	}
	body := []byte(payload)
	hops := []struct {
		from, to *conn
		frame    []byte
	}{
		{client, responder, publishFrame("service", "inbox")},
		{responder, client, fmt.Appendf(nil, "PUB inbox %d\r\n%s\r\n", payloadBytes, payload)},
	}
	return func() error {
		for _, hop := range hops {
			if _, err := hop.from.Write(hop.frame); err != nil {
				return err
			}
			if err := hop.to.expect(body); err != nil {
				return err
			}
		}
		return nil
	}, nil
}
