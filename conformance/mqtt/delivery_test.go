package mqtt

import (
	"fmt"
	"strings"
)

// kinds runs f with a subscriber whose session is clean, and with one whose session is kept.
func (x *stage) kinds(f func(c *client, name string)) {
	f(x.clean("clean"), "clean")
	f(x.kept("kept"), "kept")
}

var _ = add(
	script{name: "QoS matrix", play: func(x *stage) {
		p := x.clean("p")
		x.kinds(func(c *client, name string) {
			for granted := range 3 {
				topic := fmt.Sprint("~/", name, granted)
				c.sub(topic, granted)
				for qos := range 3 {
					p.pub(topic, qos, "m")
					c.receive(fmt.Sprintf("%s q%d: m", topic, min(qos, granted)))
				}
			}
			c.ping()
		})
	}},
	script{name: "wildcards", play: func(x *stage) {
		topics := []string{"~", "~/", "~/a", "~/a/", "~/a/b", "/~", "~//b", "~/A", "~/a.b", "~/\ufeffé"}
		p := x.clean("p")
		for i, c := range []struct{ filter, matches string }{
			{"~/+", "12789"}, {"~/#", "012346789"}, {"~/a/#", "234"}, {"+/~", "5"}, {"~/+/b", "46"}, {"~/a", "2"}, {"~/+/", "3"}, {"~/a.b", "8"},
			{"~/\ufeffé", "9"},
		} {
			s := x.clean(fmt.Sprint("s", i)).sub(c.filter, 0).sub("end/of/~", 0)
			for _, topic := range topics {
				p.pub(topic, 0, "m")
			}
			p.pub("end/of/~", 0, "")
			for _, n := range c.matches {
				s.receive(topics[n-'0'] + " q0: m")
			}
			s.receive("end/of/~ q0: ")
			s.disconnect()
		}
	}},
	script{name: "spaces and stars", notNATS: "closes the connection for a space", play: func(x *stage) {
		s, p := x.kept("s").sub("~/living room/+", 1), x.clean("p")
		for _, level := range []string{"a b", " ", "*", ">", ".20", "a*"} {
			p.retain("~/living room/"+level, 1, "m")
			s.receive("~/living room/" + level + " q1: m")
			x.clean("").sub("~/living room/"+level, 0).receive("~/living room/" + level + " q0 retain: m")
			p.retain("~/living room/"+level, 1, "")
			s.receive("~/living room/" + level + " q1: ")
		}
	}},
	script{name: "stars in filters", notNATS: "takes them for wildcards", play: func(x *stage) {
		c, p := x.clean("c").sub("~/*", 1).sub("~/>", 1), x.clean("p")
		for _, topic := range []string{"~/a", "~/a/b", "~/*", "~/>"} {
			p.pub(topic, 1, "m")
		}
		c.receive("~/* q1: m", "~/> q1: m")
		c.ping()
	}},
	script{name: "dollar topics", notNATS: "sends retained ones to +/…", play: func(x *stage) {
		p := x.clean("p")
		p.retain("$~/~/old", 1, "m")
		x.kinds(func(c *client, _ string) {
			c.sub("+/~/#", 1).sub("*/~/#", 1).sub("$~/~/new", 1)
			p.pub("$~/~/other", 0, "m")
			p.pub("$~/~/other", 1, "m")
			p.pub("$~/~/new", 1, "m")
			c.receive("$~/~/new q1: m")
			c.ping()
		})
	}},
	script{name: "invalid filters", notMosquitto: "closes the connection", play: func(x *stage) {
		c := x.clean("a")
		for _, filter := range []string{"~/#/b", "~/a\tb", "~/a\nb", "~/a\rb", "~/a\fb", "$MQTT/#", "$MQTT/msgs/#", "$MQTT/sub/x",
			"$MQTT/deliver/pubrel/+"} {
			c.subscribe(c.by("SUBACK 01 80 02", "SUBACK 01 8f 02"), "~/a", 1, filter, 1, "~/b", 2)
		}
	}},
	script{name: "wildcards within a level", notNATS: "takes them for text", notMosquitto: "closes the connection", play: func(x *stage) {
		c := x.clean("a")
		c.subscribe(c.by("SUBACK 80 80 80", "SUBACK 8f 8f 8f"), "~/a#", 0, "~/a+", 0, "~/+a/b", 0)
	}},
	script{name: "replacing a subscription", play: func(x *stage) {
		p := x.clean("p")
		x.kinds(func(c *client, name string) {
			topic := "~/" + name
			c.subscribe("SUBACK 01 00", topic, 1, topic, 0)
			p.pub(topic, 2, "a")
			c.receive(topic + " q0: a")
			c.sub(topic, 2)
			p.pub(topic, 2, "b")
			c.receive(topic + " q2: b")
			c.ping()
		})
	}},
	script{name: "overlapping filters", play: func(x *stage) {
		p, c := x.clean("p"), x.kept("c").sub("~/+", 1).sub("~/a", 2).sub("~/#", 0)
		p.pub("~/a", 2, "m")
		got := c.expectAny("PUBLISH ~/a q0: m", "PUBLISH ~/a q1: m", "PUBLISH ~/a q2: m")
		if got["PUBLISH ~/a q1: m"].id == got["PUBLISH ~/a q2: m"].id {
			x.t.Fatal("two deliveries have one id")
		}
		c.unsubscribe("00 00", "~/a", "~/#")
		p.pub("~/a", 2, "n")
		c.receive("~/a q1: n")
		c.ping()
	}},
	script{name: "UNSUBSCRIBE", play: func(x *stage) {
		p := x.clean("p")
		x.kinds(func(c *client, _ string) {
			c.sub("~/a/#", 1).sub("~/b", 0).sub("~/end", 1)
			c.unsubscribe("11 11", "~/a/+", "~/B")
			p.pub("~/a", 1, "m")
			c.receive("~/a q1: m")
			c.unsubscribe("00 11 00", "~/a/#", "~/c", "~/b")
			p.pub("~/b", 0, "no")
			p.pub("~/a", 1, "no")
			p.pub("~/a/b", 1, "no")
			p.pub("~/end", 1, "")
			c.receive("~/end q1: ")
			c.disconnect()
		})
	}},
	script{name: "UNSUBSCRIBE during a delivery", play: func(x *stage) {
		c := x.kept("c").sub("~/a", 2)
		x.clean("p").pub("~/a", 2, "m")
		id := c.expect("PUBLISH ~/a q2: m").id
		c.unsubscribe("00", "~/a")
		c.send(pubRec(id))
		if p := c.read(); p.id != id || !strings.HasPrefix(p.text, "PUBREL") {
			x.t.Fatalf("got %q", p.text)
		}
		c.send(pubComp(id))
		c.ping()
	}},
	script{name: "QoS 0 during a delivery", play: func(x *stage) {
		c, p := x.kept("c").sub("~/a", 1).sub("~/b", 1), x.clean("p")
		p.pub("~/a", 1, "m")
		id := c.expect("PUBLISH ~/a q1: m").id
		c.sub("~/a", 0).send(pubAck(id))
		p.pub("~/b", 1, "m")
		c.receive("~/b q1: m")
		c.ping()
		c.disconnect()
		x.resume("c").ping()
	}},
	script{name: "order and pipelines", play: func(x *stage) {
		const n = 100
		for qos := range 3 {
			topic := fmt.Sprint("~/", qos)
			subscribers := []*client{x.clean(fmt.Sprint("c", qos)).sub(topic, 2), x.kept(fmt.Sprint("k", qos)).sub(topic, 2)}
			p := x.clean(fmt.Sprint("p", qos))
			var publishes, releases [][]byte
			var want, acks, completions []string
			for i := 1; i <= n; i++ {
				publishes, releases = append(publishes, p.publishPacket(msg{topic: topic, qos: qos, id: i, payload: fmt.Sprint(i)})),
					append(releases, pubRel(i))
				want, completions = append(want, fmt.Sprintf("%s q%d: %d", topic, qos, i)), append(completions, fmt.Sprint("PUBCOMP ", i))
				acks = append(acks, fmt.Sprint([]string{"", "PUBACK ", "PUBREC "}[qos], i))
			}
			p.send(publishes...)
			if qos > 0 {
				p.expect(acks...)
			}
			if qos == 2 {
				p.send(releases...)
				p.expect(completions...)
			}
			for _, c := range subscribers {
				c.receive(want...)
				c.ping()
			}
		}
	}},
	script{name: "repeated PUBLISH", notMosquitto: "closes the connection after the second repetition", play: func(x *stage) {
		c, p := x.kept("c").sub("~/a", 2), x.kept("p")
		for i := range 3 {
			p.send(p.publishPacket(msg{topic: "~/a", qos: 2, id: 7, payload: "first", dup: i == 1}))
			p.expect("PUBREC 7")
		}
		p.cut()
		p = x.resume("p")
		p.send(p.publishPacket(msg{topic: "~/a", qos: 2, id: 7, payload: "first"}))
		p.expect("PUBREC 7")
		p.send(pubRel(7))
		p.expect("PUBCOMP 7")
		p.send(pubRel(7))
		if got := p.read().text; !strings.HasPrefix(got, "PUBCOMP 7") {
			x.t.Fatalf("got %q", got)
		}
		c.receive("~/a q2: first")
		for i := range 10 { // the id is free again each time; DUP is not passed on
			p.lastID = 6
			p.publish(msg{topic: "~/a", qos: 2 - i%2, payload: fmt.Sprint(i), dup: true})
			c.receive(fmt.Sprintf("~/a q%d: %d", 2-i%2, i))
		}
	}},
	script{name: "unknown ids", play: func(x *stage) {
		c := x.clean("c")
		c.send(pubAck(9), pubComp(9), pubRec(9))
		if p := c.read(); !strings.HasPrefix(p.text, "PUBREL 9") {
			x.t.Fatalf("got %q", p.text)
		}
		c.ping()
	}},
	script{name: "PUBREC for QoS 1", notMosquitto: "closes the connection", play: func(x *stage) {
		c := x.kept("c").sub("~/a", 1)
		x.clean("p").pub("~/a", 1, "m")
		id := c.expect("PUBLISH ~/a q1: m").id
		c.send(pubRec(id))
		c.expect(c.by(fmt.Sprint("PUBREL ", id), fmt.Sprint("PUBREL ", id, " 92")))
		c.send(pubAck(id))
		c.ping()
		c.disconnect()
		x.resume("c").ping()
	}},
	script{name: "own messages", play: func(x *stage) {
		c := x.clean("c").sub("~/a", 1)
		c.send(c.publishPacket(msg{topic: "~/a", qos: 1, id: 3, payload: "m"}))
		c.expectAny("PUBACK 3", "PUBLISH ~/a q1: m")
	}},
	script{name: "shared subscriptions", notNATS: "takes $share for an ordinary level", play: func(x *stage) {
		const n = 60
		members := []*client{x.clean("a").sub("$share/~/~/+", 1), x.kept("b").sub("$share/~/~/+", 1)}
		other, p := x.clean("c").sub("$share/~2/~/+", 0), x.clean("p")
		for _, c := range members {
			c.sub(fmt.Sprintf("end/~%p", c), 1)
		}
		for qos := range 2 {
			for i := range n {
				p.pub("~/a", qos, fmt.Sprint(qos, i))
				other.receive(fmt.Sprint("~/a q0: ", qos, " ", i))
			}
			seen := map[string]bool{}
			for _, c := range members {
				p.pub(fmt.Sprintf("end/~%p", c), qos, "end")
				before := len(seen)
				for got := c.read(); got.payload != "end"; got = c.read() {
					if got.qos != qos || seen[got.payload] || got.text == "EOF" {
						x.t.Fatalf("got %q", got.text)
					}
					seen[got.payload] = true
					if qos == 1 {
						c.send(pubAck(got.id))
					}
				}
				if len(seen) == before {
					x.t.Fatal("a member got nothing")
				}
			}
			if len(seen) != n {
				x.t.Fatalf("the group got %d of %d", len(seen), n)
			}
		}
	}},
	script{name: "shared subscriptions without a connection", notNATS: "has none", notMosquitto: "gives absent members their share",
		play: func(x *stage) {
			p := x.clean("p")
			p.retain("~/a", 1, "old")
			x.kept("absent").sub("$share/~/~/a", 1).disconnect()
			p.pub("~/a", 1, "queued")
			present := x.clean("present").sub("$share/~/~/a", 1)
			for i := range 10 {
				p.pub("~/a", 1, fmt.Sprint(i))
				present.receive(fmt.Sprint("~/a q1: ", i))
			}
			absent := x.resume("absent")
			absent.receive("~/a q1: queued")
			absent.ping()
			present.subscribe(present.by("SUBACK 80 80 80 80", "SUBACK 8f 8f 8f 8f"), "$share//a", 0, "$share/g", 0, "$share/g+/a", 0,
				"$share/g/", 0)
		}},

	script{name: "retained", play: func(x *stage) {
		live, p := x.clean("live").sub("~/#", 0), x.clean("p")
		for qos := range 3 {
			topic := fmt.Sprint("~/", qos)
			p.retain(topic, qos, "old")
			p.retain(topic, qos, "m")
			p.pub(topic, 1, "not retained")
			live.receive(topic+" q0: old", topic+" q0: m", topic+" q0: not retained")
		}
		p.disconnect()
		x.kinds(func(c *client, _ string) {
			for stored := range 3 {
				for granted := range 3 {
					c.sub(fmt.Sprint("~/", stored), granted).receive(fmt.Sprintf("~/%d q%d retain: m", stored, min(stored, granted)))
				}
			}
		})
		x.clean("all").sub("~/+", 0).expectAny("PUBLISH ~/0 q0 retain: m", "PUBLISH ~/1 q0 retain: m", "PUBLISH ~/2 q0 retain: m")
	}},
	script{name: "retained and cleared", play: func(x *stage) {
		p, large := x.clean("p"), strings.Repeat("x", 128<<10)
		p.retain("~/a", 1, large)
		p.retain("~", 1, "parent")
		live := x.clean("live").sub("~/#", 0)
		live.expectAny("PUBLISH ~/a q0 retain: "+large, "PUBLISH ~ q0 retain: parent")
		p.retain("~/a", 1, "")
		live.receive("~/a q0: ")
		x.clean("late").sub("~/a", 0).sub("~", 0).receive("~ q0 retain: parent")
	}},
	script{name: "retained while rewritten", play: func(x *stage) {
		p := x.clean("p")
		p.retain("~/a", 1, strings.Repeat("0", 300))
		for i := range 20 {
			var flood [][]byte
			for n := range 10 {
				flood = append(flood, p.publishPacket(msg{topic: "~/a", payload: strings.Repeat(fmt.Sprint(n), 300), retain: true}))
			}
			c := x.clean(fmt.Sprint("c", i))
			p.send(flood...)
			c.send(c.subscribePacket(1, nil, "~/a", 0))
			got := c.read()
			if got.text == "SUBACK 00" {
				p.send(flood[0]) // nats-server may have missed the last one
				got = c.read()
			}
			if len(got.payload) != 300 || strings.Count(got.payload, got.payload[:1]) != 300 {
				x.t.Fatalf("got %q", got.text)
			}
			c.cut()
		}
	}},
)
