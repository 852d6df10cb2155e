package hosting

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"

	"peregrine/conformance/harness"
)

// busy starts a server with accounts A, B and C that have streams and consumers. S has the
// system account.
func busy(p *player, more string) {
	config := "jetstream { " + room + more + " }\nsystem_account: S\naccounts {\n S { users: [{user: s, password: x}] }\n"
	for _, name := range []string{"A", "B", "C"} {
		config += fmt.Sprintf(" %s { users: [{user: %s, password: x}], jetstream: enabled }\n", name, strings.ToLower(name))
	}
	p.start(config + "}\n")
	for _, user := range []string{"a", "b"} {
		p.make(user, "STREAM.CREATE.S", with(stream, `"max_bytes":5000`))
		p.make(user, "STREAM.CREATE.M", memStream)
		p.make(user, "CONSUMER.CREATE.S.C", durable("C"))
		p.publish(user, "s.1", 3)
		p.request(user, "$JS.API.CONSUMER.MSG.NEXT.S.C", "")
	}
}

func TestMonitoring(t *testing.T) {
	t.Parallel()
	compare(t, []example{
		{"details of accounts, streams and consumers on request", func(p *player) {
			busy(p, "")
			for _, query := range []string{"", "?accounts=true", "?streams=true", "?consumers=true", "?config=true", "?consumers=true&config=true",
				"?acc=A", "?acc=A&streams=true",
				"?acc=A&consumers=true", "?acc=A&consumers=true&config=true", "?acc=Z", "?acc=S", "?raft=true", "?acc=A&consumers=true&raft=true",
				"?accounts=true&limit=1", "?accounts=true&limit=1&offset=1", "?accounts=true&limit=1&offset=1", "?accounts=true&offset=9",
				"?accounts=true&limit=-1", "?accounts=true&limit=0",
				"?stream-leader-only=true&streams=true", "?leader-only=true", "?accounts=x", "?limit=x"} {
				p.page("/jsz" + query)
			}
		}},
		{"jsz over NATS", func(p *player) {
			busy(p, "")
			for _, body := range []string{"", `{"accounts":true}`, `{"account":"A","streams":true}`, `{"account":"A","consumer":true,"config":true}`,
				`{"accounts":true,"limit":1,"offset":1}`, `{"account":"Z"}`} {
				p.ask("s", "$SYS.REQ.SERVER.PING.JSZ", body)
			}
			for _, body := range []string{"", `{"streams":true}`, `{"consumer":true,"config":true}`} {
				p.ask("s", "$SYS.REQ.ACCOUNT.A.JSZ", body)
			}
			p.ask("s", "$SYS.REQ.ACCOUNT.Z.JSZ", "")
			p.ask("s", "$SYS.REQ.ACCOUNT.S.JSZ", "")
		}},
		{"jsz without JetStream", func(p *player) {
			p.start("port: -1\nsystem_account: S\naccounts { S { users: [{user: s, password: x}] } }")
			p.page("/jsz")
			p.page("/jsz?acc=A&consumers=true")
			p.page("/varz", "jetstream")
			p.page("/healthz?account=A")
			p.ask("s", "$SYS.REQ.SERVER.PING.JSZ", "")
			p.ask("s", "$SYS.REQ.ACCOUNT.S.JSZ", "")
			p.ask("s", "$JS.API.INFO", "")
		}},
		{"configuration, use and limits in varz", func(p *player) {
			busy(p, `, sync_interval: "3s", domain: hub, unique_tag: "az:", limits { max_ack_pending: 5000, max_request_batch: 6, max_ha_assets: `+
				`7, duplicate_window: "1h", batch { max_msgs: 8 } }`)
			p.page("/varz", "jetstream")
			p.page("/jsz")
			p.part("s", "$SYS.REQ.SERVER.PING.VARZ", "data", "jetstream")
			p.stop()
			p.start("jetstream { " + room + ", strict: false }")
			p.page("/varz", "jetstream")
		}},
		{"accountz says who has JetStream", func(p *player) {
			busy(p, "")
			for _, name := range []string{"A", "S", "$G"} {
				p.page("/accountz?acc="+name, "account_detail", "jetstream_enabled")
			}
		}},
		{"statsz has JetStream", func(p *player) {
			busy(p, "")
			p.part("s", "$SYS.REQ.SERVER.PING.STATSZ", "statsz", "jetstream")
		}},
		{"mirrors and sources, and the consumers that serve them", func(p *player) {
			p.start("jetstream { " + room + " }")
			p.make("", "STREAM.CREATE.S", stream)
			p.publish("", "s.1", 3)
			p.make("", "STREAM.CREATE.COPY", `{"name":"COPY","mirror":{"name":"S"}}`)
			p.make("", "STREAM.CREATE.SUM", `{"name":"SUM","sources":[{"name":"S"}],"duplicate_window":60000000000}`)
			p.eventually("", "STREAM.INFO.COPY", "", `"messages": 3`)
			p.eventually("", "STREAM.INFO.SUM", "", `"messages": 3`)
			p.page("/jsz?acc=$G&consumers=true")
			p.page("/jsz?acc=$G&direct-consumers=true&config=true")
			p.page("/jsz?acc=$G&streams=true&direct-consumers=true&config=true")
			p.page("/jsz", "consumers")
			p.api("", "STREAM.INFO.S", "")
			p.api("", "CONSUMER.NAMES.S", "")
		}},
		{"accounts of operators have a key and a name", func(p *player) {
			p.start(p.realm(room))
			p.push("A", storage(-1, -1), func(c *jwt.AccountClaims) { c.Tags.Add("t:1") })
			p.eventually("a", "STREAM.CREATE.S", stream, `"did_create": true`)
			p.page("/jsz?acc=" + p.id("A") + "&streams=true")
			p.page("/jsz?accounts=true", "account_details")
		}},
		{"what a check names has to be there", func(p *player) {
			busy(p, "")
			for _, query := range []string{"", "account=A", "account=A&stream=S", "account=A&stream=S&consumer=C", "stream=S",
				"account=A&consumer=C", "account=Z", "account=S", "account=A&stream=Z",
				"account=A&stream=S&consumer=Z", "js-enabled-only=true", "js-server-only=true", "js-meta-only=true", "js-enabled=true",
				"js-server-only=x"} {
				p.page("/healthz?" + query)
				p.page("/healthz?details=true&" + query)
			}
			for _, body := range []string{"", `{"account":"A","stream":"S"}`, `{"account":"A","stream":"Z"}`, `{"stream":"S"}`,
				`{"account":"A","stream":"S","consumer":"Z","details":true}`} {
				p.ask("s", "$SYS.REQ.SERVER.PING.HEALTHZ", body)
			}
		}},
		{"accounts whose time is over do not make a server unhealthy", func(p *player) {
			p.start(p.realm(room))
			p.push("A", storage(-1, -1))
			p.eventually("a", "STREAM.CREATE.S", stream, `"did_create": true`)
			p.drop("A")
			p.page("/healthz")
			p.page("/healthz?account=" + p.id("A"))
			p.page("/healthz?details=true&account=" + p.id("A"))
		}},
		{"JetStream that a reload has switched off, or never was there", func(p *player) {
			p.start("jetstream { " + room + " }")
			p.make("", "STREAM.CREATE.S", stream)
			p.reload("jetstream: false")
			for _, query := range []string{"", "?details=true", "?js-server-only=true", "?js-enabled-only=true", "?account=$G"} {
				p.page("/healthz" + query)
			}
			p.page("/jsz")
			p.reload("jetstream { " + room + " }")
			p.api("", "STREAM.INFO.S", "")
			p.page("/healthz")
		}},
		{"requests about an account", func(p *player) {
			p.start("jetstream { " + room + " }")
			for i, subject := range []string{"foo.*", "foo-1.22", "bar", "bar.>"} {
				p.make("", fmt.Sprint("STREAM.CREATE.S", i), fmt.Sprintf(`{"name":"S%d","subjects":[%q]}`, i, subject))
			}
			p.ask("", "$JS.API.INFO", `{"what":"ever"}`, "Some: header")
			for _, body := range []string{"", `{"subject":"*.22"}`, `{"subject":">"}`, `{"subject":"bar.x"}`, `{"offset":3}`, `{"offset":9}`,
				`{"offset":-1}`} {
				p.api("", "STREAM.NAMES", body)
				m := p.request("", "$JS.API.STREAM.LIST", body)
				p.note("%d streams", strings.Count(string(m.Data), `"config"`))
			}
		}},
		{"counts of subjects follow deletes and purges, also after a restart", func(p *player) {
			p.start("jetstream { " + room + " }")
			p.make("", "STREAM.CREATE.S", stream)
			for i := range 9 {
				p.publish("", fmt.Sprint("s.", i%3), 1)
			}
			show := func() { p.api("", "STREAM.INFO.S", `{"subjects_filter":"s.>","deleted_details":true}`) }
			show()
			p.make("", "STREAM.MSG.DELETE.S", `{"seq":2}`)
			show()
			p.make("", "STREAM.PURGE.S", `{"filter":"s.0"}`)
			show()
			p.stop()
			p.start("jetstream { " + room + " }")
			show()
			p.make("", "STREAM.PURGE.S", "")
			show()
		}},
		{"a consumer has no last activity before its first use", func(p *player) {
			busy(p, "")
			p.make("a", "CONSUMER.CREATE.S.D", durable("D"))
			p.api("a", "CONSUMER.INFO.S.D", "")
			m := p.request("a", "$JS.API.CONSUMER.MSG.NEXT.S.D", "")
			p.api("a", "CONSUMER.INFO.S.D", "")
			p.request("a", m.Reply, "")
			p.api("a", "CONSUMER.INFO.S.D", "")
		}},
		{"an answer may be larger than a payload may be", func(p *player) {
			p.start("max_payload: 4K\njetstream { " + room + " }")
			p.make("", "STREAM.CREATE.S", stream)
			for i := range 300 {
				p.publish("", fmt.Sprintf("s.a-long-subject.%d", i), 1)
			}
			m := p.request("", "$JS.API.STREAM.INFO.S", `{"subjects_filter":">"}`)
			p.note("%d subjects", strings.Count(string(m.Data), "a-long-subject"))
		}},
		{"another account hears advisories through an import", func(p *player) {
			p.start(strings.Replace(shared(`{stream: "$JS.EVENT.>"}`, `{stream: {account: A, subject: "$JS.EVENT.>"}}`), "system_account", "#", 1))
			events := p.subscribe("b", "$JS.EVENT.ADVISORY.STREAM.>")
			audits := p.subscribe("b", "$JS.EVENT.ADVISORY.API")
			p.make("a", "STREAM.CREATE.S", stream)
			p.note("%s", p.json(p.next(events).Data))
			p.note("%s", p.json(p.next(audits).Data))
		}},
	})
}

// part notes a part of an answer.
func (p *player) part(user, subject string, names ...string) {
	p.t.Helper()
	m := p.request(user, subject, "")
	p.note("%s %v\n%s", subject, names, p.json(member(p, m.Data, names...)))
}

// TestHiddenConsumers checks that consumers that serve mirrors have a list of their own.
func TestHiddenConsumers(t *testing.T) {
	t.Parallel()
	p := newPlayer(t, harness.Peregrine)
	p.start("jetstream { " + room + " }")
	p.make("", "STREAM.CREATE.S", stream)
	p.publish("", "s.1", 1)
	p.make("", "STREAM.CREATE.COPY", `{"name":"COPY","mirror":{"name":"S"}}`)
	p.eventually("", "STREAM.INFO.COPY", "", `"messages": 1`)
	for query, lists := range map[string][2]bool{"streams": {}, "direct-consumers=1&streams": {false, true}, "consumers": {},
		"direct-consumers=1&consumers": {false, true}} {
		_, body := p.get("/jsz?acc=$G&" + query + "=1")
		if have := [2]bool{strings.Contains(string(body), `"consumer_detail"`),
			strings.Contains(string(body), `"direct_consumer_detail"`)}; have != lists {
			t.Errorf("%s: lists %v, not %v", query, have, lists)
		}
	}
}

// TestSilentLeader checks that over NATS a server without JetStream leads nothing and does
// not answer.
func TestSilentLeader(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		p := newPlayer(t, seat)
		p.start("system_account: S\naccounts { S { users: [{user: s, password: x}] } }")
		answers := p.subscribe("s", "answers")
		p.send("s", "$SYS.REQ.SERVER.PING.JSZ", "answers", `{"leader_only":true}`)
		p.send("s", "$SYS.REQ.SERVER.PING.JSZ", "answers", ``)
		if text := string(p.next(answers).Data); !strings.Contains(text, `"disabled":true`) {
			t.Errorf("answered %s", text)
		}
		if n, _, _ := answers.Pending(); n != 0 {
			t.Errorf("%d more answers", n)
		}
	})
}
