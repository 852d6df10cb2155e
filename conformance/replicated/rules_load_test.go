package replicated

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// These cases log times, and check what lies behind them. The simulation asserts the times, see internal/testworld/sim/rules_test.go.
var loadRules = []apiRule{
	{"creates that wait in the queue are served", "", false, func(p probe) {
		n := sized(200, 4000) // more than a server sends to the meta leader at once
		p.undisturbed(func(p probe) error {
			answers, codes := harness.Subscribe(p.T, p.nc, nats.NewInbox(), ""), map[string]int{}
			p.timed(fmt.Sprint(n, " creates"), func() {
				for i := range n {
					m := p.other(fmt.Sprint("n", i)).stream("CREATE", `"storage":"`+map[bool]string{true: "memory", false: "file"}[n < 1000]+`"`)
					m.Reply = answers.Subject
					p.must(p.nc.PublishMsg(m))
				}
				for range n {
					codes[jsonText(p.receive(answers).Data).get("error.err_code")]++
				}
			})
			p.Log(codes)
			return p.differs(fmt.Sprint(n), codes["-"])
		})
	}},
	{"a slow info does not keep other requests waiting", "", false, func(p probe) {
		subjects, other := sized(50_000, 300_000), p.other("b")
		p.create(p.onServer(1))
		other.create(p.onServer(1))
		for sent := 0; sent < subjects; sent = int(p.publish("last", "").Seq) {
			for i := range 5000 {
				p.must(p.nc.Publish(fmt.Sprint(p.name, ".", sent+i), nil))
			}
		}
		answers := harness.Subscribe(p.T, p.nc, nats.NewInbox()+".*", "")
		inbox := strings.TrimSuffix(answers.Subject, "*")
		p.await("an info that overtakes the slow one", func() (err error) {
			p.must(p.nc.PublishRequest(p.expand("$JS.API.STREAM.INFO.§"), inbox+"slow", []byte(`{"subjects_filter":">"}`)))
			p.timed("an info beside a slow one", func() {
				p.must(p.nc.PublishRequest(other.expand("$JS.API.STREAM.INFO.§"), inbox+"quick", nil))
				err = p.differs(inbox+"quick", p.receive(answers).Subject)
			})
			p.timed("the rest of the slow info", func() { p.receive(answers) })
			return err
		})
		p.timed("a plain info of the large stream", func() { p.info() })
		p.timed("a consumer of the large stream", func() { p.durable("C", `"deliver_policy":"last_per_subject","filter_subject":"§.*"`) })
		p.remove()
	}},
	{"consumers are counted, started and ended without a wait", "", false, func(p probe) {
		p.create("")
		p.fill(1, "a")
		p.durable("PUSH", `"deliver_subject":"push.§"`)
		p.durable("C", `"deliver_policy":"new"`)
		p.timed("the count of consumers", func() { p.equal("2", p.info().State.Consumers) })
		far := p.at((p.leader(theStream) + 1) % 3)
		p.timed("the start of a push consumer", func() { p.receive(harness.Subscribe(p.T, far.nc, p.expand("push.§"), "")) })
		pull := far.waiting() // it would last for an hour
		p.timed("the end of a pull", func() {
			p.api("CONSUMER.DELETE.§.C", "")
			p.equal("409", p.ending(pull)[:3])
		})
	}},
	{"an update of rate_limit_bps slows a running consumer down, and lets it go on", "", false, func(p probe) {
		const push = `"deliver_subject":"push.§"`
		p.create("")
		sub := p.hear("push.§")
		p.durable("C", push)
		p.durable("C", push+`,"rate_limit_bps":8`)
		for range 4 { // the first megabyte is free, and the next message is due in days
			p.publish("a", strings.Repeat("x", 600_000))
		}
		p.equal("true", p.about("C").Delivered.Stream < 4)
		p.durable("C", push+`,"rate_limit_bps":1000000000`)
		p.await("the last message", func() error { return p.differs("4", p.pushed(sub).seq) })
	}},
}
