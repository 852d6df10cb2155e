package mqtt

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

func (x *stage) nats(options ...nats.Option) *nats.Conn {
	return harness.Connect(x.t, x.Server, options...)
}

func next(t *testing.T, sub *nats.Subscription) *nats.Msg {
	t.Helper()
	m, err := sub.NextMsg(patience)
	if err != nil {
		t.Fatalf("%s: %v", sub.Subject, err)
	}
	return m
}

// api calls JetStream, and fails the test if the answer is an error.
func api(t *testing.T, nc *nats.Conn, endpoint, body string) {
	t.Helper()
	if m := harness.Value(nc.Request("$JS.API."+endpoint, []byte(body), harness.Patience)); strings.Contains(string(m.Data), `"error"`) {
		t.Fatalf("%s: %s", endpoint, m.Data)
	}
}

var _ = add(
	script{name: "subjects", notMosquitto: "has no NATS clients", notCluster: "adds headers", play: func(x *stage) {
		nc, c := x.nats(), x.clean("c")
		for topic, subject := range map[string]string{
			"~": "~", "/~": "/.~", "//~": "/./.~", "~/": "~./", "~//": "~././", "/~/b/": "/.~.b./", "~//b": "~./.b", "~///b": "~././.b",
			".~.": "//~//", "~.b/c": "~//b.c", "~../b/.": "~////.b.//", "//.~.//": "/././/~//././", "spBv1.0/~": "spBv1//0.~",
		} {
			sub := harness.Subscribe(x.t, nc, c.own(subject), "")
			harness.Flush(x.t, nc)
			for qos := range 3 {
				c.pub(topic, qos, "m")
				if m := next(x.t, sub); string(m.Data) != "m" || !reflect.DeepEqual(m.Header, nats.Header{"Nmqtt-Pub": {fmt.Sprint(qos)}}) {
					x.t.Fatalf("%s: %q %v", subject, m.Data, m.Header)
				}
			}
			c.sub(topic, 2)
			_ = nc.PublishMsg(&nats.Msg{Subject: c.own(subject), Header: nats.Header{"a": {"b"}}, Data: []byte("back")})
			c.receive(topic + " q0: back")
		}
	}},
	script{name: "subjects that are no topics", notNATS: "sends them", notMosquitto: "has no NATS clients", play: func(x *stage) {
		nc, c := x.nats(), x.clean("c").sub("~/#", 0)
		for _, token := range []string{"a+", "#", "\xff", "ok"} {
			_ = nc.Publish(x.prefix+"."+token, nil)
		}
		c.receive("~/ok q0: ")
		c.send(c.publishPacket(msg{topic: strings.Repeat(".", 40_000)})) // its subject would close a link
		x.closed(c, "DISCONNECT 90")
	}},
	script{name: "streams on the same subjects", notMosquitto: "has no streams", play: func(x *stage) {
		nc, p := x.nats(), x.clean("p")
		api(x.t, nc, "STREAM.CREATE."+x.prefix, p.own(`{"name":"~","subjects":["~.in"],"republish":{"src":"~.in","dest":"~.again"}}`))
		c := x.clean("c").sub("~/in", 1).sub("~/again", 0)
		p.pub("~/in", 1, "m")
		c.expectAny("PUBLISH ~/in q1: m", "PUBLISH ~/again q0: m")
		c.ping()
		if n := stored(x.t, nc, x.prefix); n != 1 {
			x.t.Fatalf("the stream has %d messages", n)
		}
	}},
	script{name: "copied headers", notNATS: "has no QoS for NATS clients", notMosquitto: "has no NATS clients", play: func(x *stage) {
		nc, c := x.nats(), x.kept("c").sub("~/echo", 1)
		service := harness.Subscribe(x.t, nc, x.prefix+".service", "")
		harness.Flush(x.t, nc)
		x.clean("p").pub("~/service", 1, "m")
		m := next(x.t, service)
		_ = nc.PublishMsg(&nats.Msg{Subject: x.prefix + ".echo", Header: m.Header, Data: m.Data})
		c.receive("~/echo q1: m")
	}},
	script{name: "QoS and retained messages from NATS", notNATS: "has neither", notMosquitto: "has no NATS clients", play: func(x *stage) {
		x.kept("absent").sub("~/a", 2).disconnect()
		nc, c := x.nats(), x.clean("c").sub("~/a", 1)
		_ = nc.PublishMsg(&nats.Msg{Subject: x.prefix + ".a", Header: nats.Header{"Nmqtt-Pub": {"2"}}, Data: []byte("m")})
		c.receive("~/a q1: m")
		x.resume("absent").receive("~/a q2: m")
		for token, m := range map[string]nats.Msg{
			"plain":  {Data: []byte("null")},
			"spaces": {Header: nats.Header{"Nmqtt-RFlags": {" 3"}, "Nmqtt-RTopic": {"ignored"}}, Data: []byte("m")},
			"json":   {Data: []byte(c.own(`{"subject":"~.r.json","topic":"~/r/json","msg":"b2xk","flags":1}`))},
			"bad":    {Header: nats.Header{"Nmqtt-RFlags": {"bad"}}, Data: []byte("no")},
			"15":     {Header: nats.Header{"Nmqtt-RFlags": {"15"}}, Data: []byte("no")},
			"7":      {Header: nats.Header{"Nmqtt-RFlags": {"7"}}, Data: []byte("no")},
			"gone":   {Data: []byte("no")},
		} {
			m.Subject = "$MQTT.rmsgs." + x.prefix + ".r." + token
			harness.Value(nc.RequestMsg(&m, harness.Patience))
		}
		api(x.t, nc, "STREAM.PURGE.$MQTT_rmsgs", c.own(`{"filter":"$MQTT.rmsgs.~.r.gone"}`))
		c.sub("~/r/+", 1).expectAny("PUBLISH ~/r/plain q0 retain: null", "PUBLISH ~/r/spaces q1 retain: m", "PUBLISH ~/r/json q0 retain: old")
		c.ping()
	}},
	script{name: "requests", only: 5, notCluster: "adds headers", notMosquitto: "has no NATS clients", play: func(x *stage) {
		nc, c := x.nats(), x.clean("c").sub("~/answers", 1).sub("~/device", 0)
		service := harness.Subscribe(x.t, nc, x.prefix+".service", "")
		harness.Flush(x.t, nc)
		c.publish(msg{topic: "~/service", qos: 1, payload: "?", props: props{
			pResponseTopic, "~/answers", pCorrelation, "42", pUser, "Trace=a b", pUser, "Nats-Rollup=all", pUser, "x=1\r\nNats-Msg-Id: 1",
		}})
		m := next(x.t, service)
		want := nats.Header{"Nmqtt-Pub": {"1"}, "Nmqtt-Correlation": {"NDI="}, "Trace": {"a b"},
			"Nmqtt-Property": {"Nats-Rollup=all", "x=1%0D%0ANats-Msg-Id%3A+1"}}
		if !reflect.DeepEqual(m.Header, want) {
			x.t.Fatalf("header %v", m.Header)
		}
		_ = m.RespondMsg(&nats.Msg{Header: nats.Header{"Nmqtt-Correlation": {"NDI=", "again"}, "Code": {"200"}}, Data: []byte("!")})
		x.sameProps(c.receive("~/answers q0: !").props, props{pCorrelation, "42", pUser, "Code=200"})

		inbox := harness.Subscribe(x.t, nc, nc.NewInbox(), "")
		_ = nc.PublishRequest(x.prefix+".device", inbox.Subject, []byte("?"))
		c.pub(c.receive("~/device q0: ?").get(pResponseTopic).(string), 0, "!")
		if m := next(x.t, inbox); string(m.Data) != "!" {
			x.t.Fatalf("got %q", m.Data)
		}
		for _, reserved := range []string{"$JS/ACK/a/b", "_R_/a", "$MQTT/rmsgs/a"} {
			c.send(c.publishPacket(msg{topic: "~/service", qos: 1, id: 9, props: props{pResponseTopic, reserved}}))
			c.expect("PUBACK 9 87")
		}
	}},
	script{name: "queue groups with NATS clients", notNATS: "has no shared subscriptions", notMosquitto: "has no NATS clients",
		play: func(x *stage) {
			const n = 100
			nc, p := x.nats(), x.clean("p")
			member, c := harness.Subscribe(x.t, nc, x.prefix+".a", "g"), x.kept("c").sub("$share/g/~/a", 1).sub("~/end", 1)
			harness.Flush(x.t, nc)
			for range n {
				p.pub("~/a", 1, "m")
			}
			p.pub("~/end", 1, "end")
			got := 0
			for c.read().payload == "m" {
				got++
			}
			if got == 0 || got == n {
				x.t.Fatalf("the MQTT member got %d of %d", got, n)
			}
			for range n - got {
				next(x.t, member)
			}
			harness.Flush(x.t, nc)
			if harness.Value(func() (int, error) { left, _, err := member.Pending(); return left, err }()) > 0 {
				x.t.Fatal("the group got a message twice")
			}
		}},
)

func TestMappingsAndImports(t *testing.T) {
	each(t, "", `authorization { `+slowLogin+` }, accounts {
		A { jetstream: enabled, users: [{user: a, password: p}], mappings { foo: bar }, exports: [{stream: bar}] }
		B { jetstream: enabled, users: [{user: b, password: p}], imports: [{stream: {account: A, subject: bar}, prefix: from}] }
	}`, func(t *testing.T, x *stage) {
		a, b := x.as("a").sub("+", 1), x.as("b").sub("from/#", 1)
		p := x.connect(login{user: "a", password: "p", will: &msg{topic: "foo", payload: "will", qos: 1}})
		p.publish(msg{topic: "foo", qos: 1, payload: "m", retain: true})
		p.awaitRetained("bar", "m")
		a.receive("bar q1: m")
		x.as("a").sub("+", 0).receive("bar q0 retain: m")
		p.cut()
		if !x.ours() { // nats-server does not map this will
			return
		}
		a.receive("bar q1: will")
		b.receive("from/bar q1: m", "from/bar q1: will")
		b.ping()
	})
}

// A message keeps its QoS in another account, and waits there for an absent session.
func TestQoSAcrossImports(t *testing.T) {
	each(t, "", `authorization { `+slowLogin+` }, accounts {
		A { jetstream: enabled, users: [{user: a, password: p}], exports: [{stream: "news.>"}],
			imports: [{service: {account: B, subject: purchase}, to: buy}] }
		B { jetstream: enabled, users: [{user: b, password: p}], exports: [{service: purchase}], mappings { purchase: order },
			imports: [{stream: {account: A, subject: "news.>"}}] }
	}`, func(t *testing.T, x *stage) {
		a, own, low, high := x.as("a"), x.as("a").sub("buy", 1), x.as("b").sub("order", 0), x.as("b").sub("order", 1)
		a.pub("buy", 1, "tea")
		own.receive("buy q1: tea")
		low.receive("order q0: tea")
		high.receive("order q1: tea")
		if !x.ours() { // nats-server loses messages of QoS 1 and 2 at a stream import
			return
		}
		stored := login{id: "stored", keep: true, user: "b", password: "p"}
		x.connect(stored).sub("news/#", 2).sub("order", 2).disconnect()
		member := x.as("b").sub("$share/g/news/+", 1)
		a.pub("news/a", 2, "rain")
		a.pub("buy", 1, "milk")
		member.receive("news/a q1: rain")
		high.receive("order q1: milk")
		x.try(stored, "CONNACK 00 present").receive("news/a q2: rain", "order q1: milk")
		member.ping()
		high.ping()
	})
}
