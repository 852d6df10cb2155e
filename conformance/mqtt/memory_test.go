package mqtt

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"peregrine/conformance/harness"
)

// Absent clients leave their filters in the server's memory.
func TestStoredSessionsHaveABudget(t *testing.T) {
	t.Parallel()
	s := start(t, harness.Peregrine, "", "peregrine { memory_limit: 32MiB }")
	x, sessions := s.plain(t, 5), 0
	x.kept("old").sub("a", 1).disconnect()
	for full := false; !full; sessions++ {
		if sessions == 50 {
			t.Fatal("7 MB of filters are accepted")
		}
		c := x.dial()
		c.send(c.connectPacket(login{id: fmt.Sprint("c", sessions), keep: true}))
		if c.read().text != "CONNACK 00" {
			break
		}
		for i := 0; i < 5 && !full; i++ {
			c.send(c.subscribePacket(1, nil, fmt.Sprint(sessions, "/", i, "/", strings.Repeat("x", 30_000)), 1))
			full = c.read().text != "SUBACK 01"
		}
		c.disconnect()
	}
	x.try(login{id: "new", keep: true}, "CONNACK 97", "EOF")
	s.plain(t, 4).try(login{id: "new", keep: true}, "CONNACK 03", "EOF")
	s.Await("has no memory for more MQTT sessions")
	x.clean("p").sub("b", 1).pub("a", 1, "m")
	c := x.resume("old")
	c.receive("a q1: m")
	c.subscribe("SUBACK 01 97", "a", 1, "b", 1)
	c.disconnect()

	s.Signal(os.Interrupt)
	s.Exit()
	s = s.again(t)
	s.Await("near its memory limit.*MQTT sessions")
	x = s.plain(t, 5)
	for i := range sessions {
		x.clean(fmt.Sprint("c", i)).disconnect()
	}
	x.kept("new").sub("b", 1)
}

func TestCleanSessionsLeaveRoomForPersistentOnes(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "peregrine { memory_limit: 32MiB }").plain(t, 5)
	for i := range 250 {
		c := x.clean(fmt.Sprint("c", i))
		c.sub(fmt.Sprint(i, "/", strings.Repeat("x", 10_000)), 1)
	}
	x.kept("new").sub("b", 1)
}

// outrun sends messages to a broker that needs twice its memory for them, because each matches 16 filters.
func outrun(subscriber *client, publish func(payload string)) {
	const messages, filters = 64, 16
	for i := range filters {
		subscriber.sub(strings.NewReplacer("0", "/a", "1", "/+").Replace(fmt.Sprintf("~%04b", i)), 1)
	}
	witness := subscriber.stage.clean("witness").sub(outrunTopic, 0)
	payload := func(i int) string { return fmt.Sprint(i, strings.Repeat(".", 128<<10)) }
	for i := range messages {
		publish(payload(i))
		witness.receive(outrunTopic + " q0: " + payload(i)) // so no message waits in a link
	}
	for i := range messages * filters {
		subscriber.receive(outrunTopic + " q1: " + payload(i/filters))
	}
}

const outrunTopic = "~/a/a/a/a"

func TestSlowBrokerThrottlesOtherServers(t *testing.T) {
	// The subscriber does not read until 128 MiB are stored, which can take longer than the default write deadline.
	const limit = "peregrine { memory_limit: 512MiB }\nwrite_deadline: '10m'\n"
	from := func(x *stage, to *server) func(string) {
		p := x.clean("p")
		subscribed := sync.OnceFunc(func() { heard(x.t, x.server, to) })
		return func(payload string) {
			subscribed()
			p.pub(outrunTopic, 1, payload)
		}
	}
	t.Run("route", func(t *testing.T) {
		x := startCluster(t, harness.ClusterOptions{Size: 3, Without: []int{2}, Config: limit}, ", stream_replicas: 1").on(t, 5)
		x[0].insist(login{id: "first"})
		outrun(x[2].insist(login{id: "clean"}), from(x[0], x[2].server))
	})
	t.Run("other domain", func(t *testing.T) {
		block := fmt.Sprintf(mqttBlock, "") + limit
		hub := run(t, harness.Peregrine, hubBlock+block)
		leaf := run(t, harness.Peregrine, "server_name: leaf, jetstream { store_dir: STORE, domain: LEAF }\n"+block+remote(leafPort(hub)))
		x := hub.on(t, 5)
		outrun(x.kept("kept"), from(x.at(leaf), hub))
	})
}
