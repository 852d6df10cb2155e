package main

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var consumerWorkloads = []workload{
	{"interest", 20, fanOut(jetstream.InterestPolicy, false), "n consumers that each get all of an interest stream"},
	{"interest-filtered", 100, fanOut(jetstream.InterestPolicy, true), "n consumers with a filter each on an interest stream"},
	{"queue-filtered", 100, fanOut(jetstream.WorkQueuePolicy, true), "the same on a work queue"},
	{"limits-filtered", 100, fanOut(jetstream.LimitsPolicy, true), "the same on a plain stream"},
	{"idle-consumers", 100, idleConsumers, "n consumers without readers: publishes, limits, purges, lists, restart"},
	{"filters", 100, manyFilters, "one consumer with n filters, literal and with wildcards"},
	{"fetch", 200, fetches, "n fetches of one message, with ack and with ack-sync; empty fetches"},
	{"waiting", 50, waiting, "n workers wait for one message each; the same with priority groups; a push queue group"},
	{"pending", 3000, pending, "n messages pending: progress, NAK with delay, acks out of order, redelivery"},
	{"starts", 20_000, starts, "short-lived consumers on n messages: by time, by sequence, last, last per subject"},
	{"replay", 2000, replay, "n messages of 4 KiB on 20 subjects are read again and again, whole and by subject"},
	{"backlog", 4, backlog(jetstream.NoCompression), "n consumers of a work queue fetch 1 or 10 jobs at a time from a backlog of 40 MiB"},
	{"backlog-s2", 4, backlog(jetstream.S2Compression), "the same with compression"},
	{"laggards", 4, laggards, "n consumers without a filter, at different places of 40 MiB, fetch 10 messages at a time"},
	{"abandoned", 10_000, abandoned, "an interest stream with n messages loses consumers, one after the other"},
}

type consumerConfig = jetstream.ConsumerConfig

func (r *run) consumer(s jetstream.Stream, c consumerConfig) jetstream.Consumer {
	return must(s.CreateOrUpdateConsumer(r.ctx, c))
}

// receive passes n messages to handle.
func (r *run) receive(c jetstream.Consumer, n int, handle func(jetstream.Msg)) int {
	messages := must(c.Messages(jetstream.PullMaxMessages(min(n, 500)), jetstream.StopAfter(n)))
	defer messages.Stop()
	return r.each(n, func(int) { handle(must(messages.Next(jetstream.NextContext(r.ctx)))) })
}

// read creates a consumer, takes n messages and deletes it.
func (r *run) read(s jetstream.Stream, config consumerConfig, n int) int {
	c := r.consumer(s, config)
	done := r.receive(c, n, func(jetstream.Msg) {})
	check(s.DeleteConsumer(r.ctx, c.CachedInfo().Name))
	return done
}

// serve acknowledges and counts messages until the run ends.
func (r *run) serve(c jetstream.Consumer, got *atomic.Int64, options ...jetstream.PullConsumeOpt) {
	must(c.Consume(func(m jetstream.Msg) { m.Ack(); got.Add(1) }, options...))
}

func (r *run) settled(c jetstream.Consumer) {
	r.awaitSlowly("acknowledgements", func() bool { return must(c.Info(r.ctx)).NumAckPending == 0 })
}

// deliver publishes n messages and waits for that many copies of each.
func (r *run) deliver(n, copies int, got *atomic.Int64, fill filler) int {
	first := got.Load()
	done := copies * r.pump(n, fill)
	r.await("deliveries", func() bool { return got.Load()-first >= int64(done) })
	return done
}

func fanOut(retention jetstream.RetentionPolicy, filtered bool) func(*run) {
	return func(r *run) {
		r.jet("")
		s, consumers, copies := r.stream(streamConfig{Name: "F", Retention: retention, MaxConsumers: r.n}), make([]jetstream.Consumer, r.n), r.n
		if filtered {
			copies = 1
		}
		r.build("create", func() int {
			return r.parallel(r.n, 8, func(i int) {
				c := consumerConfig{Durable: nth("c", i), AckWait: time.Hour}
				if filtered {
					c.FilterSubject = nth("F.", i) + ".>"
				}
				consumers[i] = r.consumer(s, c)
			})
		})
		var got atomic.Int64
		fill := func(i int, m *nats.Msg) {
			m.Subject, m.Data = fmt.Sprintf("F.%d.%d", scatter(i, r.n), i%7), body(i, 128)
		}
		r.build("backlog", func() int {
			done := copies * r.pump(10_000/copies, fill)
			for _, c := range consumers {
				r.serve(c, &got)
			}
			r.await("deliveries", func() bool { return got.Load() >= int64(done) })
			r.settled(consumers[r.n-1])
			return done
		})
		r.measure("live", func() int { defer r.settled(consumers[r.n-1]); return r.deliver(10_000/copies, copies, &got, fill) })
		r.measure("singly", func() int {
			return copies * r.each(max(100/copies, 5), func(i int) { r.deliver(1, copies, &got, func(_ int, m *nats.Msg) { fill(i, m) }) })
		})
	}
}

func idleConsumers(r *run) {
	r.jet("")
	s := r.stream(streamConfig{Name: "I", MaxMsgs: 5000, MaxConsumers: r.n})
	config := func(i int) consumerConfig {
		return consumerConfig{Durable: nth("c", i), FilterSubject: []string{nth("I.", i) + ".*", nth("I.*.", i), ""}[i%3]}
	}
	r.build("create", func() int { return r.parallel(r.n, 8, func(i int) { r.consumer(s, config(i)) }) })
	fill := func(i int, m *nats.Msg) {
		m.Subject, m.Data = fmt.Sprintf("I.%d.%d", scatter(i, r.n), i%97), body(i, 128)
	}
	r.build("publish", func() int { return r.pump(5000, fill) })
	r.measure("publish-at-limit", func() int { return r.pump(5000, fill) })
	r.measure("publish-singly", func() int { return r.each(100, func(i int) { must(r.js.Publish(r.ctx, nth("I.1.", i), nil)) }) })
	r.measure("create-again", func() int { return r.parallel(100, 8, func(i int) { r.consumer(s, config(i)) }) })
	r.measure("info", func() int { return r.parallel(1000, 8, func(i int) { must(s.Consumer(r.ctx, nth("c", i%r.n))) }) })
	r.measure("stream-info", func() int { return r.parallel(300, 8, func(int) { r.api("STREAM.INFO.I", object{}, nil) }) })
	r.measure("list", func() int {
		return r.each(3, func(int) { expect("consumers", count(s.ListConsumers(r.ctx).Info()), r.n) })
	})
	r.pages(r.servers[0], "/healthz", "/jsz?consumers=1")
	r.measure("purge-subject", func() int {
		return r.each(20, func(i int) { check(s.Purge(r.ctx, jetstream.WithPurgeSubject(nth("I.", i)+".*"))) })
	})
	left := int(r.state(s).Msgs)
	r.restart("restart", syscall.SIGTERM, func() { s = r.reopen("I", left) })
	r.measure("delete", func() int { return r.parallel(r.n, 8, func(i int) { check(s.DeleteConsumer(r.ctx, nth("c", i))) }) })
}

func manyFilters(r *run) {
	r.jet("")
	const total = 20_000
	s := r.stream(streamConfig{Name: "F"})
	r.load(total, spread("F.%d.a", 2*r.n, 128))
	for _, kind := range [][2]string{{"literal", ".a"}, {"wild", ".*"}} {
		config := consumerConfig{Durable: kind[0]}
		r.each(r.n, func(i int) { config.FilterSubjects = append(config.FilterSubjects, nth("F.", 2*i)+kind[1]) })
		var c jetstream.Consumer
		r.build(kind[0]+"-create", func() int { c = r.consumer(s, config); return r.n })
		r.measure(kind[0]+"-read", func() int { return r.receive(c, total/2, func(m jetstream.Msg) { m.Ack() }) })
		r.measure(kind[0]+"-info", func() int { return r.each(20, func(int) { must(c.Info(r.ctx)) }) })
		r.measure(kind[0]+"-add", func() int {
			return r.each(5, func(i int) {
				config.FilterSubjects = append(config.FilterSubjects, nth("F.x", i)+kind[1])
				r.consumer(s, config)
			})
		})
	}
	var got atomic.Int64
	r.serve(must(s.Consumer(r.ctx, "wild")), &got)
	r.measure("singly", func() int { return r.each(100, func(int) { r.deliver(1, 1, &got, fixed("F.0.a", 128)) }) })
}

func fetches(r *run) {
	r.jet("")
	s := r.stream(streamConfig{Name: "Q", Retention: jetstream.WorkQueuePolicy})
	c := r.consumer(s, consumerConfig{Durable: "w"})
	try := func(phase string, workers int, ack func(jetstream.Msg) error) {
		r.load(r.n, fixed("Q.a", 128))
		r.measure(phase, func() int { return r.parallel(r.n, workers, func(int) { check(ack(must(c.Next()))) }) })
		check(s.Purge(r.ctx))
	}
	try("one-worker", 1, jetstream.Msg.Ack)
	try("16-workers", 16, jetstream.Msg.Ack)
	try("ack-sync", 16, func(m jetstream.Msg) error { return m.DoubleAck(r.ctx) })
	try("term", 16, jetstream.Msg.Term)
	r.measure("empty", func() int { return r.parallel(r.n, 16, func(int) { count(must(c.FetchNoWait(10)).Messages()) }) })
}

func waiting(r *run) {
	r.jet("")
	for _, c := range []consumerConfig{
		{Durable: "plain"},
		{Durable: "overflow", PriorityPolicy: jetstream.PriorityPolicyOverflow, PriorityGroups: []string{"g"}},
		{Durable: "pinned", PriorityPolicy: jetstream.PriorityPolicyPinned, PriorityGroups: []string{"g"}},
		{Durable: "prioritized", PriorityPolicy: jetstream.PriorityPolicyPrioritized, PriorityGroups: []string{"g"}},
	} {
		c.MaxWaiting = 4 * r.n
		var got atomic.Int64
		consumer := r.consumer(r.stream(streamConfig{Name: c.Durable}), c)
		r.each(r.n, func(i int) {
			options := []jetstream.PullConsumeOpt{jetstream.PullMaxMessages(1)}
			if c.PriorityGroups != nil {
				options = append(options, jetstream.PullPriorityGroup("g"))
			}
			switch {
			case c.Durable == "overflow" && i >= 16:
				options = append(options, jetstream.PullMinPending(1e6))
			case c.Durable == "prioritized":
				options = append(options, jetstream.PullPrioritized(i%10))
			case c.Durable == "pinned":
				options[0] = jetstream.PullMaxMessages(10)
			}
			r.serve(consumer, &got, options...)
		})
		flush(r.nc)
		r.measure(c.Durable, func() int { return r.deliver(3000, 1, &got, fixed(c.Durable+".a", 128)) })
	}
	var got atomic.Int64
	r.each(r.n, func(int) { must(r.nc.QueueSubscribe("push", "q", func(m *nats.Msg) { m.Ack(); got.Add(1) })) })
	must(r.stream(streamConfig{Name: "P"}).CreatePushConsumer(r.ctx, consumerConfig{Durable: "p", DeliverSubject: "push", DeliverGroup: "q"}))
	r.measure("push-group", func() int { return r.deliver(10_000, 1, &got, fixed("P.a", 128)) })
}

func pending(r *run) {
	r.jet("")
	s := r.stream(streamConfig{Name: "P", Retention: jetstream.WorkQueuePolicy})
	c := r.consumer(s, consumerConfig{Durable: "w", MaxAckPending: -1, AckWait: time.Hour})
	r.load(r.n, fixed("P.a", 128))
	var held []jetstream.Msg
	hold := func() int { held = nil; return r.receive(c, r.n, func(m jetstream.Msg) { held = append(held, m) }) }
	// tell sends something about every message held, and waits after each thousand.
	tell := func(what func(m jetstream.Msg) error) int {
		defer c.Info(r.ctx)
		return r.each(r.n, func(i int) {
			check(what(held[scatter(i, r.n)]))
			if i%1000 == 999 {
				must(c.Info(r.ctx))
			}
		})
	}
	r.build("deliver", hold)
	r.measure("progress", func() int { return tell(jetstream.Msg.InProgress) })
	r.measure("beside", func() int {
		return r.each(100, func(int) { must(r.js.Publish(r.ctx, "P.a", nil)); check(must(c.Next()).DoubleAck(r.ctx)) })
	})
	r.build("nak-delay", func() int {
		i := 0
		tell(func(m jetstream.Msg) error { i++; return m.NakWithDelay(time.Duration(1+i%500) * time.Millisecond) })
		return hold()
	})
	r.measure("ack-scattered", func() int {
		done := tell(jetstream.Msg.Ack)
		r.awaitSlowly("acknowledgements", func() bool { return must(c.Info(r.ctx)).NumAckPending == r.n-done })
		return done
	})
	s = r.stream(streamConfig{Name: "T"})
	r.load(r.n, fixed("T.a", 128))
	c = r.consumer(s, consumerConfig{Durable: "w", MaxAckPending: -1, MaxDeliver: 3,
		BackOff: []time.Duration{200 * time.Millisecond, 400 * time.Millisecond}})
	r.measure("backoff", func() int { return r.receive(c, 3*r.n, func(jetstream.Msg) {}) })
}

func starts(r *run) {
	r.jet("")
	s, devices := r.stream(streamConfig{Name: "S"}), r.n/100
	r.load(r.n, func(i int, m *nats.Msg) {
		m.Subject, m.Data = fmt.Sprintf("S.%d.%d", i%devices, i/devices%10), body(i, 128)
	})
	state := r.state(s)
	try := func(phase string, times, messages int, config func(i int) consumerConfig) {
		r.measure(phase, func() int {
			return r.parallel(times, 4, func(i int) {
				c := config(i)
				c.AckPolicy, c.MemoryStorage = jetstream.AckNonePolicy, true
				r.read(s, c, messages)
			})
		})
	}
	device := func(i int) string { return nth("S.", scatter(i, devices)) + ".*" }
	for _, filter := range []struct {
		name string
		of   func(i int) string
	}{{"all", always("")}, {"device", device}, {"wide", func(i int) string { return nth("S.*.", i%10) }}} {
		try("time-"+filter.name, 40, 10, func(i int) consumerConfig {
			return consumerConfig{FilterSubject: filter.of(i), DeliverPolicy: jetstream.DeliverByStartTimePolicy,
				OptStartTime: new(state.FirstTime.Add(state.LastTime.Sub(state.FirstTime) / 100 * time.Duration(i%30)))}
		})
		try("last-"+filter.name, 40, 1, func(i int) consumerConfig {
			return consumerConfig{FilterSubject: filter.of(i), DeliverPolicy: jetstream.DeliverLastPolicy}
		})
	}
	try("per-subject-device", 40, 10, func(i int) consumerConfig {
		return consumerConfig{FilterSubject: device(i), DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy}
	})
	try("per-subject-all", 4, r.n/10, func(int) consumerConfig {
		return consumerConfig{FilterSubject: "S.>", DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy}
	})
	try("history-device", 40, 100, func(i int) consumerConfig { return consumerConfig{FilterSubject: device(i)} })
	try("headers-only", 1, r.n/4, func(int) consumerConfig { return consumerConfig{HeadersOnly: true} })
	r.measure("durable-churn", func() int {
		return r.parallel(100, 4, func(i int) { r.read(s, consumerConfig{Durable: nth("d", i), FilterSubject: device(i)}, 1) })
	})
}

func abandoned(r *run) {
	r.jet("")
	s := r.stream(streamConfig{Name: "A", Retention: jetstream.InterestPolicy})
	r.each(20, func(i int) { r.consumer(s, consumerConfig{Durable: nth("c", i), FilterSubject: nth("A.", i)}) })
	r.load(r.n, spread("A.%d", 20, 128))
	r.measure("short-lived", func() int {
		return r.each(20, func(int) {
			check(s.DeleteConsumer(r.ctx, r.consumer(s, consumerConfig{DeliverPolicy: jetstream.DeliverNewPolicy}).CachedInfo().Name))
		})
	})
	r.measure("short-lived-filtered", func() int { return r.each(20, func(int) { r.read(s, consumerConfig{FilterSubject: "A.7"}, 1) }) })
	r.measure("delete", func() int {
		done := r.n / 20 * r.each(20, func(i int) { check(s.DeleteConsumer(r.ctx, nth("c", i))) })
		r.awaitSlowly("the removal", func() bool { return r.state(s).Msgs == uint64(r.n-done) })
		return done
	})
}

func replay(r *run) {
	r.jet("")
	s := r.stream(streamConfig{Name: "R"})
	r.load(r.n, spread("R.%d", 20, 4<<10))
	for _, phase := range []string{"whole", "whole-again"} {
		r.measure(phase, func() int { return r.read(s, consumerConfig{AckPolicy: jetstream.AckNonePolicy}, r.n) })
	}
	r.measure("by-subject", func() int {
		return r.n / 20 * r.parallel(20, 4, func(i int) {
			r.read(s, consumerConfig{AckPolicy: jetstream.AckNonePolicy, FilterSubject: nth("R.", i)}, r.n/20)
		})
	})
}

func backlog(compression jetstream.StoreCompression) func(*run) {
	return func(r *run) {
		r.jet("")
		s := r.stream(streamConfig{Name: "Q", Retention: jetstream.WorkQueuePolicy, Compression: compression})
		consumers := make([]jetstream.Consumer, r.n)
		for i := range consumers {
			consumers[i] = r.consumer(s, consumerConfig{Durable: nth("w", i), FilterSubject: nth("Q.", i)})
		}
		r.load(40_000, spread("Q.%d", r.n, 1024))
		for _, batch := range []int{1, 10} {
			r.measure(nth("fetch-", batch), func() int { return r.takeTurns(consumers, batch) })
		}
	}
}

func laggards(r *run) {
	r.jet("")
	s, consumers := r.stream(streamConfig{Name: "L"}), make([]jetstream.Consumer, r.n)
	r.load(40_000, spread("L.%d", 100, 1024))
	for i := range consumers {
		consumers[i] = r.consumer(s, consumerConfig{Durable: nth("c", i), DeliverPolicy: jetstream.DeliverByStartSequencePolicy,
			OptStartSeq: uint64(1 + i*30_000/r.n)})
	}
	r.measure("fetch-10", func() int { return r.takeTurns(consumers, 10) })
}

// takeTurns lets the consumers fetch and acknowledge a thousand batches in all.
func (r *run) takeTurns(consumers []jetstream.Consumer, batch int) int {
	return batch * r.parallel(1000, 8, func(i int) {
		for m := range must(consumers[i%len(consumers)].Fetch(batch)).Messages() {
			check(m.Ack())
		}
	})
}
