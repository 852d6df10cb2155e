package replicated

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A clusterRule is a case with a cluster of its own.
type clusterRule struct {
	name string
	run  func(t *testing.T)
}

// TestRulesWithOwnClusters runs its cases at the same time, because they mostly wait.
func TestRulesWithOwnClusters(t *testing.T) {
	t.Parallel()
	all := slices.Concat(outageRules, diskRules, failingDiskRules, settingRules, versionRules, routeRules)
	together(t, len(all), func(i int) (string, func(*testing.T)) { return all[i].name, all[i].run })
}

// startProbed starts three servers with the accounts A and B, and returns a probe of A on server 0. change may be nil.
func startProbed(t *testing.T, change func(o *harness.ClusterOptions)) (*harness.Cluster, probe) {
	t.Helper()
	o := probeOptions(3, map[string]string{"A": "", "B": ""})
	if change != nil {
		change(&o)
	}
	cluster := harness.StartCluster(t, o)
	p := newProbe(t, cluster, "A", 0)
	p.awaitMembers(0, 1, 2)
	return cluster, p
}

// streamFolders returns the folders of the streams and of the meta group in a server's directory.
func (p probe) streamFolders(i int) (folders []string) {
	p.Helper()
	dir := p.cluster.Dir(i) + "/jetstream/streams/"
	entries, _ := os.ReadDir(dir) // the first stream makes the folder
	for _, e := range entries {
		folders = append(folders, dir+e.Name())
	}
	return folders
}

// awaitFolders waits until a server has n folders of streams, and returns them.
func (p probe) awaitFolders(i, n int) (folders []string) {
	p.Helper()
	p.await(fmt.Sprint("the folders of n", i), func() error {
		folders = p.streamFolders(i)
		return p.differs(fmt.Sprint(n), len(folders))
	})
	return folders
}

// activeServers waits until the statistics of server 0 count so many servers.
func (p probe) activeServers(n int) {
	p.Helper()
	admin := newProbe(p.T, p.cluster, "admin", 0)
	p.await("active_servers", func() error {
		m, err := admin.nc.Request("$SYS.REQ.SERVER."+admin.nc.ConnectedServerId()+".STATSZ", nil, attempt)
		if err != nil {
			return err
		}
		return p.differs(fmt.Sprint(n), jsonText(m.Data).get("statsz.active_servers"))
	})
}

var outageRules = []clusterRule{
	{"the last member repeats that its stream has no quorum", func(t *testing.T) {
		cluster, p := startProbed(t, nil)
		p.create("")
		p.current()
		p.lead(theStream, 1)
		const subject = "$JS.EVENT.ADVISORY.STREAM.QUORUM_LOST.§"
		admin := newProbe(t, cluster, "admin", 0)
		own, system := p.hear(subject), admin.hear(p.expand(subject))
		cluster.Kill(1, 2)
		p.shows(0, "/jsz", "- 3 2 3 true true", "meta_cluster.leader", "meta_cluster.replicas.#", "meta_cluster.quorum_needed",
			"meta_cluster.cluster_size", "meta_cluster.replicas.1.offline", "meta_cluster.replicas.2.offline")
		for range 2 {
			p.equal("§ hub -", jsonText(p.receive(own).Data).get("stream", "domain", "account"))
			p.equal("§ A", jsonText(p.receive(system).Data).get("stream", "account"))
		}
	}},
	{"a server is down and comes back", func(t *testing.T) {
		cluster, p := startProbed(t, nil)
		single, deleted, again, purged := p.other("single"), p.other("deleted"), p.other("again"), newProbe(t, cluster, "B", 0)
		created := single.create(p.onServer(2)).Created
		purged.other("single").create(p.onServer(2))
		for _, s := range []probe{p, deleted, again, purged} {
			s.create("")
			s.durable("C", "")
			s.fill(2, "a")
			s.take("C", 1)
			s.current()
		}
		single.fill(1, "a")
		volatile := p.other("volatile")
		volatile.create(p.onServer(2) + `,"storage":"memory"`)
		volatile.durable("GONE", "")
		volatile.durable("C", "")
		volatile.durable("C", `"description":"updated"`)
		volatile.api("CONSUMER.DELETE.§.GONE", "")
		p.activeServers(3)
		cluster.Stop(2)
		p.activeServers(2)
		if output, err := exec.Command(harness.Binary(t, harness.Peregrine), "store", "check", cluster.Dir(2)).CombinedOutput(); err != nil {
			t.Fatalf("the check of a member's directory: %v\n%s", err, output)
		}

		// 1: unnamed consumers succeed, and a stream for the absent server does not.
		p.equal("0:10", p.atOnce(10, func(int) *nats.Msg {
			return p.call("CONSUMER.CREATE.§", `{"stream_name":"§","config":{"inactive_threshold":3600000000000}}`)
		}))
		p.other("b").answers("STREAM.CREATE.§", `{"name":"§",`+p.onServer(2)+`}`, "10005", "error.err_code")
		// 2: a repeated create changes nothing. 10: lists name the offline stream.
		single.once(single.stream("CREATE", p.onServer(2)), attempt)
		p.answers("STREAM.LIST", "", "[§single §volatile]", "missing")
		p.timed("a list with offline streams", func() { p.ask("STREAM.LIST", "") })
		single.answers("STREAM.UPDATE.§", `{"name":"§",`+p.onServer(2)+`}`, "10118", "error.err_code")
		single.answers("STREAM.INFO.§", "", "10118", "error.err_code")
		single.answers("CONSUMER.LIST.§", "", "10118", "error.err_code")
		deleted.remove()
		again.remove()
		again.storage = "memory"
		again.create("")
		again.durable("C", "")
		purged.purgeAccount("B")
		consumers := p.api("CONSUMER.NAMES.§", "").Total

		audits := p.hear("$JS.EVENT.ADVISORY.API")
		cluster.Start(2)
		p.awaitMembers(0, 1, 2)
		p.activeServers(3)
		if m, err := audits.NextMsg(harness.Quiet); err == nil {
			t.Fatalf("the restart has caused the audit %s", m.Data)
		}
		// 6: a stream in memory with one replica comes back with its consumers.
		volatile.answers("CONSUMER.LIST.§", "", "1 C updated", "total", "consumers.0.name", "consumers.0.config.description")
		volatile.equal("1 [1]", volatile.publish("a", "").Seq, volatile.take("C", 1))
		volatile.remove()
		p.awaitFolders(2, 3) // only the meta group and two streams in files
		single.holds(extent{messages: 1, first: 1, last: 1})
		single.equal("true", single.info().Created.Equal(created))
		again.lead(theStream, 2)
		again.equal("0 0", again.info().State.Msgs, again.about("C").Delivered.Stream)
		p.lead(theStream, 2)
		p.equal(fmt.Sprint(consumers), p.api("CONSUMER.NAMES.§", "").Total)
	}},
	{"no direct get from a server that has no leader or is catching up (ADR-31)", func(t *testing.T) {
		cluster, p := startProbed(t, nil)
		p.create(`"allow_direct":true,"max_msgs_per_subject":1,"compression":"s2"`)
		p.publish("first", "")
		p.publish("key", "old")
		p.current()
		cluster.Stop(2)
		deletions := 100_000
		if os.Getenv("SOAK") != "" {
			deletions = 1_000_000
		}
		for sent := uint64(2); sent < uint64(deletions); sent = p.publish("churn", "").Seq {
			for range 5000 {
				p.must(p.nc.Publish(p.expand("§.churn"), nil))
			}
		}
		last := p.publish("key", "new").Seq
		cluster.Stop(0, 1)

		cluster.Start(2)
		reader := p.at(2)
		get := func() error {
			m, err := reader.nc.RequestMsg(p.call("DIRECT.GET.§.§.key", ""), attempt)
			if err == nil && m.Header.Get("Status") == "" {
				p.equal("new", string(m.Data))
			}
			return err
		}
		p.equal("true", errors.Is(get(), nats.ErrNoResponders))
		p.unhealthy(2, "JetStream has not established contact with a meta leader")
		cluster.Start(0, 1)
		for deadline := time.Now().Add(*patience); p.page(2, "/healthz").get("status") != "ok"; time.Sleep(5 * time.Millisecond) {
			get()
			p.equal("true", time.Now().Before(deadline))
		}
		p.await("a direct get", get)
		p.agree(extent{messages: 3, first: 1, last: last})
		p.equal(fmt.Sprint(last-3), p.info().State.NumDeleted)
	}},
	{"cycles of create and delete leave no subscription, folder or group", func(t *testing.T) {
		cluster, p := startProbed(t, nil)
		count := func() (all []any) { // the meta group gets its folder at its first checkpoint
			for i := range cluster.Size {
				all = append(all, p.page(i, "/subsz?acc=A").get("num_subscriptions"), max(len(p.streamFolders(i)), 1),
					string(p.page(i, "/raftz?acc=A")),
					p.page(i, "/jsz").get("streams", "consumers", "ha_assets", "storage", "memory", "meta_cluster.pending", "meta_cluster.unassigned"))
			}
			return all
		}
		p.ask("INFO", "") // the client subscribes to its answers
		var before string
		p.await("equal subscriptions on all servers", func() error {
			all := count()
			before = fmt.Sprint(all)
			return p.differs(fmt.Sprint(all[:4], all[:4]), all[4:8], all[8:])
		})
		for i := range 16 {
			p.storage = []string{"file", "memory"}[i%2]
			mirror := p.other("m")
			p.create(fmt.Sprintf(`"allow_direct":true,"num_replicas":%d`, 1+i%3))
			mirror.create(p.expand(`"subjects":null,"mirror":{"name":"§"},"mirror_direct":true`))
			p.durable("PULL", "")
			p.durable("PUSH", `"deliver_subject":"push"`)
			p.fill(1, "a")
			p.take("PULL", 1)
			mirror.move(theStream)
			mirror.remove()
			p.remove()
		}
		p.await("the cleanup", func() error { return p.differs(before, count()) })
	}},
	{"a restored stream survives a restart, and a server that is never seen is not current", func(t *testing.T) {
		cluster, p := startProbed(t, nil)
		p.create("")
		p.durable("C", "")
		p.fill(3, "a")
		p.take("C", 1)
		request, archive := p.backUp()
		p.remove()
		p.restore(request, archive)
		p.awaitMembers(0, 1, 2)
		p.current()
		cluster.Kill(0, 1, 2)
		cluster.Start(0, 1)
		const absent = "cluster.replicas.1."
		p.answers("STREAM.INFO.§", "", "n2 false true - 0", absent+"name", absent+"current", absent+"offline", absent+"lag", absent+"active")
		cluster.Start(2)
		p.awaitMembers(0, 1, 2)
		p.agree(extent{messages: 3, first: 1, last: 3})
		p.stands("C", position{delivered: 1, ackFloor: 1, unacked: 0, pending: 2})
	}},
	{"streams run after the cluster has got another name", func(t *testing.T) {
		cluster, p := startProbed(t, nil)
		p.create(`"placement":{"cluster":"C"}`)
		p.fill(1, "a")
		cluster.Stop(0, 1, 2)
		replaceInConfig(&cluster.ClusterOptions, "name: C,", "name: D,")
		cluster.Start(0, 1, 2)
		p.awaitMembers(0, 1, 2)
		p.equal("2", p.publish("a", "").Seq)
		p.other("b").expect(10005, p.other("b").stream("CREATE", `"placement":{"cluster":"C"}`))
		p.equal("D", p.other("b").create(`"placement":{"cluster":"D"}`).Cluster.Name)
	}},
	{"a stream needs a majority of its servers, and an update mends a replica that cannot be opened", func(t *testing.T) {
		cluster := harness.StartCluster(t, probeOptions(5, map[string]string{"A": ""}))
		p := newProbe(t, cluster, "A", 0)
		p.awaitMembers(cluster.All()...)
		const lastThree = `"placement":{"tags":["!n0","!n1"]}`
		meta := p.awaitFolders(4, 1)[0]
		p.create(lastThree)
		p.fill(1, "a")
		p.current()
		folder := slices.DeleteFunc(p.awaitFolders(4, 2), func(f string) bool { return f == meta })[0]
		cluster.Stop(3, 4)
		other := p.other("b")
		p.await("the refusal", func() error {
			other.remove() // the meta leader may not have missed the two servers yet
			a, _ := other.once(other.stream("CREATE", lastThree), attempt)
			return p.differs("10005 no suitable peers for placement, peer offline, tags excluded ['n0', 'n1']", a.Error.Code, a.Error.Description)
		})

		for _, name := range []string{"state.a", "state.b"} { // they cannot be read, which is no proof of damage
			p.must(os.RemoveAll(folder + "/messages/" + name))
			p.must(os.Symlink(name, folder+"/messages/"+name))
		}
		cluster.Start(3, 4)
		p.unhealthy(4, "JetStream stream 'A > §' is not current: node write error")
		p.update(`"placement":{"tags":["!n0","!n4"]}`)
		p.awaitMembers(cluster.All()...)
		p.equal("2", p.publish("a", "").Seq)
	}},
}

// timed logs the time that f takes.
func (p probe) timed(what string, f func()) {
	p.Helper()
	begun := time.Now()
	f()
	p.Logf("%s: %v", what, time.Since(begun).Round(10*time.Microsecond))
}
