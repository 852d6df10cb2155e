package replicated

import (
	"os"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

var versionRules = []clusterRule{
	{"streams and consumers of a later version (ADR-44)", laterAssets},
	{"followers get a consumer of a later version while they run (ADR-44)", laterConsumerArrives},
	{"a malformed record of the meta group fails the health check", malformedRecord},
}

// A mixedCluster has servers that run a changed copy of the program.
type mixedCluster struct {
	probe
	changed *[3]bool
}

// startMixed starts three servers. The changed ones have another text of the same length in their program.
func startMixed(t *testing.T, from, to string, changed [3]bool) mixedCluster {
	usual, other := harness.Binary(t, options(3).Seat), t.TempDir()+"/changed"
	program, err := os.ReadFile(usual)
	if err == nil {
		err = os.WriteFile(other, []byte(strings.ReplaceAll(string(program), from, to)), 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
	_, p := startProbed(t, func(o *harness.ClusterOptions) {
		o.Command = func(i int) []string { return []string{map[bool]string{false: usual, true: other}[changed[i]]} }
	})
	return mixedCluster{p, &changed}
}

// startLater is startMixed with a program that stores the API level in a client's metadata as it is. That program has
// another name for the key, so it can create assets that look like those of a later version.
func startLater(t *testing.T, later [3]bool) mixedCluster {
	return startMixed(t, "_nats.req.level", "_nats.req.later", later)
}

func (m mixedCluster) restart(changed [3]bool) {
	m.Helper()
	m.cluster.Stop(0, 1, 2)
	*m.changed = changed
	m.cluster.Start(0, 1, 2)
	m.awaitMembers(0, 1, 2)
}

const (
	laterLevel  = `"metadata":{"_nats.req.level":"99"}`
	laterReason = "unsupported - required API level: 99, current API level: 5"
	laterStop   = `stopped - unsupported consumer "C"`
)

// removeConsumer deletes a consumer. The answer to a repeated request is "not found".
func (p probe) removeConsumer(name string) {
	p.Helper()
	p.answers("CONSUMER.DELETE.§."+name, "", "10014", "error.err_code")
}

func laterAssets(t *testing.T) {
	p := startLater(t, [3]bool{true, true, true})
	newer, three, one, two := p.other("a"), p.other("b"), p.other("c"), p.other("d")
	newer.create(laterLevel)
	three.create("")
	one.create(p.onServer(0))
	two.create(`"num_replicas":2,"placement":{"tags":["!n2"]}`)
	all := []probe{newer, three, one, two}
	for _, s := range all {
		s.fill(1, "a")
		s.durable("C", laterLevel)
		s.durable("OLD", "")
		s.current()
	}

	p.restart([3]bool{})
	for _, via := range p.everywhere() {
		via.answers("STREAM.LIST", "", "[§a §b §c §d] 0 "+laterReason+strings.Repeat(" "+laterStop, 3), "missing", "streams.#",
			p.expand("offline.§a"), p.expand("offline.§b"), p.expand("offline.§c"), p.expand("offline.§d"))
		via.answers("STREAM.NAMES", "", "[§a §b §c §d]", "streams")
		via.says(via.expect(10194, newer.call("STREAM.INFO.§", "")), laterReason)
		for _, s := range all[1:] {
			via.says(via.expect(10194, s.call("STREAM.INFO.§", "")), laterStop)
			via.says(via.expect(10195, s.call("CONSUMER.INFO.§.C", "")), laterReason)
			via.equal("[C OLD] [C OLD] "+laterReason,
				via.ask(s.expand("CONSUMER.NAMES.§"), "").get("consumers"), via.ask(s.expand("CONSUMER.LIST.§"), "").get("missing", "offline.C"))
		}
	}
	newer.expect(10194, newer.stream("UPDATE", ""))

	// One server of the later version serves all of them, whichever server wins the elections.
	p.restart([3]bool{true})
	for _, s := range all {
		s.equal("2 [1]", s.publish("a", "").Seq, s.take("C", 1))
	}

	// Without that consumer, a stream is served again.
	p.restart([3]bool{})
	newer.remove()
	for _, s := range all[1:] {
		s.at(2).removeConsumer("C")
		s.await("the stream", func() error { return s.differs("-", s.ask("STREAM.INFO.§", "").get("error")) })
		s.equal("3 [1]", s.publish("a", "").Seq, s.take("OLD", 1))
	}
	three.agree(extent{messages: 3, first: 1, last: 3})
	p.restart([3]bool{})
	for _, s := range all[1:] {
		s.answers("CONSUMER.NAMES.§", "", "[OLD]", "consumers")
		s.remove()
	}
	p.awaitFolders(0, 1) // only the meta group
}

func laterConsumerArrives(t *testing.T) {
	p := startLater(t, [3]bool{true})
	p.create("")
	p.current()
	p.await("the consumer on the later server", func() error { // the other servers would replace its level
		p.removeConsumer("C")
		p.lead(theStream, 0)
		return p.differs("n0", p.durable("C", laterLevel).Cluster.Leader)
	})
	p.fill(1, "a")
	p.current()

	// The others find the consumer when they are elected. They go on storing messages, so the stream keeps its majority.
	p.cluster.Stop(0)
	old := p.at(1)
	old.answers("STREAM.INFO.§", "", "10194 stream is offline: "+laterStop, "error.err_code", "error.description")
	p.cluster.AwaitHealth(1, 2)
	p.cluster.Start(0)
	old.equal("2 [1]", old.publish("a", "").Seq, old.take("C", 1))

	// They serve the stream again when its leader deletes the consumer.
	old.removeConsumer("C")
	old.agree(extent{messages: 2, first: 1, last: 2})
}

// The changed program gives the members of a stream another name, so its assignments have none for the other servers.
func malformedRecord(t *testing.T) {
	p := startMixed(t, `json:"members"`, `json:"mxmbers"`, [3]bool{true, true, true})
	p.create("")
	p.cluster.Stop(2)
	p.changed[2] = false
	p.cluster.Start(2)
	p.unhealthy(2, "JetStream meta layer apply error: malformed record")
	p.cluster.AwaitHealth(0, 1)
	p.equal("1", p.at(2).publish("a", "").Seq)
}
