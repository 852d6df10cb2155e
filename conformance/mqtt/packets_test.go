package mqtt

import (
	"fmt"
	"strings"
	"time"
)

// rawConnect returns a CONNECT with that name, level and flags. rest follows the properties.
func rawConnect(c *client, name string, level, flags byte, rest ...[]byte) []byte {
	return frame(0x10, append([][]byte{str(name), {level, flags}, u16(0), c.encode(nil)}, rest...)...)
}

// refuses checks that each packet closes a new connection.
func (x *stage) refuses(last string, packets func(c *client) [][]byte) {
	x.t.Helper()
	for i := range packets(&client{version: x.version}) {
		c := x.clean(fmt.Sprint("refused", i))
		bad := packets(c)[i]
		x.t.Logf("packet % .40x", bad)
		c.send(bad)
		x.closed(c, last)
	}
}

var _ = add(
	script{name: "first packet", play: func(x *stage) {
		for _, first := range [][]byte{pingReq, frame(0x30, str("a"), []byte{0}), []byte("GET / HTTP/1.1\r\n\r\n")} {
			c := x.dial()
			c.send(first)
			c.expect("EOF")
		}
	}},
	script{name: "second CONNECT", play: func(x *stage) {
		x.refuses("DISCONNECT 82", func(c *client) [][]byte { return [][]byte{c.connectPacket(login{id: "b"})} })
	}},
	script{name: "protocol name and level", only: 4, play: func(x *stage) {
		names := []string{"mqtt", ""}
		if !x.ours() { // TestVersion31 covers this name for Peregrine
			names = append(names, "MQIsdp")
		}
		for _, name := range names {
			c := x.dial()
			c.send(rawConnect(c, name, 3, 2, str("a")))
			c.expect("EOF")
		}
		c := x.dial()
		c.send(rawConnect(c, "MQTT", 7, 2, str("a")))
		c.expect("CONNACK 01", "EOF")
	}},
	script{name: "CONNECT flags", play: func(x *stage) {
		id, will := str(x.prefix), [][]byte{x.dial().encode(nil), str("w"), str("p")}
		for flags, rest := range map[byte][][]byte{
			0x03: {id},                          // reserved
			0x0a: {id},                          // will QoS without a will
			0x1e: append([][]byte{id}, will...), // will QoS 3
			0x06: {id},                          // no will topic
			0x82: {id},                          // no user name
			0xc2: {id, str("u")},                // no password
		} {
			c := x.dial()
			c.send(rawConnect(c, "MQTT", x.version, flags, rest...))
			x.closed(c, "CONNACK 81")
		}
	}},
	script{name: "CONNECT with too much", notNATS: "ignores bytes after the last field", notMosquitto: "ignores will retain without a will",
		play: func(x *stage) {
			for flags, rest := range map[byte][][]byte{0x02: {str(x.prefix), str("user")}, 0x22: {str(x.prefix)}} {
				c := x.dial()
				c.send(rawConnect(c, "MQTT", x.version, flags, rest...))
				x.closed(c, "CONNACK 81")
			}
		}},
	script{name: "password without user", play: func(x *stage) {
		x.try(login{id: "a", password: "p"}, x.dial().by("EOF", "CONNACK 00"))
	}},
	script{name: "empty user name", notNATS: "answers CONNACK 4", play: func(x *stage) {
		c := x.dial()
		c.send(rawConnect(c, "MQTT", x.version, 0x82, str(x.prefix), str("")))
		c.expect("CONNACK 00")
	}},
	script{name: "CONNECT strings", play: func(x *stage) {
		for _, bad := range []string{"a\xff", "a\x00", "\xed\xa0\x80"} {
			for want, l := range map[[2]string]login{
				{"CONNACK 02", "CONNACK 85"}: {id: bad},
				{"CONNACK 04", "CONNACK 86"}: {id: "a", user: bad},
				{"", "CONNACK 81"}:           {id: "a", will: &msg{topic: bad}},
			} {
				c := x.dial()
				c.send(c.connectPacket(l))
				if x.version == 4 && want[0] != "" {
					c.expect(want[0])
				}
				x.closed(c, want[1])
			}
		}
	}},
	script{name: "CONNECT cut short", play: func(x *stage) {
		whole := x.dial().connectPacket(login{id: "a", user: "u", password: "p", will: &msg{topic: "~/w", payload: "p"}})
		for n := 0; n < len(whole)-2; n++ {
			c := x.dial()
			c.send(frame(0x10, whole[2:2+n]))
			if p := c.read(); strings.HasPrefix(p.text, "CONNACK 00") {
				x.t.Fatalf("a CONNECT of %d bytes is accepted", n)
			}
		}
	}},
	script{name: "client ids", play: func(x *stage) {
		x.clean("0123456789abcXYZ").ping()
		a, b := x.clean(""), x.clean("")
		a.ping()
		b.ping()
		if x.version == 4 {
			x.try(login{keep: true}, "CONNACK 02", "EOF")
			return
		}
		first, second := a.connAck.get(pAssignedID), b.connAck.get(pAssignedID)
		if first == nil || first == second {
			x.t.Fatalf("assigned ids %v and %v", first, second)
		}
		kept := x.connect(login{keep: true})
		kept.disconnect()
		(&stage{x.server, x.t, 5, ""}).resume(kept.connAck.get(pAssignedID).(string))
	}},
	script{name: "client ids with any characters", notNATS: "refuses these, and ids with the same short hash", play: func(x *stage) {
		for _, id := range []string{"a b.c*>", `","writer":"`, "cid-03579431", "cid-09191235"} {
			x.kept(id).sub("~/"+id[:3], 1).disconnect()
			x.resume(id).disconnect()
		}
	}},
	script{name: "packets behind CONNECT", play: func(x *stage) {
		c := x.dial()
		c.send(c.connectPacket(login{id: "a"}), c.subscribePacket(1, nil, "~/a", 1), pingReq)
		c.expect("CONNACK 00")
		c.expectAny("SUBACK 01", "PINGRESP")
		refused := x.dial()
		refused.send(rawConnect(refused, "MQTT", x.version, 3, str("b")), refused.publishPacket(msg{topic: "~/a", payload: "no"}))
		x.closed(refused, "CONNACK 81")
		x.clean("p").pub("~/a", 0, "end")
		c.receive("~/a q0: end")
	}},
	script{name: "fixed header flags", notMosquitto: "ignores the flags of some packets", play: func(x *stage) {
		x.refuses("DISCONNECT 81", func(c *client) [][]byte {
			sub := c.subscribePacket(1, nil, "a", 0)
			return [][]byte{
				frame(0x41, u16(1)), frame(0x52, u16(1)), frame(0x60, u16(1)), frame(0x78, u16(1)), frame(0xc1), frame(0xe2),
				append([]byte{0x80}, sub[1:]...), frame(0xa0, u16(1), c.encode(nil), str("a")), frame(0xc0, []byte{0}),
			}
		})
	}},
	script{name: "malformed packets", play: func(x *stage) {
		x.refuses("DISCONNECT 81", func(c *client) [][]byte {
			return [][]byte{
				frame(0x36, str("a"), u16(1), c.encode(nil)), // QoS 3
				frame(0x30, u16(9), []byte("a")),
				{0x30, 0xff, 0xff, 0xff, 0xff, 0x01},
				frame(0x40, []byte{1}),
				c.publishPacket(msg{topic: "a\xc3"}), c.publishPacket(msg{topic: "a\x00b"}), c.publishPacket(msg{topic: "\xed\xa0\x80"}),
				c.subscribePacket(1, nil, "a\xff", 0), c.subscribePacket(1, nil, "a", 3),
				frame(0xa2, u16(1), c.encode(nil), str("a\xff")),
			}
		})
	}},
	script{name: "reserved subscription options", notMosquitto: "ignores the two highest bits", play: func(x *stage) {
		x.refuses("DISCONNECT 81", func(c *client) [][]byte {
			return [][]byte{c.subscribePacket(1, nil, "a", 0x40), c.subscribePacket(1, nil, "a", 0x30)}
		})
	}},
	script{name: "protocol errors", play: func(x *stage) {
		x.refuses("DISCONNECT 82", func(c *client) [][]byte {
			return [][]byte{
				frame(0x00), frame(0x20, u16(0)), frame(0xf0),
				c.publishPacket(msg{topic: "a", qos: 1}), c.subscribePacket(0, nil, "a", 0), pubAck(0),
				c.subscribePacket(1, nil), c.subscribePacket(1, nil, "", 0), c.publishPacket(msg{}),
			}
		})
	}},
	script{name: "UNSUBSCRIBE without a filter", notMosquitto: "answers it", play: func(x *stage) {
		x.refuses("DISCONNECT 82", func(c *client) [][]byte { return [][]byte{frame(0xa2, u16(1), c.encode(nil))} })
	}},
	script{name: "topic names", play: func(x *stage) {
		x.refuses("DISCONNECT 90", func(c *client) (all [][]byte) {
			for _, topic := range []string{"a/+", "#", "a+b", "a\tb", "a\nb", "a\rb", "a\fb"} {
				all = append(all, c.publishPacket(msg{topic: topic}))
			}
			return all
		})
	}},
	script{name: "invalid will topic", notMosquitto: "accepts the empty one", play: func(x *stage) {
		for _, topic := range []string{"", "a/#"} {
			c := x.dial()
			c.send(c.connectPacket(login{id: "a", will: &msg{topic: topic}}))
			x.closed(c, "CONNACK 90")
		}
	}},
	script{name: "packets in pieces", play: func(x *stage) {
		c := x.dial()
		all := append(append(c.connectPacket(login{id: "a"}), c.subscribePacket(1, nil, "~/a", 0)...), pingReq[0])
		for i := range all {
			c.send(all[i : i+1])
		}
		c.expect("CONNACK 00", "SUBACK 00")
		c.send(pingReq[1:]) // only now, because the standard lets a PINGRESP overtake a SUBACK
		c.expect("PINGRESP")
		for _, size := range []int{0, 100, 127, 128, 16383, 16384, 70_000, 600_000} {
			payload := strings.Repeat("x", size)
			whole := c.publishPacket(msg{topic: "~/a", payload: payload})
			for _, piece := range [][]byte{whole[:1], whole[1:2], whole[2 : len(whole)/2], whole[len(whole)/2:]} {
				c.send(piece)
			}
			c.receive("~/a q0: " + payload)
		}
	}},
	script{name: "large packet byte by byte", only: 4, notCluster: "has the same parser", play: func(x *stage) {
		c, payload := x.clean("c").sub("~/a", 0), strings.Repeat("x", 64<<10)
		for _, b := range c.publishPacket(msg{topic: "~/a", payload: payload}) {
			c.send([]byte{b})
		}
		c.receive("~/a q0: " + payload)
	}},
	script{name: "packet above the limit", notMosquitto: "has no limit by default", play: func(x *stage) {
		x.refuses("DISCONNECT 95", func(*client) [][]byte {
			return [][]byte{{0x30, 0xff, 0xff, 0xff, 0x7f}, {0x82, 0x80, 0x80, 0x80, 0x01}, {0xa2, 0x80, 0x80, 0x80, 0x01},
				{0x40, 0xff, 0xff, 0xff, 0x7f}}
		})
		c := x.dial()
		c.send([]byte{0x10, 0x80, 0x80, 0x80, 0x01})
		c.expect("EOF")
	}},
	script{name: "keep alive", notNATS: "closes after 1 s", notMosquitto: "looks only every few seconds", play: func(x *stage) {
		watcher, begun := x.clean("w").sub("~/will", 0), time.Now()
		x.closed(x.connect(login{id: "a", keepAlive: 1, will: &msg{topic: "~/will", payload: "silent"}}), "DISCONNECT 8d")
		if took := time.Since(begun); took < 1500*time.Millisecond {
			x.t.Fatalf("closed after %v", took)
		}
		watcher.receive("~/will q0: silent") // the watcher has no keep alive, and has been silent for as long
	}},
)
