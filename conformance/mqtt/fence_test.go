package mqtt

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// lastValues reads messages until one has the topic end, and returns the last payload of each other topic.
func (c *client) lastValues(end string) map[string]string {
	c.t.Helper()
	values := map[string]string{}
	for {
		p := c.read()
		words := strings.Fields(p.text)
		if words[0] != "PUBLISH" {
			c.t.Fatalf("got %q", p.text)
		}
		if p.qos == 1 {
			c.send(pubAck(p.id))
		}
		if words[1] == end {
			return values
		}
		values[words[1]] = p.payload
	}
}

// TestFormerConnectionsAreFenced cuts a server off, which then reads a retained message of each client. The clients move and
// publish newer values, or get their wills. The routes deliver the old messages afterwards.
func TestFormerConnectionsAreFenced(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.ClusterOptions{Size: 3, Cuttable: true}, ", stream_replicas: 3")
	x, next, former := c.server(0).plain(t, 5), c.server(1).plain(t, 5), c.server(2).plain(t, 4)
	for i, at := range []*stage{x, next, former} {
		at.awaitWills(fmt.Sprint("first", i))
	}
	type move struct {
		login
		qos         int
		late, newer string
		old         *client
	}
	var moves []move
	for qos := range 3 { // a message of QoS 1 or 2 waits for a read, and so do all behind it
		for kind := range 4 {
			for _, values := range [][2]string{{"late", "newer"}, {"late", ""}, {"", "newer"}, {"late", "offline"}} {
				l := device(fmt.Sprint("d", len(moves)), kind%2 == 1)
				if kind >= 2 && values[1] != "offline" {
					l.will = nil
				}
				moves = append(moves, move{l, qos, values[0], values[1], former.insist(l)})
			}
		}
	}
	stays, witness := former.insist(login{id: "stays"}), former.insist(login{}).sub("status/+", 0)
	watchers := map[string]*client{
		"QoS 0":      x.clean("direct").sub("status/+", 0),
		"clean":      x.clean("clean").sub("status/+", 1),
		"persistent": x.kept("persistent").sub("status/+", 1),
	}

	heal := c.Cut(2)
	stays.send(stays.publishPacket(msg{topic: "other", payload: "stays", retain: true}))
	for _, m := range moves {
		m.old.send(m.old.publishPacket(msg{topic: "status/" + m.id, payload: m.late, qos: m.qos, id: 1, retain: true}))
		witness.read()
	}
	want := map[string]string{}
	for _, m := range moves {
		want["status/"+m.id] = m.newer
		if m.newer != "offline" {
			next.insist(m.login).publish(msg{topic: "status/" + m.id, payload: m.newer, qos: 1, retain: true})
		}
	}
	for _, m := range moves {
		if m.newer == "offline" {
			x.awaitOffline(m.id)
		}
	}
	heal()
	c.AwaitHealth(c.All()...)
	heard(t, former.server, x.server)
	stays.retain("status/end", 1, "end") // follows all that the server has held

	for name, w := range watchers {
		if got := w.lastValues("status/end"); !maps.Equal(got, want) {
			t.Errorf("the subscriber %q ends with %v, want %v", name, got, want)
		}
	}
	maps.DeleteFunc(want, func(_, value string) bool { return value == "" })
	reader := x.clean("").sub("status/+", 0)
	if got := reader.lastValues("status/end"); !maps.Equal(got, want) {
		t.Fatalf("%v is retained, want %v", got, want)
	}
	x.clean("").sub("other", 0).receive("other q0 retain: stays")
	harness.Poll(t, "the count of retained messages leaves out the fences", func() bool {
		return x.newest("$SYS/broker/retained messages/count") == fmt.Sprint(len(want)+2)
	})
}

// TestNoLateOnlineWithoutRetain is the same for devices that retain neither their state nor their will.
func TestNoLateOnlineWithoutRetain(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.ClusterOptions{Size: 3, Cuttable: true}, ", stream_replicas: 3")
	x, former := c.server(0).plain(t, 5), c.server(2).plain(t, 4)
	for i := range 3 {
		c.server(i).plain(t, 5).awaitWills(fmt.Sprint("first", i))
	}
	var devices [3]*client
	for qos := range devices {
		l := device(fmt.Sprint(qos), false)
		l.will.retain = false
		devices[qos] = former.insist(l)
	}
	stays, witness := former.insist(login{id: "stays"}), former.insist(login{}).sub("status/+", 0)
	wills := x.clean("wills").sub("status/+", 0)
	watchers := []*client{x.clean("direct").sub("status/+", 0), x.clean("clean").sub("status/+", 1), x.kept("kept").sub("status/+", 1)}

	heal := c.Cut(2)
	for qos, d := range devices {
		d.send(d.publishPacket(msg{topic: fmt.Sprint("status/", qos), payload: "online", qos: qos, id: 1}))
		witness.read()
	}
	for seen := map[string]bool{}; len(seen) < len(devices); {
		seen[wills.read().text] = true
	}
	heal()
	c.AwaitHealth(c.All()...)
	heard(t, former.server, x.server)
	stays.retain("status/end", 1, "end") // follows all that the server has held

	want := map[string]string{"status/0": "offline", "status/1": "offline", "status/2": "offline"}
	for i, w := range watchers {
		if got := w.lastValues("status/end"); !maps.Equal(got, want) {
			t.Errorf("subscriber %d ends with %v", i, got)
		}
	}
}

// awaitWills waits until the server stores wills.
func (x *stage) awaitWills(id string) {
	x.t.Helper()
	c, nc := x.insist(device(id, false)), x.nats()
	harness.Poll(x.t, "the will has its record", func() bool { return hasWillRecord(x.t, nc, id) })
	c.disconnect()
}

// hasWillRecord reports whether the stream of sessions has the will of a device.
func hasWillRecord(t *testing.T, nc *nats.Conn, id string) bool {
	t.Helper()
	for seq := 1; ; seq++ {
		m, err := nc.Request("$JS.API.DIRECT.GET.$MQTT_sess", fmt.Appendf(nil, `{"seq": %d, "next_by_subj": ">"}`, seq), 10*time.Second)
		if err != nil || len(m.Data) == 0 {
			return false
		}
		if strings.Contains(string(m.Data), `"will":{"subject":"status.`+id+`"`) {
			return true
		}
	}
}

// TestBrokerLetsFencesExpire finds a stream of retained messages as nats-server has made it.
func TestBrokerLetsFencesExpire(t *testing.T) {
	t.Parallel()
	x := run(t, harness.Peregrine, hubBlock+fmt.Sprintf(mqttBlock, "")).plain(t, 5)
	nc := x.nats()
	config := `{"name": "$MQTT_rmsgs", "subjects": ["$MQTT.rmsgs.>"], "max_msgs_per_subject": 1, "metadata": {"owner": "me"}}`
	harness.Value(nc.Request("$JS.API.STREAM.CREATE.$MQTT_rmsgs", []byte(config), patience))
	x.clean("c")
	var info struct {
		Config struct {
			Metadata map[string]string
			TTL      bool `json:"allow_msg_ttl"`
		}
	}
	err := json.Unmarshal(harness.Value(nc.Request("$JS.API.STREAM.INFO.$MQTT_rmsgs", nil, patience)).Data, &info)
	if got := info.Config; err != nil || got.Metadata["owner"] != "me" || !got.TTL {
		t.Errorf("got %+v and %v", got, err)
	}
}
