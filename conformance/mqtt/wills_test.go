package mqtt

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// device is the login of a client with the retained will "offline".
func device(id string, keep bool, ps ...any) login {
	return login{id: id, keep: keep, will: &msg{topic: "status/" + id, payload: "offline", qos: 1, retain: true, props: ps}}
}

// online connects a device, which retains "online".
func (x *stage) online(l login) *client {
	x.t.Helper()
	c := x.insist(l)
	c.publish(msg{topic: l.will.topic, payload: "online", qos: 1, retain: true})
	return c
}

// status returns the newest value of a device.
func (x *stage) status(id string) string {
	x.t.Helper()
	return x.newest("status/" + id)
}

// newest returns the first value that a new subscriber of a topic gets.
func (x *stage) newest(topic string) string {
	x.t.Helper()
	c := x.insist(login{})
	defer c.conn.Close()
	c.send(c.subscribePacket(1, nil, topic, 0))
	p := c.read()
	if p.text == "SUBACK 00" { // a live message may precede it
		p = c.read()
	}
	return p.payload
}

func (x *stage) expectStatus(want string, ids ...string) {
	x.t.Helper()
	for _, id := range ids {
		if got := x.status(id); got != want {
			x.t.Errorf("%s is retained as %q, want %q", id, got, want)
		}
	}
}

func (x *stage) awaitOffline(ids ...string) {
	x.t.Helper()
	for _, id := range ids {
		harness.Poll(x.t, id+" is offline", func() bool { return x.status(id) == "offline" })
	}
}

// TestSaveWills makes a directory whose server has crashed with connected devices.
func TestSaveWills(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	x := startIn(t, dir)
	x.connect(login{id: "watcher", keep: true, props: forever}).sub("status/kept", 1).disconnect()
	x.online(device("polite", false)).disconnect()
	x.server.plain(t, 4).online(device("clean", false))
	x.online(device("kept", true, pUser, "a=b"))
	delayed := device("delayed", true, pWillDelay, 100_000)
	delayed.props = forever
	x.online(delayed)
	x.Kill()
	saveDirectory(t, dir)
	checkSavedWills(startIn(t, dir))
}

// TestSavedWills opens the directory that TestSaveWills has made with feature level 3.
func TestSavedWills(t *testing.T) {
	t.Parallel()
	checkSavedWills(startSaved(t, "wills.zip"))
}

func checkSavedWills(x *stage) {
	x.awaitOffline("clean", "kept")
	w := x.resume("watcher")
	w.receive("status/kept q1: online")
	if got := w.read(); got.payload != "offline" || got.get(pUser) != "a=b" {
		x.t.Errorf("the watcher gets %q %v", got.text, got.props)
	}
	x.expectStatus("online", "polite", "delayed")
	x.clean("delayed") // ends the session, and so the delay
	x.expectStatus("offline", "delayed")
}

func TestStoredWillObeysPermissions(t *testing.T) {
	ours(t, "", `no_auth_user: a, authorization { users: [{user: a}, {user: b, password: b, permissions: {publish: {deny: [status.never, `+
		`status.x]}}}] }`, func(t *testing.T, x *stage) {
		ids := []string{"never", "later", "allowed"}
		for _, id := range ids {
			l := device(id, false)
			l.user, l.password = "b", "b"
			x.connect(l)
			x.clean("").retain("status/"+id, 1, "online")
		}
		harness.Reload(t, x.Server, "status.x", "status.later")
		harness.Poll(t, "the record of the will is replaced", func() bool {
			m := harness.Value(x.nats().Request("$JS.API.STREAM.INFO.$MQTT_sess", nil, patience))
			return strings.Contains(string(m.Data), `"last_seq":3`)
		})
		x.Kill()
		x = x.at(x.again(t))
		x.awaitOffline("allowed")
		for _, id := range ids[:2] {
			x.clean(id) // follows a will that is due
		}
		x.expectStatus("online", ids[:2]...)
	})
}

// A will that waits for its delay needs the rights that its user has at the end of the delay, also after a crash.
func TestDelayedWillObeysReload(t *testing.T) {
	t.Parallel()
	const gone = ", {user: gone, password: p}"
	users := `{user: a}, {user: allowed, password: p}, {user: denied, password: p, permissions: {publish: {deny: status.x}}}` + gone
	x := start(t, harness.Peregrine, "", "no_auth_user: a, authorization { users: ["+users+"] }").plain(t, 5)
	names := []string{"allowed", "denied", "gone"}
	for _, user := range names {
		for _, when := range []string{"now", "later"} {
			l := device(when+"/"+user, true, pWillDelay, 100_000)
			l.user, l.password, l.props = user, "p", forever
			x.insist(l).conn.Close()
			c := x.clean("")
			c.retain(l.will.topic, 1, "online") // the reload would delete a value of the device
			c.disconnect()
		}
	}
	harness.Poll(t, "the devices have left", func() bool { return harness.Page(t, x.Server, "/connz")["num_connections"] == 0.0 })
	harness.Reload(t, x.Server, "status.x}}}"+gone, `"status.>"}}}`)
	endDelays := func(when string) {
		for _, user := range names {
			x.clean(when + "/" + user) // ends the session, and so the delay
		}
		x.awaitOffline(when + "/allowed")
		x.expectStatus("online", when+"/denied", when+"/gone")
	}
	endDelays("now")
	x.Kill()
	x = x.at(x.again(t))
	endDelays("later")
}

// TestWillsInACluster takes devices through takeovers, a pause, a partition and a crash. Those of a sound server keep their connections.
func TestWillsInACluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.ClusterOptions{Size: 3, Cuttable: true}, ", stream_replicas: 3")
	at := func(server, i int) *stage { return c.server(server).plain(t, byte(4+i%2)) }
	x := at(0, 1)
	// four connects a device of each version and kind of session.
	four := func(server int, name string) (ids []string, conns []*client) {
		for i := range 4 {
			ids = append(ids, fmt.Sprint(name, i))
			conns = append(conns, at(server, i).online(device(ids[i], i >= 2)))
		}
		return ids, conns
	}
	x.insist(login{}).disconnect()

	w := x.kept("watcher").sub("status/moves", 1)
	for i := range 30 {
		at(1+i%2, 1).online(device("moves", i%3 == 0))
		w.receive("status/moves q1: online")
		last := x.insist(device("moves", i%3 == 0))
		w.receive("status/moves q1: offline")
		last.disconnect() // the next server asks for this will, although it is only just revoked
	}

	for _, fault := range []struct {
		name  string
		begin func() (end func())
	}{{"pause", func() func() { return c.Pause(2) }}, {"cut", func() func() { return c.Cut(2) }}} {
		moved, old := four(2, fault.name)
		stayed, _ := four(2, fault.name+"-stays")
		end := fault.begin()
		var waiting *client
		if fault.name == "pause" { // these packets wait in the sockets
			old[0].send(old[0].publishPacket(msg{topic: "status/" + moved[0], payload: "late", retain: true}))
			waiting = at(2, 1).dial()
			waiting.send(waiting.connectPacket(device(moved[1], false)))
		}
		for _, c := range old {
			c.conn.Close()
		}
		_, conns := four(1, fault.name)
		x.awaitOffline(stayed...)
		end()
		if waiting != nil {
			waiting.expect("CONNACK 88", "EOF")
		}
		c.AwaitHealth(c.All()...)
		harness.Poll(t, "the former server has closed its connections", func() bool {
			return !strings.Contains(fmt.Sprint(harness.Page(t, c.Servers[2], "/connz")), "mqtt_client:"+fault.name)
		})
		four(2, fault.name+"-after") // their records follow all that the server had to write
		x.expectStatus("online", moved...)
		for _, c := range conns {
			c.ping()
		}
	}

	crashed, _ := four(2, "crash")
	sound, conns := four(1, "sound")
	c.Kill(2)
	x.awaitOffline(crashed...)
	x.expectStatus("online", sound...)
	for _, c := range conns {
		c.ping()
	}
}

// TestWillOnALeafNodeWithoutItsHub expects the will at once on the leaf node, and on the hub when that is back.
func TestWillOnALeafNodeWithoutItsHub(t *testing.T) {
	t.Parallel()
	hub := run(t, harness.Peregrine, strings.Replace(hubBlock, "127.0.0.1:-1", harness.FreeAddress(t, "127.0.0.1"),
		1)+fmt.Sprintf(mqttBlock, ""))
	leaf := run(t, harness.Peregrine, "server_name: leaf\n"+strings.Replace(fmt.Sprintf(mqttBlock, ", js_domain: HUB"), `"2m"`, `"3s"`,
		1)+remote(leafPort(hub)))
	heard(t, leaf, hub)
	x := leaf.plain(t, 5)
	c, w := x.online(device("c", false)), x.clean("w").sub("status/c", 0)
	w.expect("PUBLISH status/c q0 retain: online")
	hub.Kill()
	leaf.Await("Leafnode connection closed")
	c.cut()
	w.expect("PUBLISH status/c q0: offline")
	hub.again(t).plain(t, 5).awaitOffline("c")
}
