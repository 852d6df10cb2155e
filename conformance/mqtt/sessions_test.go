package mqtt

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/stall"
)

var _ = add(
	script{name: "session present", play: func(x *stage) {
		x.kept("a").sub("~/a", 1).disconnect()
		x.resume("a").cut()
		x.resume("a").disconnect()
		p := x.clean("p")
		p.pub("~/a", 1, "for the old session")
		c := x.clean("a").sub("~/end", 1).sub("~/b", 1)
		p.pub("~/a", 1, "no")
		p.pub("~/end", 1, "")
		c.receive("~/end q1: ")
		c.disconnect()
		c = x.kept("a").sub("~/end", 1)
		p.pub("~/b", 1, "no")
		p.pub("~/end", 1, "")
		c.receive("~/end q1: ")
	}},
	script{name: "queue of an absent client", play: func(x *stage) {
		c := x.kept("c").sub("~/a", 2).sub("~/zero", 0).sub("~/gone", 1)
		c.unsubscribe("00", "~/gone")
		c.disconnect()
		p := x.clean("p")
		p.pub("~/gone", 1, "no")
		p.pub("~/a", 1, "1")
		p.pub("~/a", 2, "2")
		p.pub("~/a", 1, "3")
		c = x.resume("c")
		c.receive("~/a q1: 1", "~/a q2: 2", "~/a q1: 3")
		c.ping()
		p.pub("~/zero", 1, "live")
		c.receive("~/zero q0: live")
	}},
	script{name: "no retained message on resume", play: func(x *stage) {
		x.clean("p").retain("~/a", 1, "m")
		c := x.kept("c").sub("~/a", 0)
		c.receive("~/a q0 retain: m")
		c.disconnect()
		x.resume("c").ping()
	}},
	script{name: "resending on resume", notNATS: "waits for ack_wait, and forgets retained and unsubscribed deliveries", play: func(x *stage) {
		p := x.clean("p")
		p.retain("~/r", 1, "retained")
		c := x.kept("c").sub("~/a", 2).sub("~/u", 1).sub("~/r", 1)
		ids := []int{c.expect("PUBLISH ~/r q1 retain: retained").id}
		for i, topic := range []string{"~/a", "~/a", "~/u", "~/a"} {
			p.pub(topic, 1+i%2, fmt.Sprint(i))
			ids = append(ids, c.expect(fmt.Sprintf("PUBLISH %s q%d: %d", topic, 1+i%2, i)).id)
		}
		c.send(pubAck(ids[1]))
		c.unsubscribe("00", "~/u")
		c.cut()
		p.pub("~/a", 1, "new")
		c = x.resume("c")
		for i, want := range []string{"~/r q1 dup retain: retained", "", "~/a q2 dup: 1", "~/u q1 dup: 2", "~/a q2 dup: 3"} {
			if want != "" && c.expect("PUBLISH "+want).id != ids[i] {
				x.t.Fatalf("%s has another id", want)
			}
		}
		c.expect("PUBLISH ~/a q1: new")
	}},
	script{name: "PUBREL on resume", notNATS: "waits for ack_wait", play: func(x *stage) {
		c := x.kept("c").sub("~/a", 2)
		x.clean("p").pub("~/a", 2, "m")
		id := c.expect("PUBLISH ~/a q2: m").id
		c.send(pubRec(id))
		c.expect(fmt.Sprint("PUBREL ", id))
		c.cut()
		c = x.resume("c")
		c.expect(fmt.Sprint("PUBREL ", id))
		c.send(pubComp(id))
		c.ping()
		c.cut()
		x.resume("c").ping()
	}},
	script{name: "held message on a new connection", play: func(x *stage) {
		c, p := x.clean("c").sub("~/a", 0), x.kept("p")
		p.send(p.publishPacket(msg{topic: "~/a", qos: 2, id: 7, payload: "m", retain: true}))
		p.expect("PUBREC 7")
		p.cut()
		p = x.resume("p")
		p.send(pubRel(7))
		p.expect("PUBCOMP 7")
		p.pub("~/a", 1, "end")
		c.receive("~/a q0: m", "~/a q0: end")
		p.awaitRetained("~/a", "m")
		x.clean("late").sub("~/a", 0).receive("~/a q0 retain: m")
	}},
	script{name: "clean start frees packet ids", notNATS: "delivers the old message instead of the new one", play: func(x *stage) {
		p := x.kept("p")
		p.send(p.publishPacket(msg{topic: "~/old", qos: 2, id: 7, payload: "OLD"}))
		p.expect("PUBREC 7")
		p.cut()
		c := x.clean("c").sub("~/new", 2)
		p = x.clean("p")
		p.lastID = 6
		p.pub("~/new", 2, "NEW")
		c.receive("~/new q2: NEW")
	}},
	script{name: "cut with acknowledgements outstanding", play: func(x *stage) {
		c, p := x.kept("c").sub("~/a", 1), x.kept("p")
		var all [][]byte
		var want []string
		for i := 1; i <= 50; i++ {
			all, want = append(all, p.publishPacket(msg{topic: "~/a", qos: 1, id: i, payload: fmt.Sprint(i)})),
				append(want, fmt.Sprint("~/a q1: ", i))
		}
		p.send(all...)
		p.cut()
		x.resume("p").ping()
		c.receive(want...)
	}},
	script{name: "CONNACK comes first", play: func(x *stage) {
		x.kept("c").sub("~/a", 0).disconnect()
		p := x.clean("p")
		flood := []byte(strings.Repeat(string(p.publishPacket(msg{topic: "~/a", payload: "m"})), 200))
		for range 30 {
			c := x.dial()
			c.send(c.connectPacket(login{id: "c", keep: true}))
			p.send(flood)
			c.expect("CONNACK 00 present")
			c.cut()
		}
	}},
	script{name: "takeover", play: func(x *stage) {
		old := x.kept("a").sub("~/a", 1)
		c := x.resume("a")
		x.closed(old, "DISCONNECT 8e")
		c.ping()
		x.clean("p").pub("~/a", 1, "m")
		c.receive("~/a q1: m")
		old = x.clean("b").sub("~/b", 1)
		x.clean("b").ping()
		x.closed(old, "DISCONNECT 8e")
	}},
	script{name: "takeover of a clean session", notNATS: "keeps the subscriptions", notMosquitto: "keeps the subscriptions",
		play: func(x *stage) {
			x.clean("a").sub("~/a", 1)
			c := x.kept("a")
			x.clean("p").pub("~/a", 1, "no")
			c.ping()
		}},
	script{name: "flapping", notMosquitto: "has no such guard", play: func(x *stage) {
		err := stall.Retry(x.t, time.Second, func(attempt int) error { // the three connections have to come within a second
			id, begun := fmt.Sprint("a", attempt), time.Now()
			x.clean(id)
			second, third := x.clean(id), x.dial()
			third.send(third.connectPacket(login{id: id}))
			got := third.read().text
			if got == third.by("EOF", "CONNACK 9f") {
				second.ping()
				return nil
			}
			if time.Since(begun) < time.Second {
				x.t.Fatalf("got %q", got)
			}
			return fmt.Errorf("three connections took %v", time.Since(begun))
		})
		if err != nil {
			x.t.Fatal(err)
		}
	}},
	script{name: "will", play: func(x *stage) {
		w := x.kept("w").sub("~/+", 2)
		x.connect(login{id: "polite", will: &msg{topic: "~/polite", payload: "no", qos: 1}}).disconnect()
		for qos := range 3 {
			x.connect(login{id: fmt.Sprint("c", qos), will: &msg{topic: "~/cut", payload: "gone", qos: qos}}).cut()
			w.receive(fmt.Sprintf("~/cut q%d: gone", qos))
		}
		c := x.connect(login{id: "wrong", keep: true, will: &msg{topic: "~/wrong", payload: "gone", qos: 1, retain: true}})
		c.send(frame(0x00))
		w.receive("~/wrong q1: gone")
		x.resume("wrong").cut() // the will belonged to the first connection
		p := x.clean("p")
		p.retain("~/end", 1, "end")
		w.receive("~/end q1: end")
		late := x.clean("late").sub("~/cut", 0).sub("~/wrong", 0)
		late.receive("~/wrong q0 retain: gone")
	}},
	script{name: "will on takeover", notNATS: "drops the will", play: func(x *stage) {
		w := x.clean("w").sub("~/a", 1)
		old := x.connect(login{id: "a", will: &msg{topic: "~/a", payload: "will", qos: 1}})
		c := x.clean("a")
		x.closed(old, "DISCONNECT 8e")
		w.receive("~/a q1: will")
		c.pub("~/a", 1, "end")
		w.receive("~/a q1: end")
	}},
	script{name: "Sparkplug birth", notMosquitto: "is not aware of Sparkplug", play: func(x *stage) {
		live, p := x.clean("live").sub("spBv1.0/~/#", 0).sub("$sparkplug/certificates/spBv1.0/~/#", 0), x.clean("p")
		p.pub("spBv1.0/~/NBIRTH/node", 0, "m")
		live.expectAny("PUBLISH spBv1.0/~/NBIRTH/node q0: m", "PUBLISH $sparkplug/certificates/spBv1.0/~/NBIRTH/node q0 retain: m")
		p.ping()
		p.awaitRetained("$sparkplug/certificates/spBv1.0/~/NBIRTH/node", "m")
		late := x.clean("late").sub("spBv1.0/~/#", 0).sub("$sparkplug/certificates/spBv1.0/~/#", 0)
		late.receive("$sparkplug/certificates/spBv1.0/~/NBIRTH/node q0 retain: m")
		late.ping()
	}},
	script{name: "Sparkplug birth with RETAIN", notNATS: "retains it nowhere", notMosquitto: "is not aware of Sparkplug",
		play: func(x *stage) {
			x.clean("p").retain("spBv1.0/~/NBIRTH/node", 1, "m")
			for _, topic := range []string{"spBv1.0/~/NBIRTH/node", "$sparkplug/certificates/spBv1.0/~/NBIRTH/node"} {
				x.clean("").sub(topic, 0).receive(topic + " q0 retain: m")
			}
		}},
	script{name: "Sparkplug death of a device", notNATS: "replaces the timestamp", play: func(x *stage) {
		c := x.clean("c").sub("spBv1.0/~/#", 0)
		x.clean("p").pub("spBv1.0/~/DDEATH/node/device", 0, "\x08\x01")
		c.receive("spBv1.0/~/DDEATH/node/device q0: \x08\x01")
	}},
	script{name: "Sparkplug death", notMosquitto: "is not aware of Sparkplug", play: func(x *stage) {
		c, p := x.clean("c").sub("spBv1.0/~/#", 0), x.clean("p")
		const metric, old = "\x12\x03abc", "\x08\x01"
		for payload, want := range map[string]string{metric: metric + "T", old + metric: "T" + metric, metric + old: metric + "T",
			"\x12\x7f": "\x12\x7f"} {
			p.pub("spBv1.0/~/NDEATH/node", 0, payload)
			got := c.read().payload
			if at := strings.Index(want, "T"); at >= 0 && len(got) == len(want)+6 && got[at] == 8 { // the time takes six bytes
				got = got[:at] + "T" + got[at+7:]
			}
			if got != want {
				x.t.Errorf("%q becomes %q, want %q", payload, got, want)
			}
		}
	}},
)

// A device says "online" right after its CONNACK, while the server still has its former connection.
func TestWillOfAReplacedConnectionComesFirst(t *testing.T) {
	ours(t, "", "", func(t *testing.T, x *stage) {
		for i := range 60 {
			topic, qos := fmt.Sprint("state/", i), i%2
			device := login{id: topic, keep: i%3 == 0, will: &msg{topic: topic, payload: "offline", qos: qos, retain: true}}
			watcher := x.clean("").sub(topic, qos)
			x.connect(device)
			next := x.dial()
			next.send(next.connectPacket(device), next.publishPacket(msg{topic: topic, payload: "online", qos: qos, id: 1, retain: true}))
			watcher.receive(fmt.Sprintf("%s q%d: offline", topic, qos), fmt.Sprintf("%s q%d: online", topic, qos))
			watcher.sub(topic, 0).receive(topic + " q0 retain: online")
		}
	})
}
