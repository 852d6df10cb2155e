package replicated

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// operated is a cluster of three servers whose accounts come from an operator. Server i has the tag n<i>.
type operated struct {
	*harness.Cluster
	operator, system harness.Key
}

func startOperated(t *testing.T, seat harness.Seat) *operated {
	c := &operated{operator: harness.NewKey(t, nkeys.PrefixByteOperator), system: harness.NewKey(t, nkeys.PrefixByteAccount)}
	o, tokens := options(3), t.TempDir()
	o.Seat, o.Config = seat, fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver_preload { %[2]s: %s }",
		c.operator.Issue(jwt.NewOperatorClaims(c.operator.ID)), c.system.ID, c.operator.Issue(jwt.NewAccountClaims(c.system.ID)))
	o.Edit = func(i int, config string) string {
		return config + fmt.Sprintf("resolver { type: full, dir: \"%s/%d\", allow_delete: true }\nserver_tags: [n%[2]d]\n", tokens, i)
	}
	c.Cluster = harness.StartCluster(t, o)
	probeWith(t, c.Cluster, c.system.NewUser(), 0).awaitMembers(0, 1, 2)
	return c
}

// A tenant is an account of an operated cluster. Its probes are connected to server 0.
type tenant struct {
	probe
	admin             probe // of the system account
	operator, account harness.Key
}

func (c *operated) newTenant(t *testing.T, limits jwt.OperatorLimits) *tenant {
	a := &tenant{admin: probeWith(t, c.Cluster, c.system.NewUser(), 0), operator: c.operator,
		account: harness.NewKey(t, nkeys.PrefixByteAccount)}
	a.setLimits(limits)
	a.probe = probeWith(t, c.Cluster, a.account.NewUser(), 0)
	for _, p := range a.everywhere() { // a nats-server refuses a stream while it loads the account
		p.answers("INFO", "", "-", "error")
		p.nc.Close()
	}
	return a
}

// setLimits returns when all servers have the limits.
func (a *tenant) setLimits(limits jwt.OperatorLimits) {
	claims := jwt.NewAccountClaims(a.account.ID)
	claims.Limits.JetStreamLimits, claims.Limits.JetStreamTieredLimits = limits.JetStreamLimits, limits.JetStreamTieredLimits
	for _, answer := range a.admin.askAll("$SYS.REQ.CLAIMS.UPDATE", a.operator.Issue(claims)) {
		a.admin.equal("-", answer.get("error"))
	}
}

// askAll sends a request until each server has answered it.
func (p probe) askAll(subject, body string) (all []jsonText) {
	p.Helper()
	p.await(subject, func() error {
		answers := harness.Subscribe(p.T, p.nc, nats.NewInbox(), "")
		p.must(p.nc.PublishRequest(subject, answers.Subject, []byte(body)))
		for all = nil; len(all) < p.cluster.Size; {
			m, err := answers.NextMsg(attempt)
			if err != nil {
				return err
			}
			all = append(all, m.Data)
		}
		return nil
	})
	return all
}

// roomyLimits returns limits that no test reaches: for the whole account, or for the tiers R1 and R3.
func roomyLimits(tiered bool) jwt.OperatorLimits {
	roomy := jwt.JetStreamLimits{DiskStorage: 1 << 20, MemoryStorage: 1 << 20, Streams: -1, Consumer: -1}
	if tiered {
		return jwt.OperatorLimits{JetStreamTieredLimits: jwt.JetStreamTieredLimits{"R1": roomy, "R3": roomy}}
	}
	return jwt.OperatorLimits{JetStreamLimits: roomy}
}

// TestAccountCountsConsumers follows the numbers in the info of an account through changes of tiers, leaders and servers.
func TestAccountCountsConsumers(t *testing.T) {
	t.Parallel()
	c := startOperated(t, options(3).Seat)
	a := c.newTenant(t, roomyLimits(true))
	type usage struct{ consumers, consumersR1, consumersR3, streamsR3 int }
	counts := func(u usage, servers ...int) {
		t.Helper()
		want := fmt.Sprint(u.consumers, u.consumersR1, u.consumersR3, u.streamsR3)
		for _, i := range servers {
			a.at(i).answers("INFO", "", want, "consumers", "tiers.R1.consumers", "tiers.R3.consumers", "tiers.R3.streams")
		}
	}
	single := a.other("single")
	single.create(a.onServer(2))
	single.durable("C", "")
	a.create("")
	a.durable("C", "")
	a.durable("D", "")
	a.durable("ONE", `"num_replicas":1`)
	a.durable("EPHEMERAL", `"durable_name":"","name":"EPHEMERAL","inactive_threshold":3600000000000`)
	a.lead(theStream, 2)
	counts(usage{consumers: 5, consumersR1: 3, consumersR3: 2, streamsR3: 1}, 0, 1, 2)

	// Another server takes one stream over. The other stream has no leader, and its consumer still counts.
	c.Kill(2)
	a.durable("E", "")
	counts(usage{consumers: 6, consumersR1: 3, consumersR3: 3, streamsR3: 1}, 0, 1)
	c.Stop(1)
	c.Start(1)
	counts(usage{consumers: 6, consumersR1: 3, consumersR3: 3, streamsR3: 1}, 0, 1)
	single.remove()
	counts(usage{consumers: 5, consumersR1: 2, consumersR3: 3, streamsR3: 1}, 0, 1)
	c.Start(2)
	counts(usage{consumers: 5, consumersR1: 2, consumersR3: 3, streamsR3: 1}, 2)

	a.update(`"retention":"interest"`) // an ephemeral consumer now has the replicas of its stream
	counts(usage{consumers: 5, consumersR1: 1, consumersR3: 4, streamsR3: 1}, 0, 1, 2)
	limits := roomyLimits(true)
	delete(limits.JetStreamTieredLimits, "R3")
	a.setLimits(limits)
	a.answers("INFO", "", "0 1", "tiers.R3.limits.max_storage", "tiers.R3.streams")
}

// TestMemberWithStreamsOfAGoneAccountIsHealthy restarts the servers one by one, as after the removal of an account.
func TestMemberWithStreamsOfAGoneAccountIsHealthy(t *testing.T) {
	t.Parallel()
	createBoth := func(p probe) {
		p.create("")
		p.other("single").create(p.onServer(1))
		p.nc.Close()
	}
	restart := func(t *testing.T, c *harness.Cluster, account string) {
		for i := range c.Size {
			c.Stop(i)
			c.Start(i)
			c.AwaitHealth(i)
			c.Servers[i].Await("JetStream account ." + account + ".* not served")
		}
	}
	t.Run("configuration", func(t *testing.T) {
		c := harness.StartCluster(t, probeOptions(3, map[string]string{"A": ""}))
		createBoth(newProbe(t, c, "A", 0))
		c.Config = probeAccounts(nil)
		restart(t, c, "A")
		admin := newProbe(t, c, "admin", 0)
		admin.await("a dashboard without findings", func() error {
			page, want := admin.page(0, "/dashboard/api/status"), "0"
			if strings.HasPrefix(page.get("findings.0.title"), "The disk is ") { // the machine's own may be nearly full
				want = "3"
			}
			return admin.differs(want, page.get("findings.#"))
		})
	})
	t.Run("operator", func(t *testing.T) {
		c := startOperated(t, harness.Peregrine)
		a := c.newTenant(t, roomyLimits(false))
		createBoth(a.probe)
		deletion := jwt.NewGenericClaims(c.operator.ID)
		deletion.Data["accounts"] = []string{a.account.ID}
		for _, answer := range a.admin.askAll("$SYS.REQ.CLAIMS.DELETE", c.operator.Issue(deletion)) {
			a.equal("-", answer.get("error"))
		}
		restart(t, c.Cluster, a.account.ID)
	})
}
