package replicated

import (
	"archive/zip"
	"bytes"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

var saveMembers = flag.Bool("save-members", false, "write testdata/format2.zip; never after its release")

const savedMembersFile = "testdata/format2.zip"

// The directories of three members open with all their content, and no member has to copy a replica. Server 0 was
// stopped. The others were killed, so their newest changes are only in the log. Server 2 is encrypted.
func TestSavedMembersOfFormat2(t *testing.T) {
	t.Parallel()
	if *saveMembers {
		writeSavedMembers(t, savedOptions(), savedMembersFile)
	}
	checkSavedMembers(t, unpackMembers(t, savedOptions(), savedMembersFile))
}

func savedOptions() harness.ClusterOptions {
	o := probeOptions(3, map[string]string{"A": ""})
	tagged := o.Edit
	o.Edit = func(i int, config string) string {
		if i == 2 {
			config = strings.Replace(config, "domain: hub", `domain: hub, key: "a key for tests"`, 1)
		}
		return tagged(i, config)
	}
	return o
}

func checkSavedMembers(t *testing.T, cluster *harness.Cluster) {
	cluster.Start(0, 1, 2)
	p := newProbe(t, cluster, "A", 0)
	p.name = "SAVED"
	p.awaitMembers(0, 1, 2)
	p.equal("[§ §late §memory §single]", p.ask("STREAM.NAMES", "").get("streams"))
	p.onEach(func() {
		p.holds(extent{messages: 6, first: 1, last: 7})
		p.equal("updated", p.info().Config["description"])
		p.stands("C", position{delivered: 4, ackFloor: 0, unacked: 1, pending: 3})
		m := p.api("STREAM.MSG.GET.§", `{"seq":7}`).Message
		p.equal("§.b last true", m.Subject, string(m.Data), strings.Contains(string(m.Hdrs), "Nats-Msg-Id: last"))
		p.equal("true", p.publish("b", "", "Nats-Msg-Id: last").Duplicate)
	})
	p.other("late").agree(extent{messages: 1, first: 1, last: 1})
	p.other("single").holds(extent{messages: 2, first: 1, last: 2})
	p.other("single").stands("C", position{delivered: 1, ackFloor: 1, unacked: 0, pending: 1})
	p.other("memory").about("C")
	p.other("new").create("")
	p.equal("8", p.publish("a", "", "Nats-Msg-Id: new").Seq) // the stream remembers the numbered ids
	for i, s := range cluster.Servers {
		for _, line := range s.Log.Lines() {
			if strings.Contains(line, "[ERR]") || strings.Contains(line, "copies the meta state") || strings.Contains(line, "replaces the replica") {
				if !strings.Contains(line, "SAVEDmemory") && strings.Contains(line, "JetStream") {
					t.Errorf("n%d: %s", i, line)
				}
			}
		}
	}
}

func writeSavedMembers(t *testing.T, o harness.ClusterOptions, name string) {
	cluster := harness.StartCluster(t, o)
	p := newProbe(t, cluster, "A", 0)
	p.name = "SAVED"
	p.awaitMembers(0, 1, 2)
	const config = `"compression":"s2","duplicate_window":3000000000000000000`
	single, memory, late, deleted := p.other("single"), p.other("memory"), p.other("late"), p.other("deleted")
	memory.storage = "memory"
	p.create(config)
	single.create(p.onServer(1))
	memory.create("")
	deleted.create("")
	for _, s := range []probe{p, single, memory} {
		s.durable("C", `"ack_wait":3000000000000000000`)
		s.fill(2, "a")
	}
	single.take("C", 1)
	p.next("C")
	p.take("C", 1)
	cluster.StopInTurn() // writes checkpoints
	cluster.Start(0, 1, 2)
	p.awaitMembers(0, 1, 2)
	p.fill(4, "a", "b")
	p.publish("b", "last", "Nats-Msg-Id: last")
	p.api("STREAM.MSG.DELETE.§", `{"seq":3}`)
	p.take("C", 1)
	p.update(config + `,"description":"updated"`)
	deleted.remove()
	late.create("")
	late.fill(1, "a")
	for _, s := range []probe{p, late, memory} {
		s.current()
	}
	cluster.Kill(1, 2)
	cluster.Stop(0)
	p.packMembers(name)
}

// unpackMembers returns a cluster with saved directories, and starts no server.
func unpackMembers(t *testing.T, o harness.ClusterOptions, name string) *harness.Cluster {
	cluster := harness.NewCluster(t, o)
	archive, err := zip.OpenReader(name)
	if err == nil {
		err = errors.Join(os.CopyFS(filepath.Dir(cluster.Dir(0)), archive), archive.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return cluster
}

// packMembers saves the directories of three servers that have ended.
func (c *client) packMembers(name string) {
	cluster := c.cluster
	for i := range 3 {
		c.must(os.Remove(cluster.Dir(i) + ".conf"))
	}
	var saved bytes.Buffer
	w := zip.NewWriter(&saved)
	c.must(errors.Join(w.AddFS(os.DirFS(filepath.Dir(cluster.Dir(0)))), w.Close(), os.MkdirAll("testdata", 0o755)))
	c.must(os.WriteFile(name, saved.Bytes(), 0o644))
}

var saveGrowing = flag.Bool("save-growing", false, "write testdata/format2-growing.zip; never after its release")

// The servers were killed while a stream grew from one replica to three. Server 1 had its copy, and server 2 was down.
func TestSavedMembersWithAGrowingStream(t *testing.T) {
	t.Parallel()
	const name = "testdata/format2-growing.zip"
	if *saveGrowing {
		cluster := harness.StartCluster(t, tagged(3))
		c := connect(t, cluster, 0)
		c.name = "SAVED"
		c.create(`"num_replicas":1,` + placed("n0"))
		c.durable("C", `"ack_wait":3000000000000000000`)
		c.fill(3, "a")
		c.equal("[1] 2", c.take("C", 1), c.next("C").seq)
		cluster.Stop(2)
		c.update("")
		cluster.Servers[1].Await("SAVED' has caught up")
		c.fill(1, "a")
		cluster.Kill(0, 1)
		c.packMembers(name)
	}
	cluster := unpackMembers(t, tagged(3), name)
	cluster.Start(0, 1)
	c := connect(t, cluster, 0)
	c.name = "SAVED"
	c.holds(extent{messages: 4, first: 1, last: 4})
	c.await("the end of the growth without server 2", func() error { return c.differs("true", c.whereabouts().Desired == nil) })
	cluster.Start(2)
	c.rests(3)
	c.leadEach(func() {
		c.holds(extent{messages: 4, first: 1, last: 4})
		c.stands("C", position{delivered: 2, ackFloor: 1, unacked: 1, pending: 2})
	})
}
