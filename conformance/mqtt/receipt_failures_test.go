package mqtt

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

func storedIn(t *testing.T, nc *nats.Conn, stream string) int {
	t.Helper()
	return int(harness.Value(harness.Value(nc.JetStream()).StreamInfo(stream)).State.Msgs)
}

// A full stream fails a publish in its own account, and never from another one.
func TestFullCapturingStream(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " servers"), func(t *testing.T) {
			x := startReceiptRun(t, receiptEvent{size: size}).on(t, publisherServer)
			old := x.plain(t, 4).insist(login{id: "old", keep: true})
			nc, importer := x.nats(), x.nats(nats.UserInfo("b", "p"))
			for name, nc := range map[string]*nats.Conn{"own": nc, "news": importer} {
				api(t, nc, "STREAM.CREATE."+name, fmt.Sprintf(
					`{"name":%q,"subjects":["%s.a"],"max_msgs":1,"discard":"new","max_msg_size":500,"num_replicas":%d}`, name, name, size))
				old.pub(name+"/a", 1, "stored")
			}
			reported := func(nc *nats.Conn, want string, publish func()) {
				advisories := harness.Subscribe(t, nc, "$JS.EVENT.ADVISORY.MQTT.UNSTORED", "")
				harness.Flush(t, nc)
				publish()
				if got := string(next(t, advisories).Data); !strings.Contains(got, want) {
					t.Errorf("the advisory is %s", got)
				}
			}
			reported(importer, `"stream":"news","messages":1,"reason":"maximum messages`, func() { old.pub("news/a", 2, "refused") })
			x.Await(`stream 'B > news' has not stored 1 acknowledged messages`)

			// Version 3.1.1 would send this message forever.
			large := strings.Repeat("x", 501)
			reported(nc, `"stream":"own","messages":1,"reason":"message size`, func() { old.pub("own/a", 1, large) })

			// After a reason code, the packet id is free.
			for _, l := range []login{{id: "clean"}, {id: "kept", keep: true}} {
				modern := x.insist(l)
				for _, payload := range []string{"refused", large} {
					for qos, answer := range map[int]string{1: "PUBACK 1 97", 2: "PUBREC 1 97"} {
						modern.send(modern.publishPacket(msg{topic: "own/a", qos: qos, id: 1, payload: payload}))
						modern.expect(answer)
					}
				}
				api(t, nc, "STREAM.PURGE.own", "")
				modern.pub("own/a", 2, "refused")
				if n := storedIn(t, nc, "own"); n != 1 {
					t.Errorf("the stream has %d messages of %s", n, l.id)
				}
			}
			x.Await(`client "clean" fails, because stream "own" has rejected a message: maximum messages`)

			// The session must not take the second attempt for a duplicate.
			for qos, answer := range map[int]string{1: "PUBACK 100", 2: "PUBREC 100"} {
				refused := old.publishPacket(msg{topic: "own/a", qos: qos, id: 100})
				old.send(refused)
				old.expect("EOF")
				api(t, nc, "STREAM.PURGE.own", "")
				old = x.plain(t, 4).resume("old")
				old.send(refused)
				old.expect(answer)
				if n := storedIn(t, nc, "own"); n != 1 {
					t.Errorf("the stream has %d messages of QoS %d", n, qos)
				}
			}
			x.Await(`"old" - .* stream "own" has rejected a message: maximum messages`)

			harness.Reload(t, x.Server, "sender_info:", "mqtt_report_stream_refusals: false, sender_info:")
			old.pub("own/a", 1, "refused")
			harness.Poll(t, "the metric counts three messages", func() bool {
				return regexp.MustCompile(`(?m)^peregrine_mqtt_unstored_messages_total\S* 3$`).MatchString(x.page(t, "/metrics"))
			})
		})
	}
}

// A device of version 3.1.1 would send a message forever that a stream refuses at each attempt.
func TestLastingRefusalIsAcknowledged(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " servers"), func(t *testing.T) {
			x := startReceiptRun(t, receiptEvent{size: size}).on(t, publisherServer)
			device, nc := x.plain(t, 4).insist(login{id: "device", keep: true}), x.nats()
			for name, config := range map[string]string{
				"first":   `"max_msgs_per_subject":1,"discard":"new","discard_new_per_subject":true`,
				"small":   `"max_bytes":300,"discard":"new"`,
				"counter": `"allow_msg_counter":true`,
			} {
				api(t, nc, "STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%[1]q],"num_replicas":%d,%s}`, name, size, config))
				for qos := 1; qos <= 2; qos++ {
					device.pub(name, qos, strings.Repeat("x", 300))
				}
				x.Await(`stream 'A > ` + name + `' has not stored 1 acknowledged messages`)
			}
			device.pub("small", 1, strings.Repeat("x", 120))
			device.send(device.publishPacket(msg{topic: "small", qos: 1, id: 100, payload: strings.Repeat("x", 120)}))
			device.expect("EOF") // the stream is only full
		})
	}
}

// The same holds for a message that fits max_payload, but not together with what the link to JetStream adds.
func TestMessageTooLargeForTheLinkIsAcknowledged(t *testing.T) {
	t.Parallel()
	hub := run(t, harness.Peregrine, hubBlock+fmt.Sprintf(mqttBlock, ""))
	leaf := run(t, harness.Peregrine, "server_name: leaf\nmax_payload: 4096\n"+fmt.Sprintf(mqttBlock, ", js_domain: HUB")+
		remote(leafPort(hub)))
	device := leaf.plain(t, 4).insist(login{id: "device", keep: true})
	device.publish(msg{topic: "a", qos: 1, retain: true, payload: strings.Repeat("x", 3900)})
	leaf.Await(`the session store .* has not stored 1 acknowledged messages`)
	device.pub("a", 1, "next")
}

// A stream without a server withholds the acknowledgement in the publisher's account. In another account, it delays one message, and gets
// all of them when it returns.
func TestUnavailableCapturingStream(t *testing.T) {
	t.Parallel()
	t.Run("stopped", func(t *testing.T) {
		t.Parallel()
		unavailableStream(t, func(c *cluster) func() {
			c.Stop(homeServer)
			return func() { c.Start(homeServer) }
		})
	})
	t.Run("hanging", func(t *testing.T) {
		t.Parallel()
		unavailableStream(t, func(c *cluster) func() { return c.Pause(homeServer) })
	})
}

// startTaggedCluster starts three servers with the tags t0 to t2.
func startTaggedCluster(t *testing.T, config string) *cluster {
	return &cluster{harness.StartCluster(t, harness.ClusterOptions{
		Size: 3, Seat: harness.Peregrine, Config: config,
		Edit: func(i int, config string) string { return fmt.Sprintf("%s\nserver_tags: [t%d]", config, i) },
	}), t}
}

func unavailableStream(t *testing.T, fail func(*cluster) (restore func())) {
	c := startTaggedCluster(t, `mqtt { listen: "127.0.0.1:-1", js_api_timeout: "20s", stream_replicas: 3 }`+receiptAccounts)
	x := c.server(publisherServer).plain(t, 5)
	device := x.insist(login{id: "device", keep: true})
	for user, name := range map[string]string{"a": "own", "b": "news"} {
		api(t, x.nats(nats.UserInfo(user, "p")), "STREAM.CREATE."+name,
			fmt.Sprintf(`{"name":%q,"subjects":["%s.a"],"placement":{"tags":["t0"]}}`, name, name))
		device.pub(name+"/a", 1, "stored")
	}
	restore := fail(c)
	other := x.insist(login{})
	other.pub("elsewhere", 1, "")

	unconfirmed := device.publishPacket(msg{topic: "own/a", qos: 2, id: 100})
	device.send(unconfirmed)
	for range 500 { // a timeout for each one would exceed that of the test
		other.pub("news/a", 1, "")
	}
	x.Await(`stream 'B > news' is unavailable`)
	device.expect("DISCONNECT 80", "EOF")

	restore()
	c.AwaitHealth(c.All()...)
	importer := x.nats(nats.UserInfo("b", "p"))
	harness.Poll(t, "the importer has all messages", func() bool {
		info, err := harness.Value(importer.JetStream()).StreamInfo("news")
		return err == nil && info.State.Msgs == 501
	})
	harness.Poll(t, "the second attempt succeeds", func() bool {
		device = x.insist(login{id: "device", keep: true})
		device.send(unconfirmed)
		return device.read().text == "PUBREC 100"
	})
	if n := storedIn(t, x.nats(), "own"); n != 2 {
		t.Errorf("the stream has %d messages", n)
	}
}

// Equal messages with the same packet id are no duplicates: not after a crash, and not in the next session of the client id.
func TestReusedPacketIDs(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "").plain(t, 4)
	api(t, x.nats(), "STREAM.CREATE.S", `{"name":"S","subjects":["a"]}`)
	sent := 0
	publish := func(c *client) {
		for _, id := range []int{1, 1, 2, 1, 3, 2} {
			c.lastID = id - 1
			c.pub("a", 2, "same")
			sent++
		}
		c.disconnect()
		if n := storedIn(t, x.nats(), "S"); n != sent {
			t.Fatalf("the stream has %d of %d messages", n, sent)
		}
	}
	publish(x.kept("p"))
	publish(x.resume("p"))
	x.Kill()
	x = x.at(x.again(t))
	publish(x.resume("p"))
	publish(x.clean("p"))
	publish(x.kept("p"))
}

// The second attempt of a QoS 2 message does not reach the sessions of an importer again. A refusal makes the client send it.
func TestSecondAttemptAcrossImport(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " servers"), func(t *testing.T) {
			r := startReceiptRun(t, receiptEvent{size: size})
			x := r.on(t, publisherServer)
			importer := func(id string) *client {
				return r.on(t, homeServer).insist(login{id: id, keep: true, user: "c", password: "p"})
			}
			importer("once").sub("own/a", 2).disconnect()
			importer("twice").sub("own/a", 1).disconnect()
			api(t, x.nats(), "STREAM.CREATE.S", `{"name":"S","subjects":["own.a"],"max_msgs":1,"discard":"new"}`)
			harness.Value(x.nats().Request("own.a", nil, patience)) // QoS 0 reaches no absent session
			device := x.plain(t, 4).insist(login{id: "device", keep: true})
			first := device.publishPacket(msg{topic: "own/a", qos: 2, id: 1, payload: "first"})
			device.send(first)
			device.expect("EOF")
			api(t, x.nats(), "STREAM.UPDATE.S", `{"name":"S","subjects":["own.a"]}`)
			device = r.on(t, bystander).plain(t, 4).resume("device")
			device.send(first, device.publishPacket(msg{topic: "own/a", qos: 2, id: 2, payload: "second"}))
			device.expect("PUBREC 1", "PUBREC 2")
			importer("once").receive("own/a q2: first", "own/a q2: second")
			importer("twice").receive("own/a q1: first", "own/a q1: first", "own/a q1: second")
		})
	}
}

// A device tries one QoS 2 message on each member: the leader, a follower, and one without a replica. The capturing streams store it once,
// while the sessions' stream refuses it. Each member also learns the result of a capturing stream before it answers.
func TestReceiptsOnEveryEntryServer(t *testing.T) {
	t.Parallel()
	const size = 3
	r := startReceiptRun(t, receiptEvent{size: size})
	x := r.on(t, homeServer)
	own := x.nats()
	accounts := []*nats.Conn{own, x.nats(nats.UserInfo("c", "p"))}
	for _, nc := range accounts {
		api(t, nc, "STREAM.CREATE.S", `{"name":"S","subjects":["own.a"],"num_replicas":2}`)
	}
	api(t, own, "STREAM.CREATE.SMALL", `{"name":"SMALL","subjects":["small"],"num_replicas":2,"max_msg_size":1}`)
	x.insist(login{id: "absent", keep: true}).sub("own/a", 2).disconnect()
	limitEntries := func(bytes int) {
		var info struct{ Config map[string]any }
		if err := json.Unmarshal(harness.Value(own.Request("$JS.API.STREAM.INFO.$MQTT_msgs", nil, patience)).Data, &info); err != nil {
			t.Fatal(err)
		}
		info.Config["max_msg_size"] = bytes
		api(t, own, "STREAM.UPDATE.$MQTT_msgs", string(harness.Value(json.Marshal(info.Config))))
	}
	attempt := func(entry int, answers ...string) {
		device := r.on(t, entry).insist(login{id: "device", keep: true})
		device.send(device.publishPacket(msg{topic: "own/a", qos: 2, id: 1, payload: strings.Repeat("x", 4096)}))
		device.expect(answers...)
		for i, nc := range accounts {
			if n := storedIn(t, nc, "S"); n != 1 {
				t.Fatalf("after the attempt on server %d, the stream of account %d has %d messages", entry, i, n)
			}
		}
	}

	limitEntries(2048)
	for entry := range size {
		refused := r.on(t, entry).insist(login{})
		refused.send(refused.publishPacket(msg{topic: "small", qos: 1, id: 1, payload: "too large"}))
		refused.expect("PUBACK 1 97")
		attempt(entry, "DISCONNECT 80", "EOF")
	}
	limitEntries(-1)
	attempt(homeServer, "PUBREC 1")
}

// Persistent and clean members on another server both get turns, and the publisher's server stores those of the former.
func TestMixedMembersTakeTurns(t *testing.T) {
	t.Parallel()
	const n = 300
	r := startReceiptRun(t, receiptEvent{size: 3})
	home := r.on(t, homeServer)
	members := []*client{
		home.insist(login{id: "stored", keep: true}).sub("$share/g/a", 1).sub("end", 1),
		home.insist(login{}).sub("$share/g/a", 1).sub("end", 1),
	}
	nc := home.nats()
	writes := harness.Subscribe(t, nc, "$MQTT.*.msgs.*.q", "")
	harness.Heard(t, r.on(t, publisherServer).nats(), nc)
	device := r.on(t, publisherServer).insist(login{})
	device.flood(n, func(int) msg { return msg{topic: "a"} })
	device.pub("end", 1, "end")
	stored := len(payloadsUntilEnd(t, members[0]))
	clean := len(payloadsUntilEnd(t, members[1]))
	if stored+clean != n || min(stored, clean) < n/4 {
		t.Errorf("the members have %d and %d of %d messages", stored, clean, n)
	}
	writers := map[string]bool{}
	for range stored + 1 {
		writers[next(t, writes).Header.Get("Nats-Batch-Id")[:8]] = true // the id of the broker
	}
	if len(writers) != 1 {
		t.Errorf("%d servers have stored entries", len(writers))
	}
}

// An importer without room for its sessions' messages does not fail the exporter, and learns of the loss.
func TestFullImporter(t *testing.T) {
	t.Parallel()
	accounts := strings.Replace(receiptAccounts, "B { jetstream: enabled", "B { jetstream: {max_file: 100KB}", 1)
	x := start(t, harness.Peregrine, "", accounts).plain(t, 4)
	x.connect(login{id: "absent", keep: true, user: "b", password: "p"}).sub("work/a", 1).disconnect()
	nc := x.nats(nats.UserInfo("b", "p"))
	advisories := harness.Subscribe(t, nc, "$JS.EVENT.ADVISORY.MQTT.UNSTORED", "")
	harness.Flush(t, nc)
	device := x.clean("device")
	for range 3 {
		device.pub("ask/a", 1, strings.Repeat("x", 80<<10))
	}
	next(t, advisories)
	x.Await(`the session store of account "B" has not stored 1 acknowledged messages`)
}

// A crash may store the entries of a wide fan-out without the packet id, because they exceed one atomic batch.
func TestSecondAttemptOfWideFanOut(t *testing.T) {
	t.Parallel()
	const filters = 1000
	x := start(t, harness.Peregrine, "", "").plain(t, 5)
	var all []any
	for i := range filters {
		all = append(all, strings.NewReplacer("0", "a/", "1", "+/").Replace(fmt.Sprintf("%010bz", i)), 2)
	}
	subscriber := x.kept("subscriber").sub("end", 1)
	subscriber.subscribe("SUBACK"+strings.Repeat(" 02", filters), all...)
	subscriber.disconnect()
	device := x.kept("device")
	wide := device.publishPacket(msg{topic: strings.Repeat("a/", 10) + "z", qos: 2, id: 100})
	device.send(wide)
	device.expect("PUBREC 100")
	api(t, x.nats(), "STREAM.PURGE.$MQTT_msgs", `{"filter":"$MQTT.*.msgs.*.in"}`)
	x.Kill()

	x = x.at(x.again(t))
	device = x.resume("device")
	device.send(wide)
	device.expect("PUBREC 100")
	device.pub("end", 1, "end")
	if n := len(payloadsUntilEnd(t, x.resume("subscriber"))); n != filters {
		t.Errorf("%d filters have got %d messages", filters, n)
	}
}

// The permissions of a route keep a message from its stream, so the publish fails.
func TestRoutePermissionsRefuseACapturedMessage(t *testing.T) {
	t.Parallel()
	const restricted = `cluster { permissions { export { deny: ["own.out"] }, import { deny: ["own.in"] } },`
	c := &cluster{harness.StartCluster(t, harness.ClusterOptions{
		Size: 3, Seat: harness.Peregrine,
		Config: `mqtt { listen: "127.0.0.1:-1", js_api_timeout: "20s", stream_replicas: 3 }` + receiptAccounts,
		Edit: func(i int, config string) string {
			return fmt.Sprintf("%s\nserver_tags: [t%d]", strings.Replace(config, "cluster {", restricted, 1), i)
		},
	}), t}
	x := c.server(publisherServer).plain(t, 5)
	device := x.insist(login{id: "device", keep: true})
	nc := x.nats(nats.UserInfo("a", "p"))
	api(t, nc, "STREAM.CREATE.own", `{"name":"own","subjects":["own.*"],"placement":{"tags":["t0"]}}`)
	harness.Poll(t, "the entry server reports the refusals", func() bool {
		device.send(device.publishPacket(msg{topic: "own/out", qos: 1, id: 1}))
		return device.read().text == "PUBACK 1 97"
	})
	device.send(device.publishPacket(msg{topic: "own/in", qos: 2, id: 1}))
	device.expect("PUBREC 1 97")
	device.pub("own/allowed", 1, "")
	if n := storedIn(t, nc, "own"); n != 1 {
		t.Errorf("the stream has %d messages", n)
	}
}
