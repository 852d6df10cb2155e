package jetstream

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/internal/seams/survey"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
)

func (c *testCore) comesToHold(stream, want string) {
	c.t.Helper()
	c.until(stream, func(*api.StreamInfo) bool { return strings.Join(c.payloads(stream), " ") == want })
}

func (c *testCore) storeAll(subject, payloads string) {
	c.t.Helper()
	for payload := range strings.FieldsSeq(payloads) {
		c.stored(subject, payload)
	}
}

func TestConsumerLimitsSpareCopies(t *testing.T) {
	t.Parallel()
	for _, retention := range []api.Retention{api.RetentionLimits, api.RetentionInterest} {
		c := newTest(t)
		o := api.StreamConfig{Name: "O", Retention: retention,
			ConsumerLimits: api.ConsumerLimits{InactiveThreshold: time.Second, MaxAckPending: 5}}
		c.create(o)
		c.create(api.StreamConfig{Name: "ALL", Sources: []*api.StreamSource{{Name: "O"}}})
		c.create(api.StreamConfig{Name: "M", Mirror: &api.StreamSource{Name: "O"}})
		c.until("ALL", following)
		c.until("M", following)
		for _, name := range c.sourceConsumers("O") {
			var r api.ConsumerInfoResponse
			c.succeeds(c.call("CONSUMER.INFO.O."+name, nil, &r))
			if r.Config.InactiveThreshold != 0 {
				t.Errorf("%s expires after %v", name, r.Config.InactiveThreshold)
			}
		}
		o.ConsumerLimits = api.ConsumerLimits{InactiveThreshold: time.Millisecond, MaxAckPending: 1}
		c.must("STREAM.UPDATE.O", &o)
		c.storeAll("O", "1 2")
		c.comesToHold("ALL", "1 2")
		c.comesToHold("M", "1 2")
	}
}

// The durable consumers exist with the update, also if no request of a copy gets through afterwards.
func TestOriginChangesToInterest(t *testing.T) {
	t.Parallel()
	for _, away := range []bool{false, true} {
		c, disk := newTestCore(t, 2), simfs.NewMem()
		c.start(disk)
		c.create(api.StreamConfig{Name: "O"})
		c.storeAll("O", "1")
		c.create(api.StreamConfig{Name: "ALL", Sources: []*api.StreamSource{{Name: "O"}}})
		c.create(api.StreamConfig{Name: "M", Mirror: &api.StreamSource{Name: "O"}})
		c.comesToHold("ALL", "1")
		c.comesToHold("M", "1")
		c.mute.Store(away)
		c.must("STREAM.UPDATE.O", &api.StreamConfig{Name: "O", Retention: api.RetentionInterest})
		if got := c.sourceConsumers("O"); len(got) != 2 {
			t.Fatalf("the durable consumers are %v", got)
		}
		c.storeAll("O", "2 3")
		if away {
			c.reboot(disk)
		}
		c.comesToHold("ALL", "1 2 3")
		c.comesToHold("M", "1 2 3")
		c.until("O", holding(0))
		c.stop()
	}
}

// missed returns the first and last sequence of the last gap of a stream's first origin, and the number of all missed sequences.
func (c *testCore) missed(stream string) [3]uint64 {
	all := c.js.Load().Survey().Streams
	o := all[slices.IndexFunc(all, func(s survey.Stream) bool { return s.Name == stream })].Origins[0]
	return [3]uint64{o.GapFirst, o.GapLast, o.Missed}
}

// An origin with interest retention keeps nothing for a copy that has no durable consumer there. Another consumer keeps its front.
func TestGapWithoutDurableConsumer(t *testing.T) {
	t.Parallel()
	c, disk := newTestCore(t, 2), simfs.NewMem()
	c.start(disk)
	o := api.StreamConfig{Name: "O", Subjects: []string{"o.*"}}
	c.create(o)
	c.consumer("O", "KEEPER", api.ConsumerConfig{Durable: "KEEPER", AckPolicy: api.AckExplicit, FilterSubject: "o.b"})
	c.storeAll("o.a", "1")
	all := api.StreamConfig{Name: "ALL", Sources: []*api.StreamSource{{Name: "O", FilterSubject: "o.a"}}}
	c.create(all)
	c.create(api.StreamConfig{Name: "M", Mirror: &api.StreamSource{Name: "O", FilterSubject: "o.a"}})
	c.comesToHold("ALL", "1")
	c.comesToHold("M", "1")
	c.mute.Store(true)
	o.Retention = api.RetentionInterest
	c.must("STREAM.UPDATE.O", &o)
	for _, name := range c.sourceConsumers("O") { // the origin would not have known a copy that is away
		c.must("CONSUMER.DELETE.O."+name, nil)
	}
	c.storeAll("o.b", "2")
	c.storeAll("o.a", "3 4")
	want := [3]uint64{2, 4, 2}
	for _, held := range []string{"1 5", "1 5 7"} {
		c.reboot(disk)
		c.until("ALL", following)
		c.until("M", following)
		c.storeAll("o.a", held[len(held)-1:])
		for _, name := range []string{"ALL", "M"} {
			c.comesToHold(name, held)
			if got := c.missed(name); got != want {
				t.Errorf("%s holds %s and reports %v, want %v", name, held, got, want)
			}
		}
		c.storeAll("o.c", "unwanted")
		want = [3]uint64{} // the durable consumers exist now
	}
	all.Sources[0].FilterSubject = "o.b"
	c.must("STREAM.UPDATE.ALL", &all)
	c.comesToHold("ALL", "1 5 7 2")
	if got := c.missed("ALL"); got != want {
		t.Errorf("a new filter reports %v", got)
	}
	c.stop()
}

// The first window of any other consumer has 2 MiB.
func TestNamedConsumerIsPaced(t *testing.T) {
	t.Parallel()
	c := newTest(t)
	c.create(api.StreamConfig{Name: "O"})
	c.storeAll("O", strings.Repeat(strings.Repeat("x", 5000)+" ", 3))
	c.must("CONSUMER.CREATE.O.GIVEN", &api.CreateConsumerRequest{Stream: "O",
		Config: api.ConsumerConfig{Durable: "GIVEN", AckPolicy: api.AckFlowControl, DeliverSubject: "to"}})
	line := c.inbox("*") // a wildcard does not start the consumer
	c.create(api.StreamConfig{Name: "ALL",
		Sources: []*api.StreamSource{{Name: "O", Consumer: &api.SourceConsumer{Name: "GIVEN", DeliverSubject: "to"}}}})
	sent := 0
	for m := line.next(); !strings.Contains(m.Header, "FlowControl"); m = line.next() {
		sent += len(m.Payload)
	}
	if sent != 5000 {
		t.Errorf("%d bytes precede the first request for flow control", sent)
	}
}

// The start stays void through a restart and a change of the filter. Another start counts.
func TestStartSequenceLapsesWithItsOrigin(t *testing.T) {
	t.Parallel()
	c, disk := newTestCore(t, 2), simfs.NewMem()
	c.start(disk)
	c.create(api.StreamConfig{Name: "O"})
	c.storeAll("O", "a1 a2 a3 a4 a5")
	all := api.StreamConfig{Name: "ALL", Sources: []*api.StreamSource{{Name: "O", OptStartSeq: 5}}}
	c.create(all)
	c.comesToHold("ALL", "a5")
	c.must("STREAM.DELETE.O", nil)
	c.create(api.StreamConfig{Name: "O"})
	c.storeAll("O", "b1")
	c.reboot(disk)
	c.comesToHold("ALL", "a5 b1")
	c.reboot(disk)
	all.Sources[0].FilterSubject = "O"
	c.must("STREAM.UPDATE.ALL", &all)
	c.storeAll("O", "b2")
	c.comesToHold("ALL", "a5 b1 b2")
	all.Sources[0].OptStartSeq = 4
	c.must("STREAM.UPDATE.ALL", &all)
	c.storeAll("O", "b3 b4")
	c.comesToHold("ALL", "a5 b1 b2 b4")
	c.stop()
}

// leaveJobs makes a source that has copied two of three jobs, has acknowledged none, and gets another filter while its origin is away.
// A full stream answers no flow control.
func (c *testCore) leaveJobs() {
	c.create(api.StreamConfig{Name: "JOBS", Subjects: []string{"j.*"}, Retention: api.RetentionWorkQueue})
	all := api.StreamConfig{Name: "DONE", Discard: api.DiscardNew, MaxMsgs: 2, Sources: []*api.StreamSource{{Name: "JOBS"}}}
	c.storeAll("j.a", "1 2 3")
	c.create(all)
	c.comesToHold("DONE", "1 2")
	c.mute.Store(true)
	all.MaxMsgs, all.Sources[0].FilterSubject = -1, "j.b"
	c.must("STREAM.UPDATE.DONE", &all)
}

func TestCopiedJobsLeaveWithTheOldConsumer(t *testing.T) {
	t.Parallel()
	c, disk := newTestCore(t, 2), simfs.NewMem()
	c.start(disk)
	c.leaveJobs()
	c.comesToHold("JOBS", "1 2 3")
	c.reboot(disk)
	c.comesToHold("JOBS", "3")
	c.stop()
}

// The test plays the line, adds a domain to the requests, and creates the consumers that a restored stream has forgotten.
func TestForgottenConsumersAreRetired(t *testing.T) {
	t.Parallel()
	c := newTest(t)
	c.create(api.StreamConfig{Name: "O", Subjects: []string{"o.>"}, Retention: api.RetentionInterest})
	for name, has := range map[string][3]string{
		"JS_SRC_replaced": {"ALL", "hub", "o.a.x"}, "JS_SRC_wider": {"ALL", "hub", ""},
		"JS_SRC_stream": {"OTHER", "hub", "o.a.x"}, "JS_SRC_domain": {"ALL", "other", "o.a.x"},
	} {
		c.must("CONSUMER.CREATE.O."+name, &api.CreateConsumerRequest{Stream: "O", Config: api.ConsumerConfig{
			Name: name, Direct: true, Sourcing: true, DeliverSubject: name, FilterSubject: has[2],
			Metadata: map[string]string{"_nats.src.stream": has[0], "_nats.src.acc": "A", "_nats.src.domain": has[1]}}})
	}
	var deleted atomic.Int32
	c.namespace.listen(testListener{pattern: "$JS.edge.API.>", client: func(m *testMessage) {
		if strings.Contains(m.To, ".DELETE.") && !strings.HasSuffix(m.To, "JS_SRC_replaced") {
			deleted.Add(1)
		}
		body := strings.Replace(m.Payload, `"_nats.src.acc"`, `"_nats.src.domain":"hub","_nats.src.acc"`, 1)
		c.publish(0, api.Prefix+strings.TrimPrefix(m.To, "$JS.edge.API"), m.Reply, body)
	}})
	edge := &api.ExternalStream{APIPrefix: "$JS.edge.API"}
	c.create(api.StreamConfig{Name: "ALL", Sources: []*api.StreamSource{
		{Name: "O", External: edge, FilterSubject: "o.a.*"}, {Name: "O", External: edge, FilterSubject: "o.b"}}})
	c.eventually("the consumer is deleted", func() bool { return !slices.Contains(c.sourceConsumers("O"), "JS_SRC_replaced") })
	if got := c.sourceConsumers("O"); len(got) != 5 || deleted.Load() > 0 {
		t.Errorf("the origin has %v after %d other deletions", got, deleted.Load())
	}
}

// The test plays a line that delivers the last request for a consumer once more, right after its deletion.
func TestConsumerThatALateRequestCreatesIsRetired(t *testing.T) {
	t.Parallel()
	c := newTest(t)
	c.create(api.StreamConfig{Name: "O", Retention: api.RetentionInterest})
	var creation atomic.Pointer[testMessage]
	var deletions atomic.Int32
	atOrigin := func(m *testMessage) string { return api.Prefix + strings.TrimPrefix(m.To, "$JS.edge.API") }
	held := make(chan testMessage, 1)
	c.namespace.listen(testListener{pattern: "$JS.edge.API.>", client: func(m *testMessage) {
		kept := *m
		if strings.Contains(m.To, ".CREATE.") {
			creation.Store(&kept)
		} else if strings.Contains(m.To, ".DELETE.") && deletions.Add(1) == 1 {
			held <- kept
			return
		}
		c.publish(0, atOrigin(m), m.Reply, m.Payload)
	}})
	all := api.StreamConfig{Name: "ALL", Sources: []*api.StreamSource{{Name: "O", External: &api.ExternalStream{APIPrefix: "$JS.edge.API"}}}}
	c.create(all)
	c.eventually("the consumer exists", func() bool { return len(c.sourceConsumers("O")) == 1 })
	all.Sources = nil
	c.must("STREAM.UPDATE.ALL", &all)
	deletion, late := <-held, creation.Load()
	answer := c.ask(atOrigin(&deletion), "")
	if got := c.ask(atOrigin(late), late.Payload); strings.Contains(got.Payload, `"error"`) {
		t.Fatal(got.Payload)
	}
	c.publish(0, deletion.Reply, "", answer.Payload)
	c.eventually("the consumer is deleted again", func() bool { return len(c.sourceConsumers("O")) == 0 })
}

// Two servers without domains may have streams of the same name, so the origin offers no consumer for deletion.
func TestConsumersWithoutDomainAreNotReplaced(t *testing.T) {
	t.Parallel()
	c := newTest(t)
	c.create(api.StreamConfig{Name: "O", Retention: api.RetentionInterest})
	var header string
	for _, name := range []string{"JS_SRC_a", "JS_SRC_b"} {
		header = c.ask("$JS.API.CONSUMER.CREATE.O."+name, `{"stream_name":"O","config":{"direct":true,"sourcing":true,"deliver_subject":"`+
			name+`","metadata":{"_nats.src.stream":"ALL"}}}`).Header
	}
	if !strings.Contains(header, "Peregrine-Unused: JS_SRC_a") || strings.Contains(header, "Replaced") {
		t.Errorf("the answer has %q", header)
	}
}

// TestKeptSources opens a directory with the stored state of sources: spans, a lapsed start, names of consumers, and a retired
// consumer with its last copy. With -keep, it writes another such directory.
func TestKeptSources(t *testing.T) {
	t.Parallel()
	if *keepFormat != "" {
		keepSources(t, "testdata/sources-"+*keepFormat+".zip")
	}
	c := newTestCore(t, 2)
	c.start(unpack(t, "testdata/sources-v1.zip"))
	c.comesToHold("JOBS", "3")
	c.storeAll("o.a", "b3")
	c.storeAll("j.b", "4")
	c.comesToHold("ALL", "a5 b1 b2 b3")
	c.comesToHold("DONE", "1 2 4")
	c.eventually("the work queue has one consumer", func() bool { return len(c.sourceConsumers("JOBS")) == 1 })
	c.stop()
}

func keepSources(t *testing.T, file string) {
	c, disk := newTestCore(t, 2), simfs.NewMem()
	c.start(disk)
	o := api.StreamConfig{Name: "O", Subjects: []string{"o.*"}}
	c.create(o)
	c.storeAll("o.a", "a1 a2 a3 a4 a5")
	all := api.StreamConfig{Name: "ALL", Sources: []*api.StreamSource{{Name: "O", FilterSubject: "o.a", OptStartSeq: 5}}}
	c.create(all)
	c.comesToHold("ALL", "a5")
	c.must("STREAM.DELETE.O", nil)
	c.create(o)
	c.storeAll("o.a", "b1")
	c.storeAll("o.b", "b2")
	c.reboot(disk)
	c.comesToHold("ALL", "a5 b1")
	c.leaveJobs()
	all.Sources[0].FilterSubject = ""
	c.must("STREAM.UPDATE.ALL", &all)
	c.stop()
	if err := os.WriteFile(file, pack(t, disk), 0o644); err != nil {
		t.Fatal(err)
	}
}

// Each new subscription of a hub costs a line on all its links.
func TestRepeatedRequestKeepsItsReplySubject(t *testing.T) {
	t.Parallel()
	c := newTest(t)
	requests := c.inbox("AWAY.>")
	c.create(api.StreamConfig{Name: "ALL", Sources: []*api.StreamSource{{Name: "O", External: &api.ExternalStream{APIPrefix: "AWAY"}}}})
	first := requests.next()
	c.js.Load().Linked(c.namespace.Name())
	if second := requests.next(); second.Reply != first.Reply {
		t.Errorf("the reply subjects are %s and %s", first.Reply, second.Reply)
	}
}

// A large message makes its consumer seem silent. The answer to the next request arrives just behind it, in the same turn of the loop.
func TestAnswerDoesNotOvertakeSlowMessage(t *testing.T) {
	t.Parallel()
	c := newTest(t)
	requests := c.inbox("FAR.>")
	c.create(api.StreamConfig{Name: "ALL", Sources: []*api.StreamSource{{Name: "O", External: &api.ExternalStream{APIPrefix: "FAR"}}}})
	answer := func(name string) (a *testMessage, deliver string) {
		m := requests.next()
		var r api.CreateConsumerRequest
		if err := json.Unmarshal([]byte(m.Payload), &r); err != nil {
			t.Fatal(err)
		}
		body, _ := json.Marshal(&api.ConsumerInfo{Name: name, Config: &r.Config, NumPending: 1})
		return &testMessage{To: m.Reply, Subject: m.Reply, Header: "NATS/1.0\r\nPeregrine-Pace: 1\r\n\r\n", Payload: string(body)},
			r.Config.DeliverSubject
	}
	first, deliver := answer("first")
	c.loops[0] <- func() { c.deliver(0, first) }
	c.until("ALL", following)
	c.js.Load().Linked(c.namespace.Name()) // shortens the silence
	second, _ := answer("second")
	c.loops[0] <- func() {
		c.deliver(0, &testMessage{To: deliver, Subject: "o", Reply: "$JS.ACK.O.first.1.1.1.1000.0", Payload: "large"})
		c.deliver(0, second)
		c.js.Load().EndTurn(0)
	}
	c.comesToHold("ALL", "large")
}
