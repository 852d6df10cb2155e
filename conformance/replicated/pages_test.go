package replicated

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// TestPagesOfACluster tests the parts of monitoring, traces and infos that only a cluster has.
func TestPagesOfACluster(t *testing.T) {
	t.Parallel()
	cases := []struct {
		name string
		run  func(p probe)
	}{
		{"each server lists the members of the meta group with their ids", probe.listsMetaMembers},
		{"jsz names the raft groups and the account of their traffic", probe.namesGroups},
		{"the consumer of a mirror shows only at the origin's leader, and the lag at the mirror's leader", probe.showsMirrors},
		{"of three servers, one is healthy for a stream or consumer with one replica", probe.pingsHealth},
		{"a trace without delivery leaves no gap, also after a change of the leader", probe.tracesOnly},
		{"no server shows a consumer before it exists", probe.showsWholeConsumers},
		{"a new leader goes on with the last message of each subject", probe.keepsLastPerSubject},
	}
	accounts := map[string]string{}
	for i := range cases {
		accounts[fmt.Sprint("U", i)] = ""
	}
	cluster := harness.StartCluster(t, probeOptions(3, accounts))
	first := newProbe(t, cluster, "U0", 0)
	first.awaitMembers(0, 1, 2)
	together(t, len(cases), func(i int) (string, func(*testing.T)) {
		return cases[i].name, func(t *testing.T) { cases[i].run(newProbe(t, cluster, fmt.Sprint("U", i), i%3)) }
	})
	t.Run("jsz describes the last snapshot of the meta group", func(t *testing.T) { newProbe(t, cluster, "U0", 0).describesSnapshots() })
}

func (p probe) listsMetaMembers() {
	for i := range 3 {
		p.await("the members", func() error {
			members := p.peersOf(i)
			slices.SortFunc(members, func(a, b metaPeer) int { return strings.Compare(a.Name, b.Name) })
			// The ids are the hashes of the names, as with nats-server.
			return p.differs("[{n0 6DVFpukC} {n1 fjFyEjc1} {n2 44jzkV9D}]", members)
		})
	}
}

// detailsOf is the page with the streams of the account of a case.
func (p probe) detailsOf(query string) string {
	return "/jsz?acc=" + p.nc.Opts.User + "&streams=1&" + query
}

const firstStream = "account_details.0.stream_detail.0."

func (p probe) namesGroups() {
	p.create("")
	p.durable("C", "")
	group := p.ask("STREAM.INFO.§", "").get("cluster.raft_group")
	p.equal("true", strings.HasPrefix(group, "S-R3F-"))
	for i := range 3 {
		p.shows(i, p.detailsOf("consumers=1&raft=1"), fmt.Sprint(group, " C true SYS"), firstStream+"stream_raft_group",
			firstStream+"consumer_raft_groups.0.name",
			firstStream+"cluster.system_account", firstStream+"cluster.traffic_account")
		p.shows(i, "/raftz", "true SYS", "SYS._meta_.system_account", "SYS._meta_.traffic_account")
	}
}

func (p probe) showsMirrors() {
	p.create("")
	p.fill(3, "a")
	mirror := p.mirrorOf("m", "")
	mirror.holds(extent{messages: 3, first: 1, last: 3})
	const secondStream = "account_details.0.stream_detail.1."
	p.await("the pages", func() (err error) {
		origin, copier := p.leader(theStream), mirror.leader(theStream)
		for i := range 3 {
			page := p.page(i, p.detailsOf("consumers=1&direct-consumers=1"))
			direct, lag := map[bool]string{true: "§", false: "-"}[i == origin], map[bool]string{true: "0", false: "-"}[i == copier]
			err = errors.Join(err, p.differs("§ - "+direct+" "+lag,
				page.get(firstStream+"name", firstStream+"consumer_detail", firstStream+"direct_consumer_detail.0.stream_name",
					secondStream+"mirror.lag")))
		}
		return err
	})
}

func (p probe) pingsHealth() {
	p.create(`"num_replicas":1`)
	p.durable("C", "")
	admin := newProbe(p.T, p.cluster, "admin", 0)
	for _, more := range []string{"", `,"consumer":"C"`} {
		request := fmt.Sprintf(`{"account":%q,"stream":%q%s}`, p.nc.Opts.User, p.name, more)
		p.await("three answers", func() error {
			sub := harness.Subscribe(p.T, admin.nc, nats.NewInbox(), "")
			defer sub.Unsubscribe()
			p.must(admin.nc.PublishRequest("$SYS.REQ.SERVER.PING.HEALTHZ", sub.Subject, []byte(request)))
			all := ""
			for range 3 {
				m, err := sub.NextMsg(attempt)
				if err != nil {
					return err
				}
				all += jsonText(m.Data).get("data.status", "data.error") + "\n"
			}
			if strings.Count(all, "ok -\n") != 1 || strings.Count(all, "not found") != 2 {
				return errors.New(all)
			}
			return nil
		})
	}
}

func (p probe) tracesOnly() {
	p.create("")
	for seq := 1; seq <= 3; seq++ {
		near := p.at(p.leader(theStream))
		events := harness.Subscribe(p.T, near.nc, nats.NewInbox(), "")
		p.await("the event of the stream", func() error {
			p.must(near.nc.PublishMsg(p.message("§.a", "", "Nats-Trace-Dest: "+events.Subject, "Nats-Trace-Only: true")))
			m, err := events.NextMsg(attempt)
			if err == nil && !strings.Contains(string(m.Data), p.expand(`"stream":"§"`)) {
				err = errors.New(string(m.Data))
			}
			return err
		})
		p.equal(fmt.Sprint(seq), p.publish("a", "").Seq)
		p.move(theStream)
	}
	p.agree(extent{messages: 3, first: 1, last: 3})
}

func (p probe) showsWholeConsumers() {
	p.create("")
	p.fill(2, "a")
	askers := p.everywhere()
	for n := range 5 {
		name := fmt.Sprint("C", n)
		p.must(p.nc.PublishRequest(p.consumer(name, "").Subject, nats.NewInbox(), p.consumer(name, "").Data))
		for _, a := range askers {
			if got := a.ask("CONSUMER.INFO.§."+name, "").get("error.err_code", "num_pending"); got != "10014 -" {
				p.equal("- 2", got)
			}
		}
		p.durable(name, "")
		for _, a := range askers {
			p.equal("2", a.about(name).Pending)
		}
	}
}

func (p probe) keepsLastPerSubject() {
	p.create("")
	p.fill(6, "a", "b", "b", "c", "a", "c")
	p.durable("C", `"deliver_policy":"last_per_subject","filter_subject":"§.>"`)
	for _, seq := range []string{"[3]", "[5]", "[6]"} {
		p.equal(seq, p.take("C", 1))
		p.move(theStream)
	}
	p.dry("C")
}

// A server that has lost its disk writes a checkpoint when it has copied the meta group.
func (p probe) describesSnapshots() {
	snapshot := func() (s struct {
		Pending int           `json:"pending_entries"`
		Time    time.Time     `json:"last_time"`
		Took    time.Duration `json:"last_duration"`
	}) {
		var page struct {
			Meta struct{ Snapshot json.RawMessage } `json:"meta_cluster"`
		}
		p.must(json.Unmarshal(p.page(2, "/jsz"), &page))
		p.must(json.Unmarshal(page.Meta.Snapshot, &s))
		return s
	}
	p.cluster.Kill(2)
	p.cluster.Wipe(2)
	before := time.Now()
	p.cluster.Start(2)
	p.shows(2, "/healthz?js-meta-only=true", "ok", "status") // its unreplicated streams are offline
	p.await("a snapshot", func() error {
		s := snapshot()
		return p.differs("true UTC true", s.Time.After(before), s.Time.Location(), s.Took >= 0)
	})
	p.await("entries after the snapshot", func() error {
		p.other(fmt.Sprint(numbers.Add(1))).create(`"num_replicas":1`)
		return p.differs("true", snapshot().Pending > 0)
	})
	p.equal("false", p.page(p.metaLeader(), "/varz").get("jetstream.meta.snapshot.pending_entries") == "-")
}
