package mqtt

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"peregrine/conformance/harness"
)

// leader returns the server that leads a stream. It asks the server via.
func (c *cluster) leader(via int, stream string) (i int) {
	nc := harness.Connect(c.t, c.Servers[via])
	defer nc.Close()
	harness.Poll(c.t, stream+" has a leader", func() bool {
		_, err := fmt.Sscanf(describe(c.t, nc, stream).Cluster.Leader, "n%d", &i)
		return err == nil
	})
	return i
}

// TestKillInCluster kills servers while messages of QoS 1 and 2 are in flight in both directions: they arrive at least once, and exactly
// once. The victims are in turn the leaders of the two streams. Only the clients of the victim lose their connections.
func TestKillInCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.ClusterOptions{Size: 3}, "")
	random := rand.New(rand.NewPCG(harness.Seed(t), 0))
	resume := func(i int, id string) *client {
		return c.server(i).plain(t, byte(4+random.IntN(2))).insist(login{id: id, keep: true, props: forever})
	}
	senders, receivers := []*sender{{qos: 1, open: map[int]bool{}}, {qos: 2, open: map[int]bool{}}}, make([]*receiver, 3)
	for i := range receivers {
		receivers[i] = &receiver{held: map[int]bool{}}
		resume(i, fmt.Sprint("r", i)).sub("+", 2).disconnect()
	}
	rounds := soak(4, 60)
	for round := 0; round <= rounds; round++ {
		last, victim := round == rounds, c.leader(0, []string{"$MQTT_msgs", "$MQTT_sess"}[round%2])
		end := fmt.Sprint("end", round)
		var sending, receiving sync.WaitGroup
		for i, r := range receivers {
			conn := resume((i+round)%3, fmt.Sprint("r", i))
			receiving.Go(func() { r.run(conn, end) })
		}
		var left atomic.Int64
		left.Store(1 + random.Int64N(200))
		due := make(chan struct{})
		for i, s := range senders {
			at := (victim + (round/2+i)%2) % 3
			conn, limit := resume(at, fmt.Sprint("p", i)), s.next+400
			sending.Go(func() {
				s.run(conn, limit, func() {
					if s.qos == 2 && left.Add(-1) == 0 {
						close(due)
					}
				})
				if (last || at != victim) && len(s.open) > 0 {
					t.Errorf("round %d: the publisher of QoS %d has lost its connection to a server that runs", round, s.qos)
				}
			})
		}
		harness.Receive(t, due, patience, "the due message")
		if !last {
			c.Kill(victim)
		}
		sending.Wait()
		resume((victim+1)%3, "end").pub("end", 1, end) // a new client connects while a server is down
		receiving.Wait()
		if !last {
			c.Start(victim)
			c.AwaitHealth(c.All()...)
		}
	}
	for i, r := range receivers {
		r.check(t, fmt.Sprint("r", i), senders)
	}
}

// TestFailover takes a cluster through one fault after another.
func TestFailover(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.ClusterOptions{Size: 3, Cuttable: true}, ", stream_replicas: 5")
	x := c.on(t, 5)
	configure := func(i int, from, to string) {
		harness.Reload(t, c.Servers[i], "stream_replicas: "+from, "stream_replicas: "+to)
	}

	// More replicas than servers are refused.
	harness.Poll(t, "the creation fails", func() bool {
		x[0].try(login{}, "CONNACK 88", "EOF")
		return x[0].Log.Count("10005") > 0
	})
	configure(0, "5", "3")
	configure(1, "5", "3")
	configure(2, "5", "3")
	x[0].insist(login{})
	x[1].insist(login{})

	// A server is cut off. Its client moves, and the former owner can change the session no more.
	old, p := x[2].kept("c").sub("~/a", 2), x[0].kept("p")
	x[2].kept("member").sub("$share/g/~/work", 1)
	heard(t, x[0].server, x[2].server)
	p.pub("~/a", 2, "first")
	id := old.expect("PUBLISH ~/a q2: first").id
	heal := c.Cut(2)
	old.send(pubRec(id))
	p.pub("~/work", 1, "while cut") // the PUBACK covers the member
	moved := x[1].resume("c")
	moved.receive("~/a q2 dup: first")
	p.pub("~/a", 2, "second")
	moved.receive("~/a q2: second")
	p.pub("~/a", 1, "third")
	moved.expect("PUBLISH ~/a q1: third")
	moved.sub("~/later", 1)
	heal()
	for got := old.read(); got.text != "DISCONNECT 8e"; got = old.read() {
		if got.qos == 0 { // pushes may overtake the news of the takeover, but a PUBREL would prove a write
			t.Fatalf("the old connection gets %q", got.text)
		}
	}

	// The server of the member is down, so its group has no subscriber.
	c.Kill(2)
	p.pub("~/work", 1, "while down")
	p.retain("~/kept", 1, "old")
	p.retain("~/cleared", 1, "old")
	other := x[1].clean("other")
	other.retain("~/kept", 1, "new")
	other.retain("~/cleared", 1, "")

	// All servers crash.
	c.Kill(0, 1)
	c.Start(c.All()...)
	c.AwaitHealth(c.All()...)
	for i := range x {
		x[i] = x[i].at(c.server(i))
		late := x[i].insist(login{})
		late.sub("~/cleared", 0).sub("~/kept", 0).receive("~/kept q0 retain: new")
	}
	x[0].resume("member").receive("~/work q1 dup: while cut", "~/work q1 dup: while down")
	moved = x[2].resume("c")
	got := moved.read()
	if strings.HasPrefix(got.text, "PUBREL") && got.id != id { // the last PUBCOMP was not stored
		got = moved.read()
	}
	if got.text != "PUBLISH ~/a q1 dup: third" {
		t.Fatalf("got %q", got.text)
	}
	x[1].clean("").pub("~/later", 1, "m")
	moved.expect("PUBLISH ~/later q1: m")

	// A server that stops stores the wills of its clients.
	x[0].connect(login{will: &msg{topic: "~/later", payload: "will", qos: 1}})
	c.Stop(0)
	moved.expect("PUBLISH ~/later q1: will")
}
