package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"peregrine/internal/base/machine/probe"
)

const (
	groupReplicated = "three replicas"
	replicatedMany  = "replicated-many"
	clusterSize     = 3
	// clusterPatience is longer than an election of nats-server.
	clusterPatience = time.Minute
)

// replicated are the scenarios with three servers and file streams of three replicas. Clients use the first server.
// A single stream and its consumer have their leader there, unless the scenario is about its failure.
var replicated = []*Scenario{
	{Name: "replicated-async", Title: "three replicas: async publish, 128 B, window 1,000", Main: "msgs_per_s", Group: groupReplicated,
		Sync: syncDefaults,
		Doc:  "One publisher with up to 1,000 messages that are not acknowledged. CPU is that of all servers.",
		run:  storing{pubs: 1, window: 1000, payload: 128, streams: 1}.run},
	{Name: "replicated-ids", Title: "three replicas: async publish, 128 B with message IDs", Main: "cpu_us_per_msg", Group: groupReplicated,
		Sync: syncDefaults,
		Doc:  "The same with a Nats-Msg-Id in each message.",
		run:  storing{pubs: 1, window: 1000, payload: 128, streams: 1, what: contents{ids: true}}.run},
	{Name: "replicated-sync1", Title: "three replicas: 1 synchronous publisher, both synced", Main: "lat_p50_us", Group: groupReplicated,
		Sync: syncAlways,
		Doc:  "Each message waits for the acknowledgement of the one before.",
		run:  storing{pubs: 1, window: 1, payload: 128, streams: 1}.run},
	{Name: "replicated-pull", Title: "three replicas: pull with explicit acks, 128 B", Main: "msgs_per_s", Group: groupReplicated,
		Sync: syncDefaults,
		Doc:  "One client reads a full stream in batches of 500 and acknowledges each message.",
		run:  consuming{messages: 400_000, payload: 128, acks: true}.run},
	{Name: "replicated-kill", Title: "three replicas: the leader is killed", Main: "failover_s", Group: groupReplicated, Sync: syncDefaults,
		Doc: "From SIGKILL to the next acknowledgement. A client of another server publishes every 10 ms.",
		run: failing{streams: 1, signal: os.Kill}.run},
	{Name: "replicated-pause", Title: "three replicas: the leader is paused", Main: "failover_s", Group: groupReplicated, Sync: syncDefaults,
		Doc: "The same with SIGSTOP. The other servers see the same as with a leader that is cut off: silence on open connections.",
		run: failing{streams: 1, signal: probe.Freeze}.run},
	{Name: "replicated-stepdown", Title: "three replicas: the leader steps down", Main: "publish_max_ms", Group: groupReplicated,
		Sync: syncDefaults,
		Doc: "Two servers hand the leadership to each other six times. A client of the third one publishes every millisecond, " +
			"and repeats a message after 250 ms.",
		takes: 5 * time.Second, run: stepDown},
	{Name: "replicated-catchup", Title: "three replicas: a replica catches up with 1 GiB", Main: "time_s", Group: groupReplicated,
		Sync:    syncDefaults,
		Doc:     "A server that has missed 65,536 messages of 16 KiB starts again. A client of the leader publishes every millisecond.",
		AtLeast: 3 * time.Second, takes: 20 * time.Second, run: catchUp},
	{Name: "replicated-idle", Title: "three replicas: 1,000 idle streams", Main: "idle_cpu_pct", Group: groupReplicated, Sync: syncDefaults,
		Doc:     "CPU of all servers and memory of the largest one. Then a server is killed: the time until all streams acknowledge again.",
		AtLeast: 5 * time.Second, run: failing{streams: 1000, signal: os.Kill}.run},
	{Name: replicatedMany, Title: "three replicas: 10,000 streams with 100,000 consumers", Main: "own_server_mb", Group: groupReplicated,
		Sync:    syncDefaults,
		Doc:     "The same with ten consumers for each stream. It is far beyond the advice for nats-server, and not part of a set.",
		AtLeast: 5 * time.Second, run: failing{streams: 10_000, consumers: 10, signal: os.Kill}.run},
}

// onceReplicated runs s on three fresh servers.
func (b *Bench) onceReplicated(ctx context.Context, s *Scenario, c Command, o Options) (Result, error) {
	dir, err := os.MkdirTemp(b.Dir, "bench-*")
	if err != nil {
		return Result{}, err
	}
	defer os.RemoveAll(dir)
	var routes, pages, mqtt, leafs [clusterSize]string
	for i := range clusterSize {
		for _, address := range []*string{&routes[i], &pages[i], &mqtt[i], &leafs[i]} {
			port, err := freePort()
			if err != nil {
				return Result{}, err
			}
			*address = webAddress(port)
		}
	}
	var between *proxies
	advertised := routes[:]
	if s.fault != nil && s.fault.signal == nil {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		if between, err = startProxies(ctx, routes[:]); err != nil {
			return Result{}, err
		}
		advertised = between.addresses
	}
	var members []*process
	start := func(ctx context.Context, i int) (*process, error) {
		p, err := c.start(ctx, "-c", filepath.Join(dir, fmt.Sprint("n", i, ".conf")))
		if err == nil {
			p.page = pages[i]
		}
		return p, err
	}
	for i := range clusterSize {
		path, settings := filepath.Join(dir, fmt.Sprint("n", i)), ""
		if s.Sync == syncAlways {
			settings = "sync_interval: always"
		} else if s.Group == groupEdges {
			settings = "domain: hub"
		}
		text := fmt.Sprintf("server_name: n%d\nhttp: %q\njetstream { store_dir: %q, max_file_store: 64GB\n%s }\n"+
			"cluster { name: bench, listen: %q, advertise: %q, routes: [\"nats://%s\"] }\n",
			i, pages[i], path, settings, routes[i], advertised[i], strings.Join(advertised, `", "nats://`))
		if s.fault != nil {
			text += s.fault.config(mqtt[i])
		} else if s.Group == groupMQTT {
			text += fmt.Sprintf("mqtt { listen: %q, stream_replicas: 3, js_api_timeout: \"1m\" }\n", mqtt[i])
		} else if s.Group == groupEdges {
			text += hubConfig(leafs[i])
		} else if s.Group == groupBackup {
			text += s.Config
		}
		if err := os.WriteFile(path+".conf", []byte(text), 0o600); err != nil {
			return Result{}, err
		}
		p, err := start(ctx, i)
		if err != nil && strings.Contains(err.Error(), "jetstream together with") {
			return Result{}, fmt.Errorf("%w: %s has no JetStream in a cluster", ErrSkipped, c.Name)
		} else if err != nil {
			return Result{}, err
		}
		defer func() { p.cmd.Process.Kill(); <-p.done }() // it may be paused
		members = append(members, p)
	}
	for i, p := range members {
		if err := p.awaitHealth(ctx, pages[i]); err != nil {
			return Result{}, err
		}
	}
	first := members[0].Target
	first.Dir = dir
	first.members = members
	first.restart = start
	first.pages = pages[:]
	if s.fault != nil || s.Group == groupMQTT {
		first.mqtt = mqtt[0]
		first.proxies = between
	}
	if s.Group == groupEdges {
		first.hub, first.exit = &hub{command: c, leafs: leafs[:]}, nil // the scenario itself stops this server
	}
	o.Patience = max(o.Patience, clusterPatience)
	if _, err := runScenario(ctx, &Scenario{Name: s.Name, run: awaitPlacement}, &first, o); err != nil {
		return Result{}, err
	}
	return runScenario(ctx, s, &first, o)
}

// awaitHealth returns when /healthz at address passes.
func (p *process) awaitHealth(ctx context.Context, address string) error {
	client := http.Client{Timeout: startTimeout}
	for end := time.Now().Add(startTimeout); time.Now().Before(end) && ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		if r, err := client.Get("http://" + address + "/healthz"); err == nil {
			r.Body.Close()
			if r.StatusCode == http.StatusOK {
				return nil
			}
		}
	}
	return errors.Join(ctx.Err(), fmt.Errorf("%s does not join its cluster: %s", p.Name, p.why()))
}

// awaitPlacement returns when the meta leader knows enough servers for three replicas.
func awaitPlacement(r *run) error {
	return r.untilAccepted(func() error {
		_, err := r.askBriefly("$JS.API.STREAM.CREATE.FIRST", fmt.Sprintf(`{"name":"FIRST","num_replicas":%d}`, clusterSize))
		return err
	})
}

// askBriefly sends a request that may get no answer, as during an election of nats-server. The request has a connection and an
// inbox of its own, so that a late answer reaches no other request.
func (r *run) askBriefly(subject, body string) ([]byte, error) {
	c, err := dial(r.target)
	if err != nil {
		return nil, err
	}
	defer c.close()
	c.setTimeouts(2 * time.Second)
	r.probes++
	if err := c.write(fmt.Appendf(nil, "SUB _INBOX.brief%d 1\r\nPUB %s _INBOX.brief%[1]d %[3]d\r\n%s\r\n", r.probes, subject, len(body),
		body)); err != nil {
		return nil, err
	}
	return (&manager{c: c}).answer()
}

// untilAccepted repeats requests for as long as JetStream refuses or ignores them.
func (r *run) untilAccepted(requests func() error) error {
	for end := time.Now().Add(r.Patience); ; {
		if err := requests(); (!errors.Is(err, errAnswered) && !errors.Is(err, errSilent)) || time.Now().After(end) {
			return err
		}
		if err := r.pause(100 * time.Millisecond); err != nil {
			return err
		}
	}
}

// lead makes a server the leader of a STREAM or a CONSUMER. It does nothing without a cluster.
func (m *manager) lead(kind, name string, server int) error {
	if m.cluster == nil {
		return nil
	}
	return m.cluster.untilAccepted(func() error {
		info, err := m.cluster.askBriefly("$JS.API."+kind+".INFO."+name, "")
		if err != nil || bytes.Contains(info, fmt.Appendf(nil, `"leader":"n%d"`, server)) {
			return err
		}
		if _, err = m.cluster.askBriefly("$JS.API."+kind+".LEADER.STEPDOWN."+name,
			fmt.Sprintf(`{"placement":{"preferred":"n%d"}}`, server)); err != nil {
			return err
		}
		return fmt.Errorf("%w that n%d does not lead %s", errAnswered, server, name)
	})
}
