package moving

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/formats/storedir"
	"peregrine/internal/vfs"
)

var recordCluster = flag.Bool("record-cluster", false, "write the saved cluster of the reference's version")

// members are the three servers of a cluster, which first run nats-server and then Peregrine.
type members struct {
	*harness.Cluster
	t    *testing.T
	want map[string]string // the report of nats-server
}

func newMembers(t *testing.T, seat harness.Seat, keys string) *members {
	c := harness.NewCluster(t, harness.ClusterOptions{Seat: seat, Size: 3, JetStream: keys,
		Config: clusterAccounts + "\nmqtt { host: 127.0.0.1, port: -1 }"})
	c.Edit = func(i int, config string) string { return config + fmt.Sprintf("server_tags: [n%d]\n", i) }
	return &members{Cluster: c, t: t}
}

func savedCluster(version string) string {
	return "../../internal/formats/natsstore/testdata/" + version + "-cluster.zip"
}

// loadMembers unpacks the folders that writeCluster has saved.
func loadMembers(t *testing.T, version, keys string) *members {
	m := newMembers(t, harness.Peregrine, keys)
	archive, err := zip.OpenReader(savedCluster(version))
	harness.Must(t, err)
	defer archive.Close()
	harness.Must(t, os.CopyFS(filepath.Dir(m.Dir(0)), archive))
	text, err := fs.ReadFile(archive, "report.json")
	harness.Must(t, err)
	harness.Must(t, json.Unmarshal(text, &m.want))
	return m
}

func (m *members) site(i int) *site {
	s := newSite(m.t, "")
	s.dir = m.Dir(i)
	s.configure(m.JetStream)
	return s
}

// writeCluster saves the folders of a cluster whose member n2 has crashed, and has missed many changes.
func writeCluster(t *testing.T, version, keys string) {
	m := newMembers(t, harness.Reference, keys)
	m.Start(m.All()...)
	m.Servers[0].Await(`Version: +` + version)
	m.AwaitHealth(m.All()...)
	c := connect(t, m.Servers[0], accounts[0])
	const three = `,"num_replicas":3`
	c.stream("ORDERS", three+`,"duplicate_window":3153600000000000000`)
	c.stream("INTEREST", three+`,"retention":"interest"`)
	for _, name := range []string{"GONE", "AGAIN", "PURGED"} {
		c.stream(name, three)
	}
	c.stream("CACHE", three+`,"storage":"memory"`)
	for _, name := range []string{"LOCAL0", "LOCAL1", "LOCAL2", "LOST2"} {
		c.stream(name, fmt.Sprintf(`,"placement":{"tags":["n%c"]}`, name[len(name)-1]))
	}
	// The cluster places a consumer with one replica at random. Each server gets one, which has its number in the name.
	for i := range 3 {
		name := fmt.Sprint("only", i)
		for c.consumer("ORDERS", name,
			`,"num_replicas":1`); c.api("CONSUMER.INFO.ORDERS."+name, "")["cluster"].(object)["leader"] != fmt.Sprint("n", i); {
			c.api("CONSUMER.DELETE.ORDERS."+name, "")
			c.consumer("ORDERS", name, `,"num_replicas":1`)
		}
		c.consumer("INTEREST", name, "")
	}
	for _, name := range []string{"shared", "dropped", "renewed"} {
		c.consumer("ORDERS", name, "")
	}
	work := func(stream, consumer string, n int) {
		for i, msg := range c.take(stream, consumer, n) {
			if i != 1 {
				c.answer(msg, "+ACK")
			}
		}
	}
	publish := func(from, to int, streams ...string) {
		for i := from; i <= to; i++ {
			for _, stream := range streams {
				c.send(stream+".x", text(i, 40+i%2*9000), "Nats-Msg-Id", fmt.Sprint("id", i)) // large ones are compressed in the raft log
			}
		}
	}
	publish(1, 10, "ORDERS", "INTEREST", "GONE", "AGAIN", "PURGED", "LOCAL0", "LOCAL1", "LOCAL2", "LOST2")
	for i := range 3 {
		work("ORDERS", fmt.Sprint("only", i), 3+i)
		work("INTEREST", fmt.Sprint("only", i), 8-2*i)
	}
	work("ORDERS", "shared", 4)
	work("ORDERS", "renewed", 9)
	sender, away := dial(t, m.Servers[0], "sender", false), dial(t, m.Servers[0], "away", false)
	away.subscribe("house/#", 1)
	away.Close()
	sender.publish(1, 0, "house/door", "early")
	c.await("INTEREST", 7)
	for _, stream := range []string{"ORDERS", "INTEREST"} {
		c.awaitWritten(m.Dir(2), stream, "only2")
	}
	onN2 := func(path string) bool { return strings.Contains(path, "2") }
	want := reportPart(t, m.Servers[0], func(path string) bool { return !strings.Contains(path, "MQTT") })
	maps.DeleteFunc(want, func(at, _ string) bool {
		return (!strings.Contains(at, "LOCAL2") && !strings.Contains(at, "/only2/")) || strings.HasSuffix(at, "/num_pending")
	})

	m.Kill(2)
	for _, name := range []string{"GONE", "AGAIN", "LOST2"} {
		c.remove("STREAM", "", name)
	}
	c.stream("AGAIN", `,"num_replicas":2`)
	c.remove("CONSUMER", ".ORDERS", "dropped")
	c.remove("CONSUMER", ".ORDERS", "renewed")
	c.consumer("ORDERS", "renewed", `,"num_replicas":2`)
	c.stream("ORDERS", three+`,"duplicate_window":3153600000000000000`) // clients do this at each start
	publish(11, 14, "ORDERS", "AGAIN")
	c.api("STREAM.PURGE.PURGED", `{"keep":3}`)
	work("ORDERS", "shared", 8)
	harness.Poll(t, "the leaders of MQTT's streams", func() bool {
		return !slices.ContainsFunc([]string{"$MQTT_msgs", "$MQTT_rmsgs"}, func(name string) bool {
			return c.api("STREAM.INFO."+name, "")["cluster"].(object)["leader"] == nil
		})
	})
	sender.publish(1, 1, "house/window", "late")
	c.await("$MQTT_rmsgs", 1) // the retained message has no acknowledgement
	maps.Copy(want, reportPart(t, m.Servers[0], func(path string) bool {
		return !onN2(path) && !strings.Contains(path, "MQTT") && !strings.Contains(path, "CACHE")
	}))
	// The list of streams gains and loses some, and nats-server's files have their own times of creation.
	maps.DeleteFunc(want, func(at, _ string) bool { return at == accounts[0] || strings.HasSuffix(at, "/created") })
	m.Stop(0, 1)

	root := filepath.Dir(m.Dir(0))
	text, err := json.Marshal(want)
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(filepath.Join(root, "report.json"), text, 0o644))
	for i := range 3 {
		harness.Must(t, os.Remove(m.Dir(i)+".conf"))
	}
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	harness.Must(t, archive.AddFS(os.DirFS(root)))
	harness.Must(t, archive.Close())
	harness.Must(t, os.WriteFile(savedCluster(version), out.Bytes(), 0o644))
}

// awaitWritten waits until a nats-server has written the positions of a consumer to its directory.
func (c *client) awaitWritten(dir, stream, consumer string) {
	c.t.Helper()
	harness.Poll(c.t, "the file of "+consumer, func() bool {
		info, want := c.api("CONSUMER.INFO."+stream+"."+consumer, ""), []byte{22, 2} // the magic number and the version
		for _, position := range []string{"ack_floor", "delivered"} {
			for _, kind := range []string{"consumer_seq", "stream_seq"} {
				want = binary.AppendUvarint(want, uint64(number(info[position].(object)[kind])))
			}
		}
		want = binary.AppendUvarint(want, uint64(number(info["num_ack_pending"])))
		path := filepath.Join(dir, "jetstream", accounts[0], "streams", stream, "obs", consumer, "o.dat")
		state, _ := os.ReadFile(path) // the file may not exist yet
		return bytes.HasPrefix(state, want)
	})
}

// remove deletes a stream, or a consumer of a stream. The answer may be lost with its leader.
func (c *client) remove(kind, stream, name string) {
	c.t.Helper()
	harness.Poll(c.t, "the deletion of "+name, func() bool {
		_, _ = c.Request("$JS.API."+kind+".DELETE"+stream+"."+name, nil, time.Second)
		return !slices.Contains(c.names(kind+".NAMES"+stream, strings.ToLower(kind)+"s"), name)
	})
}

// unserved returns the reasons why a server keeps streams and does not serve them, by name.
func unserved(t *testing.T, s *harness.Server) map[string]string {
	reasons := map[string]string{}
	list, _ := harness.Page(t, s, "/jsz")["meta_cluster"].(object)["unassigned"].([]any)
	for _, entry := range list {
		reasons[entry.(object)["stream"].(string)] = fmt.Sprint(entry.(object)["reason"])
	}
	return reasons
}

func awaitUnserved(t *testing.T, s *harness.Server, want map[string]string) {
	t.Helper()
	var got map[string]string
	defer func() {
		if t.Failed() {
			t.Logf("not served: %q", got)
		}
	}()
	harness.Poll(t, fmt.Sprintf("the kept streams %q", want), func() bool {
		got = unserved(t, s)
		return maps.EqualFunc(got, want, strings.Contains)
	})
}

func deleteUnserved(t *testing.T, s *harness.Server, server, stream string) {
	admin := connect(t, s, "admin")
	harness.Poll(t, "the deletion of "+stream, func() bool {
		for _, entry := range admin.api("SERVER.UNASSIGNED.LIST", "")["streams"].([]any) { // the first server that answers
			if entry.(object)["name"] == stream {
				admin.api("SERVER.UNASSIGNED.DELETE", fmt.Sprintf(`{"server":%q,"id":%v}`, server, entry.(object)["id"]))
				return true
			}
		}
		return false
	})
}

// awaitReplicas waits until a stream has a leader and all its other replicas are current.
func (c *client) awaitReplicas(stream string, n int) {
	c.t.Helper()
	harness.Poll(c.t, "the replicas of "+stream, func() bool {
		info := c.api("STREAM.INFO."+stream, "")["cluster"].(object)
		replicas, _ := info["replicas"].([]any)
		return info["desired"] == nil && len(replicas) == n-1 &&
			!slices.ContainsFunc(replicas, func(r any) bool { return r.(object)["current"] != true })
	})
}

// The member with the oldest data starts first, one member is late, and one is killed in the middle.
func TestStoppedCluster(t *testing.T) {
	for version, keys := range map[string]string{"2.10": "key: first", "2.15": ""} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			if *recordCluster {
				writeCluster(t, version, keys)
			}
			m := loadMembers(t, version, keys)
			for i := range 3 {
				out := m.site(i).peregrine(0, "store import", "one member of a cluster", `the stream "APP > CACHE" was in memory`)
				if crashed := strings.Contains(out, "did not stop regularly"); crashed != (i == 2) || strings.Contains(out, "unknown") {
					t.Errorf("the import of n%d:\n%s", i, out)
				}
			}
			m.site(0).refusedStart("imported from a member of a JetStream cluster")

			m.Unlisted = []int{1}
			m.Start(2, 0)
			m.Servers[2].Await("waits for the imported streams")
			m.Servers[2].Await("'APP > LOCAL2' has joined")
			c := connect(t, m.Servers[2], accounts[0])
			harness.Poll(t, "the refusal of a new stream", func() bool {
				answer, err := c.Request("$JS.API.STREAM.CREATE.LOCAL1", []byte(`{"name":"LOCAL1"}`), time.Second)
				return err == nil && bytes.Contains(answer.Data, []byte("waits for the imported streams"))
			})
			if names := c.names("STREAM.NAMES", "streams"); slices.Contains(names, "ORDERS") ||
				harness.Page(t, m.Servers[0], "/healthz")["status"] == "ok" {
				t.Fatalf("the cluster does not wait for n1; it has %q", names)
			}
			m.Start(1)
			m.Servers[1].Await("has joined the cluster")
			m.Kill(1)
			m.Start(1)
			m.AwaitHealth(m.All()...)

			const deleted = "it was deleted while this server was away"
			awaitUnserved(t, m.Servers[2], map[string]string{"GONE": deleted, "AGAIN": deleted, "LOST2": deleted})
			awaitUnserved(t, m.Servers[0], nil)
			deleteUnserved(t, m.Servers[2], "n2", "GONE")
			awaitUnserved(t, m.Servers[2], map[string]string{"AGAIN": deleted, "LOST2": deleted})
			for stream, n := range map[string]int{"ORDERS": 3, "INTEREST": 3, "PURGED": 3, "AGAIN": 2, "$MQTT_peregrine_sess": 3,
				"$MQTT_peregrine_msgs": 3} {
				c.awaitReplicas(stream, n)
			}
			same(t, m.want, reportPart(t, m.Servers[2], func(path string) bool { return !strings.Contains(path, "MQTT") }))
			if ack := c.send("ORDERS.x", "", "Nats-Msg-Id", "id14"); ack["duplicate"] != true {
				t.Errorf("a repeated message id: %v", ack)
			}
			away := dial(t, m.Servers[2], "away", true)
			away.receive("1 house/door early")
			away.receive("1 house/window late")
			newcomer := dial(t, m.Servers[2], "newcomer", false)
			newcomer.subscribe("house/+", 1)
			newcomer.receive("1 house/window late")
			c.stream("NEW", "")
		})
	}
}

// A crash has left messages only in the raft log of n2. The cluster then goes on from that member alone, because the operator
// says so, and learns later what it has lost.
func TestStoppedClusterWithoutItsBestMembers(t *testing.T) {
	t.Parallel()
	m := loadMembers(t, "2.15", "")
	last := m.site(2)
	harness.Must(t, os.Truncate(last.file("PURGED/msgs/1.blk"), 0))
	last.peregrine(2, "store import", `only the raft log has the last 10 messages of the stream "APP > PURGED"`)
	last.peregrine(3, "store import --accept-loss --without n7", `the cluster had no server "n7"`)
	last.peregrine(0, "store import --accept-loss --without n0 --without n1", "does not wait")
	m.Wipe(0)
	m.Unlisted = []int{1}
	m.Start(0, 2)
	m.Servers[2].Await(`'APP > ORDERS' goes on at sequence 10 without the replicas of`)
	m.Servers[2].Await(`no position of the consumers \["only0" "only1"\] of stream 'APP > ORDERS'`)
	m.Servers[2].Await(`lacks the stream 'APP > LOCAL0'`)
	m.AwaitHealth(0, 2)

	m.site(1).peregrine(0, "store import")
	m.Start(1)
	m.Servers[1].Await(`'APP > ORDERS' stays on the disk.*from sequence 10, and lacks the later messages of this replica, up to 14`)
	m.Servers[1].Await(`'APP > AGAIN' stays on the disk.*another stream of this name`)
	c := connect(t, m.Servers[2], accounts[0])
	m.Servers[1].Await(`'APP > LOCAL1' has joined`)
	c.awaitReplicas("ORDERS", 3)
	harness.Poll(t, "the stream of the late member", func() bool { return slices.Contains(c.names("STREAM.NAMES", "streams"), "LOCAL1") })
	c.await("LOCAL1", 10)
}

// The configuration no longer has the account of the streams. They are kept, and the cluster works without them.
func TestStoppedClusterWithoutAnAccount(t *testing.T) {
	t.Parallel()
	m := loadMembers(t, "2.15", "")
	for i := range 3 {
		m.site(i).peregrine(0, "store import")
	}
	m.Config = strings.Replace(m.Config, "APP { jetstream: enabled,", "APP {", 1)
	m.Start(m.All()...)
	m.AwaitHealth(m.All()...)
	m.Servers[1].Await(`'APP > LOCAL1' stays on the disk.*not enabled for account`)
	connect(t, m.Servers[0], accounts[1]).stream("NEW", "")

	// Streams that are left over do not make a later start wait for the old servers.
	m.Stop(m.All()...)
	m.Wipe(1)
	m.Start(m.All()...)
	m.AwaitHealth(0, 2)
}

// The archive has the folders jetstream.peregrine after an import of the saved cluster of 2.15. Later releases must start from them.
func TestSavedImportOfACluster(t *testing.T) {
	t.Parallel()
	m := loadMembers(t, "2.15", "")
	archive, err := zip.OpenReader("testdata/imported-members.zip")
	harness.Must(t, err)
	defer archive.Close()
	for i := range 3 {
		harness.Must(t, os.RemoveAll(m.Dir(i)))
	}
	harness.Must(t, os.CopyFS(filepath.Dir(m.Dir(0)), archive))
	disk, err := vfs.OpenDisk(filepath.Join(m.Dir(0), storedir.Imported), vfs.DiskOptions{})
	harness.Must(t, err)
	member, err := storedir.ReadMember(disk)
	harness.Must(t, err)
	orders := member.Streams[slices.IndexFunc(member.Streams, func(s *storedir.Placed) bool { return s.Name == "ORDERS" })]
	want := map[string]storedir.ConsumerLog{"renewed": {Committed: 1, Last: 2}, "shared": {Committed: 17, Last: 17}}
	if !maps.Equal(orders.Copy.Logs, want) {
		t.Errorf("the raft logs of the consumers are %v, want %v", orders.Copy.Logs, want)
	}
	m.Start(m.All()...)
	m.AwaitHealth(m.All()...)
	same(t, m.want, reportPart(t, m.Servers[2], func(path string) bool { return !strings.Contains(path, "MQTT") }))
}

func TestMemberBecomesASingleServer(t *testing.T) {
	t.Parallel()
	s := loadMembers(t, "2.15", "").site(0)
	s.peregrine(0, "store import --alone", "the stream had 3 replicas and now has one")
	connect(t, s.start(harness.Peregrine), accounts[0]).await("ORDERS", 14)
}
