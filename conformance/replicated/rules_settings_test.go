package replicated

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// withoutJetStream gives the servers that have no JetStream the domain of the others.
func withoutJetStream(o *harness.ClusterOptions, servers ...int) {
	tagged := o.Edit
	o.Without, o.Edit = servers, func(i int, config string) string {
		if slices.Contains(servers, i) {
			config += "jetstream { enabled: false, domain: hub }\n"
		}
		return tagged(i, config)
	}
}

// usesJetStream does the usual work of a client, with and without the name of the domain.
func (p probe) usesJetStream() {
	p.Helper()
	p.create(`"allow_direct":true`)
	p.durable("C", "")
	p.fill(2, "a")
	p.equal("[1]", p.take("C", 1))
	p.equal("hub", p.ask("INFO", "").get("domain"))
	p.equal("2", p.expect(0, p.message("$JS.hub.API.STREAM.INFO.§", "")).State.Msgs)
	for _, subject := range []string{"$JS.hub.API.DIRECT.GET.§.§.a", "$JS.hub.API.CONSUMER.MSG.NEXT.§.C"} {
		p.await(subject, func() error {
			m, err := p.nc.RequestMsg(p.message(subject, ""), attempt)
			if err != nil {
				return err
			}
			return p.differs("1", string(m.Data))
		})
	}
	p.remove()
}

var settingRules = []clusterRule{
	{"a member needs its name and that of its cluster", func(t *testing.T) {
		for option, text := range map[string]string{"server_name: n0": "`server_name`", "name: C,": "cluster name|`cluster.name`"} {
			o := probeOptions(3, nil)
			replaceInConfig(&o, option, "")
			s := harness.NewCluster(t, o).Launch(0)
			if s.Exit() == 0 || s.Log.Count(text)+s.Output.Count(text) == 0 {
				t.Errorf("without %s:\n%s", option, s.Log.Tail(5))
			}
		}
	}},
	{"three of seven servers have JetStream, and a nats-server is among the others", func(t *testing.T) {
		o := probeOptions(7, map[string]string{"A": ""})
		withoutJetStream(&o, 3, 4, 5, 6)
		o.Other = []int{6}
		cluster := harness.NewCluster(t, o)
		cluster.Start(0, 3, 4, 5, 6)
		cluster.Start(1, 2)
		newProbe(t, cluster, "A", 0).awaitMembers(0, 1, 2)
		newProbe(t, cluster, "A", 3).usesJetStream()
		p := newProbe(t, cluster, "A", 6)
		p.usesJetStream()

		// The nats-server passes each request to the system account, too. Its clients are no operators for that.
		p.create("")
		if m, err := p.nc.RequestMsg(p.call("ACCOUNT.PURGE.A", ""), time.Second); err == nil {
			t.Fatalf("an ordinary account gets the answer %s", m.Data)
		}
		p.equal("1", p.api("STREAM.NAMES", "").Total)
		newProbe(t, cluster, "admin", 6).answers("ACCOUNT.PURGE.A", "", "true", "initiated")
	}},
	{"a server without JetStream in a cluster of nats-servers that have it", func(t *testing.T) {
		o := probeOptions(4, map[string]string{"A": ""})
		withoutJetStream(&o, 3)
		o.Seat, o.Other = harness.Reference, []int{3}
		cluster := harness.StartCluster(t, o)
		p := newProbe(t, cluster, "A", 3)
		p.answers("STREAM.CREATE.§b", `{"name":"§b","num_replicas":3}`, "3", "config.num_replicas")
		p.usesJetStream()
		harness.Reload(t, cluster.Servers[3], "[n3, all]", "[n3]")
		p.usesJetStream()
	}},
	{"replication needs the login and the certificate of routes", func(t *testing.T) {
		cert, key := harness.Certificate(t)
		foreignCert, foreignKey := harness.Certificate(t)
		const security = "cluster { authorization { user: route, password: secret }, tls { cert_file: %q, key_file: %q, ca_file: " +
			"%q, insecure: true }\n"
		var third *strings.Replacer
		cluster, p := startProbed(t, func(o *harness.ClusterOptions) {
			o.Edit = func(i int, config string) string {
				config = strings.NewReplacer("cluster {", fmt.Sprintf(security, cert, key, cert), "nats://", "nats://route:secret@").Replace(config)
				if i == 2 && third != nil {
					config = third.Replace(config)
				}
				return config
			}
		})
		p.create("")
		p.current()
		for refusal, change := range map[string]*strings.Replacer{
			`(?i)authentication error|authorization violation`: strings.NewReplacer("secret", "wrong"),
			`TLS .*handshake error`:                            strings.NewReplacer(cert, foreignCert, key, foreignKey),
		} {
			cluster.Stop(2)
			third = change
			before := cluster.Servers[0].Log.Count(refusal)
			cluster.Start(2)
			cluster.Servers[0].AwaitCount(refusal, before+1)
			p.fill(1, "a")
			p.shows(2, "/jsz", "- 0", "meta_cluster.leader", "messages")
			p.answers("STREAM.INFO.§", "", "n2 true", "cluster.replicas.1.name", "cluster.replicas.1.offline")
		}
		cluster.Stop(2)
		third = nil
		cluster.Start(2)
		p.awaitMembers(0, 1, 2)
		p.agree(extent{messages: 2, first: 1, last: 2})
	}},
	{"max_ha_assets, a full queue of requests, and no reload of max_outstanding_catchup", func(t *testing.T) {
		cluster, p := startProbed(t, func(o *harness.ClusterOptions) {
			o.JetStream += ", max_outstanding_catchup: 1MB, limits { max_ha_assets: 2 }, request_queue_limit: 10"
		})
		p.create("")
		p.equal("0:1 10005:5", p.atOnce(6, func(i int) *nats.Msg { return p.other(fmt.Sprint("n", i)).stream("CREATE", "") }))
		p.other("single").create(`"num_replicas":1`)
		p.update(`"max_msgs":1`)
		p.durable("C", "") // it has no group of its own
		p.shows(0, "/jsz", "3", "ha_assets")

		const requests = 1000
		answers := harness.Subscribe(t, p.nc, nats.NewInbox(), "")
		for range requests {
			p.must(p.nc.PublishRequest(p.expand("$JS.API.STREAM.INFO.§"), answers.Subject, nil))
		}
		for range requests {
			p.receive(answers)
		}
		harness.Reload(t, cluster.Servers[0], "catchup: 1MB", "catchup: 2MB")
		cluster.Servers[0].Await("Failed to reload server configuration")
	}},
	{"tiers of an account from a resolver", tieredAccount},
}

func tieredAccount(t *testing.T) {
	operator := harness.NewKey(t, nkeys.PrefixByteOperator)
	system, account := harness.NewKey(t, nkeys.PrefixByteAccount), harness.NewKey(t, nkeys.PrefixByteAccount)
	o, tokens := options(3), t.TempDir()
	o.Config = fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver_preload { %[2]s: %s }",
		operator.Issue(jwt.NewOperatorClaims(operator.ID)), system.ID, operator.Issue(jwt.NewAccountClaims(system.ID)))
	o.Edit = func(i int, config string) string {
		return config + fmt.Sprintf("resolver { type: full, dir: \"%s/%d\" }\n", tokens, i)
	}
	cluster := harness.StartCluster(t, o)
	admin := probeWith(t, cluster, system.NewUser(), 0)
	admin.awaitMembers(0, 1, 2)
	push := func(replicated int64) {
		claims := jwt.NewAccountClaims(account.ID)
		claims.Limits.JetStreamTieredLimits = jwt.JetStreamTieredLimits{
			"R1": {DiskStorage: 1000, Streams: 1, Consumer: -1}, "R3": {DiskStorage: replicated, Streams: -1, Consumer: -1},
		}
		for _, a := range admin.everywhere() {
			a.expect(0, a.message("$SYS.REQ.ACCOUNT."+account.ID+".CLAIMS.UPDATE", operator.Issue(claims)))
		}
		for _, p := range probeWith(t, cluster, account.NewUser(), 0).everywhere() {
			p.answers("INFO", "", fmt.Sprint(replicated), "tiers.R3.limits.max_storage")
		}
	}
	push(10_000)
	p := probeWith(t, cluster, account.NewUser(), 0)
	p.expect(10120, p.stream("CREATE", `"num_replicas":2`))
	p.expect(10047, p.stream("CREATE", `"max_bytes":10001`))
	p.create(`"max_bytes":10000`)
	p.expect(10047, p.stream("UPDATE", `"max_bytes":10001`))
	p.other("single").create(`"num_replicas":1,"max_bytes":1000`)
	p.expect(10027, p.other("b").stream("CREATE", `"num_replicas":1`))
	p.durable("C", "")
	p.publish("a", strings.Repeat("x", 6000))
	p.answers("INFO", "", fmt.Sprint(3*p.info().State.Bytes, 10000, 1, 1, 0, 1),
		"tiers.R3.storage", "tiers.R3.reserved_storage", "tiers.R3.streams", "tiers.R3.consumers", "tiers.R1.storage", "tiers.R1.streams")

	// A stream above a lowered limit comes back on a wiped server that no client of the account uses. It may shrink to the limit.
	p.other("single").remove()
	push(5000)
	cluster.Stop(2)
	cluster.Wipe(2)
	cluster.Start(2)
	p.awaitMembers(0, 1, 2)
	p.agree(extent{messages: 1, first: 1, last: 1})
	p.expect(10002, p.entry("a", ""))
	p.expect(10047, p.stream("UPDATE", `"max_bytes":10001`))
	p.update(`"max_bytes":5000`)
}
