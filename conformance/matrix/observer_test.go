package matrix

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/matrix"
	"peregrine/internal/testworld/poll"
)

const (
	domain       = "hub" // through which a leaf node reaches the API
	faultTime    = 10 * time.Second
	recoveryTime = 40 * time.Second
	publishPause = 100 * time.Millisecond
	probePause   = 250 * time.Millisecond
	probeTimeout = 5 * time.Second // as in the Helm chart
)

// largeMessage is random, because leaf links compress.
var largeMessage = func() []byte {
	b := make([]byte, 2*matrix.LargePacket)
	rand.Read(b)
	return b
}()

// An observer runs stock clients of the stream S and health probes, and records what they see.
type observer struct {
	w      *world
	admin  jetstream.JetStream
	stream jetstream.Stream

	mu      sync.Mutex
	origin  time.Time
	clients []matrix.Client
	probes  map[int][]matrix.Probe
}

func newObserver(w *world) *observer {
	o := &observer{w: w, origin: time.Now(), probes: map[int][]matrix.Probe{}}
	o.admin = o.connect(matrix.Leader, w.cluster.Servers[matrix.Leader])
	config := jetstream.StreamConfig{Name: "S", Replicas: 3, Placement: &jetstream.Placement{Tags: []string{"first3"}}}
	o.await("the stream", func(ctx context.Context) (err error) {
		o.stream, err = o.admin.CreateStream(ctx, config)
		return err
	})
	o.repeat(publishPause, func() { _ = o.admin.Conn().Publish("core", largeMessage) }) // a failure shows as a pause
	for i, s := range w.cluster.Servers {
		if i < config.Replicas || i == matrix.NoReplica {
			o.watch(i, w.Name(i), s)
		} else {
			o.probe(i, s)
		}
	}
	return o
}

func (o *observer) connect(host int, s *harness.Server) jetstream.JetStream {
	prefix := jetstream.DefaultAPIPrefix
	if host >= matrix.LeafHosts && host < matrix.GatewayHosts {
		prefix = "$JS." + domain + ".API."
	}
	js, err := jetstream.NewWithAPIPrefix(harness.Connect(o.w.t, s), prefix)
	if err != nil {
		o.w.t.Fatal(err)
	}
	return js
}

// await repeats a step of the preparation until it succeeds.
func (o *observer) await(what string, step func(context.Context) error) {
	if err := poll.Retry(harness.Patience, probePause, func() error { return step(o.w.t.Context()) }); err != nil {
		o.w.t.Fatalf("%s: %v", what, err)
	}
}

// repeat calls f on a goroutine until the test ends.
func (o *observer) repeat(pause time.Duration, f func()) {
	var worker sync.WaitGroup
	worker.Go(func() {
		for ; o.w.t.Context().Err() == nil; time.Sleep(pause) {
			f()
		}
	})
	o.w.t.Cleanup(worker.Wait)
}

// add returns the function that records the progress of a new client.
func (o *observer) add(c matrix.Client) func() {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := len(o.clients)
	o.clients = append(o.clients, c)
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.clients[i].Progress = append(o.clients[i].Progress, time.Since(o.origin))
	}
}

// watch gives a server a publisher, two pull consumers, a core subscriber and probes.
func (o *observer) watch(host int, name string, s *harness.Server) {
	t := o.w.t
	js := o.connect(host, s)
	delivered := o.add(matrix.Client{Name: "the consumer on " + name, Host: host})
	o.await("the consumer on "+name, func(ctx context.Context) error {
		consumer, err := js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: fmt.Sprint("C", host)})
		if err != nil {
			return err
		}
		consuming, err := consumer.Consume(func(m jetstream.Msg) {
			delivered()
			_ = m.Ack() // a failure causes a redelivery
		})
		if err == nil {
			t.Cleanup(consuming.Stop)
		}
		return err
	})
	o.fetch(host, name, js)
	received := o.add(matrix.Client{Name: "the subscriber on " + name, Host: host, Core: true})
	if _, err := js.Conn().Subscribe("core", func(*nats.Msg) { received() }); err != nil {
		t.Fatal(err)
	}
	publisher := o.connect(host, s)
	acknowledged := o.add(matrix.Client{Name: "the publisher on " + name, Host: host, Publisher: true})
	o.repeat(publishPause, func() {
		if _, err := publisher.Publish(t.Context(), "S", largeMessage); err == nil {
			acknowledged()
		}
	})
	o.probe(host, s)
}

// fetch runs a consumer that has one request at a time.
func (o *observer) fetch(host int, name string, js jetstream.JetStream) {
	var consumer jetstream.Consumer
	o.await("the fetcher on "+name, func(ctx context.Context) (err error) {
		consumer, err = js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: fmt.Sprint("F", host)})
		return err
	})
	fetched := o.add(matrix.Client{Name: "the fetcher on " + name, Host: host})
	o.repeat(publishPause, func() {
		if m, err := consumer.Next(); err == nil {
			fetched()
			_ = m.Ack() // a failure causes a redelivery
		}
	})
}

func (o *observer) probe(host int, s *harness.Server) {
	client := &http.Client{Transport: &http.Transport{}, Timeout: probeTimeout}
	passes := func(query string) bool {
		response, err := client.Get("http://" + s.Monitor + "/healthz?" + query)
		if err != nil {
			return false
		}
		defer response.Body.Close()
		_, err = io.Copy(io.Discard, response.Body)
		return err == nil && response.StatusCode == http.StatusOK
	}
	o.repeat(probePause, func() {
		asked := time.Now()
		p := matrix.Probe{Live: passes("js-enabled-only=true"), Healthy: passes("leaf-remotes-connected=true&gateways-connected=true")}
		o.mu.Lock()
		defer o.mu.Unlock()
		p.At = time.Since(o.origin)
		if !p.Healthy { // a check that waits and then fails has reported no health meanwhile
			p.At = asked.Sub(o.origin)
		}
		o.probes[host] = append(o.probes[host], p)
	})
}

// reset forgets all records, and begins their time at 0.
func (o *observer) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.origin = time.Now()
	for i := range o.clients {
		o.clients[i].Progress = nil
	}
	for host := range o.probes {
		o.probes[host] = nil
	}
}

// working returns the records so far. The error is nil if all clients and hosts have worked after a time, and in the last second.
func (o *observer) working(after time.Duration) (*matrix.Observation, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	seen := &matrix.Observation{FaultEnd: faultTime, End: time.Since(o.origin), Clients: slices.Clone(o.clients), Probes: maps.Clone(o.probes)}
	after = max(after, seen.End-time.Second)
	for _, c := range o.clients {
		if len(c.Progress) == 0 || c.Progress[len(c.Progress)-1] < after {
			return seen, fmt.Errorf("%s pauses", c.Name)
		}
	}
	for host, probes := range o.probes {
		if len(probes) == 0 || probes[len(probes)-1].At < after || !probes[len(probes)-1].Healthy {
			return seen, fmt.Errorf("host %d is not healthy", host)
		}
	}
	return seen, nil
}

// prepare moves the stream's leader to its server, and waits until everything works.
func (o *observer) prepare() {
	leader := o.w.Name(matrix.Leader)
	o.await("the leader transfer", func(ctx context.Context) error {
		info, err := o.stream.Info(ctx)
		if err != nil || info.Cluster.Leader == leader {
			return err
		}
		request := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, leader)
		answer, err := o.admin.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN.S", request, probeTimeout)
		if err != nil {
			return err
		}
		return fmt.Errorf("%s leads: %s", info.Cluster.Leader, answer.Data)
	})
	o.reset()
	o.await("without a fault", func(context.Context) error {
		_, err := o.working(0)
		return err
	})
}

// observe records a fault and the recovery from it.
func (o *observer) observe(begin func(time.Duration)) *matrix.Observation {
	begin(faultTime)
	o.reset()
	for ; ; time.Sleep(probePause) {
		if seen, err := o.working(faultTime); err == nil || seen.End > faultTime+recoveryTime {
			return seen
		}
	}
}
