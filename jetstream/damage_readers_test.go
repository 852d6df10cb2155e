package jetstream

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"peregrine/internal/testworld/poll"
	"peregrine/jetstream/api"
	"peregrine/jetstream/backup"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

const (
	victimSubject = "s.1.21"
	victimAck     = "$JS.ACK.S.C.1.21.21.0.0"
	orderByKey    = `,"metadata":{"peregrine.order_by":"s.*.>"}`
)

var storeReaders = []storeReader{
	{name: "deliver all", run: consumes("", 1, 1)},
	{name: "push", run: consumes(`,"deliver_subject":"out"`, 1, 1)},
	{name: "deliver by sequence", run: consumes(`,"deliver_policy":"by_start_sequence","opt_start_seq":21`, 21, 1)},
	{name: "deliver by time", run: func(d *damageTest) {
		consumes(`,"deliver_policy":"by_start_time","opt_start_time":"`+d.middle.Format(time.RFC3339Nano)+`"`, 18, 1)(d)
	}},
	{name: "deliver last", run: consumes(`,"deliver_policy":"last","filter_subjects":["s.1.21","s.1.new"]`, 21, 100)},
	{name: "deliver last per subject", run: consumes(`,"deliver_policy":"last_per_subject","filter_subject":"s.>"`, 1, 1)},
	{name: "deliver new", run: func(d *damageTest) {
		d.request(apiPrefix+"STREAM.PURGE.S", `{"seq":21}`) // the creation of a consumer reads the first message
		consumes(`,"deliver_policy":"new"`, 100, 1)(d)
	}},
	{name: "filter", run: consumes(`,"filter_subject":"s.1.*"`, 1, 2)},
	{name: "filter beyond a loss", run: func(d *damageTest) {
		d.getVictim("DIRECT.GET.S", `{"seq":21}`)
		consumes(`,"filter_subjects":["s.1.31","s.1.41","s.1.new"]`, 31, 10)(d)
		d.batch(`{"seq":1,"batch":5,"next_by_subj":"s.*.31"}`, []int{31})
	}},
	{name: "order by key", run: consumes(orderByKey, 1, 1)},
	{name: "work queue", config: `,"retention":"workqueue"`, run: func(d *damageTest) {
		consumes("", 1, 1)(d)
		d.holds(0)
	}},
	{name: "redelivery", before: deliverAll(""), run: func(d *damageTest) {
		d.publish(0, victimAck, "", "-NAK")
		d.receive(d.readable(damageVictim, damageLast-damageVictim))
		poll.Until(d.t, damagePatience, "the end of the pending messages", d.drained)
	}},
	{name: "dead letter", before: deliverAll(`,"metadata":{"peregrine.dead_letters":"true"}`), run: func(d *damageTest) {
		d.publish(0, victimAck, "", "+TERM")
		d.receive([]int{damageLast})
		poll.Until(d.t, damagePatience, "the end of the pending messages", d.drained)
		if !d.loses() && string(d.message("DLQ", 1).Data) != damagePayload(damageVictim) {
			d.t.Error("the dead letter differs")
		}
	}},

	{name: "consumer of a stopped stream", stops: true, run: func(d *damageTest) {
		d.consumer("C", "")
		d.stopStream()
		d.receive(d.readable(1, 1))
	}},
	{name: "batch get from a stopped stream", stops: true, run: func(d *damageTest) {
		d.stopStream()
		d.batch(`{"seq":1,"batch":100}`, d.readable(1, 1))
	}},
	{name: "get", run: func(d *damageTest) { d.getVictim("STREAM.MSG.GET.S", `{"seq":21}`) }},
	{name: "direct get", run: func(d *damageTest) {
		d.getVictim("DIRECT.GET.S."+victimSubject, "")
		if d.loses() {
			if m := d.ask(apiPrefix+"DIRECT.GET.S."+victimSubject, ""); !failed(m) {
				d.t.Errorf("after the scrub: %+v", m)
			}
			if !failed(d.ask(victimSubject, "created again", "Nats-Expected-Last-Subject-Sequence: 0")) {
				d.t.Error("the lost key has lost its revision")
			}
			d.request(victimSubject, "updated", "Nats-Expected-Last-Subject-Sequence: 21")
			d.request(apiPrefix+"DIRECT.GET.S."+victimSubject, "")
		}
	}},
	{name: "batch get", run: func(d *damageTest) { d.batch(`{"seq":1,"batch":100}`, d.readable(1, 1)) }},
	{name: "multi-last get", run: func(d *damageTest) {
		if d.loses() {
			d.getVictim("DIRECT.GET.S", `{"seq":21}`)
			if m := d.ask(apiPrefix+"DIRECT.GET.S", `{"multi_last":["s.1.*"]}`); !failed(m) {
				d.t.Errorf("a key is left out: %+v", m)
			}
			d.request(apiPrefix+"STREAM.MSG.DELETE.S", `{"seq":21}`)
		}
		d.batch(`{"multi_last":["s.1.*"]}`, d.readable(1, 2))
	}},
	{name: "get by time", run: func(d *damageTest) {
		d.batch(`{"batch":2,"start_time":"`+d.middle.Format(time.RFC3339Nano)+`"}`, []int{18, 19})
	}},
	{name: "counter", config: `,"allow_msg_counter":true`, run: func(d *damageTest) {
		if d.loses() && !failed(d.ask(victimSubject, "", "Nats-Incr: 1")) {
			d.t.Error("a damaged total was used")
		}
		d.getVictim("DIRECT.GET.S", `{"seq":21}`)
		if d.loses() && !failed(d.ask(victimSubject, "", "Nats-Incr: 1")) {
			d.t.Error("the counter has begun again")
		}
		if !d.loses() {
			d.stores(`"val":"22"`, victimSubject, "", "Nats-Incr: 1")
		}
		d.stores(`"val":"23"`, "s.0.22", "", "Nats-Incr: 1")
	}},

	{name: "condition and limit per subject", config: `,"max_msgs_per_subject":1`, indexOnly: true, run: func(d *damageTest) {
		d.stores(`"seq":42`, "s.0.20", "new", "Nats-Expected-Last-Subject-Sequence: 20")
		d.lacks(20)
	}},
	{name: "limit of messages", config: `,"max_msgs":41`, indexOnly: true, run: func(d *damageTest) {
		d.stores(`"seq":42`, "s.new", "new")
		d.stores(`"seq":43`, "s.new", "new")
		d.holds(41)
	}},
	{name: "limit of bytes", config: `,"max_bytes":10000`, indexOnly: true, run: func(d *damageTest) {
		d.stores(`"seq":42`, "s.new", strings.Repeat("x", 9950))
		d.holds(1)
	}},
	{name: "lower limit", indexOnly: true, run: func(d *damageTest) {
		d.configure("UPDATE", `,"max_msgs":5`)
		d.holds(5)
	}},
	{name: "lower limit and restart", indexOnly: true, run: func(d *damageTest) {
		d.endless.Store(true)
		d.configure("UPDATE", `,"max_msgs":5`)
		d.afterCrash(func(next *damageTest) { next.holds(5) })
		d.endless.Store(false)
		d.holds(5)
	}},
	{name: "lower one limit and raise another", config: `,"max_msgs_per_subject":1`, indexOnly: true, run: func(d *damageTest) {
		d.endless.Store(true)
		d.config = `,"max_msgs_per_subject":2`
		d.configure("UPDATE", `,"max_msgs":5`)
		d.stores(`"seq":42`, "s.new", "first")
		d.stores(`"seq":43`, "s.new", "second")
		d.endless.Store(false)
		d.holds(5)
		d.request(apiPrefix+"DIRECT.GET.S", `{"seq":42}`)
	}},
	{name: "atomic batch", config: `,"max_msgs_per_subject":1,"allow_atomic":true`, indexOnly: true, run: func(d *damageTest) {
		d.attempt("the batch", func() bool {
			d.ask("s.0.20", "a", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1")
			ack := d.ask("s.0.20", "b", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1")
			return strings.Contains(ack.Payload, `"seq":43`)
		})
		d.lacks(20)
		d.lacks(42)
	}},
	{name: "rollup of a subject", config: `,"allow_rollup_hdrs":true`, indexOnly: true, run: func(d *damageTest) {
		d.stores(`"seq":42`, "s.0.20", "new", "Nats-Rollup: sub")
		d.lacks(20)
	}},
	{name: "rollup of all", config: `,"allow_rollup_hdrs":true`, indexOnly: true, run: func(d *damageTest) {
		d.stores(`"seq":42`, "s.new", "new", "Nats-Rollup: all")
		d.holds(1)
	}},
	{name: "purge by sequence", indexOnly: true, run: purges(`{"seq":31}`, 11)},
	{name: "purge by filter", indexOnly: true, run: purges(`{"filter":"s.1.*"}`, 20)},
	{name: "purge with TTL", config: `,"allow_msg_ttl":true`, headers: []string{"Nats-TTL: 1h"}, run: purges(`{"keep":3}`, 3)},
	{name: "interest", config: `,"retention":"interest"`, indexOnly: true, run: func(d *damageTest) {
		d.request(apiPrefix+"CONSUMER.DELETE.S.C", "")
		d.holds(20)
	}},
	{name: "age", run: func(d *damageTest) {
		d.configure("UPDATE", `,"max_age":100000000`)
		d.holds(0)
	}},
	{name: "TTL", config: `,"allow_msg_ttl":true`, headers: []string{"Nats-TTL: 1h"}, run: func(d *damageTest) {
		poll.Until(d.t, damagePatience, "the expiry", func() (done bool) {
			d.withAsset("S", func(a *engine.StreamAsset) {
				_, err := a.Messages.Expire(time.Now().Add(2*time.Hour).UnixNano(), 100)
				done = err == nil
			})
			return done
		})
		d.holds(40)
	}},
	{name: "schedule", config: `,"allow_msg_schedules":true`, run: func(d *damageTest) {
		d.request("s.timer", "fallback", "Nats-Schedule: @at 2020-01-01T00:00:00Z", "Nats-Schedule-Target: s.out",
			"Nats-Schedule-Source: "+victimSubject)
		want := damagePayload(damageVictim)
		if d.loses() {
			want = "fallback"
		}
		poll.Until(d.t, damagePatience, "the scheduled message", func() bool { return d.ask(apiPrefix+"DIRECT.GET.S.s.out", "").Payload == want })
	}},

	{name: "mirror", run: copies(api.StreamConfig{Name: "COPY", Mirror: &api.StreamSource{Name: "S"}})},
	{name: "source", run: copies(api.StreamConfig{Name: "COPY", Sources: []*api.StreamSource{{Name: "S"}}})},
	{name: "snapshot", run: archives((*damageTest).snapshot)},
	{name: "pin of a backup or catch-up", run: archives((*damageTest).pinned)},
	{name: "compaction", run: func(d *damageTest) {
		d.request(apiPrefix+"STREAM.MSG.DELETE.S", `{"seq":1}`)
		poll.Until(d.t, damagePatience, "the removal of the old file", func() bool {
			d.withAsset("S", func(a *engine.StreamAsset) { // as the engine does after some seconds
				a.Messages.Trim(0)
				a.Messages.Wipe()
				a.Unpin(a.Messages.Pin(damageLast)) // looks for jobs
			})
			_, err := d.mem.Stat(d.block)
			return err != nil
		})
		d.batch(`{"seq":1,"batch":100}`, d.readable(2, 1))
	}},
	{name: "recovery", headers: []string{"Nats-Msg-Id: 21"}, run: func(d *damageTest) {
		d.opening.Store(true)
		d.restart()
		d.stores(`"duplicate"`, "s.new", "again", "Nats-Msg-Id: 10")
		d.holds(len(d.readable(1, 1)))
	}},
}

func (d *damageTest) consumer(name, config string) {
	d.t.Helper()
	d.request(apiPrefix+"CONSUMER.CREATE.S."+name,
		`{"stream_name":"S","config":{"durable_name":"`+name+`","ack_policy":"explicit"`+config+`}}`)
}

// consumes returns a reader whose consumer gets every step-th message from first on, and then a new one.
func consumes(config string, first, step int) func(*damageTest) {
	return func(d *damageTest) {
		d.consumer("C", config)
		d.request("s.1.new", damagePayload(damageLast+1))
		d.receive(append(d.readable(first, step), damageLast+1))
		poll.Until(d.t, damagePatience, "the end of the pending messages", d.drained)
	}
}

// receive acknowledges the next messages of consumer C, which must be its last ones. Odd and even ones must each be in order.
func (d *damageTest) receive(want []int) {
	in := d.inbox("out")
	defer in.leave()
	d.publish(0, apiPrefix+"CONSUMER.MSG.NEXT.S.C", "out", fmt.Sprint(len(want)))
	var got []int
	newest := map[string]int{}
	for len(got) < len(want) {
		select {
		case m := <-in.got:
			ack, ok := api.ParseAck([]byte(m.Reply))
			if !ok {
				continue // a push consumer refuses the pull
			}
			seq := int(ack.StreamSeq)
			key := m.Subject[:len("s.1")]
			got = append(got, seq)
			if m.Payload != damagePayload(seq) || seq <= newest[key] || (len(got) == len(want) && ack.Pending != 0) {
				d.t.Errorf("delivery %d: %+v", len(got), m)
			}
			newest[key] = seq
			d.publish(0, m.Reply, "", "")
		case <-time.After(damagePatience):
			d.t.Fatalf("delivered only %v", got)
		}
	}
	slices.Sort(got)
	d.same(got, want)
}

func (d *damageTest) same(got, want []int) {
	d.t.Helper()
	if !slices.Equal(got, want) {
		d.t.Fatalf("got %v, want %v", got, want)
	}
}

func (d *damageTest) drained() bool {
	info := d.ask(apiPrefix+"CONSUMER.INFO.S.C", "").Payload
	return strings.Contains(info, `"num_pending":0`) && strings.Contains(info, `"num_ack_pending":0`)
}

// deliverAll leaves consumer C with the victim as its only pending message.
func deliverAll(config string) func(*damageTest) {
	return func(d *damageTest) {
		d.create(api.StreamConfig{Name: "DLQ", Subjects: []string{"$DLQ.>"}, Discard: api.DiscardNew})
		d.consumer("C", config)
		for range damageLast - 1 {
			if m := d.ask(apiPrefix+"CONSUMER.MSG.NEXT.S.C", "1"); m.Subject != victimSubject {
				d.ask(m.Reply, "")
			}
		}
	}
}

// getVictim checks that a lost message is an error, also after it was given up, and that its neighbour is served.
func (d *damageTest) getVictim(endpoint, body string) {
	if !d.loses() {
		d.request(apiPrefix+endpoint, body)
		return
	}
	unreadable := func(m *testMessage) {
		if !failed(m) || strings.Contains(m.Payload, `"code":404`) {
			d.t.Fatalf("the get of a damaged message: %+v", m)
		}
	}
	unreadable(d.ask(apiPrefix+endpoint, body))
	poll.Until(d.t, damagePatience, "the report of the loss", func() bool {
		return d.count("21 to 21 are lost") == 1 && d.js.Load().Survey().LostMessages == 1
	})
	unreadable(d.ask(apiPrefix+"DIRECT.GET.S", `{"seq":21}`))
	d.request(apiPrefix+"DIRECT.GET.S", `{"seq":22}`)
}

func seqOfPayload(payload string) (seq int) {
	_, _ = fmt.Sscanf(payload, `{"val":"%d"}`, &seq) // 0 matches no expectation
	return seq
}

// batch checks a direct get of several messages. Each must name the one before it, because clients detect gaps that way.
func (d *damageTest) batch(body string, want []int) {
	in := d.inbox("batch")
	defer in.leave()
	var got []int
	d.attempt(body, func() bool {
		d.publish(0, apiPrefix+"DIRECT.GET.S", "batch", body)
		got = nil
		for before := 0; ; {
			m := in.next()
			if m.Payload == "" {
				return !failed(m)
			}
			if !strings.Contains(m.Header, fmt.Sprintf("Nats-Last-Sequence: %d\r", before)) {
				d.t.Errorf("after %d: %q", before, m.Header)
			}
			before = seqOfPayload(m.Payload)
			got = append(got, before)
		}
	})
	d.same(got, want)
}

// stores publishes a message. The sequence in its acknowledgement shows that no refused attempt was stored.
func (d *damageTest) stores(ack, subject, payload string, headers ...string) {
	d.t.Helper()
	if m := d.request(subject, payload, headers...); !strings.Contains(m.Payload, ack) {
		d.t.Errorf("got %s, want %s", m.Payload, ack)
	}
}

func (d *damageTest) holds(msgs int) {
	d.t.Helper()
	poll.Until(d.t, damagePatience, fmt.Sprint(msgs, " messages"), func() bool { return int(d.state().Msgs) == msgs })
}

func (d *damageTest) lacks(seq int) {
	d.t.Helper()
	if m := d.ask(apiPrefix+"DIRECT.GET.S", fmt.Sprintf(`{"seq":%d}`, seq)); !strings.HasPrefix(m.Header, "NATS/1.0 404") {
		d.t.Errorf("message %d: %+v", seq, m)
	}
}

func purges(body string, left int) func(*damageTest) {
	return func(d *damageTest) {
		d.request(apiPrefix+"STREAM.PURGE.S", body)
		d.holds(left)
	}
}

func copies(cfg api.StreamConfig) func(*damageTest) {
	return func(d *damageTest) {
		d.create(cfg)
		poll.Until(d.t, damagePatience, "the last copy", func() bool {
			return !failed(d.ask(apiPrefix+"STREAM.MSG.GET.COPY", `{"last_by_subj":"s.1.41"}`))
		})
		if n := d.until("COPY", func(*api.StreamInfo) bool { return true }).State.Msgs; int(n) != len(d.readable(1, 1)) {
			d.t.Errorf("%d copies", n)
		}
	}
}

// archives returns a reader that copies the whole stream. The attempt that finds damage must fail, and a later one succeeds.
func archives(read func(*damageTest) ([]int, error)) func(*damageTest) {
	return func(d *damageTest) {
		got, err := read(d)
		if d.loses() && err == io.EOF {
			d.t.Error("the first attempt reports no error")
		}
		d.retryRead("a complete copy", func() bool {
			if err != io.EOF {
				got, err = read(d)
			}
			return err == io.EOF
		})
		d.same(got, d.readable(1, 1))
	}
}

// snapshot returns io.EOF after a success, and so does pinned.
func (d *damageTest) snapshot() (seqs []int, err error) {
	in := d.inbox("chunks")
	defer in.leave()
	d.request(apiPrefix+"STREAM.SNAPSHOT.S", `{"deliver_subject":"chunks"}`)
	var archive bytes.Buffer
	chunk := in.next()
	for ; chunk.Payload != ""; chunk = in.next() {
		archive.WriteString(chunk.Payload)
	}
	if failed(chunk) {
		return nil, fmt.Errorf("snapshot: %s", chunk.Header)
	}
	r, err := backup.NewReader(&archive)
	for err == nil {
		var m store.Message
		if err = r.Next(&m); err == nil {
			seqs = append(seqs, seqOfPayload(string(m.Payload)))
		}
	}
	return seqs, err
}

func (d *damageTest) pinned() (seqs []int, err error) {
	d.withAsset("S", func(a *engine.StreamAsset) {
		_ = a.Messages.LoadPrev(store.Filter{}, 1, new(store.Message)) // a backup first compares a message with its last restore point
		p := a.Messages.Pin(0)
		defer a.Unpin(p)
		for err == nil {
			var msgs []store.Message
			msgs, _, err = p.NextMessages(nil, nil)
			for _, m := range msgs {
				seqs = append(seqs, seqOfPayload(string(m.Payload)))
			}
		}
	})
	return seqs, err
}
