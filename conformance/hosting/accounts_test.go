package hosting

import (
	"strings"
	"testing"
)

// accounts makes a configuration with accounts A and B, whose users are a and b. JetStream of
// A is as given.
func accounts(jetstream, ofA string) string {
	return `jetstream { ` + jetstream + ` }
accounts {
  A { users: [{user: a, password: x}], jetstream: ` + ofA + ` }
  B { users: [{user: b, password: x}] }
}
`
}

const (
	room      = "max_mem: 1M, max_file: 10M"
	stream    = `{"name":"S","subjects":["s.>"]}`
	memStream = `{"name":"M","subjects":["m.>"],"storage":"memory"}`
)

// with adds members to a JSON object.
func with(object, members string) string {
	return strings.TrimSuffix(object, "}") + "," + members + "}"
}

func durable(name string, members ...string) string {
	config := `{"durable_name":"` + name + `","ack_policy":"explicit"}`
	for _, m := range members {
		config = with(config, m)
	}
	return `{"stream_name":"S","config":` + config + `}`
}

func TestAccounts(t *testing.T) {
	t.Parallel()
	compare(t, []example{
		{"a size of 0 allows nothing, -1 and none are chosen by the server", func(p *player) {
			p.start("jetstream { max_mem: 0, max_file: 0 }")
			p.api("", "STREAM.CREATE.S", stream)
			p.api("", "STREAM.CREATE.S", with(stream, `"max_bytes":1`))
			p.publish("", "$SYS.REQ.USER.INFO", 1)
			p.ask("", "s.1", "hello")
			p.api("", "STREAM.CREATE.M", memStream)
			p.stop()
			p.start("jetstream { max_mem: -1 }")
			p.api("", "STREAM.CREATE.M", with(memStream, `"max_bytes":1000`))
		}},
		{"an account without JetStream is told so", func(p *player) {
			p.start(accounts(room, "enabled"))
			p.api("b", "INFO", "")
			p.api("b", "STREAM.CREATE.S", stream)
			p.api("b", "STREAM.NAMES", "")
			p.api("b", "CONSUMER.INFO.S.C", "")
			p.api("a", "INFO", "")
		}},
		{"the system account cannot have JetStream", func(p *player) {
			p.refused(accounts(room, "enabled") + "system_account: A")
		}},
		{"what accounts may use together has to fit the server", func(p *player) {
			p.refused(accounts(room, "{ max_mem: 2M }"))
			p.refused(accounts(room, "{ max_file: 11M }"))
			p.refused(strings.Replace(accounts(room, "{ max_file: 6M }"), "{user: b, password: x}] }",
				"{user: b, password: x}], jetstream { max_file: 6M } }", 1))
			p.start(accounts(room, "{ max_mem: 1M, max_file: 10M }"))
			p.api("a", "INFO", "")
		}},
		{"a limit of 0 forbids a kind of storage", func(p *player) {
			p.start(accounts(room, "{ disk: 0, mem: 1000 }"))
			p.api("a", "STREAM.CREATE.S", stream)
			p.api("a", "STREAM.CREATE.M", memStream)
			p.stop()
			p.start(accounts(room, "{ disk: 1000, mem: 0 }"))
			p.api("a", "STREAM.CREATE.S", stream)
			p.api("a", "STREAM.CREATE.M", memStream)
		}},
		{"a reload changes the JetStream of accounts under their clients", func(p *player) {
			p.start(accounts(room, "enabled"))
			p.make("a", "STREAM.CREATE.S", stream)
			p.publish("a", "s.1", 3)
			p.reload(accounts(room, "{ max_streams: 1 }"))
			p.api("a", "STREAM.CREATE.M", memStream)
			p.reload(accounts(room, "disabled"))
			p.api("a", "INFO", "")
			p.ask("a", "s.1", "hello")
			p.reload(accounts(room, "{ max_streams: 2 }"))
			p.api("a", "STREAM.INFO.S", "")
			p.publish("a", "s.1", 1)
			p.api("a", "STREAM.CREATE.M", memStream)
		}},
		{"sizes take suffixes", func(p *player) {
			p.start(accounts("max_mem: 2GB, max_file: 2GB", "{ mem: 1G, disk: 1GB, max_streams: 1k, consumers: 2Ki }"))
			p.api("a", "INFO", "")
		}},
		{"repeating a create at the limit succeeds", func(p *player) {
			p.start(accounts(room, "{ max_streams: 1, max_consumers: 1 }"))
			for range 2 {
				p.api("a", "STREAM.CREATE.S", stream)
				p.api("a", "CONSUMER.CREATE.S.C", durable("C"))
			}
			p.api("a", "STREAM.CREATE.M", memStream)
			p.api("a", "CONSUMER.CREATE.S.D", durable("D"))
		}},
		{"the smaller limit of consumers counts for each stream", func(p *player) {
			p.start(accounts(room, "{ max_consumers: 2 }"))
			p.make("a", "STREAM.CREATE.S", with(stream, `"max_consumers":1`))
			p.make("a", "STREAM.CREATE.T", `{"name":"T","subjects":["t"]}`)
			for _, name := range []string{"C", "D", "E"} {
				p.api("a", "CONSUMER.CREATE.S."+name, durable(name))
				p.api("a", "CONSUMER.CREATE.T."+name, strings.Replace(durable(name), `"S"`, `"T"`, 1))
			}
		}},
		{"an account uses what its streams hold", func(p *player) {
			p.start(accounts(room, "enabled"))
			p.make("a", "STREAM.CREATE.S", with(stream, `"retention":"workqueue"`))
			p.make("a", "STREAM.CREATE.M", memStream)
			p.make("a", "CONSUMER.CREATE.S.C", durable("C"))
			p.publish("a", "s.1", 5)
			p.publish("a", "m.1", 5)
			p.api("a", "INFO", "")
			p.request("a", p.request("a", "$JS.API.CONSUMER.MSG.NEXT.S.C", "").Reply, "+ACK")
			p.api("a", "INFO", "")
			p.make("a", "STREAM.MSG.DELETE.M", `{"seq":2}`)
			p.api("a", "INFO", "")
			p.make("a", "STREAM.PURGE.M", "")
			p.make("a", "STREAM.DELETE.S", "")
			p.api("a", "INFO", "")
		}},
		{"reservations follow max_bytes", func(p *player) {
			p.start(accounts(room, "enabled"))
			for _, bytes := range []string{"1000", "500", "2000", "-1", "0", "3000"} {
				request := "UPDATE"
				if bytes == "1000" {
					request = "CREATE"
				}
				p.make("a", "STREAM."+request+".S", with(stream, `"max_bytes":`+bytes))
				p.api("a", "INFO", "")
				p.page("/jsz?acc=A")
			}
			p.make("a", "STREAM.DELETE.S", "")
			p.api("a", "INFO", "")
			p.page("/jsz", "reserved_storage")
		}},
		{"max_bytes may grow to the limit of account and server", func(p *player) {
			p.start(accounts(room, "{ max_file: 1000 }"))
			p.make("a", "STREAM.CREATE.S", with(stream, `"max_bytes":500`))
			p.api("a", "STREAM.UPDATE.S", with(stream, `"max_bytes":1000`))
			p.api("a", "STREAM.UPDATE.S", with(stream, `"max_bytes":1001`))
			p.stop()
			p.start(accounts(room, "enabled"))
			p.api("a", "STREAM.UPDATE.S", with(stream, `"max_bytes":10000000`))
			p.api("a", "STREAM.UPDATE.S", with(stream, `"max_bytes":10000001`))
		}},
		{"one server has one replica", func(p *player) {
			p.start(accounts(room, "enabled"))
			p.api("a", "STREAM.CREATE.S", with(stream, `"num_replicas":3`))
			p.make("a", "STREAM.CREATE.S", stream)
			p.api("a", "STREAM.UPDATE.S", with(stream, `"num_replicas":3`))
			p.api("a", "STREAM.INFO.S", "")
		}},
		{"the server limits the duplicate window", func(p *player) {
			p.start(`jetstream { max_mem: 1M, max_file: 1M, limits { duplicate_window: "1m" } }`)
			p.api("", "STREAM.CREATE.S", stream)
			p.api("", "STREAM.UPDATE.S", with(stream, `"duplicate_window":90000000000`))
		}},
		{"the server limits the batch of a pull", func(p *player) {
			p.start(`jetstream { max_mem: 1M, max_file: 1M, limits { max_request_batch: 250 } }`)
			p.make("", "STREAM.CREATE.S", stream)
			p.api("", "CONSUMER.CREATE.S.C", durable("C"))
			p.api("", "CONSUMER.CREATE.S.D", durable("D", `"max_batch":251`))
		}},
		{"server and account limit pending acks", func(p *player) {
			p.start(accounts(room+`, limits { max_ack_pending: 1000 }`, "{ max_ack_pending: 2000 }"))
			p.make("a", "STREAM.CREATE.S", stream)
			p.api("a", "CONSUMER.CREATE.S.C", durable("C"))
			p.api("a", "CONSUMER.CREATE.S.C", durable("C", `"max_ack_pending":1001`))
			p.stop()
			p.start(accounts(room, "{ max_ack_pending: 500 }"))
			p.api("a", "CONSUMER.CREATE.S.D", durable("D"))
			p.api("a", "CONSUMER.CREATE.S.D", durable("D", `"max_ack_pending":501`))
		}},
		{"disk operations at a time are from 4 to 8192", func(p *player) {
			p.refused("jetstream { max_concurrent_io: 3 }")
			p.refused("jetstream { max_concurrent_io: 8193 }")
			p.start("jetstream { max_concurrent_io: 4, max_mem: 1M, max_file: 1M }")
			p.make("", "STREAM.CREATE.S", stream)
		}},
		{"the server limits the consumers of streams without a limit", func(p *player) {
			limited := func(n string) string {
				return "jetstream { max_mem: 1M, max_file: 1M, limits { default_max_consumers: " + n + " } }"
			}
			p.start(limited("2"))
			p.make("", "STREAM.CREATE.S", with(stream, `"max_consumers":-1`))
			add := func(names ...string) {
				for _, name := range names {
					m := p.request("", "$JS.API.CONSUMER.CREATE.S."+name, durable(name))
					p.note("%s %t", name, strings.Contains(string(m.Data), `"err_code":10026`))
				}
			}
			add("A", "B", "C")
			p.page("/jsz", "limits")
			p.page("/varz", "jetstream", "limits")
			p.reload(limited("3"))
			p.page("/jsz", "limits")
			add("C", "D")
			p.reload(limited("-1"))
			add("D", "E")
			p.make("", "STREAM.UPDATE.S", with(stream, `"max_consumers":4`))
			add("F")
			p.reload(limited("1"))
			add("A")
			p.api("", "STREAM.INFO.S", "")
		}},
	})
}
