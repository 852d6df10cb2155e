package mqtt

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/stall"
)

func TestAckWait(t *testing.T) {
	each(t, `ack_wait: "200ms"`, `ping_interval: "15ms"`, func(t *testing.T, x *stage) {
		p := x.clean("p")
		x.kinds(func(c *client, name string) {
			c.sub(name, 2)
			p.pub(name, 2, "m")
			id := c.expect("PUBLISH " + name + " q2: m").id
			if x.version == 5 { // it repeats nothing on a connection
				x.await(1)
				c.ping()
				return
			}
			repeated, release := "PUBLISH "+name+" q2 dup: m", fmt.Sprint("PUBREL ", id)
			for range 2 {
				if c.expect(repeated).id != id {
					t.Fatal("a repetition has another id")
				}
			}
			c.send(pubRec(id))
			for got := c.read().text; got != release; got = c.read().text {
				if got != repeated {
					t.Fatalf("got %q", got)
				}
			}
			c.expect(release)
		})
	})
}

// A subscriber needs longer than ack_wait for its messages, but keeps acknowledging them.
func TestSlowSubscriberGetsNoRepetitions(t *testing.T) {
	t.Parallel()
	if err := stall.Retry(t, time.Second, func(int) error { return acknowledgeSlowly(t) }); err != nil {
		t.Error(err)
	}
}

func acknowledgeSlowly(t *testing.T) error {
	const ackWait = 2500 * time.Millisecond
	s := start(t, harness.Peregrine, fmt.Sprintf("ack_wait: %q", ackWait), "")
	x, clock := s.plain(t, 4), s.plain(t, 5)
	c, p, last := x.kept("c").sub("a", 1), x.clean("p"), time.Now()
	var ids []int
	for range 5 {
		p.pub("a", 1, "m")
		ids = append(ids, c.expect("PUBLISH a q1: m").id)
	}
	for _, id := range ids[:4] {
		clock.await(1)
		sent := time.Now()
		c.send(pubAck(id), pingReq)
		if got := c.read().text; got != "PINGRESP" {
			err := fmt.Errorf("got %q after a pause of %v", got, time.Since(last))
			if time.Since(last) < ackWait {
				t.Fatal(err)
			}
			return err
		}
		last = sent
	}
	if c.expect("PUBLISH a q1 dup: m").id != ids[4] {
		t.Error("the last message is not repeated when the acknowledgements end")
	}
	return nil
}

func TestMaxAckPending(t *testing.T) {
	ours(t, "max_ack_pending: 1", "", func(t *testing.T, x *stage) {
		p := x.clean("p")
		x.kinds(func(c *client, name string) {
			c.sub(name+"/a", 1).sub(name+"/b/#", 1)
			p.pub(name+"/a", 1, "1")
			p.pub(name+"/b", 1, "2")
			first := c.expect("PUBLISH " + name + "/a q1: 1").id
			c.ping()
			c.send(pubAck(first))
			if c.expect("PUBLISH "+name+"/b q1: 2").id == first {
				t.Fatal("the next message has the same id")
			}
		})
		harness.Reload(t, x.Server, "max_ack_pending: 1", `ack_wait: "1h"`)
		c := x.kept("after").sub("a", 1)
		for range 3 {
			p.pub("a", 1, "m")
			c.expect("PUBLISH a q1: m")
		}
		harness.Reload(t, x.Server, `ack_wait: "1h"`, "reject_qos2_publish: true")
		x.Await(`Failed to reload.*not supported for mqtt.reject_qos2_publish`)
	})
}

func TestWithoutQoS2(t *testing.T) {
	each(t, "reject_qos2_publish: true, downgrade_qos2_subscribe: true", "", func(t *testing.T, x *stage) {
		c := x.clean("c")
		if x.version == 5 && c.connAck.get(pMaxQoS) != 1 {
			t.Errorf("CONNACK has %v", c.connAck.props)
		}
		c.subscribe("SUBACK 01", "a", 2)
		c.send(c.publishPacket(msg{topic: "a", qos: 2, id: 1}))
		x.closed(c, "DISCONNECT 9b")
		x.try(login{will: &msg{topic: "a", qos: 2}}, c.by("CONNACK 10", "CONNACK 9b"), "EOF")
	})
}

func TestMaxPayload(t *testing.T) {
	each(t, "", "max_payload: 1024, max_subscriptions: 3", func(t *testing.T, x *stage) {
		c, largest := x.clean("c"), 1024-25
		if x.version == 4 {
			c.pub(strings.Repeat("t", 1100), 1, "m")
		} else {
			largest -= len(c.publishPacket(msg{topic: "a", qos: 1})) + 1
		}
		c.pub("a", 1, strings.Repeat("x", largest))
		c.subscribe(c.by("SUBACK 00 00 80", "SUBACK 00 00 97"), "b/#", 0, "c", 0, "d", 0)
		c.send(c.publishPacket(msg{topic: "a", qos: 1, id: 1, payload: strings.Repeat("x", largest+1)}))
		x.closed(c, "DISCONNECT 95")
	})
}

func TestOwnOptions(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, `consumer_inactive_threshold: "1s"`,
		"peregrine { proxy_addresses: 127.0.0.1 }\nproxy_protocol: true").plain(t, 4)
	w := x.dial()
	w.send([]byte("PROXY TCP4 192.0.2.1 192.0.2.2 1234 1883\r\n"))
	w.login(login{id: "w"}, "CONNACK 00").sub("will", 0)
	if conn := harness.Page(t, x.Server, "/connz?mqtt_client=w")["connections"].([]any)[0].(map[string]any); conn["ip"] != "192.0.2.1" {
		t.Errorf("the connection is %v", conn)
	}
	x.connect(login{id: "a", will: &msg{topic: "will"}})
	x.kept("a").sub("a", 1).disconnect()
	w.receive("will q0: ")
	w.pub("a", 1, "m")
	(&stage{x.server, t, 5, ""}).await(2)
	x.kept("a").ping()
}

func TestWithoutJetStream(t *testing.T) {
	t.Parallel()
	s := run(t, harness.Peregrine, fmt.Sprintf(mqttBlock, "")+"peregrine { mqtt_without_jetstream: true }")
	bothVersions(t, func(t *testing.T, version byte) {
		x := s.on(t, version)
		c, p := x.kept("c"), x.connect(login{id: "p", keep: true,
			will: &msg{topic: "~/a", payload: "will", qos: 1, props: props{pWillDelay, 1000}}})
		c.subscribe("SUBACK 00", "~/a", 2)
		for qos := range 3 {
			p.pub("~/a", qos, "m")
			c.receive("~/a q0: m")
		}
		p.send(p.publishPacket(msg{topic: "~/a", payload: "retained", retain: true}))
		if version == 5 {
			x.closed(p, "DISCONNECT 9a")
			x.try(login{will: &msg{topic: "a", retain: true}}, "CONNACK 9a", "EOF")
			if c.connAck.get(pSessionExpiry) != 0 || c.connAck.get(0x25) != 0 {
				t.Errorf("the CONNACK has %v", c.connAck.props)
			}
		} else {
			c.receive("~/a q0: retained")
			p.cut()
		}
		c.receive("~/a q0: will")
		x.kept("c").sub("~/a", 0).ping()
		x.closed(c, "DISCONNECT 8e")
	})
}

func TestStreamsCannotBeMade(t *testing.T) {
	ours(t, "stream_replicas: 3", "", func(t *testing.T, x *stage) {
		x.try(login{}, x.dial().by("CONNACK 03", "CONNACK 88"), "EOF")
		x.Await(`replicas > 1 not supported in non-clustered mode`)
		harness.Reload(t, x.Server, "stream_replicas: 3", "stream_replicas: 1")
		x.clean("a").ping()
	})
}

func TestPortInUse(t *testing.T) {
	t.Parallel()
	first := start(t, harness.Peregrine, "", "")
	second := harness.Launch(t, harness.Peregrine, "-a", "127.0.0.1", "-p", "-1", "-c",
		harness.File(t, "second", `jetstream { store_dir: STORE }, mqtt { listen: "`+first.mqtt+`" }`))
	if second.Exit() != 1 || second.Log.Count("Unable to listen for MQTT connections") != 1 {
		t.Errorf("the second server says\n%s", second.Log.Tail(10))
	}
	c := first.plain(t, 4).dial()
	c.send([]byte("GET /mqtt HTTP/1.1\r\n\r\n"))
	first.Await("must connect to the Websocket port")
}

const withSystem = `accounts { SYS { users: [{user: sys, password: p}] }, A { jetstream: enabled, users: [{user: a, password: p}] } }
	system_account: SYS, authorization { ` + slowLogin + ` }`

func TestMonitoring(t *testing.T) {
	each(t, `ack_wait: "7s", max_ack_pending: 9`, withSystem, func(t *testing.T, x *stage) {
		sys := harness.Connect(t, x.Server, nats.UserInfo("sys", "p"))
		expectEvent := func(subject, id, reason string) func() {
			sub := harness.Subscribe(t, sys, subject, "")
			harness.Flush(t, sys)
			return func() {
				t.Helper()
				var e struct {
					Client map[string]any
					Reason string
				}
				m := harness.Value(sub.NextMsg(harness.Patience))
				if json.Unmarshal(m.Data, &e) != nil || e.Client["client_id"] != id || e.Client["client_type"] != "mqtt" || e.Reason != reason {
					t.Errorf("%s: %s", subject, m.Data)
				}
			}
		}
		connected, gone := expectEvent("$SYS.ACCOUNT.A.CONNECT", "dev", ""), expectEvent("$SYS.ACCOUNT.A.DISCONNECT", "dev",
			"Duplicate Client ID")
		refused := expectEvent("$SYS.SERVER.*.CLIENT.AUTH.ERR", "stranger", "Authentication Failure")
		c := x.connect(login{id: "dev", user: "a", password: "p"}).sub("a/+", 0)
		c.pub("a/b", 0, "hello")
		c.receive("a/b q0: hello")
		connected()
		listed := func(query string, want map[string]any) (conn map[string]any) {
			t.Helper()
			harness.Poll(t, query, func() bool {
				all, _ := harness.Page(t, x.Server, "/connz?subs=1&"+query)["connections"].([]any)
				if len(all) == 1 {
					conn = all[0].(map[string]any)
				}
				return len(all) == 1
			})
			for key, value := range want {
				if fmt.Sprint(conn[key]) != fmt.Sprint(value) {
					t.Errorf("%s: %s is %v, want %v", query, key, conn[key], value)
				}
			}
			return conn
		}
		listed("mqtt_client=dev", map[string]any{"kind": "Client", "type": "mqtt", "mqtt_client": "dev", "in_msgs": 1,
			"subscriptions_list": "[a.*]"})
		c = x.connect(login{id: "dev", user: "a", password: "p"})
		gone()
		listed("mqtt_client=dev&state=closed", map[string]any{"reason": "Duplicate Client ID"})
		x.denied(login{id: "stranger", user: "a"})
		refused()
		listed("mqtt_client=stranger&state=closed", map[string]any{"reason": "Authentication Failure"})

		kick := fmt.Sprintf(`{"cid":%v}`, listed("mqtt_client=dev", nil)["cid"])
		harness.Value(sys.Request("$SYS.REQ.SERVER."+sys.ConnectedServerId()+".KICK", []byte(kick), harness.Patience))
		x.closed(c, "DISCONNECT 98")

		varz := harness.Page(t, x.Server, "/varz")["mqtt"].(map[string]any)
		delete(varz, "port")
		if want := (map[string]any{"host": "127.0.0.1", "ack_wait": 7e9, "max_ack_pending": 9.0, "tls_timeout": 2.0}); !reflect.DeepEqual(varz,
			want) {
			t.Errorf("/varz has %v, want %v", varz, want)
		}
	})
}

// TestStop checks that wills are published when the server stops. A delayed one waits for its time, or for the end of its session.
func TestStop(t *testing.T) {
	ours(t, "", `lame_duck_grace_period: "10ms"`, func(t *testing.T, x *stage) {
		x.kept("w").sub("will", 1).disconnect()
		for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGUSR2} {
			c := x.connect(login{id: signal.String(), keep: true, will: &msg{topic: "will", payload: "m", qos: 1, props: props{pWillDelay, 1000}}})
			x.Signal(signal)
			x.closed(c, "DISCONNECT 8b")
			x.Exit()
			if x.Log.Count(`Timed out|\[ERR\]`) > 0 {
				t.Error("the stop has an error")
			}
			x = x.at(x.again(t))
			w := x.resume("w")
			if x.version == 5 {
				x.clean("p").pub("will", 1, "first")
				w.receive("will q1: first")
				x.clean(signal.String())
			}
			w.receive("will q1: m")
			w.disconnect()
		}
	})
}
