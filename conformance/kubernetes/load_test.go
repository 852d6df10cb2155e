//go:build kubernetes

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// service connects to a ready pod of a namespace, as kube-proxy does.
type service string

func (s service) Dial(network, _ string) (net.Conn, error) {
	ready := endpoints(string(s), "nats", "")
	if len(ready) == 0 {
		return nil, errors.New("no pod is ready")
	}
	return net.DialTimeout(network, ready[rand.N(len(ready))]+":4222", time.Second)
}

func (r *release) connect() jetstream.JetStream {
	nc, err := nats.Connect("nats://nats", nats.SetCustomDialer(service(r.namespace)), nats.SkipHostLookup(), nats.RetryOnFailedConnect(true),
		nats.MaxReconnects(-1), nats.ReconnectWait(tick), nats.PingInterval(2*time.Second), nats.ReconnectBufSize(-1),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	harness.Must(r.t, err)
	r.t.Cleanup(nc.Close)
	return harness.Value(jetstream.New(nc))
}

// A load publishes numbered messages to one stream, each until it is acknowledged.
type load struct {
	t      *testing.T
	js     jetstream.JetStream
	stream string
	pause  func() // returns when no publish is in flight

	mu      sync.Mutex // guards the rest
	acked   int        // the messages 1 to acked
	longest time.Duration
}

func (r *release) startLoad(config jetstream.StreamConfig) *load {
	l := &load{t: r.t, js: r.connect(), stream: config.Name}
	config.Duplicates = time.Hour
	r.eventually("the creation of "+config.Name, func() error {
		_, err := l.js.CreateStream(r.t.Context(), config)
		return err
	})
	l.resume()
	r.t.Cleanup(func() { l.pause() })
	l.advances(5)
	return l
}

func (l *load) resume() {
	ctx, cancel := context.WithCancel(l.t.Context())
	var publishing sync.WaitGroup
	l.pause = func() {
		cancel()
		publishing.Wait()
	}
	publishing.Go(func() {
		for last := time.Now(); ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			id := fmt.Sprint(l.count() + 1)
			attempt, cancel := context.WithTimeout(l.t.Context(), 2*time.Second)
			_, err := l.js.Publish(attempt, l.stream, []byte(id), jetstream.WithMsgID(id))
			cancel()
			if err == nil {
				l.mu.Lock()
				l.acked++
				l.longest = max(l.longest, time.Since(last))
				l.mu.Unlock()
				last = time.Now()
			}
		}
	})
}

func (l *load) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked
}

// advances waits for n further acknowledgements.
func (l *load) advances(n int) {
	l.t.Helper()
	want := l.count() + n
	poll.Until(l.t, patience, "acknowledgements from "+l.stream, func() bool { return l.count() >= want })
}

// verify requires that the stream works, and that it has each acknowledged message once and in order. It returns the stream's info.
func (l *load) verify() *jetstream.StreamInfo {
	l.t.Helper()
	l.advances(5)
	acked := l.count()
	var stream jetstream.Stream
	var reader jetstream.Consumer
	harness.Must(l.t, poll.Retry(patience, tick, func() (err error) {
		if stream, err = l.js.Stream(l.t.Context(), l.stream); err == nil {
			reader, err = stream.OrderedConsumer(l.t.Context(), jetstream.OrderedConsumerConfig{})
		}
		return err
	}))
	messages, err := reader.Messages()
	harness.Must(l.t, err)
	for n := 1; n <= acked; n++ {
		m, err := messages.Next(jetstream.NextMaxWait(harness.Patience))
		harness.Must(l.t, err)
		if string(m.Data()) != fmt.Sprint(n) {
			l.t.Fatalf("%s has message %s instead of %d", l.stream, m.Data(), n)
		}
	}
	messages.Stop()
	harness.Must(l.t, stream.DeleteConsumer(l.t.Context(), reader.CachedInfo().Name)) // it would count as stalled
	l.mu.Lock()
	defer l.mu.Unlock()
	l.t.Logf("%s has all %d acknowledged messages; the longest pause was %v", l.stream, acked, l.longest.Round(100*time.Millisecond))
	l.longest = 0
	return stream.CachedInfo()
}
