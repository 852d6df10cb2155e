package monitoring

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// hostile is a name that would run code if a page took it for markup, and that has every character
// which the text format of Prometheus must escape.
const hostile = "<img src=x onerror=\"window.attacked=1\"></td><script>window.attacked=1</script>\\n\n\u202e{a=\"b\"}"

// hostileStream is as much of that as the name of a stream or consumer can be.
const hostileStream = `<b"onclick='attacked=1'&amp;#?`

// start starts a server with a monitoring port. The configuration may use STORE, see harness.File.
func start(t *testing.T, name, format string, args ...any) *harness.Server {
	t.Helper()
	conf := fmt.Sprintf("server_name: %s\n"+format, append([]any{name}, args...)...)
	return harness.Start(t, harness.Peregrine, "-m", "-1", "-c", harness.File(t, name, conf))
}

// withStreams is the configuration of JetStream.
const withStreams = "jetstream { store_dir: \"STORE\", max_file_store: 1GB, max_memory_store: 256MB }\n"

// region is a cluster of three servers with a gateway to another cluster, and a leaf node with JetStream.
type region struct {
	east  [3]*harness.Server
	west  *harness.Server
	store *harness.Server
}

func startRegion(t *testing.T) *region {
	r := &region{west: start(t, "west-1", `gateway { name: west, listen: "127.0.0.1:-1" }`)}
	gateway, routes := r.west.Await(`Listening for gateways connections on (\S+)$`)[1], ""
	for i := range r.east {
		r.east[i] = start(t, fmt.Sprint("east-", i+1), `
			cluster { name: east, listen: "127.0.0.1:-1", routes: [%s] }
			gateway { name: east, listen: "127.0.0.1:-1", gateways: [{name: west, url: "nats://%s"}] }
			leafnodes { listen: "127.0.0.1:-1" }
			accounts { SYS {} }, system_account: SYS
			peregrine { metrics_connections: true }`, routes, gateway)
		routes += fmt.Sprintf("\"nats://%s\"\n", r.east[i].Await(`Listening for route connections on (\S+)$`)[1])
	}
	r.store = start(t, "orders-1", withStreams+`leafnodes { remotes: [{url: "nats://%s"}] }
		peregrine { metrics_connections: true }`, r.east[0].Await(`Listening for leafnode connections on (\S+)$`)[1])
	harness.Poll(t, "all links are up", func() bool {
		v, gateways := harness.Page(t, r.east[0], "/varz"), harness.Page(t, r.east[0], "/gatewayz")
		return v["remotes"] == 2.0 && v["leafnodes"] == 1.0 && len(gateways["outbound_gateways"].(map[string]any)) == 1
	})
	return r
}

// get returns the body of a page that must exist.
func get(t *testing.T, url string) []byte {
	t.Helper()
	r, err := (&http.Client{Timeout: harness.Patience}).Get(url)
	harness.Must(t, err)
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	harness.Must(t, err)
	if r.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s: %s", url, r.Status, body)
	}
	return body
}

// streams is a client of JetStream whose requests must succeed.
type streams struct {
	jetstream.JetStream
	t *testing.T
}

func connectStreams(t *testing.T, s *harness.Server, name string, options ...nats.Option) streams {
	js, err := jetstream.New(harness.Connect(t, s, append(options, nats.Name(name))...), jetstream.WithDefaultTimeout(harness.Patience))
	harness.Must(t, err)
	return streams{js, t}
}

func (s streams) stream(config jetstream.StreamConfig) {
	s.t.Helper()
	_, err := s.CreateStream(s.t.Context(), config)
	harness.Must(s.t, err)
}

func (s streams) consumer(stream string, config jetstream.ConsumerConfig) jetstream.Consumer {
	s.t.Helper()
	c, err := s.CreateConsumer(s.t.Context(), stream, config)
	harness.Must(s.t, err)
	return c
}

// publish stores n messages of the given size.
func (s streams) publish(subject string, n, size int) {
	s.t.Helper()
	for range n {
		_, err := s.PublishAsync(subject, make([]byte, size))
		harness.Must(s.t, err)
	}
	select {
	case <-s.PublishAsyncComplete():
	case <-time.After(harness.Patience):
		s.t.Fatal("publishes are not acknowledged")
	}
}

// fetch takes n messages of a consumer, and acknowledges the first acked of them.
func fetch(t *testing.T, c jetstream.Consumer, n, acked int) {
	t.Helper()
	for i := range n {
		m, err := c.Next(jetstream.FetchMaxWait(harness.Patience))
		harness.Must(t, err)
		if i < acked {
			harness.Must(t, m.DoubleAck(t.Context()))
		}
	}
}

// every calls f ten times a second until the test ends. round counts the calls.
func every(t *testing.T, f func(round int)) {
	ctx, stop := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() {
		ticker := time.NewTicker(100 * time.Millisecond)
		defer ticker.Stop()
		for round := 0; ; round++ {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				f(round)
			}
		}
	})
	t.Cleanup(func() {
		stop()
		done.Wait()
	})
}
