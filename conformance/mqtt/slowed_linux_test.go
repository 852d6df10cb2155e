package mqtt

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// One large message uses up a budget of "*" for a quarter of an hour. Only a reload frees the messages behind it.
const slowedUsers = `authorization { users: [ { user: free, password: p }, { user: clean, password: p }, { user: kept, password: p },
	{ user: restarts, password: p }, { user: state, password: p }, { user: single, password: p } ] }
peregrine { rate_limits: [ { user: "*", bytes: 1, burst: "10s", connections: 1 }, { user: free, msgs: 100000 }, { user: state, msgs: 1 } ] }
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

// takeOverSlowed slows clients on x, and takes their client ids on y.
func takeOverSlowed(x, y *stage) {
	as := func(user string, l login) login {
		l.user, l.password = user, "p"
		return l
	}
	// slow returns when the packets wait in the server. Each client has its own watcher.
	large := strings.Repeat("x", 1000)
	slow := func(l login, disconnects bool, waiting ...msg) (old, watcher *client) {
		watcher = x.connect(as("free", login{})).sub("~/"+l.id+"/#", 0)
		l.will = &msg{topic: "~/" + l.id + "/will", payload: "offline"}
		old = x.connect(as(l.id, l))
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
	stored := x.connect(as("free", login{id: "stored", keep: true})).sub("~/+/q", 2)
	two, last := msg{topic: "q", qos: 2, id: 7, payload: "two"}, msg{topic: "a", payload: "last"}

	// The session ends, so nobody sends the messages again. The waiting value must not replace the newer one.
	old, clean := slow(login{id: "clean"}, true, msg{topic: "a", payload: "zero"}, msg{topic: "q", qos: 1, id: 6, payload: "one"}, two, two,
		msg{topic: "value", retain: true, payload: "old"}, msg{topic: "will", payload: "online"}, last)
	c := y.connect(as("free", login{id: "clean"}))
	old.expect("DISCONNECT 8e", "EOF")
	c.retain("~/clean/value", 1, "new")
	clean.receive("~/clean/value q0: new")

	// The session goes on, and its client sends the message of QoS 2 again.
	_, kept := slow(login{id: "kept", keep: true}, true, two, last)
	c = y.try(as("free", login{id: "kept", keep: true}), "CONNACK 00 present")
	c.send(c.publishPacket(msg{topic: "~/kept/q", qos: 2, id: 7, dup: true, payload: "two"}), pubRel(7))
	c.expect("PUBREC 7", "PUBCOMP 7")
	kept.receive("~/kept/q q0: two")
	stored.receive("~/kept/q q2: two")

	// A clean start ends the session. Without a DISCONNECT, the will is due.
	_, restarts := slow(login{id: "restarts", keep: true}, false, msg{topic: "a", qos: 2, id: 7, payload: "two"}, last)
	y.connect(as("free", login{id: "restarts"}))
	restarts.receive("~/restarts/will q0: offline")

	// With a small debt, all up to the last state comes before the will.
	_, state := slow(login{id: "state"}, false, msg{topic: "a", payload: "1"}, msg{topic: "a", payload: "2"}, msg{topic: "a", payload: "3"},
		msg{topic: "value", retain: true, payload: "4"}, msg{topic: "will", payload: "online"})
	state.receive("~/state/a q0: 1")
	y.connect(as("free", login{id: "state"}))
	state.receive("~/state/a q0: 2", "~/state/a q0: 3", "~/state/value q0: 4", "~/state/will q0: online", "~/state/will q0: offline")

	// The former connection keeps its place.
	_, single := slow(login{id: "single"}, true, last)
	y.connect(as("free", login{id: "single"}))
	x.try(as("single", login{id: "other"}), "CONNACK 97")

	for _, watcher := range []*client{clean, kept, restarts, single, stored} {
		watcher.ping() // the limit still holds
	}
	harness.Reload(x.t, x.Server, "bytes: 1,", "msgs: 100000,")
	clean.receive("~/clean/a q0: zero", "~/clean/q q0: one", "~/clean/q q0: two", "~/clean/a q0: last")
	stored.receive("~/clean/q q1: one", "~/clean/q q2: two")
	kept.receive("~/kept/a q0: last")
	restarts.receive("~/restarts/a q0: two", "~/restarts/a q0: last")
	single.receive("~/single/a q0: last")
	x.insist(as("single", login{id: "other"}))
	x.connect(as("free", login{})).sub("~/+/value", 0).expectAny("PUBLISH ~/clean/value q0 retain: new", "PUBLISH ~/state/value q0 retain: 4")
	stored.ping()
	x.Await(`At least \d+ bytes that the client has sent are lost.*Duplicate Client ID`)
}
