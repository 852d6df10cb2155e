package bench

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"peregrine/internal/base/machine/probe"
)

// linked says that there are two servers of one cluster. Publishers and those who ask use the first
// one, subscribers and services the second one.
type linked struct {
	late bool // the scenario starts the second server
}

const groupLinked = "two servers"

// config returns the configuration of a server with a port for routes. to is the port of the other server; 0: none yet.
func (l *linked) config(port, to int) string {
	routes := ""
	if to > 0 {
		routes = fmt.Sprintf("\"nats://127.0.0.1:%d\"", to)
	}
	return fmt.Sprintf("cluster { name: bench, listen: \"127.0.0.1:%d\", routes: [%s] }\n", port, routes)
}

// startFar starts the second server, which connects to port.
func (l *linked) startFar(ctx context.Context, c Command, port int, extra ...string) (*process, error) {
	own, err := freePort()
	if err != nil {
		return nil, err
	}
	path, err := writeConfig(l.config(own, port))
	if err != nil {
		return nil, err
	}
	defer os.Remove(path)
	return c.start(ctx, append(extra, "-c", path)...)
}

// dialFar is dial for subscribers and services.
func (r *run) dialFar() (*conn, error) {
	if r.target.far == nil {
		return r.dial()
	}
	return r.dialTo(r.target.far)
}

// awaitLink returns when the first server knows all subscriptions of the second one.
func (r *run) awaitLink() error {
	if r.target.far == nil {
		return nil
	}
	far, err := r.dialFar()
	if err != nil {
		return err
	}
	near, err := r.dial()
	if err != nil {
		return err
	}
	r.probes++
	subject := fmt.Sprintf("probe.%d", r.probes)
	if err := far.roundTrip([]byte("SUB " + subject + " 1\r\n")); err != nil {
		return err
	}
	heard := make(chan struct{})
	if err := r.watch(far, &frames{on: func([]byte, uint64, int64) {
		select {
		case <-heard:
		default:
			close(heard)
		}
	}}); err != nil {
		return err
	}
	for deadline := time.Now().Add(r.Patience); time.Now().Before(deadline); {
		if err := near.write([]byte("PUB " + subject + " 8\r\n12345678\r\n")); err != nil {
			return err
		}
		select {
		case <-heard:
			return nil
		default:
		}
		if err := r.pause(lookPause); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: the servers do not find each other", errSilent)
}

// pids returns the processes of all servers.
func (t *Target) pids() []int {
	all := []int{t.PID}
	if t.far != nil {
		all = append(all, t.far.PID)
	}
	for _, p := range t.members {
		if p.PID != t.PID {
			all = append(all, p.PID)
		}
	}
	return all
}

// cpu returns the CPU time of all servers.
func (t *Target) cpu() (all probe.CPU, err error) {
	for _, pid := range t.pids() {
		one, err := probe.ReadCPU(pid)
		if err != nil {
			return all, err
		}
		all.User += one.User
		all.Sys += one.Sys
	}
	return all, nil
}

// words fills the payload of messages: text with some repetition, as in JSON.
func words(n int) []byte {
	const line = `{"sensor":"temperature","room":"kitchen","value":21.5,"unit":"celsius","ok":true} `
	return []byte(strings.Repeat(line, n/len(line)+1)[:n])
}

var linkedServers = []*Scenario{
	{Name: "route-128", Title: "1 → 1 over a route, 128 B", Main: "msgs_per_s", Group: groupLinked, Linked: &linked{},
		Doc: "The publisher is on one server, the subscriber on another one of the same cluster. CPU is that of both servers.",
		run: shape{groups: 1, pubs: 1, subs: 1, payload: 128}.run},
	{Name: "route-rr1", Title: "request/reply over a route, 1 pair", Main: "lat_p50_us", Group: groupLinked, Linked: &linked{},
		Doc: "One request under way; the service is on the other server.", run: requests{pairs: 1, payload: 16}.run},
	{Name: "route-subs1m", Title: "a server joins one with 1,000,000 subscriptions", Main: "start_s", Group: groupLinked,
		Linked: &linked{late: true},
		Doc:    "Time from the start of the new server until it knows all of them.", run: joining{subs: 1_000_000}.run},
	{Name: "leafs-idle1k", Title: "1,000 idle leaf nodes", Main: "own_kib_per_conn", Group: groupLinked, Leafs: true, Process: true,
		Doc: "Links with one subscription and no traffic: what one costs the hub in memory.", run: idleLeafs{1000}.run},
}
