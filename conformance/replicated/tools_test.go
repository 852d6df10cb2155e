package replicated

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// TestReportsForTools checks the figures and names on which collectors and the nats command rely, with both kinds of servers.
func TestReportsForTools(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		o := probeOptions(3, map[string]string{"A": "", "B": ""})
		o.Seat, o.Config = seat, o.Config+"no_auth_user: B\n"
		cluster := harness.StartCluster(t, o)
		admin := newProbe(t, cluster, "admin", 0)
		admin.awaitMembers(0, 1, 2)
		if seat == harness.Reference {
			newProbe(t, cluster, "A", 0).awaitPlacement()
		}

		t.Run("a no_auth_user is a login", func(t *testing.T) {
			newProbe(t, cluster, "admin", 0).shows(0, "/varz", "true", "auth_required")
		})
		t.Run("a list of subscriptions is never missing", func(t *testing.T) {
			for _, a := range newProbe(t, cluster, "admin", 0).askAll("$SYS.REQ.SERVER.PING.SUBSZ", `{"subscriptions":true}`) {
				if a.get("data.subscriptions_list") == "-" {
					t.Errorf("no list in %s", a)
				}
			}
		})
		t.Run("only the meta leader lists its peers", func(t *testing.T) {
			newProbe(t, cluster, "admin", 0).statistics("C true true, _meta_ - -, _meta_ - -",
				"statsz.jetstream.meta.name", "statsz.jetstream.meta.replicas.0.current", "statsz.jetstream.meta.replicas.1.current")
		})
		t.Run("accounts with connections or streams are active", func(t *testing.T) {
			admin, p := newProbe(t, cluster, "admin", 0), newProbe(t, cluster, "A", 1)
			admin.statistics("n0 1, n1 2, n2 1", "server.name", "statsz.active_accounts")
			p.create(p.onServer(2))
			admin.statistics("n0 1, n1 2, n2 2", "server.name", "statsz.active_accounts")
			p.update(`"placement":null`)
			admin.statistics("n0 2, n1 2, n2 2", "server.name", "statsz.active_accounts")
			p.remove()
			p.nc.Close()
			admin.statistics("n0 1, n1 1, n2 1", "server.name", "statsz.active_accounts")
		})
		t.Run("each stream and consumer has a group name of its own", func(t *testing.T) { newProbe(t, cluster, "B", 0).namesAllGroups() })
	})
}

// statistics waits until the statistics of all servers have the wanted values, in sorted order.
func (p probe) statistics(want string, paths ...string) {
	p.Helper()
	p.await("the statistics", func() error {
		var all []string
		for _, a := range p.askAll("$SYS.REQ.SERVER.PING.STATSZ", "") {
			all = append(all, a.get(paths...))
		}
		slices.Sort(all)
		return p.differs(want, strings.Join(all, ", "))
	})
}

// namesAllGroups counts the servers for each name of a group, as `nats server stream-check` and `consumer-check` do.
func (p probe) namesAllGroups() {
	for i, config := range []string{"", p.onServer(1), p.onServer(1), p.onServer(1) + `,"storage":"memory"`} {
		s := p.other(fmt.Sprint("n", i))
		s.create(config)
		s.durable("C", "")
		s.durable("D", "")
	}
	p.await("the names", func() error {
		servers := map[string]int{}
		for i := range 3 {
			page := p.page(i, p.detailsOf("consumers=1&raft=1"))
			p.equal("- -", page.get(firstStream+"config", firstStream+"consumer_detail.0.config"))
			for s := range 4 {
				for _, path := range []string{"stream_raft_group", "consumer_raft_groups.0.raft_group", "consumer_raft_groups.1.raft_group"} {
					servers[page.get(fmt.Sprintf("account_details.0.stream_detail.%d.%s", s, path))]++
				}
			}
		}
		var groups []string
		for name, n := range servers {
			if name != "-" {
				groups = append(groups, fmt.Sprintf("%.5s:%d", name, n))
			}
		}
		slices.Sort(groups)
		return p.differs("[C-R1F:1 C-R1F:1 C-R1F:1 C-R1F:1 C-R1M:1 C-R1M:1 C-R3F:3 C-R3F:3 S-R1F:1 S-R1F:1 S-R1M:1 S-R3F:3]", groups)
	})
}
