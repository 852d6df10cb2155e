package replicated

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// refusesToStart starts a server, and expects its end with a text in its output.
func (p probe) refusesToStart(i int, text string) {
	p.Helper()
	s := p.cluster.Launch(i)
	if code, output := s.Exit(), s.Log.Tail(20)+s.Output.Tail(20); code == 0 || !strings.Contains(output, text) {
		p.Fatalf("n%d ends with %d and without %q:\n%s", i, code, text, output)
	}
}

// spoil changes the files that match a pattern. At least one file must change.
func (p probe) spoil(pattern string, change func(content []byte) []byte) {
	p.Helper()
	paths, err := filepath.Glob(pattern)
	p.must(err)
	changed := false
	for _, path := range paths {
		content, err := os.ReadFile(path)
		p.must(err)
		spoilt := change(bytes.Clone(content))
		changed = changed || !bytes.Equal(spoilt, content)
		p.must(os.WriteFile(path, spoilt, 0o600))
	}
	p.equal("true", changed)
}

func truncated(content []byte) []byte { return content[:min(len(content), 20)] }

// scrambled flips a bit in every 64 bytes from the offset up to the last byte that is not zero.
func scrambled(offset int) func([]byte) []byte {
	return func(content []byte) []byte {
		for i, end := offset, len(bytes.TrimRight(content, "\x00")); i < end; i += 64 {
			content[i] ^= 1
		}
		return content
	}
}

var diskRules = []clusterRule{
	{"an encrypted and compressed server with damaged files (ADR-12)", func(t *testing.T) {
		cluster, p := startProbed(t, func(o *harness.ClusterOptions) { o.JetStream += `, key: "a key for tests"` })
		meta := p.awaitFolders(2, 1)
		single := p.other("single")
		single.create(p.onServer(2))
		single.fill(1, "a")
		before := p.awaitFolders(2, 2)
		p.create(`"compression":"s2","max_bytes":1000000`)
		p.durable("C", "")
		p.awaitFolders(2, 3)
		replica := func() string { // its id changes with each new copy
			return slices.DeleteFunc(p.streamFolders(2), func(f string) bool { return slices.Contains(before, f) })[0]
		}
		log := cluster.Dir(2) + "/jetstream/log/seg-*"
		for n, damage := range []func(){
			func() { p.spoil(replica()+"/messages/state.?", truncated) }, // they have the stream's key
			func() { p.spoil(replica()+"/messages/*.blk", truncated) },
			func() { p.spoil(meta[0]+"/messages/*", scrambled(0)) },
			func() { p.spoil(log, scrambled(8192)) },
			func() { p.spoil(log, truncated) }, // the peers remember a longer log
		} {
			p.publish("a", strings.Repeat("text ", 1000))
			p.take("C", 1)
			p.current()
			want := p.content()
			cluster.Stop(2)
			damage()
			cluster.Start(2)
			p.awaitMembers(0, 1, 2)
			p.lead(theStream, 2)
			p.equal(want, p.content())
			p.awaitMembers(0, 1, 2)
			p.stands("C", position{delivered: n + 1, ackFloor: n + 1, unacked: 0, pending: 0})
			single.holds(extent{messages: 1, first: 1, last: 1})
			p.shows(2, "/jsz", "1000000", "reserved_storage")
			p.awaitFolders(2, 3) // no remains of the damaged replica
		}

		cluster.Stop(2)
		cluster.JetStream = strings.Replace(cluster.JetStream, `, key: "a key for tests"`, "", 1)
		p.refusesToStart(2, "wrong encryption key, or none")
	}},
	{"damage of the log hides a new replica", func(t *testing.T) {
		cluster, p := startProbed(t, nil)
		p.create("")
		p.fill(3, "a")
		p.current()
		later := p.other("later")
		later.create("")
		later.fill(3, "a")
		later.current()
		cluster.Kill(2)
		p.spoil(cluster.Dir(2)+"/jetstream/log/seg-*", func(content []byte) []byte {
			return bytes.ReplaceAll(content, []byte(p.expand(`"name":"§"`)), []byte(p.expand(`"NAME":"§"`)))
		})
		cluster.Start(2)
		p.awaitMembers(0, 1, 2)
		p.agree(extent{messages: 3, first: 1, last: 3})
		later.agree(extent{messages: 3, first: 1, last: 3})
	}},
	{"a server behind gateways whose log is cut short joins again by itself", func(t *testing.T) {
		w := newWorld(t, &site{name: "east", size: 2, gateway: true}, &site{name: "west", size: 1, gateway: true})
		w.run("east", "west")
		p := probe{client: w.at(t, "west")}
		p.create(`"num_replicas":1`)
		p.fill(1, "a")
		for _, i := range w.All() {
			p.shows(i, "/jsz", "3", "meta_cluster.cluster_size")
		}
		w.Stop(2)
		w.Start(2) // the first heartbeat of a run tells the peers where the log ends
		w.AwaitHealth(w.All()...)
		w.Stop(2)
		p.spoil(w.Dir(2)+"/jetstream/log/seg-*", truncated)
		w.Start(2)
		w.Servers[2].Await("JetStream restarts")
		w.AwaitHealth(w.All()...)
		p.equal("2", p.via(0).publish("a", "").Seq)
	}},
	{"a server on the wrong volume waits for the right one", func(t *testing.T) {
		w := newWorld(t, &site{name: "east", size: 2, gateway: true}, &site{name: "west", size: 1, gateway: true})
		w.run("east", "west")
		for _, i := range w.All() {
			probe{client: w.at(t, "east")}.shows(i, "/jsz", "3", "meta_cluster.cluster_size")
		}
		w.Stop(2)
		older, right := t.TempDir()+"/older", t.TempDir()+"/right"
		if err := os.CopyFS(older, os.DirFS(w.Dir(2))); err != nil {
			t.Fatal(err)
		}
		w.Start(2)
		w.AwaitHealth(w.All()...)
		p := probe{client: w.at(t, "west")}
		p.create(`"num_replicas":1`) // the older copy does not know this stream
		p.fill(2, "a")
		w.Stop(2)
		p.must(os.Rename(w.Dir(2), right))
		p.must(os.Rename(older, w.Dir(2)))
		w.Start(2)
		p.unhealthy(2, "restart this server")
		w.Kill(2)
		for range 3 {
			p.refusesToStart(2, "attach the right volume")
		}
		w.Wipe(2)
		p.must(os.Rename(right, w.Dir(2)))
		w.Start(2)
		w.AwaitHealth(w.All()...)
		p.equal("3", p.via(0).publish("a", "").Seq)
	}},
	{"a directory from a backup, and one without its identity", func(t *testing.T) {
		cluster, p := startProbed(t, nil)
		old := p.other("old")
		for _, s := range []probe{p, old} {
			s.create("")
			s.fill(1, "a")
			s.current()
		}
		cluster.Stop(2)
		backup := t.TempDir() + "/backup"
		p.must(os.CopyFS(backup, os.DirFS(cluster.Dir(2))))
		cluster.Start(2)
		p.awaitMembers(0, 1, 2)
		old.remove()
		p.fill(1, "a")
		p.awaitFolders(2, 2)
		cluster.Stop(2)
		cluster.Start(2) // the first heartbeat of a run tells the peers where the log ends
		p.awaitMembers(0, 1, 2)
		cluster.Stop(2)
		cluster.Wipe(2)
		p.must(os.Rename(backup, cluster.Dir(2)))
		cluster.Stop(0, 1)
		for range 10 { // starts that no peer sees must not make the directory look newer
			cluster.Start(2)
			cluster.Stop(2)
			cluster.Start(2)
			cluster.Kill(2)
		}
		cluster.Start(0, 1, 2)
		p.unhealthy(2, "restart this server")
		cluster.Stop(2)
		p.must(os.WriteFile(cluster.Dir(2)+"/jetstream/accept-outdated", nil, 0o600))
		cluster.Start(2)
		p.awaitMembers(0, 1, 2)
		p.agree(extent{messages: 2, first: 1, last: 2})
		old.expect(10059, old.call("STREAM.INFO.§", ""))
		old.shows(2, "/jsz", "[map[account:A stream:§]]", "meta_cluster.unassigned")

		cluster.Stop(2)
		for _, name := range []string{"identity.a", "identity.b"} {
			p.must(os.Remove(cluster.Dir(2) + "/jetstream/" + name))
		}
		before := fmt.Sprint(p.streamFolders(2))
		p.refusesToStart(2, "identity.a and identity.b are missing")
		cluster.Edit = func(i int, _ string) string {
			return fmt.Sprintf("listen: 127.0.0.1:-1, jetstream { store_dir: %q }", cluster.Dir(i))
		}
		p.refusesToStart(2, "belongs to a member of a JetStream cluster")
		p.equal(before, p.streamFolders(2))
	}},
}
