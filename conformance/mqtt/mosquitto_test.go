package mqtt

// This file has what people miss first when they come from mosquitto.

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	paho3 "github.com/eclipse/paho.mqtt.golang"
	"github.com/gorilla/websocket"

	"peregrine/conformance/harness"
)

// The bridge has mosquitto's defaults, apart from its topics.
func TestBridge(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "").plain(t, 5)
	x.clean("").retain("home/here", 1, "old")
	state := x.clean("").sub("$SYS/broker/connection/+/state", 0)
	far := startMosquitto(t, "connection up", "address "+x.mqtt, "topic home/# both 1")
	if got := state.read().text; !strings.HasSuffix(got, ".up/state q0: 1") {
		t.Fatalf("the bridge says %q", got)
	}
	y := far.plain(t, 5)
	const retainAsPublished, noRetained = 1 << 3, 2 << 4
	first := y.clean("").sub("home/here", 1|retainAsPublished)
	first.receive("home/here q1 retain: old") // so the bridge has subscribed
	first.disconnect()

	sides := []*stage{x, y}
	var listeners []*client
	for _, side := range sides {
		listeners = append(listeners, side.clean("").sub("home/#", 1|retainAsPublished|noRetained))
	}
	// An echo would arrive before one of the later messages.
	for round, m := range []msg{{qos: 0}, {qos: 1}, {qos: 0, retain: true}, {qos: 1, retain: true}, {qos: 1}} {
		for i, side := range sides {
			m.topic, m.payload = fmt.Sprintf("home/%d/%d", i, round), "m"
			side.clean("").publish(m)
			for _, c := range listeners {
				c.receive(fmt.Sprintf("%s q%d%s: m", m.topic, m.qos, map[bool]string{true: " retain"}[m.retain]))
			}
		}
	}
	x.clean("").sub("home/1/3", 0).receive("home/1/3 q0 retain: m")
	y.clean("").sub("home/0/3", 0).receive("home/0/3 q0 retain: m")
	far.Kill()
	if got := state.read().text; !strings.HasSuffix(got, ".up/state q0: 0") {
		t.Errorf("the will of the bridge is %q", got)
	}
}

func TestVersion31(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]*server{"peregrine": start(t, harness.Peregrine, "", ""), "mosquitto": startMosquitto(t)} {
		t.Run(name, func(t *testing.T) {
			x := s.plain(t, 4)
			connect := func(flags byte, id string, want ...string) *client {
				c := x.dial()
				c.send(rawConnect(c, "MQIsdp", 3, flags, str(id)))
				c.expect(want...)
				return c
			}
			connect(0x02, "", "CONNACK 02", "EOF")
			connect(0x82, "no user name follows", "CONNACK 00")
			c := connect(0, "kept", "CONNACK 00")
			repeated := c.subscribePacket(1, nil, "a", 2)
			repeated[0] |= 8
			c.send(repeated)
			c.expect("SUBACK 02")
			c.disconnect()

			device := paho3.NewClient(paho3.NewClientOptions().AddBroker("tcp://" + s.mqtt).SetClientID("device").SetProtocolVersion(3))
			done(t, device.Connect())
			defer device.Disconnect(0)
			done(t, device.Publish("a", 2, false, "m"))
			connect(0, "kept", "CONNACK 00").receive("a q2: m") // this version has no flag for a present session
		})
	}
}

func TestSubprotocolSelectsMQTT(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", webBlock).plain(t, 4)
	for _, path := range []string{"/", "/ws", "/mqtt"} {
		for _, protocol := range []string{"mqtt", "mqttv3.1"} {
			ws, _, err := (&websocket.Dialer{Subprotocols: []string{protocol}}).Dial(strings.TrimSuffix(x.webURL(), "/mqtt")+path, nil)
			if err != nil || ws.Subprotocol() != protocol {
				t.Fatalf("no connection to %s with the subprotocol %s: %v", path, protocol, err)
			}
			x.over(&webConn{Conn: ws.NetConn(), ws: ws}).login(login{}, "CONNACK 00").ping()
		}
	}
}

func TestFilterWithoutItsParentLevel(t *testing.T) {
	const users = `authorization { ` + slowLogin + `, users: [
		{user: all, password: p}
		{user: device, password: p, permissions { subscribe: ["home.dev.>", "$MQTT.sub.>"] }}
	]}`
	ours(t, "", users, func(t *testing.T, x *stage) {
		all, c := x.as("all"), x.connect(login{id: "c", keep: true, user: "device", password: "p"})
		all.retain("home/dev", 1, "secret")
		all.retain("home/dev/a", 1, "old")
		c.subscribe(c.by("SUBACK 80", "SUBACK 87"), "$share/g/home/dev/#", 1)
		c.sub("home/dev/#", 1).receive("home/dev/a q1 retain: old")
		check := func(parent bool) {
			t.Helper()
			for qos := range 2 {
				all.pub("home/dev", qos, "m")
				all.pub("home/dev/a", qos, "m")
				if parent {
					c.receive(fmt.Sprintf("home/dev q%d: m", qos))
				}
				c.receive(fmt.Sprintf("home/dev/a q%d: m", qos))
			}
		}
		check(false)
		harness.Reload(t, x.Server, `["home.dev.>"`, `["home.dev", "home.dev.>"`)
		check(true)
		harness.Reload(t, x.Server, `["home.dev", `, `[`)
		check(false)
	})
}

const statusAccounts = `accounts {
	A { jetstream: enabled, users: [
		{user: a, password: p}
		{user: narrow, password: p, permissions { subscribe { allow: "$SYS.broker.>", deny: ["$SYS.broker.*.*", "$SYS.broker.uptime"] } }}
		{user: none, password: p, permissions { subscribe: "a" }}
	] }
	B { jetstream: enabled, users: [{user: b, password: p}] }
}
authorization { ` + slowLogin + ` }`

func TestStatusTopics(t *testing.T) {
	ours(t, "", statusAccounts, func(t *testing.T, x *stage) {
		a := x.as("a")
		a.retain("r/1", 1, "m")
		a.retain("r/2", 1, "m")
		everything := x.as("a").sub("#", 0)
		everything.receive("r/1 q0 retain: m", "r/2 q0 retain: m")
		a.sub("$SYS/#", 1)
		for _, want := range []string{`version: peregrine .*`, `uptime: \d+ seconds`, `clients/connected: 2`, `clients/disconnected: 0`,
			`clients/total: 2`,
			`messages/received: [1-9]\d*`, `messages/sent: [1-9]\d*`, `bytes/received: [1-9]\d*`, `bytes/sent: [1-9]\d*`,
			`retained messages/count: 2`} {
			want = `^PUBLISH \$SYS/broker/` + strings.Replace(want, ": ", " q0 retain: ", 1) + "$"
			if got := a.read().text; !regexp.MustCompile(want).MatchString(got) {
				t.Fatalf("got %q, want %s", got, want)
			}
		}
		everything.ping()

		b := x.as("b").sub("$SYS/broker/retained messages/count", 0)
		b.receive("$SYS/broker/retained messages/count q0 retain: 0")
		b.sub("$SYS/broker/clients/connected", 0).receive("$SYS/broker/clients/connected q0 retain: 1")
		x.as("b")
		b.receive("$SYS/broker/clients/connected q0: 2")

		none, narrow := x.as("none"), x.as("narrow").sub("$SYS/broker/#", 0)
		none.subscribe(none.by("SUBACK 80", "SUBACK 87"), "$SYS/broker/version", 0)
		if got := narrow.read().text; !strings.HasPrefix(got, "PUBLISH $SYS/broker/version ") {
			t.Errorf("got %q", got)
		}
		narrow.ping()
		none.ping()
	})
}
