package hosting

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/conformance/harness"
)

// shared is a configuration in which B uses the JetStream of A. more is added to what A exports
// and B imports.
func shared(exports, imports string) string {
	return `jetstream { ` + room + ` }
accounts {
  A { users: [{user: a, password: x}], jetstream: enabled, exports: [` + exports + `] }
  B { users: [{user: b, password: x}], imports: [` + imports + `] }
}
`
}

func TestRealms(t *testing.T) {
	t.Parallel()
	compare(t, []example{
		{"tiers limit streams by their replicas", func(p *player) {
			p.start(p.realm(room))
			tier := func(name string) func(*jwt.AccountClaims) {
				return func(c *jwt.AccountClaims) {
					c.Limits.JetStreamTieredLimits = jwt.JetStreamTieredLimits{name: {MemoryStorage: 1000, DiskStorage: 2000, Streams: 2, Consumer: 1}}
				}
			}
			p.push("A", tier("R3"))
			p.eventually("a", "INFO", "", `"R3"`) // the account follows its token a little later
			p.api("a", "STREAM.CREATE.S", stream)
			p.push("A", tier("R1"))
			p.eventually("a", "STREAM.CREATE.S", with(stream, `"max_bytes":1500`), `"did_create": true`)
			p.make("a", "CONSUMER.CREATE.S.C", durable("C"))
			p.publish("a", "s.1", 3)
			p.api("a", "INFO", "")
			p.api("a", "STREAM.CREATE.T", `{"name":"T","subjects":["t"],"max_bytes":501}`)
			p.api("a", "STREAM.CREATE.T", `{"name":"T","subjects":["t"],"max_bytes":500}`)
			p.api("a", "STREAM.CREATE.M", memStream)
			p.api("a", "CONSUMER.CREATE.S.D", durable("D"))
			p.page("/jsz?acc=" + p.id("A"))
		}},
		{"a stream whose tier is gone refuses messages", func(p *player) {
			p.start(p.realm(room))
			for _, name := range []string{"R1", "R3"} {
				p.push("A", func(c *jwt.AccountClaims) {
					c.Limits.JetStreamTieredLimits = jwt.JetStreamTieredLimits{name: {DiskStorage: 2000}}
				})
				if name == "R1" {
					p.eventually("a", "STREAM.CREATE.S", stream, `"did_create": true`)
				}
			}
			p.eventually("a", "INFO", "", `"R3"`)
			p.ask("a", "s.1", "")
		}},
		{"a token changes limits at once, also back", func(p *player) {
			p.start(p.realm(room))
			p.push("A", storage(1000, 1000))
			p.eventually("a", "STREAM.CREATE.S", with(stream, `"max_bytes":1000`), `"did_create": true`)
			p.push("A", storage(1000, 3000))
			p.eventually("a", "INFO", "", "3000")
			p.api("a", "STREAM.CREATE.T", `{"name":"T","subjects":["t"],"max_bytes":2000}`)
			p.push("A", storage(1000, 500))
			p.eventually("a", "INFO", "", `"max_storage": 500`)
			p.api("a", "STREAM.CREATE.U", `{"name":"U","subjects":["u"],"max_bytes":1}`)
		}},
		{"a token whose limits are all zero has no JetStream", func(p *player) {
			p.start(p.realm(room))
			p.push("A", storage(-1, -1))
			p.eventually("a", "STREAM.CREATE.S", stream, `"did_create": true`)
			p.push("A", func(c *jwt.AccountClaims) { c.Limits.JetStreamLimits = jwt.JetStreamLimits{} })
			p.eventually("a", "INFO", "", "10039")
			p.api("a", "STREAM.INFO.S", "")
			p.push("A", storage(-1, -1))
			p.eventually("a", "STREAM.INFO.S", "", `"state"`)
		}},
		{"streams of accounts are served after a restart before anybody logs in", func(p *player) {
			config := p.realm(room)
			p.start(config)
			p.push("A", storage(-1, -1))
			p.eventually("a", "STREAM.CREATE.S", stream, `"did_create": true`)
			p.publish("a", "s.1", 3)
			p.stop()
			p.start(config)
			p.page("/jsz?acc=" + p.id("A") + "&streams=true")
			p.page("/healthz?account=" + p.id("A") + "&stream=S")
			p.api("a", "STREAM.INFO.S", "")
		}},
		{"imports reach streams that are there, until a reload takes them away", func(p *player) {
			const export, into = `{stream: "s.>"}, {service: "put.>"}`, `{service: {account: A, subject: "put.>"}, to: "far.>"}`
			p.start(shared(export, ""))
			p.make("a", "STREAM.CREATE.S", `{"name":"S","subjects":["put.>"]}`)
			p.ask("b", "far.1", "hello")
			p.stop()
			p.start(shared(export, into))
			p.ask("b", "far.1", "hello")
			p.reload(shared(export, ""))
			p.ask("b", "far.1", "hello")
			p.api("a", "STREAM.INFO.S", "")
		}},
		{"the system account purges an account, and nobody else does", func(p *player) {
			p.start(p.realm(room))
			p.push("A", storage(-1, -1))
			p.eventually("a", "STREAM.CREATE.S", stream, `"did_create": true`)
			p.publish("a", "s.1", 3)
			p.api("sys", "ACCOUNT.PURGE.a/b", "")
			p.api("sys", "ACCOUNT.PURGE.nobody", "")
			p.api("sys", "ACCOUNT.PURGE."+p.id("A"), "")
			p.eventually("a", "STREAM.INFO.S", "", "10059")
			p.api("a", "INFO", "")
			p.make("a", "STREAM.CREATE.S", stream)
			p.publish("a", "s.1", 1)
		}},
		{"another account pulls and acknowledges through imports", func(p *player) {
			p.start(shared(`{service: "$JS.API.>", response: stream}, {service: "$JS.ACK.>"}, {stream: "deliver.>"}`,
				`{service: {account: A, subject: "$JS.API.>"}, to: "js.A.>"}, {service: {account: A, subject: "$JS.ACK.>"}}, {stream: {account: `+
					`A, subject: "deliver.>"}}`))
			p.make("a", "STREAM.CREATE.S", stream)
			p.make("a", "CONSUMER.CREATE.S.C", durable("C"))
			p.publish("a", "s.1", 3)
			p.ask("b", "js.A.INFO", "")
			p.ask("b", "js.A.STREAM.NAMES", "")
			inbox := p.subscribe("b", "answers")
			p.send("b", "js.A.CONSUMER.MSG.NEXT.S.C", "answers", `{"batch":3,"expires":60000000000}`)
			for range 3 {
				m := p.next(inbox)
				p.note("%s %s", m.Subject, m.Data)
				p.ask("b", m.Reply, "+ACK")
			}
			p.api("a", "CONSUMER.INFO.S.C", "")
			push := p.subscribe("b", "deliver.b")
			p.make("a", "CONSUMER.CREATE.S.P", durable("P", `"deliver_subject":"deliver.b"`))
			m := p.next(push)
			p.note("%s %s", m.Subject, m.Data)
			p.ask("b", m.Reply, "+ACK")
		}},
		{"an account with JetStream has no other domain", func(p *player) {
			p.refused(accounts(room, "enabled") + `default_js_domain { A: "leaf" }`)
		}},
		{"domains are tokens of subjects", func(p *player) {
			for _, domain := range []string{"C.ORE", " ", "\\t", "*", "ACK"} {
				p.refused(`jetstream { domain: "` + domain + `" }`)
			}
		}},
		{"the API answers under its domain, and key-value buckets take values there", func(p *player) {
			p.start(`jetstream { ` + room + `, domain: hub }`)
			p.api("", "INFO", "")
			p.ask("", "$JS.hub.API.INFO", "")
			p.ask("", "$JS.other.API.INFO", "")
			p.ask("", "$JS.hub.API.STREAM.CREATE.KV_B", `{"name":"KV_B","subjects":["$KV.B.>"],"allow_direct":true}`)
			p.ask("", "$JS.hub.API.$KV.B.key", "value")
			p.ask("", "$JS.hub.API.DIRECT.GET.KV_B.$KV.B.key", "")
			p.ask("", "$JS.hub.API.$OBJ.B.C.x", "chunk")
			p.ask("", "$JS.hub.API.NOSUCH.x", "")
			p.page("/jsz", "config")
			p.page("/accountz?acc=$G", "account_detail", "mappings")
		}},
		{"sizes of the server grow by a reload and do not shrink", func(p *player) {
			of := func(mem, file string) string { return "jetstream { max_mem: " + mem + ", max_file: " + file + " }" }
			p.start(of("1M", "1M"))
			p.reload(of("2M", "3M"))
			p.page("/jsz", "config")
			p.api("", "STREAM.CREATE.S", with(stream, `"max_bytes":2500000`))
			p.reload(of("1M", "3M"))
			p.reload(of("2M", "1M"))
			p.reload(of("-1", "3M"))
			p.reload(`jetstream { max_mem: 2M, max_file: 3M, domain: new }`)
			p.reload(`jetstream { max_mem: 2M, max_file: 3M, strict: false }`)
			p.reload(`jetstream { max_mem: 2M, max_file: 3M, limits { batch { max_msgs: 5 } } }`)
			p.reload(`jetstream { max_mem: 2M, max_file: 3M, store_dir: "$DIR/other" }`)
			p.page("/jsz", "config")
		}},
		{"JetStream takes no connections of an account", func(p *player) {
			p.start(strings.Replace(accounts(room, "enabled"), "jetstream: enabled", "jetstream: enabled, limits { max_conn: 1 }", 1))
			p.make("a", "STREAM.CREATE.S", stream)
			p.make("a", "STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S"}}`)
			p.make("a", "CONSUMER.CREATE.S.C", durable("C", `"deliver_subject":"d"`))
			p.publish("a", "s.1", 1)
		}},
		{"the system account is answered under a domain", func(p *player) {
			p.start(p.realm(room + ", domain: hub"))
			p.ask("sys", "$JS.hub.API.INFO", "")
			p.api("sys", "INFO", "")
			p.push("SYS", func(c *jwt.AccountClaims) { c.Description = "new" })
			p.ask("sys", "$JS.hub.API.INFO", "")
			p.ask("sys", "$JS.hub.API.STREAM.NAMES", "")
		}},
		{"accounts whose time is over", func(p *player) {
			p.start(p.realm(room))
			p.push("A", storage(-1, -1), func(c *jwt.AccountClaims) { c.Expires = time.Now().Add(time.Hour).Unix() })
			p.eventually("a", "STREAM.CREATE.S", stream, `"did_create": true`)
			p.page("/healthz")
		}},
	})
}

// TestReturn covers the end of Z4 for Peregrine alone: nats-server 2.15.3 lets nobody into an
// account that was deleted, whatever token comes later.
func TestReturn(t *testing.T) {
	t.Parallel()
	p := newPlayer(t, harness.Peregrine)
	p.start(p.realm("max_mem: 1M, max_file: 1000"))
	p.push("A", storage(0, 1000))
	p.eventually("a", "STREAM.CREATE.S", with(stream, `"max_bytes":1000`), `"did_create": true`)
	p.publish("a", "s.1", 3)
	p.push("B", storage(0, 1000))
	p.eventually("b", "INFO", "", "10039") // there is no room for what B may use
	p.drop("A")
	p.push("B", storage(0, 999))
	p.eventually("b", "STREAM.CREATE.S", stream, `"did_create": true`)
	p.push("B", func(c *jwt.AccountClaims) { c.Limits.JetStreamLimits = jwt.JetStreamLimits{} })
	p.eventually("b", "INFO", "", "10039")
	p.push("A", storage(0, 1000))
	p.again("a")
	p.eventually("a", "STREAM.INFO.S", "", `"messages": 3`)
	if said := p.transcript.String(); strings.Count(said, "10039") != 2 {
		t.Error(said)
	}
}
