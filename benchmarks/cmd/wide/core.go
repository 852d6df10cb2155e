package main

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats.go"
)

var coreWorkloads = []workload{
	{"sub-churn", 10_000, subChurn, "subscriptions come and go beside n others, without and with traffic"},
	{"sub-wild-churn", 1000, wildChurn, "traffic on n subjects, while a wildcard subscription comes and goes every 100 messages"},
	{"sub-same", 500, sameSubject(""), "n subscriptions to one subject come and go, with a message now and then"},
	{"queue-members", 500, sameSubject("q"), "n members of one queue group come and go, with messages"},
	{"queue-groups", 100, queueGroups, "n queue groups of two members on one subject"},
	{"queue-churn", 100, queueChurn, "a member joins or leaves a queue group of n after every 10 messages"},
	{"requests", 2000, requests, "requests beside n wildcard subscriptions: an inbox each, one inbox, no responder"},
	{"unique-subjects", 1000, uniqueSubjects, "each message has a new subject; n wildcard subscriptions"},
	{"wild-shapes", 200, wildShapes, "n subscriptions with wildcards in different places; new subjects"},
	{"long-subjects", 10, longSubjects, "subjects of n tokens"},
	{"headers", 5, headers, "messages with n headers, without and with OpenTelemetry's traceparent"},
	{"permissions", 100, permissions, "a user with n allowed and n denied patterns; allow_responses"},
	{"mappings", 100, mappings, "n wildcard mappings, one by weight and one by partition"},
	{"accounts", 100, accounts, "n accounts import a service and a stream"},
	{"imports", 100, imports, "one account imports n services and n streams"},
	{"tls", 10, tlsSizes, "n MiB over TLS in messages of 1, 16 and 256 KiB; to 10 subscribers; requests"},
	{"large", 20, large, "n messages of 1 MiB and n/8 of 8 MiB, to one and to four subscribers"},
	{"websocket", 500, websocket, "n compressed messages of 1 KiB, from a WebSocket client, and to 10"},
}

// A sink counts the messages of many subscriptions.
type sink struct {
	messages chan *nats.Msg
	count    atomic.Int64
}

func (r *run) sink() *sink {
	k, quit := &sink{messages: make(chan *nats.Msg, 1<<17)}, make(chan struct{})
	r.cleanups = append(r.cleanups, func() { close(quit) })
	go func() {
		for {
			select {
			case <-k.messages:
				k.count.Add(1)
			case <-quit:
				return
			}
		}
	}()
	return k
}

func (k *sink) subscribe(nc *nats.Conn, subject, queue string) *nats.Subscription {
	return must(nc.ChanQueueSubscribe(subject, queue, k.messages))
}

// listener is a new connection with one subscription.
func (r *run) listener(s *server, k *sink, subject string, options ...nats.Option) *nats.Conn {
	nc := r.connect(s, options...)
	k.subscribe(nc, subject, "")
	flush(nc)
	return nc
}

// A filler makes message i.
type filler func(i int, m *nats.Msg)

func fixed(subject string, size int) filler {
	return func(i int, m *nats.Msg) { m.Subject, m.Data = subject, body(i, size) }
}

// spread goes through a number of subjects, out of order.
func spread(format string, subjects, size int) filler {
	return func(i int, m *nats.Msg) { m.Subject, m.Data = fmt.Sprintf(format, scatter(i, subjects)), body(i, size) }
}

// flow publishes n messages, of which the sink gets that many copies each, with a few thousand in flight.
func (r *run) flow(nc *nats.Conn, k *sink, n, copies int, fill filler) int {
	first, window, m := k.count.Load(), 0, new(nats.Msg)
	arrived := func(n int) { r.await("messages", func() bool { return k.count.Load()-first >= int64(n*copies) }) }
	done := r.each(n, func(i int) {
		fill(i, m)
		check(nc.PublishMsg(m))
		if window == 0 {
			window = max(min(10_000, 4<<20/(len(m.Data)+len(m.Subject)))/max(copies, 1), 1)
		}
		if i%window == 0 {
			arrived(i - window)
		}
	})
	flush(nc)
	arrived(done)
	expect("messages", k.count.Load()-first, int64(done*copies))
	return done
}

func echo(nc *nats.Conn, subject string) {
	must(nc.Subscribe(subject, func(m *nats.Msg) { m.Respond(m.Data) }))
	flush(nc)
}

// ask sends n requests, 32 at a time.
func (r *run) ask(nc *nats.Conn, n int, subject func(i int) string) int {
	return r.parallel(n, 32, func(i int) { must(nc.Request(subject(i), body(i, 64), patience)) })
}

func always(subject string) func(int) string { return func(int) string { return subject } }

func subChurn(r *run) {
	s, k := r.single(""), r.sink()
	nc := r.connect(s)
	r.build("subscribe", func() int {
		defer flush(nc)
		return r.each(r.n, func(i int) { k.subscribe(nc, nth("device.", i)+".state", "") })
	})
	r.measure("quiet", func() int {
		defer flush(r.nc)
		return r.each(30_000, func(i int) { check(k.subscribe(r.nc, nth("device.x", i)+".state", "").Unsubscribe()) })
	})
	r.measure("traffic", func() int {
		fill := spread("device.%d.state", r.n, 64)
		return r.flow(r.nc, k, 100_000, 1, func(i int, m *nats.Msg) {
			fill(i, m)
			if i%10 == 0 {
				check(k.subscribe(r.nc, nth("device.x", i)+".state", "").Unsubscribe())
			}
		})
	})
	r.measure("close", func() int {
		nc.Close()
		r.awaitSlowly("the close", func() bool { return s.number("/varz", "subscriptions") < 1000 })
		return r.n
	})
}

func wildChurn(r *run) {
	s, k := r.single(""), r.sink()
	nc := r.connect(s)
	r.each(r.n, func(i int) { k.subscribe(nc, nth("device.", i)+".*", "") })
	flush(nc)
	fill := spread("device.%d.state", r.n, 64)
	for _, c := range [][2]string{{"none", ""}, {"inbox", "_INBOX.abc.*"}, {"related", "device.*.alarm"}, {"leading", "*.x.>"}} {
		r.measure(c[0], func() int {
			return r.flow(r.nc, k, 50_000, 1, func(i int, m *nats.Msg) {
				fill(i, m)
				if i%100 == 0 && c[1] != "" {
					check(k.subscribe(r.nc, c[1], "").Unsubscribe())
				}
			})
		})
	}
}

func sameSubject(queue string) func(*run) {
	return func(r *run) {
		r.single("")
		k, subs := r.sink(), make([]*nats.Subscription, r.n)
		sometimes := func(i int) {
			if (queue != "" && i%10 == 0) || i%(r.n/5) == 0 {
				check(r.nc.Publish("same", nil))
			}
		}
		r.build("subscribe", func() int {
			defer flush(r.nc)
			return r.each(r.n, func(i int) { subs[i] = k.subscribe(r.nc, "same", queue); sometimes(i) })
		})
		r.measure("unsubscribe", func() int {
			defer flush(r.nc)
			return r.each(r.n, func(i int) { check(subs[scatter(i, r.n)].Unsubscribe()); sometimes(i) })
		})
	}
}

func queueGroups(r *run) {
	s, k := r.single(""), r.sink()
	for range 2 {
		nc := r.connect(s)
		r.each(r.n, func(i int) { k.subscribe(nc, "work.*", nth("q", i)) })
		flush(nc)
	}
	r.measure("same", func() int { return r.n * r.flow(r.nc, k, 100_000/r.n, r.n, fixed("work.a", 64)) })
	r.measure("unique", func() int { return r.n * r.flow(r.nc, k, 100_000/r.n, r.n, spread("work.%d", 1e9, 64)) })
}

func queueChurn(r *run) {
	s, k := r.single(""), r.sink()
	nc := r.connect(s)
	r.each(r.n, func(int) { k.subscribe(nc, "work.*", "q") })
	flush(nc)
	fill := spread("work.%d", 100, 64)
	r.measure("steady", func() int { return r.flow(r.nc, k, 100_000, 1, fill) })
	r.measure("unique", func() int { return r.flow(r.nc, k, 10_000, 1, spread("work.%d", 1e9, 64)) })
	r.measure("churn", func() int {
		return r.flow(r.nc, k, 10_000, 1, func(i int, m *nats.Msg) {
			fill(i, m)
			if i%10 == 0 {
				check(k.subscribe(r.nc, "work.*", "q").Unsubscribe())
			}
		})
	})
}

func requests(r *run) {
	s, k := r.single(""), r.sink()
	nc := r.connect(s)
	r.each(r.n, func(i int) { k.subscribe(nc, nth("_INBOX.other", i)+".*", "") })
	echo(nc, "service")
	old := r.connect(s, nats.UseOldRequestStyle())
	r.measure("old-style", func() int { return r.ask(old, 10_000, always("service")) })
	r.measure("new-style", func() int { return r.ask(r.nc, 10_000, always("service")) })
	r.measure("no-responder", func() int {
		return r.parallel(10_000, 32, func(i int) {
			_, err := r.nc.Request(nth("nobody.", i), nil, patience)
			expect("no responders", errors.Is(err, nats.ErrNoResponders), true)
		})
	})
}

func uniqueSubjects(r *run) {
	s, k := r.single(""), r.sink()
	nc := r.connect(s)
	r.each(r.n, func(i int) { k.subscribe(nc, nth("order.*.", i)+".>", "") })
	flush(nc)
	r.measure("matched", func() int {
		return r.flow(r.nc, k, 100_000, 1, func(i int, m *nats.Msg) { m.Subject = fmt.Sprintf("order.%d.%d.made", i, i%r.n) })
	})
	r.measure("unmatched", func() int { return r.flow(r.nc, k, 100_000, 0, spread("order.%d.none.made", 1e9, 16)) })
}

func wildShapes(r *run) {
	s, k := r.single(""), r.sink()
	nc := r.listener(s, k, "m.>")
	r.build("subscribe", func() int {
		defer flush(nc)
		return r.each(r.n, func(i int) {
			subject := "m"
			for tokenIndex := range 8 {
				subject += []string{nth(".v", (i/7+tokenIndex)%5), ".*"}[i>>tokenIndex&1]
			}
			k.subscribe(nc, subject+nth(".end", i), "")
		})
	})
	r.measure("publish", func() int {
		return r.flow(r.nc, k, 20_000, 1, func(i int, m *nats.Msg) {
			m.Subject = "m"
			for tokenIndex := range 8 {
				m.Subject += nth(".v", (i+tokenIndex)%5)
			}
			m.Subject += nth(".", i)
		})
	})
}

func longSubjects(r *run) {
	k, prefix := r.sink(), strings.Repeat("a-long-token-here.", r.n-1)
	r.listener(r.single(""), k, prefix+"*")
	r.measure("hundred", func() int { return r.flow(r.nc, k, 20_000, 1, spread(prefix+"%d", 100, 16)) })
	r.measure("unique", func() int { return r.flow(r.nc, k, 20_000, 1, spread(prefix+"%d", 1e9, 16)) })
}

func headers(r *run) {
	k, header := r.sink(), nats.Header{}
	r.listener(r.single(""), k, "h")
	r.each(r.n-1, func(i int) { header.Set(nth("Some-Header-", i), "a value of some length") })
	const span = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-"
	for _, c := range [][3]string{
		{"plain", "otherheader", span + "01"}, {"traceparent", "traceparent", span + "00"}, {"sampled", "traceparent", span + "01"},
	} {
		header := maps.Clone(header)
		header.Set(c[1], c[2])
		r.measure(c[0], func() int {
			return r.flow(r.nc, k, 100_000/r.n+5000, 1, func(i int, m *nats.Msg) { m.Subject, m.Header, m.Data = "h", header, body(i, 64+i%64) })
		})
	}
}

func permissions(r *run) {
	rules := "{ allow: [\"_INBOX.>\"\n" + lines(r.n, `"app.#.>"`) + "], deny: [\n" + lines(r.n, `"app.#.*.secret"`) + "] }"
	r.login = as("free")
	s, k := r.single(fmt.Sprintf(`authorization { timeout: 30, users: [{user: free, password: p}
		{user: bound, password: p, permissions: {publish: %s, subscribe: %[1]s}}
		{user: watcher, password: p, permissions: {subscribe: {deny: [%s]}}}
		{user: service, password: p, permissions: {subscribe: service, allow_responses: true}}] }`,
		rules, lines(r.n, `"app.#.*.secret"`))), r.sink()
	r.churn("login", 100, func(int) []nats.Option { return as("bound") })
	bound := r.connect(s, as("bound")...)
	unique := func(i int, m *nats.Msg) { m.Subject = fmt.Sprintf("app.%d.%d.open", scatter(i, r.n), i) }
	r.measure("publish", func() int { return r.flow(bound, k, 50_000, 0, unique) })
	r.measure("subscribe", func() int {
		defer flush(bound)
		return r.each(2000, func(i int) { check(k.subscribe(bound, nth("app.", scatter(i, r.n))+".>", "").Unsubscribe()) })
	})
	r.listener(s, k, "app.>", as("watcher")...)
	r.measure("receive", func() int { return r.flow(r.nc, k, 20_000, 1, unique) })
	echo(r.connect(s, as("service")...), "service")
	r.measure("responses", func() int { return r.ask(r.nc, 10_000, always("service")) })
}

func mappings(r *run) {
	k := r.sink()
	r.listener(r.single("mappings {\n"+lines(r.n, `"in.#.*": "out.#.{{wildcard(1)}}"`)+`
		"split.*": "out.{{partition(16,1)}}.{{wildcard(1)}}"
		canary: [{destination: out.a, weight: 90%}, {destination: out.b, weight: 10%}] }`), k, "out.>")
	r.measure("wildcard", func() int {
		return r.flow(r.nc, k, 20_000, 1, func(i int, m *nats.Msg) { m.Subject = fmt.Sprintf("in.%d.%d", scatter(i, r.n), i) })
	})
	r.measure("partition", func() int { return r.flow(r.nc, k, 20_000, 1, spread("split.%d", 1e9, 16)) })
	r.measure("weighted", func() int { return r.flow(r.nc, k, 20_000, 1, fixed("canary", 16)) })
	r.measure("unmapped", func() int { return r.flow(r.nc, k, 20_000, 1, spread("out.%d", 1e9, 16)) })
}

func accounts(r *run) {
	r.login = as("hub")
	r.build("start", func() int {
		r.single(`authorization { timeout: 30 }, accounts { HUB { users: [{user: hub, password: p}]
			exports: [{service: "service.>"}, {service: timed, latency: {sampling: 100%, subject: latency}}, {stream: all}, {stream: "news.>"}] }
			` + lines(r.n, `A# { users: [{user: u#, password: p}], imports: [
			{service: {account: HUB, subject: "service.>"}}, {service: {account: HUB, subject: timed}},
			{stream: {account: HUB, subject: all}}, {stream: {account: HUB, subject: "news.#.>"}, to: "own.#.0.>"}] }`) +
			"SYS {} }\nsystem_account: SYS")
		return r.n
	})
	k := r.sink()
	var conns []*nats.Conn
	r.build("join", func() int {
		conns = r.crowd(r.n, 1, k, func(i int) []nats.Option { return as(nth("u", i)) })
		return r.n
	})
	echo(r.nc, "service.>")
	echo(r.nc, "timed")
	for _, c := range [][2]string{{"service", "service.a"}, {"latency", "timed"}} {
		r.measure(c[0], func() int {
			return r.parallel(4000, 32, func(i int) { must(conns[i%r.n].Request(c[1], nil, patience)) })
		})
	}
	r.measure("stream-to-all", func() int { return r.n * r.flow(r.nc, k, 100_000/r.n, r.n, fixed("all", 64)) })
	r.measure("stream-to-one", func() int {
		return r.flow(r.nc, k, 20_000, 1, func(i int, m *nats.Msg) { m.Subject = fmt.Sprintf("news.%d.%d", scatter(i, r.n), i) })
	})
}

func imports(r *run) {
	r.login = as("hub")
	r.build("start", func() int {
		r.single("accounts { HUB { users: [{user: hub, password: p}], exports: [\n" +
			lines(r.n, `{service: "service.#.*"}, {stream: "news.#.*"}`) +
			"] }\nAPP { users: [{user: app, password: p}], imports: [\n" +
			lines(r.n, `{service: {account: HUB, subject: "service.#.*"}}, {stream: {account: HUB, subject: "news.#.*"}}`) + "] } }")
		return r.n
	})
	k := r.sink()
	echo(r.nc, "service.>")
	app := r.listener(r.servers[0], k, "news.>", as("app")...)
	r.measure("service", func() int {
		return r.ask(app, 8000, func(i int) string { return fmt.Sprintf("service.%d.%d", i%r.n, i) })
	})
	r.measure("stream", func() int {
		return r.flow(r.nc, k, 50_000, 1, func(i int, m *nats.Msg) { m.Subject = fmt.Sprintf("news.%d.%d", i%r.n, i) })
	})
	r.measure("subscribe", func() int {
		defer flush(app)
		return r.each(3000, func(i int) { check(k.subscribe(app, fmt.Sprintf("news.%d.%d", i%r.n, i), "").Unsubscribe()) })
	})
	r.measure("subscribe-all", func() int {
		defer flush(app)
		return r.each(100, func(int) { check(k.subscribe(app, "news.>", "").Unsubscribe()) })
	})
}

func tlsSizes(r *run) {
	r.singleTLS()
	k := r.sink()
	echo(r.listener(r.servers[0], k, "one", r.login...), "service")
	for _, kib := range []int{1, 16, 256} {
		r.measure(nth("", kib)+"k", func() int { return r.flow(r.nc, k, r.n<<10/kib, 1, fixed("one", kib<<10)) })
	}
	r.crowd(10, 0, k, r.sameLogin)
	r.measure("fan-4k", func() int { return r.flow(r.nc, k, r.n<<10/40, 10, fixed("all", 4<<10)) })
	r.measure("requests", func() int { return r.ask(r.nc, 100*r.n, always("service")) })
}

func large(r *run) {
	k, huge := r.sink(), make([]byte, 8<<20)
	r.listener(r.single("max_payload: 8MB"), k, "one")
	r.crowd(4, 0, k, r.sameLogin)
	r.measure("1m", func() int { return r.flow(r.nc, k, r.n, 1, fixed("one", 1<<20)) })
	r.measure("1m-fan", func() int { return r.flow(r.nc, k, r.n/4, 4, fixed("all", 1<<20)) })
	r.measure("8m", func() int {
		return r.flow(r.nc, k, r.n/8, 1, func(_ int, m *nats.Msg) { m.Subject, m.Data = "one", huge })
	})
}

func websocket(r *run) {
	port, k := freePort(), r.sink()
	r.listener(r.single(fmt.Sprintf(`websocket { listen: "127.0.0.1:%d", no_tls: true, compression: true }`, port)), k, "one")
	dial := func() *nats.Conn { return r.dial(nth("ws://127.0.0.1:", port), nats.Compression(true)) }
	r.measure("login", func() int { return r.parallel(r.n/25, 8, func(int) { dial().Close() }) })
	nc := r.keep(dial())
	r.measure("from", func() int { return r.flow(nc, k, r.n, 1, fixed("one", 1024)) })
	for range 10 {
		nc := r.keep(dial())
		k.subscribe(nc, "all", "")
		flush(nc)
	}
	r.measure("to-ten", func() int { return r.flow(r.nc, k, r.n/2, 10, fixed("all", 1024)) })
	r.measure("to-ten-singly", func() int { return r.each(r.n/20, func(int) { r.flow(r.nc, k, 1, 10, fixed("all", 1024)) }) })
}
