package mqtt

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"peregrine/conformance/harness"
)

// sameProps compares properties. Only the order among user properties counts.
func (x *stage) sameProps(got, want props) {
	x.t.Helper()
	texts := func(ps props) (all []string) {
		for i := 0; i < len(ps); i += 2 {
			all = append(all, fmt.Sprintf("%02x %v", ps[i], ps[i+1]))
		}
		slices.SortStableFunc(all, func(a, b string) int { return strings.Compare(a[:2], b[:2]) })
		return all
	}
	if !slices.Equal(texts(got), texts(want)) {
		x.t.Fatalf("properties %q, want %q", texts(got), texts(want))
	}
}

// await returns when the server has seen that many seconds pass.
func (x *stage) await(seconds int) {
	x.t.Helper()
	topic := fmt.Sprint("clock/~", prefixes.Add(1))
	c := x.clean("").sub(topic, 0)
	x.connect(login{id: topic, keep: true, will: &msg{topic: topic, props: props{pWillDelay, seconds}}}).cut()
	c.receive(topic + " q0: ")
}

var allProps = props{
	pFormat, 1, pContentType, "text/plain; q=50%", pResponseTopic, "~/answer me", pCorrelation, "\x00\xff\r\n",
	pUser, "b=1", pUser, "a=2", pUser, "b=1", pUser, "Nats-Msg-Id=x", pUser, "odd name:= padded ", pUser, "=", pUser, "nmqtt-pub=0",
}

var _ = add(
	script{name: "properties", only: 5, play: func(x *stage) {
		p := x.clean("p")
		x.kinds(func(c *client, name string) {
			c.sub("~/"+name, 2)
			for qos := range 3 {
				p.publish(msg{topic: "~/" + name, qos: qos, payload: "m", props: allProps, retain: true})
				x.sameProps(c.receive(fmt.Sprintf("~/%s q%d: m", name, qos)).props, allProps)
			}
			x.sameProps(c.sub("~/"+name, 1).receive("~/"+name+" q1 retain: m").props, allProps)
			x.connect(login{id: "will", will: &msg{topic: "~/" + name, payload: "will", props: allProps}}).cut()
			x.sameProps(c.receive("~/"+name+" q0: will").props, allProps)
		})
		old := (&stage{x.server, x.t, 4, x.prefix}).clean("old").sub("~/old", 1)
		p.publish(msg{topic: "~/old", qos: 1, payload: "m", props: allProps})
		old.receive("~/old q1: m")
	}},
	script{name: "invalid properties", only: 5, play: func(x *stage) {
		x.refuses("DISCONNECT 82", func(c *client) (all [][]byte) {
			for _, ps := range []props{{pFormat, 1, pFormat, 1}, {pSessionExpiry, 1}} {
				all = append(all, c.publishPacket(msg{topic: "a", props: ps}))
			}
			return append(all, c.subscribePacket(1, props{pSubscriptionID, 0}, "a", 0), frame(0xe0, []byte{0}, c.encode(props{pSessionExpiry, 5})))
		})
		x.refuses("DISCONNECT 81", func(c *client) [][]byte {
			return [][]byte{c.publishPacket(msg{topic: "a", props: props{pUser, "a=\xff"}}), frame(0x30, str("a"), []byte{2, 0x7f, 0}),
				frame(0x30, str("a"), []byte{9, 1, 1})}
		})
		for _, ps := range []props{{pReceiveMax, 0}, {pPacketMax, 0}, {pRequestResponse, 2}, {pSessionExpiry, 1, pSessionExpiry, 1}} {
			c := x.dial()
			c.send(c.connectPacket(login{id: "a", props: ps}))
			x.closed(c, "CONNACK 82")
		}
	}},
	script{name: "strict version 5", only: 5, notMosquitto: "accepts these", play: func(x *stage) {
		x.refuses("DISCONNECT 82", func(c *client) [][]byte {
			return [][]byte{
				c.publishPacket(msg{topic: "a", props: props{pResponseTopic, "a/#"}}),
				c.publishPacket(msg{topic: "a", props: props{pSubscriptionID, 1}}),
				c.publishPacket(msg{topic: "a", props: props{pFormat, 2}}), c.subscribePacket(1, nil, "$share/g/a", 4),
				frame(0x62, u16(1), []byte{0x80}), frame(0xf0, []byte{0x19}, c.encode(props{pAuthMethod, "x"})),
			}
		})
		x.refuses("DISCONNECT 81", func(c *client) [][]byte {
			return [][]byte{{0xc0, 0x80, 0x00}, c.publishPacket(msg{topic: "a", dup: true}), frame(0xf1)}
		})
	}},
	script{name: "enhanced authentication", only: 5, play: func(x *stage) {
		x.try(login{id: "a", props: props{pAuthMethod, "SCRAM-SHA-1"}}, "CONNACK 8c", "EOF")
	}},
	script{name: "CONNACK properties", only: 5, notMosquitto: "has other limits", play: func(x *stage) {
		x.sameProps(x.clean("a").connAck.props, props{pReceiveMax, 1024, pPacketMax, 1<<20 - 25, pAliasMax, 128})
		if inbox, _ := x.connect(login{id: "b", props: props{pRequestResponse, 1}}).connAck.get(pResponseInfo).(string); !strings.HasPrefix(inbox,
			"_INBOX/") {
			x.t.Fatalf("response information %q", inbox)
		}
		c := x.connect(login{id: "c", props: props{pPacketMax, 12}})
		x.sameProps(c.connAck.props, props{pReceiveMax, 1024})
		c.send(frame(0x00))
		x.sameProps(c.expect("DISCONNECT 82").props, nil)
		c = x.clean("d")
		c.send(frame(0x00))
		x.sameProps(c.expect("DISCONNECT 82").props, props{pReason, "clients cannot send this packet type"})
	}},
	script{name: "topic aliases", only: 5, play: func(x *stage) {
		c, p := x.clean("c").sub("~/+", 1), x.kept("p")
		highest := p.connAck.get(pAliasMax).(int)
		for _, m := range []msg{{topic: "~/a"}, {}, {topic: "~/b"}, {}} {
			m.qos, m.props = 1, props{pAlias, highest}
			p.publish(m)
		}
		x.sameProps(c.receive("~/a q1: ", "~/a q1: ", "~/b q1: ", "~/b q1: ").props, nil)
		p.disconnect()
		p = x.resume("p")
		p.send(p.publishPacket(msg{props: props{pAlias, highest}}))
		x.closed(p, "DISCONNECT 82")
		x.refuses("DISCONNECT 94", func(c *client) [][]byte {
			return [][]byte{c.publishPacket(msg{topic: "a", props: props{pAlias, 0}}),
				c.publishPacket(msg{topic: "a", props: props{pAlias, highest + 1}})}
		})
	}},
	script{name: "subscription identifiers", only: 5, play: func(x *stage) {
		p, c := x.clean("p"), x.kept("c")
		p.retain("~/a", 1, "old")
		c.send(c.subscribePacket(1, props{pSubscriptionID, 268_435_455}, "~/a", 1))
		c.expect("SUBACK 01")
		x.sameProps(c.receive("~/a q1 retain: old").props, props{pSubscriptionID, 268_435_455})
		c.send(c.subscribePacket(1, props{pSubscriptionID, 7}, "~/+", 0x20))
		c.expect("SUBACK 00")
		c.ping()
		c.disconnect()
		c = x.resume("c")
		p.pub("~/a", 1, "m")
		got := c.expectAny("PUBLISH ~/a q0: m", "PUBLISH ~/a q1: m")
		x.sameProps(append(got["PUBLISH ~/a q0: m"].props, got["PUBLISH ~/a q1: m"].props...),
			props{pSubscriptionID, 7, pSubscriptionID, 268_435_455})
		c.sub("~/+", 0x20)
		p.pub("~/b", 0, "m")
		x.sameProps(c.receive("~/b q0: m").props, nil)
	}},
	script{name: "no local", only: 5, play: func(x *stage) {
		p := x.clean("p")
		x.kinds(func(c *client, name string) {
			c.sub("~/"+name, 4|1)
			for qos := range 2 {
				c.pub("~/"+name, qos, "own")
				c.ping()
				p.pub("~/"+name, qos, "other")
				c.receive(fmt.Sprintf("~/%s q%d: other", name, qos))
			}
		})
	}},
	script{name: "retain options", only: 5, play: func(x *stage) {
		p := x.clean("p")
		x.kinds(func(c *client, name string) {
			topic := "~/" + name
			p.retain(topic, 1, "old")
			c.sub(topic, 0x10|1).receive(topic + " q1 retain: old")
			c.sub(topic, 0x10|1).sub(topic, 0x20|1).unsubscribe("00", topic)
			c.sub(topic, 0x20|8|1)
			for qos := range 2 {
				p.retain(topic, qos, "as published")
				p.pub(topic, qos, "plain")
				c.receive(fmt.Sprintf("%s q%d retain: as published", topic, qos), fmt.Sprintf("%s q%d: plain", topic, qos))
			}
		})
	}},
	script{name: "receive maximum of the client", only: 5, play: func(x *stage) {
		p := x.clean("p")
		for _, keep := range []bool{false, true} {
			topic := fmt.Sprint("~/", keep)
			c := x.connect(login{id: fmt.Sprint(keep), keep: keep, props: props{pReceiveMax, 2}}).sub(topic, 2)
			for i := range 4 {
				p.pub(topic, 2-i%2, fmt.Sprint(i))
			}
			first, second := c.expect("PUBLISH "+topic+" q2: 0").id, c.expect("PUBLISH "+topic+" q1: 1").id
			c.ping()
			c.send(pubAck(second))
			c.expect("PUBLISH " + topic + " q2: 2")
			c.send(pubRec(first))
			c.expect(fmt.Sprint("PUBREL ", first))
			c.ping()
			c.send(pubComp(first))
			c.expect("PUBLISH " + topic + " q1: 3")
		}
	}},
	script{name: "smaller receive maximum on resume", only: 5, notMosquitto: "sends all that were in flight", play: func(x *stage) {
		c, p := x.kept("c").sub("~/a", 1), x.clean("p")
		for i := range 3 {
			p.pub("~/a", 1, fmt.Sprint(i))
			c.expect(fmt.Sprint("PUBLISH ~/a q1: ", i))
		}
		c.cut()
		c = x.try(login{id: "c", keep: true, props: props{pReceiveMax, 1}}, "CONNACK 00 present")
		for i := range 3 {
			id := c.expect(fmt.Sprint("PUBLISH ~/a q1 dup: ", i)).id
			c.ping()
			c.send(pubAck(id))
		}
	}},
	script{name: "receive maximum of the server", only: 5, notMosquitto: "drops the message", play: func(x *stage) {
		c := x.clean("c")
		limit := c.connAck.get(pReceiveMax).(int)
		var all [][]byte
		var want []string
		for id := 1; id <= limit; id++ {
			all, want = append(all, c.publishPacket(msg{topic: "~/a", qos: 2, id: id})), append(want, fmt.Sprint("PUBREC ", id))
		}
		c.send(all...)
		c.expect(want...)
		c.send(c.publishPacket(msg{topic: "~/a", qos: 2, id: limit + 1}))
		x.closed(c, "DISCONNECT 93")
	}},
	script{name: "refused delivery", only: 5, notMosquitto: "does not free the slot", play: func(x *stage) {
		c, p := x.connect(login{id: "c", keep: true, props: props{pReceiveMax, 1}}).sub("~/a", 2), x.clean("p")
		for qos, first := range map[int]byte{1: 0x40, 2: 0x50} {
			p.pub("~/a", qos, "refused")
			p.pub("~/a", qos, "next")
			c.send(frame(first, u16(c.expect(fmt.Sprintf("PUBLISH ~/a q%d: refused", qos)).id), []byte{0x80}))
			c.receive(fmt.Sprintf("~/a q%d: next", qos))
		}
		c.ping()
		c.cut()
		x.resume("c").ping()
	}},
	script{name: "maximum packet size", only: 5, notMosquitto: "does not free the slot", play: func(x *stage) {
		p := x.clean("p")
		for _, keep := range []bool{false, true} {
			topic := fmt.Sprint("~/", keep)
			c := x.connect(login{id: fmt.Sprint(keep), keep: keep, props: props{pPacketMax, 100, pReceiveMax, 1}}).sub(topic, 2)
			for qos := range 3 {
				fits := strings.Repeat("x", 100-len(c.publishPacket(msg{topic: topic, qos: qos})))
				p.pub(topic, qos, fits+"x")
				p.pub(topic, qos, fits)
				c.receive(fmt.Sprintf("%s q%d: %s", topic, qos, fits))
			}
		}
	}},
	script{name: "message expiry", only: 5, play: func(x *stage) {
		x.kept("c").sub("~/+", 2).disconnect()
		p := x.clean("p")
		p.publish(msg{topic: "~/short", qos: 1, payload: "m", retain: true, props: props{pExpiry, 1}})
		p.publish(msg{topic: "~/two", qos: 2, payload: "m", props: props{pExpiry, 1}})
		p.publish(msg{topic: "~/long", qos: 1, payload: "m", retain: true, props: props{pExpiry, 1000}})
		x.await(2)
		for _, got := range []packet{x.resume("c").receive("~/long q1: m"),
			x.clean("late").sub("~/short", 0).sub("~/long", 0).receive("~/long q0 retain: m")} {
			if left, _ := got.get(pExpiry).(int); left >= 1000 || left < 500 {
				x.t.Fatalf("%d seconds are left", left)
			}
		}
	}},
	script{name: "session expiry", only: 5, notMosquitto: "keeps a session for a few seconds more", play: func(x *stage) {
		x.connect(login{id: "short", keep: true, props: props{pSessionExpiry, 1}}).sub("~/a", 1).disconnect()
		x.connect(login{id: "none", keep: true, props: props{pSessionExpiry, 0}}).disconnect()
		x.kept("none").disconnect()
		for id, seconds := range map[string]int{"ended": 0, "longer": 1000} {
			c := x.connect(login{id: id, keep: true, props: props{pSessionExpiry, 1}})
			c.send(frame(0xe0, []byte{0}, c.encode(props{pSessionExpiry, seconds})))
			c.expect("EOF")
		}
		x.kept("ended")
		connected := x.connect(login{id: "connected", keep: true, props: props{pSessionExpiry, 1}}).sub("~/a", 1)
		x.await(2)
		x.clean("p").pub("~/a", 1, "m")
		connected.receive("~/a q1: m")
		x.kept("short").ping()
		x.try(login{id: "longer", keep: true, props: props{pSessionExpiry, 0}}, "CONNACK 00 present").disconnect()
		x.kept("longer")
	}},
	script{name: "will delay", only: 5, play: func(x *stage) {
		w := x.clean("w").sub("~/+", 0)
		will := func(name string, delay int) *msg { return &msg{topic: "~/" + name, props: props{pWillDelay, delay}} }
		x.connect(login{id: "back", keep: true, will: will("back", 1000)}).cut()
		x.resume("back").disconnect()
		begun := time.Now()
		x.connect(login{id: "late", keep: true, will: will("late", 2)}).cut()
		w.receive("~/late q0: ")
		if time.Since(begun) < time.Second {
			x.t.Fatal("the will was not delayed")
		}
		x.clean("back").ping()
		w.ping()
	}},
	script{name: "will at the end of the session", only: 5, notMosquitto: "waits for the delay", play: func(x *stage) {
		w := x.clean("w").sub("~/+", 0)
		will := func(name string) *msg { return &msg{topic: "~/" + name, props: props{pWillDelay, 1000}} }
		x.connect(login{id: "a", will: will("a")}).cut()
		w.receive("~/a q0: ")
		x.connect(login{id: "b", keep: true, props: props{pSessionExpiry, 1}, will: will("b")}).cut()
		w.receive("~/b q0: ")
		x.connect(login{id: "c", keep: true, will: will("c")}).cut()
		x.clean("c")
		w.receive("~/c q0: ")
		x.connect(login{id: "d", keep: true, will: will("d")})
		x.resume("d").pub("~/end", 0, "")
		w.receive("~/end q0: ")
	}},
	script{name: "DISCONNECT with will", only: 5, play: func(x *stage) {
		w, c := x.clean("w").sub("~/a", 0), x.connect(login{id: "a", will: &msg{topic: "~/a", payload: "will"}})
		c.send(frame(0xe0, []byte{4}), c.publishPacket(msg{topic: "~/a", payload: "too late"}))
		c.expect("EOF")
		w.receive("~/a q0: will")
		w.ping()
	}},
	script{name: "expired entries leave the stream", only: 5, notMosquitto: "has no stream", play: func(x *stage) {
		x.clean("p").publish(msg{topic: "~/a", qos: 1, payload: "m", retain: true, props: props{pExpiry, 1}})
		nc := harness.Connect(x.t, x.Server)
		harness.Poll(x.t, "the retained message expires", func() bool {
			m, err := nc.Request("$JS.API.DIRECT.GET.$MQTT_rmsgs.$MQTT.rmsgs."+x.prefix+".a", nil, harness.Patience)
			return err == nil && m.Header.Get("Status") == "404"
		})
	}},
)
