package mqtt

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

func soak(sample, whole int) int {
	if os.Getenv("SOAK") != "" {
		return whole
	}
	return sample
}

// sender is a publisher that keeps its state across connections, as the standard asks.
type sender struct {
	qos  int
	next int          // the number of the next message
	open map[int]bool // by message number: true after the PUBREC
}

func idOf(n int) int { return n%0xffff + 1 }

// run publishes until the connection ends or the messages below limit are finished. It calls progress for each finished one.
func (s *sender) run(c *client, limit int, progress func()) {
	publish := func(n int, dup bool) []byte {
		return c.publishPacket(msg{topic: fmt.Sprint("q", s.qos), qos: s.qos, id: idOf(n), dup: dup, payload: fmt.Sprint(n)})
	}
	numbers := map[int]int{}
	for _, n := range slices.Sorted(maps.Keys(s.open)) {
		numbers[idOf(n)] = n
		if s.open[n] {
			c.send(pubRel(idOf(n)))
		} else {
			c.send(publish(n, true))
		}
	}
	for {
		for ; len(s.open) < 50 && s.next < limit; s.next++ {
			s.open[s.next], numbers[idOf(s.next)] = false, s.next
			c.send(publish(s.next, false))
		}
		if len(s.open) == 0 {
			return
		}
		switch p := c.read(); strings.Fields(p.text)[0] {
		case "PUBREC":
			s.open[numbers[p.id]] = true
			c.send(pubRel(p.id))
		case "PUBACK", "PUBCOMP":
			delete(s.open, numbers[p.id])
			progress()
		default:
			return
		}
	}
}

// receiver is a subscriber that keeps its state across connections.
type receiver struct {
	held map[int]bool // ids of QoS 2 without a PUBREL
	got  [3][]int     // message numbers by QoS
}

// run receives until the connection ends or a message with the payload end has come.
func (r *receiver) run(c *client, end string) {
	for {
		p := c.read()
		n, err := strconv.Atoi(p.payload)
		switch kind := strings.Fields(p.text)[0]; {
		case kind == "PUBLISH" && err != nil:
			c.send(pubAck(p.id))
			if p.payload == end {
				return
			}
		case kind == "PUBLISH" && p.qos == 1:
			r.got[1] = append(r.got[1], n)
			c.send(pubAck(p.id))
		case kind == "PUBLISH":
			if !r.held[p.id] {
				r.held[p.id], r.got[2] = true, append(r.got[2], n)
			}
			c.send(pubRec(p.id))
		case kind == "PUBREL":
			delete(r.held, p.id)
			c.send(pubComp(p.id))
		default:
			return
		}
	}
}

func (r *receiver) check(t *testing.T, name string, senders []*sender) {
	for _, s := range senders {
		want := 0
		for _, n := range r.got[s.qos] {
			if n == want {
				want++
			} else if n > want || s.qos == 2 {
				t.Fatalf("%s, QoS %d: got message %d instead of %d", name, s.qos, n, want)
			}
		}
		if want != s.next {
			t.Errorf("%s, QoS %d: got %d of %d messages", name, s.qos, want, s.next)
		}
	}
}

// TestKill kills the server while messages of QoS 1 and 2 are in flight in both directions: they arrive at least once, and exactly once.
func TestKill(t *testing.T) {
	ours(t, `ack_wait: "1h", js_api_timeout: "2m"`, "", func(t *testing.T, x *stage) {
		random := rand.New(rand.NewPCG(harness.Seed(t), uint64(x.version)))
		senders, receivers := []*sender{{qos: 1, open: map[int]bool{}}, {qos: 2, open: map[int]bool{}}}, map[string]*receiver{}
		for _, name := range []string{"always", "sometimes"} {
			receivers[name] = &receiver{held: map[int]bool{}}
			x.kept(name).sub("+", 2).disconnect()
		}
		x.kept("p1").disconnect()
		x.kept("p2").disconnect()
		rounds := soak(6, 60)
		for round := 0; round <= rounds; round++ {
			var sending, receiving sync.WaitGroup
			last, left := round == rounds, 1+random.IntN(300)
			for name, r := range receivers {
				if name == "always" || last || round%3 == 1 {
					c := x.resume(name)
					receiving.Go(func() { r.run(c, "end") })
				}
			}
			clients := []*client{x.resume("p1"), x.resume("p2")}
			for i, s := range senders {
				limit := s.next + 2000
				if last {
					limit = s.next
				}
				sending.Go(func() {
					s.run(clients[i], limit, func() {
						if s.qos == 2 && !last {
							if left--; left == 0 {
								x.Kill()
							}
						}
					})
				})
			}
			sending.Wait()
			if last {
				x.clean("").pub("end", 1, "end")
			}
			receiving.Wait()
			if !last {
				x = x.at(x.again(t))
			}
		}
		for name, r := range receivers {
			r.check(t, name, senders)
		}
	})
}

// TestRestart checks all that a session and a retained message consist of, after a stop and after a kill.
func TestRestart(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "").plain(t, 5)
	c, p := x.kept("many"), x.clean("p")
	for i := range 200 { // these become records of changes
		c.sub(fmt.Sprint("many/", i), 1)
	}
	c.unsubscribe("00", "many/7")
	c.sub("many/8", 0)
	p.publish(msg{topic: "r", qos: 1, payload: "m", retain: true, props: allProps})
	p.retain("cleared", 1, "m")
	p.retain("cleared", 1, "")
	x.kept("ended").sub("many/9", 1).disconnect()
	x.clean("ended").disconnect()
	x.connect(login{id: "short", keep: true, props: props{pSessionExpiry, 1}}).sub("many/9", 1)
	for _, end := range []func(){func() { x.Kill() }, func() { x.Stop() }} {
		end()
		x = x.at(x.again(t))
		p = x.clean("p")
		for _, n := range []int{7, 8, 9, 199} {
			p.pub(fmt.Sprint("many/", n), 1, "m")
		}
		c = x.resume("many")
		for _, want := range []string{"many/9", "many/199"} {
			got := c.read()
			if !strings.HasPrefix(got.text, "PUBLISH "+want+" q1") {
				t.Fatalf("got %q, want %s", got.text, want)
			}
			c.send(pubAck(got.id))
		}
		c.ping()
		x.sameProps(p.sub("+", 0).receive("r q0 retain: m").props, allProps)
		nc := x.nats()
		harness.Poll(t, "the short session expires, and all queues are empty", func() bool { return stored(t, nc, "$MQTT_msgs") == 0 })
	}
	x.kept("ended")
	x.kept("short")
}

func TestStorageLimit(t *testing.T) {
	ours(t, "", `no_auth_user: a, accounts { A { jetstream { max_file: 100KB }, users: [{user: a}] } }`, func(t *testing.T, x *stage) {
		x.kept("c").sub("a", 2).disconnect()
		large, p := strings.Repeat("x", 60_000), x.kept("p")
		p.pub("a", 1, large)
		p.send(p.publishPacket(msg{topic: "a", qos: 1, id: 5, payload: large}))
		p.expect(p.by("EOF", "PUBACK 5 97"))
		if x.version == 4 {
			p = x.resume("p")
		}
		// The refused message must not count as a duplicate when it comes again.
		again := p.publishPacket(msg{topic: "a", qos: 2, id: 6, payload: large})
		p.send(again, p.publishPacket(msg{topic: "b", qos: 2, id: 7}))
		x.closed(p, "DISCONNECT 80")
		x.resume("p").disconnect()
		x.Kill()
		x = x.at(x.again(t))
		c, nc := x.resume("c"), x.nats()
		c.receive("a q1: " + large)
		harness.Poll(t, "the acknowledged message is removed", func() bool { return stored(t, nc, "$MQTT_msgs") == 1 })
		p = x.resume("p")
		p.send(again)
		p.expect("PUBREC 6")
		c.receive("a q2: " + large)
	})
}

// TestDamagedRecords writes records of sessions that the server has not written itself.
func TestDamagedRecords(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "").plain(t, 5)
	x.kept("c").sub("a", 1).disconnect()
	nc := x.nats()
	subject := strings.TrimSuffix(describe(t, nc, "$MQTT_sess").Config.Subjects[0], "*")
	for i, body := range []string{"", "null", "{", `{"id":"x","cons":{"y":null}}`,
		`{"id":"y","filters":[null,{"filter":"a/#/b"},{"filter":"a","qos":9},{"filter":"a","off":9}]}`} {
		harness.Value(nc.Request(fmt.Sprint(subject, i), []byte(body), harness.Patience))
	}
	x.Stop()
	x = x.at(x.again(t))
	x.clean("p").pub("a", 1, "m")
	x.resume("c").receive("a q1: m")
	x.kept("x").sub("a", 1)
	x.Await("is damaged and is ignored")
}

// TestOddAnswers lets a NATS client answer in the place of JetStream.
func TestOddAnswers(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "js_domain: ODD", "").plain(t, 5)
	nc := x.nats()
	for _, answer := range []string{"null", "{}", "", `{"error":null,"config":null}`} {
		sub := harness.Value(nc.Subscribe("$JS.ODD.API.>", func(m *nats.Msg) { _ = m.Respond([]byte(answer)) }))
		harness.Flush(t, nc)
		x.try(login{id: "c"}, "CONNACK 88", "EOF")
		_ = sub.Unsubscribe()
	}
}

// TestSourcedRetained fills the stream of retained messages from another stream. The topic follows from the new subject.
func TestSourcedRetained(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "").plain(t, 4)
	nc := x.nats()
	api(t, nc, "STREAM.CREATE.FAR", `{"name":"FAR","subjects":["far.>"]}`)
	api(t, nc, "STREAM.CREATE.$MQTT_rmsgs", `{"name":"$MQTT_rmsgs","subjects":["$MQTT.rmsgs.>"],"max_msgs_per_subject":1,
		"sources":[{"name":"FAR","subject_transforms":[{"src":"far.>","dest":"$MQTT.rmsgs.near.>"}]}]}`)
	for i, m := range [][3]string{{"a", "1", "m"}, {"b", "1", "m"}, {"a", "-1", ""}} {
		harness.Value(nc.RequestMsg(&nats.Msg{Subject: "far." + m[0], Header: nats.Header{"Nmqtt-RTopic": {m[0]}, "Nmqtt-RFlags": {m[1]}},
			Data: []byte(m[2])}, harness.Patience))
		harness.Poll(t, "the message is copied", func() bool { return describe(t, nc, "$MQTT_rmsgs").State.Last == i+1 })
	}
	x.clean("c").sub("#", 0).receive("near/b q0 retain: m")
}

func TestOperatorChangesStreams(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "").plain(t, 5)
	nc, c, p := x.nats(), x.kept("c").sub("a", 1), x.clean("p")
	p.pub("a", 1, "purged")
	c.expect("PUBLISH a q1: purged")
	c.cut()
	api(t, nc, "STREAM.PURGE.$MQTT_msgs", "")
	api(t, nc, "STREAM.PURGE.$MQTT_sess", "")
	p.pub("a", 1, "m")
	c = x.resume("c")
	c.receive("a q1: m")

	api(t, nc, "STREAM.DELETE.$MQTT_msgs", "")
	api(t, nc, "STREAM.DELETE.$MQTT_sess", "")
	p.send(p.publishPacket(msg{topic: "a", qos: 1, id: 9}))
	x.closed(p, "DISCONNECT 80")
	x.closed(c, "DISCONNECT 88")
	c = x.kept("c").sub("a", 1)
	x.clean("p").pub("a", 1, "again")
	c.receive("a q1: again")
}
