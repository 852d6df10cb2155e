package websocket

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// ways are the ways in which nats.go can speak WebSocket.
func ways(t *testing.T, test func(t *testing.T, s *seat, connect func(options ...nats.Option) *nats.Conn)) {
	block, client := certificate(t)
	for _, way := range []struct {
		name, block, scheme string
		options             []nats.Option
	}{
		{"plain", "", "ws", nil},
		{"compressed", "compression: true", "ws", []nats.Option{nats.Compression(true)}},
		{"TLS", block, "wss", []nats.Option{nats.Secure(client)}},
		{"TLS and compressed", block + "\ncompression: true", "wss", []nats.Option{nats.Secure(client), nats.Compression(true)}},
	} {
		t.Run(way.name, func(t *testing.T) {
			s := start(t, harness.Peregrine, way.block, "")
			test(t, s, func(options ...nats.Option) *nats.Conn {
				t.Helper()
				options = append(append(options, nats.Timeout(harness.Patience)), way.options...)
				nc, err := nats.Connect(way.scheme+"://"+s.web, options...)
				harness.Must(t, err)
				t.Cleanup(nc.Close)
				return nc
			})
		})
	}
}

// TestMessagesOfAllSizes go from a WebSocket client to itself, to another and to one over
// TCP, in order and whole.
func TestMessagesOfAllSizes(t *testing.T) {
	ways(t, func(t *testing.T, s *seat, connect func(...nats.Option) *nats.Conn) {
		a, b := connect(), connect()
		tcp, err := nats.Connect(s.URL(), nats.Timeout(harness.Patience))
		harness.Must(t, err)
		defer tcp.Close()
		var subs []*nats.Subscription
		for _, nc := range []*nats.Conn{a, b, tcp} {
			sub, err := nc.SubscribeSync("data")
			harness.Must(t, err)
			harness.Must(t, sub.SetPendingLimits(-1, -1))
			harness.Must(t, nc.FlushTimeout(harness.Patience))
			subs = append(subs, sub)
		}
		random := rand.New(rand.NewPCG(harness.Seed(t), 0))
		var sent [][]byte
		for i := range 300 {
			size := random.IntN(300)
			if i%10 == 0 {
				size = random.IntN(200_000)
			}
			data := make([]byte, size)
			for j := range data {
				data[j] = byte(random.Uint32() >> (i % 8)) // from noise to what packs well
			}
			sent = append(sent, data)
			harness.Must(t, a.Publish("data", data))
		}
		big := bytes.Repeat([]byte("x"), 1<<20)
		if !a.Opts.Compression { // a compressed message has the limit of a payload for all that is in it
			sent = append(sent, big)
			harness.Must(t, a.Publish("data", big))
		}
		for i, sub := range subs {
			for n, want := range sent {
				m, err := sub.NextMsg(harness.Patience)
				harness.Must(t, err)
				if !bytes.Equal(m.Data, want) {
					t.Fatalf("receiver %d: message %d has %d bytes that are not the %d sent", i, n, len(m.Data), len(want))
				}
			}
		}
	})
}

// TestQuietBesideFlood: requests are answered while another client is sent all it can
// take.
func TestQuietBesideFlood(t *testing.T) {
	ways(t, func(t *testing.T, _ *seat, connect func(...nats.Option) *nats.Conn) {
		flood, quiet := connect(), connect()
		_, err := flood.Subscribe("flood", func(*nats.Msg) {})
		harness.Must(t, err)
		_, err = quiet.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(m.Data) })
		harness.Must(t, err)
		harness.Must(t, quiet.FlushTimeout(harness.Patience))
		stop := make(chan struct{})
		var done sync.WaitGroup
		done.Go(func() {
			for data := make([]byte, 1000); ; {
				select {
				case <-stop:
					return
				default:
					_ = flood.Publish("flood", data)
				}
			}
		})
		for i := range 200 {
			text := fmt.Sprint(i)
			m, err := quiet.Request("echo", []byte(text), harness.Patience)
			if err != nil || string(m.Data) != text {
				t.Errorf("request %d: %v", i, err)
				break
			}
		}
		close(stop)
		done.Wait()
	})
}

// TestReconnect: a client comes back by itself with its subscriptions.
func TestReconnect(t *testing.T) {
	ways(t, func(t *testing.T, _ *seat, connect func(...nats.Option) *nats.Conn) {
		back := make(chan struct{}, 1)
		nc := connect(nats.ReconnectHandler(func(*nats.Conn) { back <- struct{}{} }))
		sub, err := nc.SubscribeSync("a")
		harness.Must(t, err)
		harness.Must(t, nc.ForceReconnect())
		<-back
		harness.Must(t, nc.Publish("a", []byte("x")))
		if _, err := sub.NextMsg(harness.Patience); err != nil {
			t.Error(err)
		}
	})
}
