package replicated

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/stall"
)

// An apiRule is a case that needs no fault of a server, and has an account of its own.
type apiRule struct {
	name   string
	limits string // of the account
	both   bool   // the case runs with streams in memory, too
	run    func(p probe)
}

// TestRulesOfTheAPI tests creating, listing, limiting and watching streams. Each route is configured twice.
func TestRulesOfTheAPI(t *testing.T) {
	t.Parallel()
	var cases []apiRule
	accounts := map[string]string{"A": ""}
	for _, r := range slices.Concat(creationRules, answerRules, advisoryRules, loadRules) {
		for _, storage := range []string{"file", "memory"} {
			c := r
			if storage == "file" || r.both {
				c.name += " in " + storage
				accounts[fmt.Sprint("U", len(cases))], cases = r.limits, append(cases, c)
			}
		}
	}
	o := probeOptions(3, accounts)
	tagged := o.Edit
	o.Edit = func(i int, config string) string {
		_, routes, _ := strings.Cut(config, "routes: [")
		routes, _, _ = strings.Cut(routes, "]\n")
		return tagged(i, strings.Replace(config, routes, routes+", "+routes, 1))
	}
	cluster := harness.StartCluster(t, o)
	newProbe(t, cluster, "A", 0).awaitMembers(0, 1, 2)
	for _, r := range placementRules { // these need the whole cluster
		t.Run(r.name, func(t *testing.T) { r.run(newProbe(t, cluster, "A", 0)) })
	}
	together(t, len(cases), func(i int) (string, func(*testing.T)) {
		return cases[i].name, func(t *testing.T) {
			p := newProbe(t, cluster, fmt.Sprint("U", i), i%3)
			p.storage = cases[i].name[strings.LastIndex(cases[i].name, " ")+1:]
			cases[i].run(p)
		}
	})
	cluster.AwaitHealth(cluster.All()...)
}

// purgeAccount deletes all streams of the probe's account.
func (p probe) purgeAccount(account string) {
	p.Helper()
	newProbe(p.T, p.cluster, "admin", 0).answers("ACCOUNT.PURGE."+account, "", "true", "initiated")
	p.answers("STREAM.NAMES", "", "0", "total")
}

var placementRules = []apiRule{
	{name: "single replicas spread over all servers", run: func(p probe) {
		const streams = 99
		p.equal("0:99", p.atOnce(streams, func(i int) *nats.Msg {
			return p.other(fmt.Sprint("n", i)).stream("CREATE", `"num_replicas":1,"storage":"memory"`)
		}))
		for i := range 3 {
			p.await("about a third", func() error {
				if n := harness.Page(p.T, p.cluster.Servers[i], "/jsz")["streams"].(float64); n < streams/5 {
					return fmt.Errorf("n%d has %v streams", i, n)
				}
				return nil
			})
		}
		p.purgeAccount("A")
	}},
	{name: "max_bytes goes where it fits, and its reservation ends with the stream", run: func(p probe) {
		const large = `"num_replicas":1,"max_bytes":3000000000`
		for i := range 3 {
			p.other(fmt.Sprint("n", i)).create(large)
		}
		p.says(p.expect(10005, p.stream("CREATE", large)), "no suitable peers for placement, insufficient storage")
		for i := range 3 {
			p.shows(i, "/jsz", "3000000000", "reserved_storage")
		}
		p.purgeAccount("A")
		for i := range 3 {
			p.shows(i, "/jsz", "0", "reserved_storage")
		}
	}},
	{name: "an account without tiers reserves max_bytes for each replica", run: func(p probe) {
		p.create(`"max_bytes":100000`)
		p.answers("INFO", "", "300000", "reserved_storage")
		p.purgeAccount("A")
	}},
	{name: "a server shows its own usage, and the account that of all replicas", run: func(p probe) {
		p.create("")
		p.fill(3, "a")
		bytes := p.info().State.Bytes
		p.move(theStream)
		p.answers("INFO", "", fmt.Sprint(3*bytes), "storage")
		for i := range 3 {
			p.shows(i, "/varz", fmt.Sprint(bytes), "jetstream.stats.storage")
		}
		p.remove()
		p.answers("INFO", "", "0", "storage")
	}},
	{name: "tags, and the tag !jetstream with a reload", run: func(p probe) {
		p.equal("n1", p.create(`"num_replicas":1,"placement":{"tags":["ALL","!n0","!N2"]}`).Cluster.Leader)
		p.equal("<nil>", p.update(`"num_replicas":1,"placement":{}`).Config["placement"])
		s := p.other("b")
		s.says(s.expect(10005, s.stream("CREATE", `"placement":{"tags":["all","ssd"]}`)), "tags not matched ['ssd']")
		s.create("")
		s.says(s.expect(10005, s.stream("UPDATE", `"placement":{"tags":["!n0"]}`)), "tags excluded ['n0']")
		s.equal("no suitable peers for placement, tags not matched ['ssd']",
			s.expect(10005, s.stream("UPDATE", `"placement":{"tags":["ssd"]}`)).Error.Description)
		admin := newProbe(p.T, p.cluster, "admin", 0)
		for body, code := range map[string]int{"": 10005, "{}": 10005, "x": 10025} { // no server is left for a move
			admin.expect(code, admin.call("ACCOUNT.STREAM.MOVE.A."+s.name, body))
		}
		harness.Reload(p.T, p.cluster.Servers[2], "[n2, all]", `[n2, all, "!jetstream"]`)
		p.await("the exclusion", func() error {
			s.remove()
			a, _ := s.once(s.stream("CREATE", ""), attempt)
			return s.differs("no suitable peers for placement, exclude tag set", a.Error.Description)
		})
		harness.Reload(p.T, p.cluster.Servers[2], `, "!jetstream"]`, "]")
		s.answers("STREAM.CREATE.§", `{"name":"§","num_replicas":3}`, "3", "config.num_replicas")
		p.purgeAccount("A")
	}},
	{name: "step-down of the meta leader", run: func(p probe) {
		const stepDown = "META.LEADER.STEPDOWN"
		if m, err := p.nc.RequestMsg(p.call(stepDown, ""), harness.Quiet); err == nil {
			p.Fatalf("an ordinary account gets the answer %s", m.Data)
		}
		admin := newProbe(p.T, p.cluster, "admin", 1)
		elections := admin.hear("$JS.EVENT.ADVISORY.DOMAIN.LEADER_ELECTED")
		for _, wish := range []string{`"preferred":"n%d"`, `"tags":["all","N%d"]`, `"cluster":"C","tags":["n%d"]`} {
			next := (p.metaLeader() + 1) % 3
			p.await("the wanted leader", func() error {
				admin.ask(stepDown, fmt.Sprintf(`{"placement":{`+wish+`}}`, next))
				return p.differs(fmt.Sprint(next), p.metaLeader())
			})
		}
		p.equal("hub C 3", jsonText(p.receive(elections).Data).get("domain", "cluster", "replicas.#"))
		for _, wish := range []string{`"preferred":"unknown"`, `"cluster":"unknown"`, `"tags":["all","unknown"]`} {
			p.equal("10005 400", admin.ask(stepDown, `{"placement":{`+wish+`}}`).get("error.err_code", "error.code"))
		}
		admin.answers(stepDown, `{"placement":{"preferred":"n0"}}`, "10005 400", "error.err_code", "error.code")
		p.cluster.AwaitHealth(p.cluster.All()...)
	}},
}

var creationRules = []apiRule{
	{"step-down to the present leader", "", false, func(p probe) {
		p.create("")
		p.durable("C", "")
		for _, asset := range []string{"STREAM.LEADER.STEPDOWN.§", "CONSUMER.LEADER.STEPDOWN.§.C"} {
			p.answers(asset, `{"placement":{"preferred":"n1"}}`, "10005 400", "error.err_code", "error.code")
		}
	}},
	{"equal creates with sources at the account's limit", "max_streams: 2", true, func(p probe) {
		p.other("o").create("")
		const config = `"sources":[{"name":"§o"}]`
		p.equal("0:100", p.atOnce(100, func(int) *nats.Msg { return p.stream("CREATE", config) }))
		p.expect(10027, p.other("b").stream("CREATE", ""))
		p.other("o").fill(1, "a")
		p.agree(extent{messages: 1, first: 1, last: 1})
	}},
	{"max_consumers of the account counts those in flight", "max_consumers: 1", true, func(p probe) {
		p.create("")
		p.equal("0:1 10026:9", p.atOnce(10, func(i int) *nats.Msg { return p.consumer(fmt.Sprint("C", i), "") }))
	}},
	{"storage and mirror cannot change", "", true, func(p probe) {
		p.create("")
		p.expect(10052, p.stream("UPDATE", map[string]string{"file": `"storage":"memory"`, "memory": `"storage":"file"`}[p.storage]))
		p.expect(10055, p.stream("UPDATE", `"subjects":null,"mirror":{"name":"other"}`))
		p.expect(10128, p.call(`STREAM.CREATE.a\b`, `{"name":"a\\b"}`))
		p.expect(10127, p.consumer(`a\b`, ""))
		p.equal("1 1", p.publish("a", "").Seq, p.api("STREAM.NAMES", "").Total)
	}},
	{"the second of two updates in flight sees the first", "", true, func(p probe) {
		p.undisturbed(func(p probe) error {
			p.create("")
			codes, err := p.pipeline(p.stream("UPDATE", `"sealed":true`), p.stream("UPDATE", ""))
			if err == nil {
				p.equal("[- 10052] true", codes, p.info().Config["sealed"])
			}
			return err
		})
	}},
	{"a consumer follows the create of its stream at once", "", true, func(p probe) {
		for range 3 {
			p.undisturbed(func(p probe) error {
				codes, err := p.pipeline(p.stream("CREATE", ""), p.consumer("C", ""))
				if err == nil {
					p.equal("[- -]", codes)
				}
				return err
			})
		}
	}},
	{"the first message finds a new stream or subject beside a subscriber of all subjects", "", false, func(p probe) {
		harness.Subscribe(p.T, p.nc, ">", "")
		for i := range 6 {
			p.undisturbed(func(p probe) error { return p.findsNewSubjects(i % 3) })
		}
	}},
	{"a refused consumer leaves no trace", "", true, func(p probe) {
		p.create(`"retention":"workqueue"`)
		p.expect(10101, p.consumer("C", `"deliver_policy":"new"`))
		p.onEach(func() { p.equal("0 0", p.api("CONSUMER.NAMES.§", "").Total, p.api("CONSUMER.LIST.§", "").Total) })
	}},
	{"two streams may source different subjects of each other (ADR-59)", "", false, func(p probe) {
		p.create(`"sources":[{"name":"§b","filter_subject":"§b.>"}]`)
		b := p.other("b")
		b.create(p.expand(`"sources":[{"name":"§","filter_subject":"§.>"}]`))
		p.fill(1, "a")
		b.fill(1, "a")
		p.holds(extent{messages: 2, first: 1, last: 2})
		b.holds(extent{messages: 2, first: 1, last: 2})
	}},
	{"snapshot and restore", "", false, func(p probe) {
		for _, retention := range []string{"limits", "interest", "workqueue"} {
			s := p.other(retention)
			s.create(`"max_msgs":99,"retention":"` + retention + `"`)
			s.durable("A", `"filter_subject":"§.a"`)
			s.durable("B", `"filter_subject":"§.b"`)
			s.fill(6, "a", "b")
			s.next("A")
			s.take("A", 1)
			describe := func() string {
				return s.ask("STREAM.INFO.§", "").get("config") + s.content() +
					s.ask("CONSUMER.INFO.§.A", "").get("config", "delivered.stream_seq", "ack_floor.stream_seq", "num_ack_pending", "num_pending") +
					s.ask("CONSUMER.INFO.§.B", "").get("config", "delivered.stream_seq", "num_pending")
			}
			want := describe()
			request, archive := s.backUp()
			s.expect(10130, s.call("STREAM.RESTORE.§", request))
			s.remove()
			s.expect(10056, s.call("STREAM.RESTORE.other", request))
			s.restore(request, archive)
			s.onEach(func() { s.equal(want, describe()) })
		}
	}},
	{"a client that does not answer the chunks of a snapshot", "", false, func(p probe) {
		p.create("")
		for range 20 {
			p.publish("a",
				strings.Join([]string{rand.Text(), rand.Text(), rand.Text(), rand.Text(), rand.Text(), rand.Text(), rand.Text(), rand.Text()}, ""))
		}
		p.await("the end of the snapshot", func() error {
			chunks := p.hear(nats.NewInbox())
			p.ask("STREAM.SNAPSHOT.§", fmt.Sprintf(`{"deliver_subject":%q,"chunk_size":1024,"window_size":1024}`, chunks.Subject))
			for {
				if m, err := chunks.NextMsg(4 * attempt); err != nil {
					return err
				} else if len(m.Data) == 0 {
					return p.differs("408 No Flow Response", m.Header.Get("Status"), m.Header.Get("Description"))
				}
			}
		})
		p.equal("0", p.nc.Stats().Reconnects)
	}},
}

// undisturbed runs a script with a new stream. A stall may cause an election, so it excuses an error.
func (p probe) undisturbed(script func(p probe) error) {
	p.Helper()
	p.must(stall.Retry(p.T, harness.ElectionMargin, func(int) error { return script(p.other(fmt.Sprint("x", numbers.Add(1)))) }))
}

// pipeline sends requests without waiting between them, and returns the error codes of their answers.
func (p probe) pipeline(requests ...*nats.Msg) (codes []string, _ error) {
	p.Helper()
	var subs []*nats.Subscription
	for _, m := range requests {
		m.Reply = nats.NewInbox()
		subs = append(subs, harness.Subscribe(p.T, p.nc, m.Reply, ""))
	}
	for _, m := range requests {
		p.must(p.nc.PublishMsg(m))
	}
	for _, sub := range subs {
		codes = append(codes, jsonText(p.receive(sub).Data).get("error.err_code"))
	}
	if slices.Contains(codes, "10008") || slices.Contains(codes, "10118") {
		return nil, fmt.Errorf("codes %v", codes)
	}
	return codes, nil
}

// pages checks that the pages of a list have n items in order, at most limit each.
func (p probe) pages(subject, list, name string, n, limit int) {
	p.Helper()
	last := ""
	for offset := 0; offset < n; offset += limit {
		size := min(limit, n-offset)
		p.await("a whole page of "+subject, func() error {
			a := p.ask(subject, fmt.Sprintf(`{"offset":%d}`, offset))
			if err := p.differs(fmt.Sprint(n, offset, limit, size, 0), a.get("total", "offset", "limit", list+".#", "missing.#")); err != nil {
				return err
			}
			var paths []string
			for i := range size {
				paths = append(paths, fmt.Sprint(list, ".", i, name))
			}
			for next := range strings.FieldsSeq(a.get(paths...)) {
				if next <= last {
					p.Fatalf("%s has %s after %s", subject, next, last)
				}
				last = next
			}
			return nil
		})
	}
}

var answerRules = []apiRule{
	{"the account counts a consumer from its creation to its deletion", "", false, func(p probe) {
		p.create("")
		all := p.everywhere()
		late := 0
		counts := func(q probe, want int) {
			m, err := q.nc.Request("$JS.API.INFO", nil, *patience)
			q.must(err)
			var info struct{ Consumers int }
			q.must(json.Unmarshal(m.Data, &info))
			if info.Consumers != want {
				late++
				q.answers("INFO", "", fmt.Sprint(want), "consumers")
			}
		}
		const n = 6
		for i := range n {
			all[i%3].durable(fmt.Sprint("C", i), "")
			counts(all[i%3], i+1)
		}
		for i := range n {
			all[i%3].deletes(fmt.Sprint("CONSUMER.DELETE.§.C", i), "")
			counts(all[i%3], n-i-1)
		}
		if late > n/2 { // a stalled server or an election may delay a count; waiting for the tick delays two of three
			p.Errorf("%d of %d counts were late", late, 2*n)
		}
	}},
	{"the create of a named consumer may be repeated", "", false, func(p probe) {
		p.create("")
		create := func(config string) *nats.Msg {
			return p.call("CONSUMER.CREATE.§.C", `{"stream_name":"§","action":"create","config":{"name":"C","deliver_subject":"§-c"`+config+`}}`)
		}
		harness.Subscribe(p.T, p.nc, p.expand("§-c"), "") // keeps the consumer alive
		p.expect(0, create(""))
		p.expect(0, create(""))
		p.expect(10148, create(`,"description":"another"`))
	}},
	{"the position of a replicated consumer passes skipped messages", "", false, func(p probe) {
		p.create("")
		p.durable("C", `"filter_subject":"§.mine"`)
		p.durable("SINGLE", `"filter_subject":"§.mine","num_replicas":1`)
		p.fill(5, "mine", "other", "other", "other", "other")
		for name, want := range map[string]int{"C": 5, "SINGLE": 1} {
			d := p.receive(p.pull(name, `{"batch":2}`))
			p.stands(name, position{delivered: want, ackFloor: 0, unacked: 1, pending: 0})
			p.settle(delivery{Msg: d}, "+ACK")
			p.stands(name, position{delivered: want, ackFloor: want, unacked: 0, pending: 0})
		}
	}},
	{"pages of streams", "", false, func(p probe) {
		const n = 1030
		p.equal("0:1030", p.atOnce(n, func(i int) *nats.Msg {
			return p.other(fmt.Sprint("n", i)).stream("CREATE", `"num_replicas":1,"storage":"memory"`)
		}))
		p.pages("STREAM.NAMES", "streams", "", n, 1024)
		p.pages("STREAM.LIST", "streams", ".config.name", n, 256)
	}},
	{"pages of consumers", "", false, func(p probe) {
		const n = 3000
		p.create(`"max_consumers":3000`)
		p.equal("0:3000", p.atOnce(n, func(i int) *nats.Msg { return p.consumer(fmt.Sprint("C", i), "") }))
		p.pages("CONSUMER.NAMES.§", "consumers", "", n, 1024)
		p.move(theStream)
		p.pages("CONSUMER.LIST.§", "consumers", ".name", n, 256)
		p.answers("STREAM.LIST", "", "3000", "streams.0.state.consumer_count")
		for _, list := range []string{"CONSUMER.NAMES.§", "CONSUMER.LIST.§"} {
			p.equal("0 3000", p.ask(list, `{"offset":-1}`).get("offset", "total"))
		}
		p.remove()
	}},
	{"the account counts the requests to all servers", "", false, func(p probe) {
		for _, other := range p.everywhere() {
			other.expect(10059, other.call("STREAM.INFO.§", ""))
		}
		for _, other := range p.everywhere() {
			other.await("three errors", func() error {
				var total, failed int
				fmt.Sscan(other.ask("INFO", "").get("api.total", "api.errors"), &total, &failed)
				if failed < 3 || total < failed {
					return fmt.Errorf("%d requests, %d errors", total, failed)
				}
				return nil
			})
		}
	}},
	{"limits of each stream", "max_bytes_required: true, store_max_stream_bytes: 1000, memory_max_stream_bytes: 1000", true, func(p probe) {
		p.expect(10113, p.stream("CREATE", ""))
		p.expect(10122, p.stream("CREATE", `"max_bytes":1001`))
		p.create(`"max_bytes":1000`)
		p.expect(10122, p.stream("UPDATE", `"max_bytes":1001`))
	}},
	{"replicas agree at the account's limit", "max_file: 30000, max_mem: 30000", true, func(p probe) {
		p.create("")
		stored := 0
		p.await("a refusal", func() error {
			a, err := p.request(p.entry("a", strings.Repeat("x", 4000)))
			p.must(err)
			if a.Error.Code == 0 {
				stored++
			}
			return p.differs("10002", a.Error.Code)
		})
		p.equal("true", stored >= 2)
		p.agree(extent{messages: stored, first: 1, last: stored})
	}},
	{"health checks change nothing, and pass while consumers come and go", "", false, func(p probe) {
		created := p.create("").Created
		p.fill(1, "a")
		p.current()
		for i := range 30 {
			p.durable("C", "")
			p.must(p.nc.PublishMsg(p.call("CONSUMER.DELETE.§.C", "")))
			if text := p.page(i%3, "/healthz").get("error"); strings.Contains(text, "consumer") {
				p.Fatal(text)
			}
		}
		p.equal("true", p.info().Created.Equal(created))
		p.agree(extent{messages: 1, first: 1, last: 1})
	}},
}

var advisoryRules = []apiRule{
	{"advisories of a stream come once each and in order", "", false, func(p probe) {
		listener := p.at(2)
		p.undisturbed(func(p probe) error {
			events := listener.hear(p.expand("$JS.EVENT.ADVISORY.STREAM.*.§"))
			var kinds []string
			elections := 0
			step := func(last string, do func()) {
				for do(); !slices.Contains(kinds, last) && elections < 5; {
					m, err := events.NextMsg(2 * attempt)
					if err != nil {
						elections = 5 // an election has swallowed the advisory
					} else if kind := strings.Split(m.Subject, ".")[4]; kind == "LEADER_ELECTED" {
						elections++
					} else {
						kinds = append(kinds, kind)
					}
				}
			}
			var request string
			var archive []byte
			step("CREATED", func() { p.create(""); p.create("") })
			step("UPDATED", func() { p.update(`"max_msgs":5`) })
			step("SNAPSHOT_COMPLETE", func() { request, archive = p.backUp() })
			step("DELETED", p.remove)
			before := elections
			step("RESTORE_COMPLETE", func() { p.restore(request, archive) })
			return p.differs("1 [CREATED UPDATED SNAPSHOT_CREATE SNAPSHOT_COMPLETE DELETED RESTORE_CREATE RESTORE_COMPLETE]", before, kinds)
		})
	}},
	{"the audit of a request has its subject, and reaches other servers", "", false, func(p probe) {
		audits := p.at(2).hear("$JS.EVENT.ADVISORY.API")
		p.at(1).create("")
		p.equal("$JS.API.STREAM.CREATE.§ hub", jsonText(p.receive(audits).Data).get("subject", "domain"))
	}},
	{"cluster_traffic has no effect", "cluster_traffic: owner", false, func(p probe) {
		p.create("")
		p.fill(1, "a")
		p.agree(extent{messages: 1, first: 1, last: 1})
		p.equal("true", p.ask("STREAM.INFO.§", "").get("cluster.system_account"))
	}},
	{"clients cannot publish to the subjects of raft", "", false, func(p probe) {
		p.must(p.nc.Publish("$NRG.AE._meta_", nil))
		p.await("the refusal", func() error {
			return p.differs(`nats: permissions violation: Permissions Violation for Publish to "$NRG.AE._meta_"`, p.nc.LastError())
		})
	}},
}
