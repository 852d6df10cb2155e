package mqtt

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// One large message uses up a budget of "*" for a quarter of an hour. Only a takeover or a reload frees the messages behind it.
const slowedUsers = `authorization { users: [ { user: free, password: p }, { user: clean, password: p }, { user: kept, password: p },
	{ user: restarts, password: p }, { user: again, password: p } ] }
peregrine { rate_limits: [ { user: "*", bytes: 1, burst: "10s" }, { user: free, msgs: 100000 } ] }
`

func TestTakeoverOfASlowedClient(t *testing.T) {
	t.Parallel()
	t.Run("one server", func(t *testing.T) {
		t.Parallel()
		x := run(t, harness.Peregrine, "jetstream { store_dir: \"STORE\" }\n"+fmt.Sprintf(mqttBlock, "")+slowedUsers).on(t, 5)
		takeOverSlowed(x, x)
	})
	t.Run("another server", func(t *testing.T) {
		t.Parallel()
		hub := run(t, harness.Peregrine, "server_name: hub\njetstream { store_dir: \"STORE\", domain: HUB }\n"+
			"leafnodes { listen: \"127.0.0.1:-1\" }\n"+fmt.Sprintf(mqttBlock, "")+slowedUsers)
		leaf := run(t, harness.Peregrine, "server_name: leaf\n"+fmt.Sprintf(mqttBlock, ", js_domain: HUB")+remote("free:p@"+leafPort(hub)))
		x := hub.on(t, 5)
		x.at(leaf).insist(login{}).disconnect()
		takeOverSlowed(x, x.at(leaf))
	})
}

func loggedIn(user string, l login) login {
	l.user, l.password = user, "p"
	return l
}

// takeOverSlowed slows clients on x, and takes their client ids on y.
func takeOverSlowed(x, y *stage) {
	// slow returns when the packets wait in the server. Each client has its own watcher.
	large := strings.Repeat("x", 1000)
	slow := func(l login, disconnects bool, waiting ...msg) (old, watcher *client) {
		watcher = x.connect(loggedIn("free", login{})).sub("~/"+l.id+"/#", 0)
		l.will = &msg{topic: "~/" + l.id + "/will", payload: "offline"}
		old = x.connect(loggedIn(l.id, l))
		packets := [][]byte{old.publishPacket(msg{topic: "~/" + l.id + "/a", payload: large})}
		for _, m := range waiting {
			m.topic = "~/" + l.id + "/" + m.topic
			packets = append(packets, old.publishPacket(m))
		}
		if disconnects {
			packets = append(packets, frame(0xe0))
		}
		old.send(packets...)
		watcher.receive("~/" + l.id + "/a q0: " + large)
		return old, watcher
	}
	stored := x.connect(loggedIn("free", login{id: "stored", keep: true})).sub("~/+/q", 2)
	two, last := msg{topic: "q", qos: 2, id: 7, payload: "two"}, msg{topic: "a", payload: "last"}

	// The session ends, so nobody sends the messages again. They precede those of the next connection.
	old, clean := slow(login{id: "clean"}, true, msg{topic: "a", payload: "zero"}, msg{topic: "q", qos: 1, id: 6, payload: "one"}, two, two,
		msg{topic: "value", retain: true, payload: "old"}, msg{topic: "will", payload: "online"}, last)
	c := y.connect(loggedIn("free", login{id: "clean"}))
	old.expect("EOF")
	c.retain("~/clean/value", 1, "new")
	clean.receive("~/clean/a q0: zero", "~/clean/q q0: one", "~/clean/q q0: two", "~/clean/value q0: old", "~/clean/will q0: online",
		"~/clean/a q0: last", "~/clean/value q0: new")
	stored.receive("~/clean/q q1: one", "~/clean/q q2: two")
	x.connect(loggedIn("free", login{})).sub("~/+/value", 0).receive("~/clean/value q0 retain: new")

	// The session goes on, and its client sends the message of QoS 2 again.
	_, kept := slow(login{id: "kept", keep: true}, true, two, last)
	c = y.try(loggedIn("free", login{id: "kept", keep: true}), "CONNACK 00 present")
	c.send(c.publishPacket(msg{topic: "~/kept/q", qos: 2, id: 7, dup: true, payload: "two"}), pubRel(7))
	c.expect("PUBREC 7", "PUBCOMP 7")
	kept.receive("~/kept/a q0: last", "~/kept/q q0: two")
	stored.receive("~/kept/q q2: two")

	// A clean start ends the session. Without a DISCONNECT, the will is due.
	old, restarts := slow(login{id: "restarts", keep: true}, false, msg{topic: "a", qos: 2, id: 7, payload: "two"}, last)
	y.connect(loggedIn("free", login{id: "restarts"}))
	old.expect("DISCONNECT 8e", "EOF")
	restarts.receive("~/restarts/a q0: two", "~/restarts/a q0: last", "~/restarts/will q0: offline")

	// The budget keeps the debt, so a further takeover does not lift the limit.
	_, again := slow(login{id: "again"}, true, last)
	second := x.connect(loggedIn("again", login{id: "again"}))
	again.receive("~/again/a q0: last")
	numbered := func(n string) []byte { return second.publishPacket(msg{topic: "~/again/a", payload: n}) }
	second.send(numbered("1"), numbered("2"), numbered("3"), frame(0xe0))
	again.receive("~/again/a q0: 1")
	third := x.dial()
	third.send(third.connectPacket(loggedIn("free", login{id: "again"})), numbered("4"))
	again.receive("~/again/a q0: 2") // like a new connection, a takeover begins with one message
	for _, watcher := range []*client{clean, kept, restarts, stored, again} {
		watcher.ping()
	}
	harness.Reload(x.t, x.Server, "bytes: 1,", "msgs: 100000,")
	third.expect("CONNACK 00")
	again.receive("~/again/a q0: 3", "~/again/a q0: 4")
}

// A throttled member whose connection has broken gets no turns while the server publishes its remaining messages.
func TestDrainingMemberGetsNoTurns(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", slowedUsers).plain(t, 5)
	healthy := x.connect(loggedIn("free", login{})).sub("$share/g/jobs", 1).sub("end", 1)
	publisher := x.connect(loggedIn("free", login{}))
	draining := x.connect(loggedIn("clean", login{})).sub("$share/g/jobs", 1)
	draining.send(bytes.Repeat(draining.publishPacket(msg{topic: "a", payload: strings.Repeat("x", 1000)}), 3))
	x.Await("over its rate limit")
	draining.conn.Close()
	harness.Poll(t, "the healthy member gets all jobs", func() bool {
		const jobs = 10
		for range jobs {
			publisher.pub("jobs", 1, "job")
		}
		publisher.pub("end", 1, "end")
		return len(payloadsUntilEnd(t, healthy)) == jobs
	})
}
