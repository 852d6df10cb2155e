package moving

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/formats/storedir"
)

const savedRecreation = "testdata/recreated.zip"

var recordRecreated = flag.Bool("record-recreated", false, "write the archive of TestSavedRecreation")

// If the meta leader of nats-server 2.10 or 2.11 has not yet applied a deletion, a new stream or consumer of the same name gets the
// identity and the raft group of its predecessor. The import must not take the predecessor's state from a member that was down.
func TestImportAfterRecreation(t *testing.T) {
	const count, published, finished = 12, 10, 3
	const ackWait = 100 * 365 * 24 * time.Hour // the archive must not redeliver
	r := &trial{t: t, size: 3}
	old := r.servers(harness.Reference, *older)
	c := connect(t, old.Servers[0], accounts[0])
	c.stream("JOBS", `,"num_replicas":3`)
	c.publishTo("JOBS", published)
	var streams, consumers []*asset
	for i := range count {
		// Afterwards, the new ones have made less, equal or more progress than their predecessors.
		progress := i % (finished + 2)
		stream := fmt.Sprint("S", i)
		consumer := fmt.Sprint("C", i)
		streams = append(streams, &asset{name: stream, kind: "STREAM", path: stream, progress: progress,
			request: fmt.Sprintf(`{"name":%q,"subjects":["%s.>"],"num_replicas":3}`, stream, stream)})
		consumers = append(consumers, &asset{name: consumer, kind: "CONSUMER", path: "JOBS." + consumer, progress: progress,
			request: fmt.Sprintf(`{"stream_name":"JOBS","config":{"durable_name":%q,"ack_policy":"explicit","ack_wait":%d}}`,
				consumer, ackWait)})
	}
	for i := range count {
		streams[i].create(c)
		for range finished {
			c.send(streams[i].name+".x", "of the predecessor")
		}
		consumers[i].create(c)
		c.take("JOBS", consumers[i].name, finished)
	}
	awaitProgress(t, old.Servers, streams, consumers, func(*asset) int { return finished })
	old.Stop(2)
	harness.Poll(t, "a meta leader", func() bool { return callAPI(c.Conn, "STREAM.NAMES", nil, nil) == nil })

	streams = recreate(t, c, old.Servers[0], streams)
	consumers = recreate(t, c, old.Servers[0], consumers)
	for _, stream := range streams {
		c.publishTo(stream.name, stream.progress)
	}
	for _, consumer := range consumers {
		if consumer.progress > 0 { // a pull with a batch of 0 can get a message
			c.take("JOBS", consumer.name, consumer.progress)
		}
	}
	awaitProgress(t, old.Servers[:2], streams, consumers, func(a *asset) int { return a.progress })
	old.Stop(0, 1)

	want := recreated{Messages: map[string]int{}, Pending: map[string]int{}}
	for _, stream := range streams {
		want.Messages[stream.name] = stream.progress
	}
	for _, consumer := range consumers {
		want.Pending[consumer.name] = published - consumer.progress
	}
	if *recordRecreated {
		want.save(t, old)
		return
	}
	ours, _ := r.importCluster(old, "--accept-loss")
	want.check(t, ours)
}

// The archive is from TestImportAfterRecreation with nats-server 2.11. It has that server's folders, and their import by 0.3.0.
func TestSavedRecreation(t *testing.T) {
	t.Parallel()
	for _, imports := range []bool{true, false} {
		t.Run(fmt.Sprint("imports=", imports), func(t *testing.T) {
			t.Parallel()
			m := newMembers(t, harness.Peregrine, "")
			archive, err := zip.OpenReader(savedRecreation)
			harness.Must(t, err)
			defer archive.Close()
			harness.Must(t, os.CopyFS(filepath.Dir(m.Dir(0)), archive))
			for i := range m.Size {
				if imports {
					harness.Must(t, os.RemoveAll(filepath.Join(m.Dir(i), storedir.Imported)))
					m.site(i).peregrine(0, "store import", "Imported and verified")
				} else {
					harness.Must(t, os.RemoveAll(filepath.Join(m.Dir(i), "jetstream")))
				}
			}
			text, err := fs.ReadFile(archive, "want.json")
			harness.Must(t, err)
			var want recreated
			harness.Must(t, json.Unmarshal(text, &want))
			m.Start(m.All()...)
			m.Servers[0].Await(`'APP > S\d+' is not served, because .* disagree about the messages.*--without`)
			m.Servers[0].Await(`'APP > JOBS' is not served, because .* disagree about the consumer`)
			m.Stop(0)
			if imports {
				m.site(0).peregrine(0, "store import --without n2", "does not wait")
			} else {
				m.site(0).peregrine(0, "store import --accept-loss", "follows the majority")
			}
			m.Start(0)
			m.AwaitHealth(m.All()...)
			want.check(t, m.Cluster)
			m.Servers[2].Await("stays on the disk.*went on without this server")
		})
	}
}

// recreated is the state of the new streams and consumers.
type recreated struct {
	Messages map[string]int // by stream
	Pending  map[string]int // by consumer of JOBS
}

func (want recreated) check(t *testing.T, ours *harness.Cluster) {
	t.Helper()
	c := connect(t, ours.Servers[0], accounts[0])
	for stream, count := range want.Messages {
		messages, err := messagesOf(c.Conn, stream)
		harness.Must(t, err)
		if len(messages) != count || (count > 0 && string(messages[0].Data) != "job") {
			t.Errorf("%s: has %v, want %d jobs", stream, messages, count)
		}
	}
	for consumer, count := range want.Pending {
		if got := number(c.api("CONSUMER.INFO.JOBS."+consumer, "")["num_pending"]); got != int64(count) {
			t.Errorf("%s: %d messages await a delivery, want %d", consumer, got, count)
		}
	}
}

// save imports the members, and writes their folders to the archive.
func (want recreated) save(t *testing.T, old *harness.Cluster) {
	top := t.TempDir()
	for _, i := range old.All() {
		member := &site{t: t, config: old.Dir(i) + ".conf"}
		member.peregrine(0, "store import", "Imported and verified")
		harness.Must(t, os.CopyFS(filepath.Join(top, filepath.Base(old.Dir(i))), os.DirFS(old.Dir(i))))
	}
	text, err := json.Marshal(want)
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(filepath.Join(top, "want.json"), text, 0o600))
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	harness.Must(t, w.AddFS(os.DirFS(top)))
	harness.Must(t, w.Close())
	harness.Must(t, os.WriteFile(savedRecreation, archive.Bytes(), 0o644))
}

// An asset is a stream or a consumer.
type asset struct {
	name, kind, path string
	request          string // creates it
	progress         int    // publishes or deliveries after the recreation
}

func (a *asset) create(c *client) {
	c.t.Helper()
	c.api(a.kind+".CREATE."+a.path, a.request)
}

func (c *client) publishTo(stream string, count int) {
	c.t.Helper()
	for range count {
		c.send(stream+".x", "job")
	}
}

// recreate deletes each asset, and creates it again without waiting for the deletion. It returns those that exist afterwards: the second
// request may overtake the first, and a stream with a new raft group finds too few servers.
func recreate(t *testing.T, c *client, member *harness.Server, assets []*asset) (existing []*asset) {
	t.Helper()
	before := raftGroups(t, member)
	for _, a := range assets {
		c.api(a.kind+".INFO."+a.path, "") // only a leader answers the deletion
		deletion, err := c.SubscribeSync(c.NewInbox())
		harness.Must(t, err)
		harness.Must(t, c.PublishRequest("$JS.API."+a.kind+".DELETE."+a.path, deletion.Subject, nil))
		harness.Must(t, c.Flush())
		harness.Must(t, c.PublishRequest("$JS.API."+a.kind+".CREATE."+a.path, c.NewInbox(), []byte(a.request)))
		_, err = deletion.NextMsg(settleTime)
		harness.Must(t, err)
	}
	// The meta group applies its entries in order, so this creation follows all earlier ones.
	c.consumer("JOBS", "AFTER_"+assets[0].kind, "")
	harness.Poll(t, "the last creation", func() bool { return raftGroups(t, member)["AFTER_"+assets[0].kind] != nil })
	after := raftGroups(t, member)
	reused := 0
	for _, a := range assets {
		if after[a.name] == nil {
			continue
		}
		harness.Poll(t, "a leader of "+a.path, func() bool {
			var info struct{ Cluster struct{ Leader string } }
			return callAPI(c.Conn, a.kind+".INFO."+a.path, nil, &info) == nil && info.Cluster.Leader != ""
		})
		existing = append(existing, a)
		if before[a.name] == after[a.name] {
			reused++
		}
	}
	t.Logf("%s: %d of %d exist again, %d with the raft group of their predecessor", assets[0].kind, len(existing), len(assets), reused)
	return existing
}

// raftGroups returns the raft groups of a member's streams and consumers by name.
func raftGroups(t *testing.T, member *harness.Server) map[string]any {
	groups := map[string]any{}
	page := harness.Page(t, member, "/jsz?consumers=true&raft=true")
	for _, account := range page["account_details"].([]any) {
		streams, _ := account.(object)["stream_detail"].([]any)
		for _, entry := range streams {
			stream := entry.(object)
			groups[stream["name"].(string)] = stream["stream_raft_group"]
			consumers, _ := stream["consumer_raft_groups"].([]any)
			for _, entry := range consumers {
				consumer := entry.(object)
				groups[consumer["name"].(string)] = consumer["raft_group"]
			}
		}
	}
	return groups
}

// awaitProgress waits until each member has applied the publishes to the streams and the deliveries of the consumers.
func awaitProgress(t *testing.T, members []*harness.Server, streams, consumers []*asset, want func(*asset) int) {
	t.Helper()
	for _, stream := range streams {
		awaitReplicas(t, members, stream.name, func(r replica) bool { return r.State.Messages == want(stream) })
	}
	for _, consumer := range consumers {
		awaitReplicas(t, members, "JOBS", func(r replica) bool {
			for _, c := range r.Consumers {
				if c.Name == consumer.name {
					return c.Delivered.Count == want(consumer)
				}
			}
			return false
		})
	}
}
