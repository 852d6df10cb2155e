package mqtt

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	paho3 "github.com/eclipse/paho.mqtt.golang"
	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

func done(t *testing.T, token paho3.Token) {
	t.Helper()
	if !token.WaitTimeout(harness.Patience) || token.Error() != nil {
		t.Fatalf("paho: %v", token.Error())
	}
}

func TestPaho(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		s := start(t, seat, "", webBlock)
		for i, url := range []string{"tcp://" + s.mqtt, s.webURL()} {
			got, topic := make(chan string, 10), fmt.Sprint("t", i)
			connect := func(id string) paho3.Client {
				c := paho3.NewClient(
					paho3.NewClientOptions().AddBroker(url).SetClientID(fmt.Sprint(id, i)).SetCleanSession(false).SetProtocolVersion(4).
						SetDefaultPublishHandler(func(_ paho3.Client, m paho3.Message) {
							got <- fmt.Sprint(m.Topic(), m.Qos(), m.Retained(), " ", string(m.Payload()))
						}))
				done(t, c.Connect())
				t.Cleanup(func() { c.Disconnect(0) })
				return c
			}
			expect := func(want ...any) {
				t.Helper()
				if m := harness.Receive(t, got, patience, "a message"); m != fmt.Sprint(want...) {
					t.Fatalf("got %q, want %q", m, fmt.Sprint(want...))
				}
			}
			p := connect("p")
			done(t, p.Publish(topic+"/r", 1, true, "old"))
			s.on(t, 4).clean("").awaitRetained(topic+"/r", "old")
			done(t, connect("c").Subscribe(topic+"/#", 2, nil))
			expect(topic+"/r", 1, true, " old")
			for qos := range byte(3) {
				done(t, p.Publish(topic, qos, false, "m"))
				expect(topic, qos, false, " m")
			}
		}
	})
}

func TestPaho5(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]*server{"peregrine": start(t, harness.Peregrine, "", ""), "mosquitto": startMosquitto(t)} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
			defer cancel()
			got, hour := make(chan *paho.Publish, 10), uint32(3600)
			connect := func(id string, present bool) *paho.Client {
				c := paho.NewClient(paho.ClientConfig{Conn: harness.Value(net.Dial("tcp", s.mqtt)), PacketTimeout: harness.Patience,
					OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(r paho.PublishReceived) (bool, error) {
						got <- r.Packet
						return true, nil
					}}})
				ack := harness.Value(c.Connect(ctx, &paho.Connect{ClientID: id, KeepAlive: 600,
					Properties: &paho.ConnectProperties{SessionExpiryInterval: &hour}}))
				t.Cleanup(func() { _ = c.Disconnect(&paho.Disconnect{}) })
				if ack.SessionPresent != present {
					t.Fatalf("session present: %v", ack.SessionPresent)
				}
				return c
			}
			c, id := connect("c", false), 42
			harness.Value(c.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "$share/g/a b/+", QoS: 2}},
				Properties: &paho.SubscribeProperties{SubscriptionIdentifier: &id}}))
			_ = c.Disconnect(&paho.Disconnect{})
			sent := paho.PublishProperties{
				ResponseTopic: "answer", CorrelationData: []byte{0, 1}, ContentType: "text/plain",
				User: paho.UserProperties{{Key: "b", Value: "1"}, {Key: "a", Value: "2"}},
			}
			p := connect("p", false)
			for _, qos := range []byte{1, 2, 0} {
				harness.Value(p.Publish(ctx, &paho.Publish{Topic: "a b/c", QoS: qos, Payload: []byte("m"), Properties: &sent}))
				if qos == 1 {
					connect("c", true)
				}
				m := harness.Receive(t, got, patience, "a message")
				if ps := m.Properties; m.Topic != "a b/c" || m.QoS != qos || ps.SubscriptionIdentifier == nil || *ps.SubscriptionIdentifier != id ||
					ps.ResponseTopic != sent.ResponseTopic || ps.ContentType != sent.ContentType ||
					!slices.Equal(ps.CorrelationData, sent.CorrelationData) || !slices.Equal(ps.User, sent.User) {
					t.Fatalf("got %v", m)
				}
			}
		})
	}
}

// tool runs a program of the package mosquitto-clients against the server, and returns its output.
func (s *server) tool(t *testing.T, name, version string, args ...string) string {
	t.Helper()
	host, port, _ := net.SplitHostPort(s.mqtt)
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	out, err := exec.CommandContext(ctx, program(t, name, "mosquitto-clients"),
		append([]string{"-h", host, "-p", port, "-V", version}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestMosquittoClients(t *testing.T) {
	t.Parallel()
	s := start(t, harness.Peregrine, "", "")
	mosquittoClients(t, s, s, s)
}

// mosquittoClients lets mosquitto_pub and mosquitto_sub of both versions talk to each other and to a NATS client. The
// subscribers begin on a and continue on c. The publishers use b.
func mosquittoClients(t *testing.T, a, b, c *server) {
	nc := harness.Connect(t, c.Server)
	seen := harness.Subscribe(t, nc, "home.>", "")
	harness.Value(nc.Subscribe("greet", func(m *nats.Msg) { _ = m.Respond(append([]byte("hello "), m.Data...)) }))
	harness.Heard(t, harness.Connect(t, b.Server), nc)
	versions := []string{"mqttv311", "mqttv5"}
	for _, version := range versions {
		a.tool(t, "mosquitto_sub", version, "-c", "-i", version, "-q", "2", "-t", "home/#", "-E")
	}
	for i, version := range versions {
		b.tool(t, "mosquitto_pub", version, "-q", fmt.Sprint(i+1), "-t", "home/a b", "-m", version)
		if m := next(t, seen); m.Subject != "home.a/20b" || string(m.Data) != version {
			t.Fatalf("got %+v", m)
		}
	}
	for i, version := range versions {
		if got := c.tool(t, "mosquitto_sub", version, "-c", "-i", version, "-q", "2", "-t", "home/#", "-C", "2", "-F",
			"%t %q %p"); got != "home/a b 1 mqttv311\nhome/a b 2 mqttv5" {
			t.Errorf("%s: got %q", version, got)
		}
		b.tool(t, "mosquitto_pub", version, "-q", "1", "-r", "-t", "state", "-m", version)
		if got := a.tool(t, "mosquitto_sub", versions[1-i], "-t", "state", "-C", "1"); got != version {
			t.Errorf("%s has retained %q", version, got)
		}
	}
	if got := c.tool(t, "mosquitto_rr", "mqttv5", "-t", "greet", "-e", "answer", "-m", "device"); got != "hello device" {
		t.Errorf("the service answers %q", got)
	}
}
