package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var streamWorkloads = []workload{
	{"publish", 5000, publishKinds, "n publishes: plain, with ids, duplicates, transformed, republished, rolled up, counted"},
	{"expected", 2000, expected, "optimistic publishes to n aggregates, by subject and by wildcard"},
	{"ttl", 5000, ttl, "n messages with a TTL, and their expiry; with delete markers; by max_age"},
	{"schedules", 2000, schedules, "n schedules are stored and fire; publishes beside n that wait"},
	{"per-subject", 50, perSubject, "max_msgs_per_subject of n on 100 subjects; the limit is lowered"},
	{"batches", 200, batches, "n atomic batches of three messages"},
	{"plain", 5000, coded("", jetstream.NoCompression), "n messages of 1 KiB: write, restart, read, random gets, deletes"},
	{"s2", 5000, coded("", jetstream.S2Compression), "the same with compression"},
	{"encrypted", 5000, coded(`key: "a key for a test"`, jetstream.NoCompression), "the same with encryption"},
	{"gets", 20_000, gets, "n messages on n/10 subjects: direct gets of every kind"},
	{"info", 10_000, info, "stream info with n subjects and n/2 gaps"},
	{"removal", 20_000, removal, "n messages on n/10 subjects: deletes and purges"},
	{"streams", 100, manyStreams, "n streams with 5 subjects: create, update, list, find, monitor, restart"},
	{"subjects", 100, manySubjects, "one stream with n subjects in its configuration"},
	{"snapshot", 5000, snapshot, "snapshot and restore of n messages of 1 KiB"},
	{"sources", 5, sources, "n sources with transforms; n filtered mirrors of one stream"},
	{"restart", 30_000, restarts, "restarts with n messages, n/2 subjects, ids and 10 consumers"},
	{"sync", 30, synchronous, "1, 10 and 100 synchronous publishers; a work queue; a bucket"},
}

var background = context.Background()

type streamConfig = jetstream.StreamConfig

// stream creates a stream, by default for the subjects under its name.
func (r *run) stream(c streamConfig) jetstream.Stream {
	c.Replicas = r.replicas
	if c.Subjects == nil && c.Sources == nil && c.Mirror == nil {
		c.Subjects = []string{c.Name + ".>"}
	}
	return must(r.js.CreateStream(r.ctx, c))
}

func (r *run) state(s jetstream.Stream) jetstream.StreamState { return must(s.Info(r.ctx)).State }

// pump publishes n messages with 500 in flight, and fails if one is refused.
func (r *run) pump(n int, fill filler) int {
	const window = 500
	acks, inbox, m := make(chan *nats.Msg, window), r.nc.NewInbox(), new(nats.Msg)
	sub := must(r.nc.ChanSubscribe(inbox+".*", acks))
	defer sub.Unsubscribe()
	take := func() {
		select {
		case ack := <-acks:
			if len(ack.Data) == 0 || bytes.Contains(ack.Data, []byte(`"error"`)) {
				check(fmt.Errorf("refused: %v %s", ack.Header, ack.Data))
			}
		case <-r.ctx.Done():
			check(errors.New("timeout: an acknowledgement"))
		}
	}
	done := r.each(n, func(i int) {
		if i >= window {
			take()
		}
		fill(i, m)
		m.Reply = nth(inbox+".", i)
		check(r.nc.PublishMsg(m))
	})
	for range min(done, window) {
		take()
	}
	return done
}

// load is pump for a set-up.
func (r *run) load(n int, fill filler) { expect("messages loaded", r.pump(n, fill), n) }

// with adds a header.
func (fill filler) with(name string, value func(i int) string) filler {
	return func(i int, m *nats.Msg) {
		fill(i, m)
		if m.Header == nil {
			m.Header = nats.Header{}
		}
		m.Header.Set(name, value(i))
	}
}

// api sends a request to JetStream's API and decodes the answer.
func (r *run) api(subject string, request, answer any) {
	m := must(r.nc.RequestWithContext(r.ctx, "$JS.API."+subject, must(json.Marshal(request))))
	if bytes.Contains(m.Data, []byte(`"error":{`)) {
		check(fmt.Errorf("%s: %s", subject, m.Data))
	}
	if answer != nil {
		check(json.Unmarshal(m.Data, answer))
	}
}

type object = map[string]any

func publishKinds(r *run) {
	r.jet("")
	try := func(c streamConfig, fill filler) {
		r.stream(c)
		r.measure(c.Name, func() int { return r.pump(r.n, fill) })
	}
	id := func(i int) string { return fmt.Sprintf("%032x", scatter(i, 1e9)) }
	try(streamConfig{Name: "plain"}, spread("plain.%d", 1000, 128))
	try(streamConfig{Name: "ids"}, spread("ids.%d", 1000, 128).with("Nats-Msg-Id", id))
	r.measure("duplicates", func() int { return r.pump(r.n, spread("ids.%d", 1000, 128).with("Nats-Msg-Id", id)) })
	try(streamConfig{Name: "traced"}, spread("traced.%d", 1000, 128).
		with("traceparent", always("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")))
	try(streamConfig{Name: "unique"}, func(i int, m *nats.Msg) { m.Subject = "unique." + id(i) })
	try(streamConfig{Name: "transform",
		SubjectTransform: &jetstream.SubjectTransformConfig{Source: "transform.*", Destination: "t.{{partition(8,1)}}.{{wildcard(1)}}"}},
		spread("transform.%d", 1000, 128))
	try(streamConfig{Name: "republish", RePublish: &jetstream.RePublish{Source: "republish.>", Destination: "again.>"}},
		spread("republish.%d", 1000, 128))
	try(streamConfig{Name: "rollup", AllowRollup: true}, spread("rollup.%d", r.n/10, 128).with("Nats-Rollup", always("sub")))
	try(streamConfig{Name: "rollup-all", AllowRollup: true}, func(i int, m *nats.Msg) {
		m.Subject, m.Header = nth("rollup-all.", i%100), nil
		if i%100 == 99 {
			m.Header = nats.Header{"Nats-Rollup": {"all"}}
		}
	})
	try(streamConfig{Name: "counter", AllowMsgCounter: true, MaxMsgsPerSubject: 1},
		spread("counter.%d", r.n/10, 0).with("Nats-Incr", always("+1")))
}

func expected(r *run) {
	r.jet("")
	r.stream(streamConfig{Name: "E"})
	r.load(5*r.n, func(i int, m *nats.Msg) { m.Subject, m.Data = fmt.Sprintf("E.%d.e%d", i%r.n, i/r.n), body(i, 128) })
	sequence := func(first int) func(int) string {
		return func(i int) string { return strconv.Itoa(first + scatter(i, r.n) + 1) }
	}
	const header = "Nats-Expected-Last-Subject-Sequence"
	r.measure("wildcard", func() int {
		return r.pump(2000, spread("E.%d.next", r.n, 128).with(header, sequence(4*r.n)).
			with(header+"-Subject", func(i int) string { return nth("E.", scatter(i, r.n)) + ".*" }))
	})
	r.measure("subject", func() int { return r.pump(2000, spread("E.%d.e0", r.n, 128).with(header, sequence(0))) })
	r.measure("first", func() int {
		return r.pump(2000, spread("E.new%d.e0", 1e9, 128).with(header, always("0")).
			with(header+"-Subject", func(i int) string { return nth("E.new", scatter(i, 1e9)) + ".>" }))
	})
}

func ttl(r *run) {
	r.jet("")
	for _, c := range []streamConfig{
		{Name: "ttl", AllowMsgTTL: true},
		{Name: "markers", AllowMsgTTL: true, AllowRollup: true, SubjectDeleteMarkerTTL: time.Second, MaxAge: time.Second},
		{Name: "age", MaxAge: time.Second},
	} {
		s, fill := r.stream(c), spread(c.Name+".%d", 1e9, 128)
		if c.MaxAge == 0 {
			fill = fill.with("Nats-TTL", func(i int) string { return nth("", 1+i%2) })
		}
		r.measure(c.Name, func() int {
			defer r.poll("expiry", 200*time.Millisecond, func() bool { return r.state(s).Msgs == 0 })
			return r.pump(r.n, fill)
		})
	}
}

func schedules(r *run) {
	r.jet("")
	s := r.stream(streamConfig{Name: "S", AllowMsgSchedules: true, AllowMsgTTL: true})
	schedule := func(kind string, after time.Duration) filler {
		return spread("S."+kind+".%d", r.n, 128).with("Nats-Schedule-Target", func(i int) string { return nth("S.due.", i%10) }).
			with("Nats-Schedule", func(i int) string {
				return "@at " + time.Now().Add(after+time.Duration(scatter(i, 1000))*time.Millisecond).UTC().Format(time.RFC3339Nano)
			})
	}
	r.build("store", func() int { return r.pump(r.n, schedule("later", time.Hour)) })
	r.measure("beside", func() int { return r.pump(10_000, fixed("S.other", 128)) })
	r.measure("fire", func() int {
		last := r.state(s).LastSeq
		done := r.pump(r.n, schedule("soon", 0))
		r.poll("the schedules", 200*time.Millisecond, func() bool { return r.state(s).LastSeq >= last+uint64(2*done) })
		return done
	})
}

func perSubject(r *run) {
	r.jet("")
	for _, storage := range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
		name := storage.String()
		s := r.stream(streamConfig{Name: name, MaxMsgsPerSubject: int64(r.n), Storage: storage})
		r.load(100*r.n, spread(name+".%d", 100, 256))
		r.measure(name+"-replace", func() int { return r.pump(20_000, spread(name+".%d", 50, 256)) })
		r.measure(name+"-lower", func() int {
			c := s.CachedInfo().Config
			c.MaxMsgsPerSubject = 1
			must(r.js.UpdateStream(r.ctx, c))
			r.awaitSlowly("the new limit", func() bool { return r.state(s).Msgs == 100 })
			return 100 * r.n
		})
	}
}

func batches(r *run) {
	r.jet("")
	s := r.stream(streamConfig{Name: "B", AllowAtomicPublish: true})
	r.measure("three", func() int {
		done := r.parallel(r.n, 16, func(i int) {
			for k := 1; k <= 3; k++ {
				m := &nats.Msg{Subject: nth("B.", i), Data: body(i, 128),
					Header: nats.Header{"Nats-Batch-Id": {nth("b", i)}, "Nats-Batch-Sequence": {nth("", k)}}}
				if k < 3 {
					check(r.nc.PublishMsg(m))
					continue
				}
				m.Header.Set("Nats-Batch-Commit", "1")
				must(r.js.PublishMsg(r.ctx, m))
			}
		})
		expect("messages", r.state(s).Msgs, uint64(3*done))
		return done
	})
}

func coded(keys string, compression jetstream.StoreCompression) func(*run) {
	return func(r *run) {
		r.jet(keys)
		s := r.stream(streamConfig{Name: "C", Compression: compression, AllowDirect: true})
		r.build("write", func() int { return r.pump(r.n, spread("C.%d", 1000, 1024)) })
		r.restart("restart", syscall.SIGTERM, func() { s = r.reopen("C", r.n) })
		r.measure("get", func() int {
			return r.parallel(3000, 8, func(i int) { must(s.GetMsg(r.ctx, uint64(scatter(i, r.n)+1))) })
		})
		r.measure("read-one-subject", func() int {
			return r.each(20, func(i int) {
				r.read(s, consumerConfig{FilterSubject: nth("C.", i), AckPolicy: jetstream.AckNonePolicy}, r.n/1000)
			})
		})
		r.measure("read", func() int { return r.read(s, consumerConfig{AckPolicy: jetstream.AckNonePolicy}, r.n) })
		r.measure("erase", func() int {
			return r.parallel(20, 4, func(i int) { check(s.SecureDeleteMsg(r.ctx, uint64(scatter(i, r.n)+1))) })
		})
	}
}

// reopen returns a stream once it answers, and checks its size.
func (r *run) reopen(name string, messages int) (s jetstream.Stream) {
	r.awaitSlowly("the stream", func() bool {
		ctx, cancel := context.WithTimeout(r.ctx, time.Second)
		defer cancel()
		s, _ = r.js.Stream(ctx, name)
		return s != nil
	})
	expect("messages", s.CachedInfo().State.Msgs, uint64(messages))
	return s
}

// directGets measures a kind of direct get. Several messages end with a status.
func (r *run) directGets(phase string, n, messages int, request func(i int) object) {
	r.measure(phase, func() int {
		return r.parallel(n, 8, func(i int) {
			sub := must(r.nc.SubscribeSync(r.nc.NewInbox()))
			defer sub.Unsubscribe()
			check(r.nc.PublishRequest("$JS.API.DIRECT.GET.G", sub.Subject, must(json.Marshal(request(i)))))
			for range messages {
				expect("status", must(sub.NextMsg(patience)).Header.Get("Status"), "")
			}
			if messages > 1 {
				expect("status", must(sub.NextMsg(patience)).Header.Get("Status"), "204")
			}
		})
	})
}

func gets(r *run) {
	r.jet("")
	s, devices := r.stream(streamConfig{Name: "G", AllowDirect: true}), r.n/100
	r.load(r.n, func(i int, m *nats.Msg) {
		m.Subject, m.Data = fmt.Sprintf("G.%d.%d", i%devices, i/devices%10), body(i, 128)
	})
	state := r.state(s)
	device := func(i int) string { return nth("G.", scatter(i, devices)) }
	early := func(i int) int { return scatter(i, r.n/2) + 1 }
	moment := func(i int) time.Time {
		return state.FirstTime.Add(state.LastTime.Sub(state.FirstTime) / 1000 * time.Duration(scatter(i, 900)))
	}
	r.directGets("last", 2000, 1, func(i int) object { return object{"last_by_subj": device(i) + ".3"} })
	r.directGets("last-wild", 1000, 1, func(i int) object { return object{"last_by_subj": device(i) + ".*"} })
	r.directGets("last-wide", 100, 1, func(i int) object { return object{"last_by_subj": nth("G.*.", i%10)} })
	r.directGets("last-all", 100, 1, func(i int) object { return object{"last_by_subj": "G.>"} })
	r.directGets("next", 1000, 1, func(i int) object { return object{"seq": early(i), "next_by_subj": device(i) + ".3"} })
	r.directGets("next-wild", 1000, 1, func(i int) object { return object{"seq": early(i), "next_by_subj": device(i) + ".*"} })
	r.directGets("next-wide", 200, 1, func(i int) object { return object{"seq": early(i), "next_by_subj": nth("G.*.", i%10)} })
	r.directGets("time", 1000, 1, func(i int) object { return object{"start_time": moment(i)} })
	r.directGets("batch", 200, 100, func(i int) object { return object{"seq": early(i), "batch": 100} })
	r.directGets("batch-subject", 200, 10, func(i int) object { return object{"seq": 1, "batch": 10, "next_by_subj": device(i) + ".3"} })
	r.directGets("batch-wild", 100, 100, func(i int) object { return object{"seq": 1, "batch": 100, "next_by_subj": device(i) + ".*"} })
	r.directGets("batch-wide", 50, 100, func(i int) object { return object{"seq": early(i), "batch": 100, "next_by_subj": "G.*.3"} })
	r.directGets("multi-last", 200, 10, func(i int) object { return object{"multi_last": []string{device(i) + ".*"}} })
	r.directGets("multi-last-old", 200, 10, func(i int) object {
		return object{"multi_last": []string{device(i) + ".*"}, "up_to_seq": r.n / 2}
	})
	r.measure("by-api", func() int {
		return r.parallel(2000, 8, func(i int) { r.api("STREAM.MSG.GET.G", object{"seq": early(i)}, nil) })
	})
}

func info(r *run) {
	r.jet("")
	r.stream(streamConfig{Name: "I", MaxMsgsPerSubject: 1})
	subject := func(i int) string { return fmt.Sprintf("I.%d.%d", i/10, i%10) }
	r.load(r.n, func(i int, m *nats.Msg) { m.Subject = subject(i) })
	r.load(r.n/2, func(i int, m *nats.Msg) { m.Subject = subject(2*i + 1) })
	for _, c := range []struct {
		phase   string
		times   int
		request object
	}{
		{"plain", 1000, object{}},
		{"few-subjects", 500, object{"subjects_filter": "I.7.*"}},
		{"tenth-of-subjects", 10, object{"subjects_filter": "I.*.7"}},
		{"all-subjects", 3, object{"subjects_filter": ">"}},
		{"deleted", 10, object{"deleted_details": true}},
	} {
		r.measure(c.phase, func() int { return r.parallel(c.times, 4, func(int) { r.api("STREAM.INFO.I", c.request, nil) }) })
	}
}

func removal(r *run) {
	r.jet("")
	s, subjects := r.stream(streamConfig{Name: "R"}), r.n/10
	r.load(r.n, func(i int, m *nats.Msg) {
		m.Subject, m.Data = fmt.Sprintf("R.%d.%d", i%subjects/10, i%10), body(i, 256)
	})
	type options = []jetstream.StreamPurgeOpt
	purge := func(phase string, n int, of func(i int) options) {
		r.measure(phase, func() int { return r.parallel(n, min(n, 8), func(i int) { check(s.Purge(r.ctx, of(i)...)) }) })
	}
	r.measure("delete", func() int {
		return r.parallel(1000, 8, func(i int) { check(s.DeleteMsg(r.ctx, uint64(scatter(i, r.n)+1))) })
	})
	purge("purge-subject", 100, func(i int) options { return options{jetstream.WithPurgeSubject(nth("R.", i) + ".1")} })
	purge("purge-keep", 100, func(i int) options {
		return options{jetstream.WithPurgeSubject(nth("R.", i) + ".2"), jetstream.WithPurgeKeep(1)}
	})
	purge("purge-prefix", 50, func(i int) options { return options{jetstream.WithPurgeSubject(nth("R.", i) + ".*")} })
	purge("purge-wide", 1, func(int) options { return options{jetstream.WithPurgeSubject("R.*.7")} })
	purge("purge-head", 200, func(i int) options { return options{jetstream.WithPurgeSequence(uint64(10*i + 10))} })
	purge("purge-all-but", 1, func(int) options { return options{jetstream.WithPurgeKeep(100)} })
}

func manyStreams(r *run) {
	r.jet("")
	config := func(i int) streamConfig {
		c := streamConfig{Name: nth("S", i), Replicas: r.replicas}
		for j := range 5 {
			c.Subjects = append(c.Subjects, fmt.Sprintf("tenant.%d.%d.>", i, j))
		}
		return c
	}
	r.build("create", func() int { return r.parallel(r.n, 8, func(i int) { r.stream(config(i)) }) })
	r.measure("create-again", func() int {
		return r.parallel(100, 8, func(i int) { must(r.js.CreateOrUpdateStream(r.ctx, config(i))) })
	})
	r.measure("update", func() int {
		return r.parallel(100, 8, func(i int) { c := config(i); c.MaxMsgs = 1000; must(r.js.UpdateStream(r.ctx, c)) })
	})
	r.build("publish", func() int { return r.pump(10_000, spread("tenant.%d.0.a", r.n, 128)) })
	r.measure("find", func() int {
		return r.parallel(300, 8, func(i int) { must(r.js.StreamNameBySubject(r.ctx, nth("tenant.", i%r.n)+".0.a")) })
	})
	r.measure("names", func() int { return r.each(20, func(int) { r.api("STREAM.NAMES", object{}, nil) }) })
	r.measure("list", func() int {
		return r.each(3, func(int) { expect("streams", count(r.js.ListStreams(r.ctx).Info()), r.n+r.quietStreams) })
	})
	r.measure("account-info", func() int { return r.each(100, func(int) { must(r.js.AccountInfo(r.ctx)) }) })
	r.pages(r.servers[0], "/varz", "/healthz", "/jsz", "/jsz?streams=1&config=1")
	r.restart("restart", syscall.SIGTERM, func() { r.reopen("S0", (10_000+r.n-1)/r.n) })
	r.measure("delete", func() int { return r.parallel(r.n, 8, func(i int) { check(r.js.DeleteStream(r.ctx, nth("S", i))) }) })
}

func count[T any](items <-chan T) (n int) {
	for range items {
		n++
	}
	return n
}

func manySubjects(r *run) {
	r.jet("")
	c := streamConfig{Name: "S", Replicas: r.replicas}
	r.each(r.n, func(i int) { c.Subjects = append(c.Subjects, nth("customer.", i)+".>") })
	r.build("create", func() int { r.stream(c); return r.n })
	r.measure("add-one", func() int {
		return r.each(5, func(i int) { c.Subjects = append(c.Subjects, nth("new.", i)); must(r.js.UpdateStream(r.ctx, c)) })
	})
	r.measure("publish", func() int { return r.pump(20_000, spread("customer.%d.a", r.n, 128)) })
	r.measure("other-stream", func() int { return r.each(20, func(i int) { r.stream(streamConfig{Name: nth("O", i)}) }) })
}

func snapshot(r *run) {
	r.jet("")
	r.stream(streamConfig{Name: "V"})
	r.load(r.n, spread("V.%d", r.n/5, 1024))
	var stream struct {
		Config json.RawMessage `json:"config"`
		State  json.RawMessage `json:"state"`
	}
	var chunks [][]byte
	r.build("snapshot", func() int {
		sub := must(r.nc.SubscribeSync(r.nc.NewInbox()))
		r.api("STREAM.SNAPSHOT.V", object{"deliver_subject": sub.Subject}, &stream)
		for m := must(sub.NextMsg(patience)); len(m.Data) > 0; m = must(sub.NextMsg(patience)) {
			chunks = append(chunks, m.Data)
			m.Respond(nil)
		}
		return r.n
	})
	check(r.js.DeleteStream(r.ctx, "V"))
	r.build("restore", func() int {
		var to struct {
			Subject string `json:"deliver_subject"`
		}
		r.api("STREAM.RESTORE.V", stream, &to)
		for _, chunk := range append(chunks, nil) {
			must(r.nc.Request(to.Subject, chunk, patience))
		}
		r.reopen("V", r.n)
		return r.n
	})
}

func sources(r *run) {
	r.jet("")
	const total = 20_000
	var from []*jetstream.StreamSource
	r.each(r.n, func(i int) {
		name := nth("O", i)
		r.stream(streamConfig{Name: name})
		from = append(from, &jetstream.StreamSource{Name: name, SubjectTransforms: []jetstream.SubjectTransformConfig{
			{Source: name + ".a.*", Destination: "all." + name + ".{{wildcard(1)}}"}, {Source: name + ".b.>", Destination: "other.>"}}})
	})
	fill := func(i int, m *nats.Msg) { m.Subject, m.Data = fmt.Sprintf("O%d.a.%d", i%r.n, i/r.n%100), body(i, 128) }
	r.load(total, fill)
	var all jetstream.Stream
	holds := func(s jetstream.Stream, n int) {
		r.awaitSlowly("copies", func() bool { return r.state(s).Msgs == uint64(n) })
	}
	r.build("catch-up", func() int { all = r.stream(streamConfig{Name: "ALL", Sources: from}); holds(all, total); return total })
	r.build("live", func() int { r.pump(total, fill); holds(all, 2*total); return total })
	r.build("mirrors", func() int {
		mirrors := make([]jetstream.Stream, r.n)
		for i := range mirrors {
			mirrors[i] = r.stream(streamConfig{Name: nth("M", i),
				Mirror: &jetstream.StreamSource{Name: "ALL", FilterSubject: nth("all.O", i) + ".*"}})
		}
		for _, m := range mirrors {
			holds(m, 2*total/r.n)
		}
		return 2 * total
	})
}

func restarts(r *run) {
	r.jet("")
	s := r.stream(streamConfig{Name: "R"})
	r.build("fill", func() int { return r.pump(r.n, spread("R.%d.a", r.n/2, 128).with("Nats-Msg-Id", strconv.Itoa)) })
	r.each(10, func(i int) {
		r.consumer(s, consumerConfig{Durable: nth("c", i), FilterSubject: []string{"R.*.a", "R.7.*"}[i%2]})
	})
	r.restart("killed", syscall.SIGKILL, func() { r.reopen("R", r.n) })
	r.restart("clean", syscall.SIGTERM, func() { r.reopen("R", r.n) })
}

func synchronous(r *run) {
	r.jet("")
	p := r.stream(streamConfig{Name: "P"})
	r.load(100, fixed("P.a", 512))
	try := func(phase string, n, workers int, f func(i int)) {
		r.measure(phase, func() int { return r.parallel(n, workers, f) })
	}
	publish := func(size int) func(int) { return func(i int) { must(r.js.Publish(r.ctx, "P.a", body(i, size))) } }
	for _, workers := range []int{1, 10, 100} {
		try(nth("publishers-", workers), r.n*min(workers, 30), workers, publish(512))
	}
	try("publish-64k", r.n, 1, publish(64<<10))
	try("publish-512k", r.n/3, 1, publish(512<<10))
	c := r.consumer(r.stream(streamConfig{Name: "Q", Retention: jetstream.WorkQueuePolicy}), consumerConfig{Durable: "w"})
	for _, workers := range []int{1, 10} {
		r.load(r.n*workers, fixed("Q.a", 512))
		try(nth("next-and-ack-", workers), r.n*workers, workers, func(int) { check(must(c.Next()).Ack()) })
	}
	r.load(r.n, fixed("Q.a", 512))
	try("next-and-ack-sync", r.n, 1, func(int) { check(must(c.Next()).DoubleAck(r.ctx)) })
	kv := r.bucket(jetstream.KeyValueConfig{Bucket: "K"})
	try("put", r.n, 1, func(i int) { must(kv.Put(r.ctx, nth("k", i%10), body(i, 128))) })
	try("create-consumer", r.n/3, 1, func(i int) { r.consumer(p, consumerConfig{Durable: nth("d", i)}) })
	try("create-stream", r.n/10, 1, func(i int) { r.stream(streamConfig{Name: nth("N", i)}) })
	try("watch", r.n/3, 1, func(int) { r.initial(must(kv.Watch(r.ctx, "k1"))) })
	busy, stop := context.WithCancel(background)
	defer stop()
	go func() {
		for ; busy.Err() == nil; time.Sleep(time.Millisecond) {
			kv.Put(busy, "busy", nil)
		}
	}()
	try("get-beside-puts", r.n, 1, func(i int) { must(kv.Get(r.ctx, nth("k", i%10))) })
	try("info-beside-puts", r.n, 1, func(int) { must(kv.Status(r.ctx)) })
	try("watch-beside-puts", r.n/3, 1, func(int) { r.initial(must(kv.Watch(r.ctx, "k1"))) })
}

func huge(r *run) {
	const size, subjects = 4 << 10, 64
	r.jet("")
	s, messages := r.stream(streamConfig{Name: "H", AllowDirect: true}), r.n*(1<<20/size)
	r.build("write", func() int { return r.pump(messages, spread("H.%d", subjects, size)) })
	r.restart("restart", syscall.SIGTERM, func() { s = r.reopen("H", messages) })
	r.measure("get", func() int {
		return r.parallel(3000, 8, func(i int) { must(s.GetMsg(r.ctx, uint64(scatter(i, messages)+1))) })
	})
	r.measure("read-one-subject", func() int {
		return r.read(s, consumerConfig{FilterSubject: "H.7", AckPolicy: jetstream.AckNonePolicy}, messages/subjects)
	})
	r.build("read", func() int { return r.read(s, consumerConfig{AckPolicy: jetstream.AckNonePolicy}, messages) })
	r.measure("purge-half", func() int {
		check(s.Purge(r.ctx, jetstream.WithPurgeSequence(uint64(messages/2))))
		return messages / 2
	})
}
