package jetstream

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
)

// rewrite changes what the catalog has of stream S, or of its consumers, as a later version could
// have written it.
func (c *testCore) rewrite(consumers bool, old, new string) {
	c.t.Helper()
	c.withAsset("S", func(s *engine.StreamAsset) {
		change := func(meta []byte) []byte {
			if !bytes.Contains(meta, []byte(old)) {
				c.t.Errorf("no %s in %s", old, meta)
			}
			return bytes.Replace(meta, []byte(old), []byte(new), 1)
		}
		if consumers {
			s.Consumers(func(m *engine.ConsumerAsset) { s.Shard().UpdateConsumer(m, change(m.Meta())) })
		} else {
			s.Shard().UpdateStream(s, change(s.Meta()))
		}
	})
}

// restart stops JetStream and starts it with what is on the disk.
func (c *testCore) restart(disk vfs.FS) {
	c.stop()
	c.start(disk)
}

// refuses checks that a request is refused, with this text.
func (c *testCore) refuses(endpoint string, body any, code api.Code, text string) {
	c.t.Helper()
	if err := c.call(endpoint, body, nil); err == nil || err.Code != code || !strings.Contains(err.Description, text) {
		c.t.Errorf("%s: %v, want %d %q", endpoint, err, code, text)
	}
}

// withConsumer makes stream S with three messages and consumer C.
func (c *testCore) withConsumer() {
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	for range 3 {
		c.ask("s", "x")
	}
	if err := c.call("CONSUMER.CREATE.S.C",
		&api.CreateConsumerRequest{Stream: "S", Config: api.ConsumerConfig{Durable: "C", AckPolicy: api.AckExplicit}}, nil); err != nil {
		c.t.Fatal(err)
	}
}

// A stream that needs a level or an option of a later version is shown with the reason, stays as
// it is, and can be deleted.
func TestOfflineStream(t *testing.T) {
	for new, reason := range map[string]string{
		`"_nats.req.level":"9"`:                "unsupported - required API level: 9, current API level: 5",
		`"_nats.req.level":"0"},"warp":{"a":1`: `unsupported - config error: json: unknown field "warp"`,
	} {
		c := newTestCore(t, 1)
		disk := simfs.NewMem()
		c.start(disk)
		c.withConsumer()
		c.rewrite(false, `"_nats.req.level":"0"`, new)
		for range 2 { // the first start leaves it as it is
			c.restart(disk)
			c.refuses("STREAM.INFO.S", nil, api.ErrStreamOfflineReason, reason)
		}
		var names api.StreamNamesResponse
		if err := c.call("STREAM.NAMES", nil, &names); err != nil || len(names.Streams) != 1 || names.Streams[0] != "S" {
			t.Errorf("names %+v, %v", names, err)
		}
		var list api.StreamListResponse
		if err := c.call("STREAM.LIST", nil, &list); err != nil || len(list.Streams) != 0 || len(list.Missing) != 1 ||
			list.Offline["S"] != reason {
			t.Errorf("list %+v, %v", list, err)
		}
		same := &api.StreamConfig{Name: "S", Subjects: []string{"s"}}
		c.refuses("STREAM.UPDATE.S", same, api.ErrStreamOfflineReason, reason)
		if err := c.call("STREAM.CREATE.S", same, nil); err == nil {
			t.Error("an offline stream was made anew")
		}
		c.refuses("STREAM.CREATE.T", &api.StreamConfig{Name: "T", Subjects: []string{"s"}}, api.ErrStreamSubjectOverlap, "")
		c.refuses("CONSUMER.CREATE.S.D", &api.CreateConsumerRequest{Stream: "S",
			Config: api.ConsumerConfig{Durable: "D", AckPolicy: api.AckExplicit}}, api.ErrStreamOfflineReason, reason)
		if m := c.ask("s", "x"); !strings.Contains(m.Header, "503") {
			t.Errorf("a message was taken: %+v", m)
		}
		if found := c.js.Load().Troubles("", "", ""); len(found) != 0 {
			t.Errorf("troubles %+v", found)
		}
		if found := c.js.Load().Troubles("A", "S", ""); len(found) != 0 {
			t.Errorf("troubles of the stream: %+v", found)
		}
		if err := c.call("STREAM.DELETE.S", nil, nil); err != nil {
			t.Error(err)
		}
		c.create(*same)
		if got := c.ask("s", "x").Payload; got != `{"stream":"S","seq":1}` {
			t.Errorf("a new stream answers %s", got)
		}
		c.restart(disk)
		if err := c.call("STREAM.INFO.S", nil, nil); err != nil {
			t.Error(err)
		}
		c.stop()
	}
}

// A consumer of a later version keeps its stream offline until it is deleted.
func TestOfflineConsumer(t *testing.T) {
	const reason = "unsupported - required API level: 9, current API level: 5"
	c := newTestCore(t, 1)
	disk := simfs.NewMem()
	c.start(disk)
	defer c.stop()
	c.withConsumer()
	c.rewrite(true, `"_nats.req.level":"0"`, `"_nats.req.level":"9"`)
	c.restart(disk)
	c.refuses("STREAM.INFO.S", nil, api.ErrStreamOfflineReason, `stopped - unsupported consumer "C"`)
	c.refuses("CONSUMER.INFO.S.C", nil, api.ErrConsumerOfflineReason, reason)
	c.refuses("CONSUMER.INFO.S.D", nil, api.ErrConsumerNotFound, "")
	var list api.ConsumerListResponse
	if err := c.call("CONSUMER.LIST.S", nil, &list); err != nil || len(list.Missing) != 1 || list.Offline["C"] != reason {
		t.Errorf("list %+v, %v", list, err)
	}
	var names api.ConsumerNamesResponse
	if err := c.call("CONSUMER.NAMES.S", nil, &names); err != nil || len(names.Consumers) != 1 {
		t.Errorf("names %+v, %v", names, err)
	}
	if err := c.call("CONSUMER.DELETE.S.C", nil, nil); err != nil {
		t.Error(err)
	}
	if got := c.ask("s", "x").Payload; got != `{"stream":"S","seq":4}` {
		t.Errorf("the stream answers %s", got)
	}
}

// A stream whose files are gone is reported, keeps its name, and can be deleted.
func TestLostStream(t *testing.T) {
	c := newTestCore(t, 1)
	disk := simfs.NewMem()
	c.start(disk)
	defer func() { c.stop() }()
	c.withConsumer()
	c.stop()
	streams, err := disk.List("streams")
	if err != nil || len(streams) != 1 {
		t.Fatal(streams, err)
	}
	if err := vfs.RemoveAll(disk, "streams/"+streams[0].Name+"/messages"); err != nil {
		t.Fatal(err)
	}
	c.start(disk)
	found := c.js.Load().Troubles("", "", "")
	if len(found) == 0 || found[len(found)-1].Text != "JetStream stream 'A > S' could not be recovered" {
		t.Errorf("troubles %+v", found)
	}
	c.refuses("STREAM.INFO.S", nil, api.ErrStreamOfflineReason, "could not be recovered")
	if err := c.call("STREAM.CREATE.S", &api.StreamConfig{Name: "S", Subjects: []string{"s"}}, nil); err == nil {
		t.Error("a lost stream was made anew")
	}
	if err := c.call("STREAM.DELETE.S", nil, nil); err != nil {
		t.Error(err)
	}
	if found := c.js.Load().Troubles("", "", ""); len(found) != 0 {
		t.Errorf("troubles after the deletion: %+v", found)
	}
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	c.restart(disk)
	if found := c.js.Load().Troubles("", "", ""); len(found) != 0 {
		t.Errorf("troubles after a restart: %+v", found)
	}
	if got := c.ask("s", "x").Payload; got != `{"stream":"S","seq":1}` {
		t.Errorf("the new stream answers %s", got)
	}
}

// An account that loses JetStream keeps its streams, also those in memory, and goes on where it
// was when it has JetStream again.
func TestAccountWithoutStreams(t *testing.T) {
	c := newTest(t)
	c.withConsumer()
	c.create(api.StreamConfig{Name: "M", Subjects: []string{"m"}, Storage: api.StorageMemory})
	c.ask("m", "x")
	first := c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", "")
	enable := func(limits *AccountLimits) {
		t.Helper()
		ready := make(chan error, 1)
		c.js.Load().Enable(c.namespace, limits, func(err error) { ready <- err })
		if err := <-ready; err != nil {
			t.Fatal(err)
		}
	}
	waiting := c.inbox("waiting")
	for range 2 {
		c.ask(c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", "").Reply, "+ACK")
	}
	c.publish(0, "$JS.API.CONSUMER.MSG.NEXT.S.C", "waiting", `{"batch":1,"expires":60000000000}`)
	c.ask("$JS.API.CONSUMER.INFO.S.C", "") // comes after it
	enable(nil)
	if m := waiting.next(); !strings.Contains(m.Header, "409") {
		t.Errorf("the request that waited got %+v", m)
	}
	c.refuses("STREAM.INFO.S", nil, api.ErrNotEnabledForAccount, "")
	for _, subject := range []string{"s", "m", "$JS.API.CONSUMER.MSG.NEXT.S.C", first.Reply} {
		if m := c.ask(subject, ""); !strings.Contains(m.Header, "503") {
			t.Errorf("%s is answered: %+v", subject, m)
		}
	}
	c.eventually("no bytes count for nobody", func() bool { return c.js.Load().Totals().Storage == 0 })
	enable(c.limits)
	var info api.ConsumerInfoResponse
	if err := c.call("CONSUMER.INFO.S.C", nil, &info); err != nil || info.NumAckPending != 1 || info.Delivered.Stream != 3 {
		t.Errorf("the consumer is at %+v, %v", info.ConsumerInfo, err)
	}
	c.ask(first.Reply, "+ACK")
	for subject, want := range map[string]string{"s": `{"stream":"S","seq":4}`, "m": `{"stream":"M","seq":2}`} {
		if got := c.ask(subject, "x").Payload; got != want {
			t.Errorf("%s is answered by %s", subject, got)
		}
	}
}

// All accounts together are promised no more than the server has.
func TestPromises(t *testing.T) {
	c := newTest(t)
	js := c.js.Load()
	enable := func(name string, memory int64) error {
		ready := make(chan error, 1)
		limits := Unlimited()
		limits.MaxMemory = memory
		js.Enable(namedNamespace{c.namespace, name}, limits, func(err error) { ready <- err })
		return <-ready
	}
	for _, step := range []struct {
		name   string
		memory int64
		fits   bool
	}{{"B", 1 << 29, true}, {"C", 1 << 29, true}, {"D", 1, false}, {"B", 1<<29 + 1, false}, {"B", 1 << 28, true}, {"D", 1 << 28, true}} {
		if err := enable(step.name, step.memory); (err == nil) != step.fits {
			t.Errorf("%+v: %v", step, err)
		}
	}
}

type namedNamespace struct {
	*testNamespace
	name string
}

func (p namedNamespace) Name() string { return p.name }

// A consumer whose files are damaged does not hold up its stream. It is reported until it is
// deleted, or made again.
func TestLostConsumer(t *testing.T) {
	for _, again := range []bool{false, true} {
		c := newTestCore(t, 1)
		disk := simfs.NewMem()
		c.start(disk)
		c.withConsumer()
		c.ask(c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", "").Reply, "+ACK")
		c.stop()
		streams, err := disk.List("streams")
		if err != nil || len(streams) != 1 {
			t.Fatal(streams, err)
		}
		dir := "streams/" + streams[0].Name + "/consumers"
		files, err := disk.List(dir)
		if err != nil || len(files) == 0 {
			t.Fatal(files, err)
		}
		for _, f := range files {
			if err := disk.Corrupt(dir+"/"+f.Name, func(content []byte) []byte { return make([]byte, len(content)) }); err != nil {
				t.Fatal(err)
			}
		}
		c.start(disk)
		if got := c.ask("s", "x").Payload; got != `{"stream":"S","seq":4}` {
			t.Errorf("the stream answers %s", got)
		}
		c.refuses("CONSUMER.INFO.S.C", nil, api.ErrConsumerNotFound, "")
		if found := c.js.Load().Troubles("", "", ""); len(found) != 1 ||
			found[0].Text != "JetStream consumer 'A > S > C' could not be recovered" {
			t.Errorf("troubles %+v", found)
		}
		if again {
			err := c.call("CONSUMER.CREATE.S.C",
				&api.CreateConsumerRequest{Stream: "S", Config: api.ConsumerConfig{Durable: "C", AckPolicy: api.AckExplicit}}, nil)
			if err != nil {
				t.Error(err)
			}
		} else if err := c.call("CONSUMER.DELETE.S.C", nil, nil); err != nil {
			t.Error(err)
		}
		for range 2 {
			if found := c.js.Load().Troubles("", "", ""); len(found) != 0 {
				t.Errorf("made again %v: troubles %+v", again, found)
			}
			c.restart(disk)
		}
		if err := c.call("CONSUMER.INFO.S.C", nil, nil); (err == nil) != again {
			t.Errorf("made again %v: %v", again, err)
		}
		c.stop()
	}
}

// A subject that an older version took, and this one refuses, does not keep its stream from
// being served.
func TestStoredSubjects(t *testing.T) {
	c := newTestCore(t, 1)
	disk := simfs.NewMem()
	c.start(disk)
	defer c.stop()
	c.withConsumer()
	c.rewrite(false, `["s"]`, `[" baz ","s"]`)
	c.restart(disk)
	if got := c.ask("s", "x").Payload; got != `{"stream":"S","seq":4}` {
		t.Errorf("the stream answers %s", got)
	}
}

// Nobody makes an advisory that nobody listens for.
func TestAdvisoriesNeedListeners(t *testing.T) {
	c := newTest(t)
	c.withConsumer()
	if n := c.events.Load(); n != 0 {
		t.Errorf("%d advisories for nobody", n)
	}
	heard := c.inbox("$JS.EVENT.ADVISORY.STREAM.CREATED.T")
	c.create(api.StreamConfig{Name: "T", Subjects: []string{"t"}})
	heard.next()
	if n := c.events.Load(); n != 1 {
		t.Errorf("%d advisories, not 1", n)
	}
}

// A client that repeats the creation of its stream may do so while a reload brings the stream back.
func TestRequestsWaitForRecovery(t *testing.T) {
	c := newTest(t)
	created := c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}}).Created
	c.ask("s", "x")
	js, shard, ready := c.js.Load(), c.stream("S").Shard(), make(chan error, 1)
	js.Enable(c.namespace, nil, func(err error) { ready <- err })
	if err := <-ready; err != nil {
		t.Fatal(err)
	}
	release := make(chan struct{})
	shard.Do(func() { <-release })
	js.Enable(c.namespace, c.limits, func(err error) { ready <- err })
	js.Stored() // the recovery has begun when this returns
	creation, update := c.inbox("creation"), c.inbox("update")
	c.publish(0, "$JS.API.STREAM.CREATE.S", creation.subject, `{"name":"S","subjects":["s"]}`)
	c.publish(0, "$JS.API.STREAM.UPDATE.S", update.subject, `{"name":"S","subjects":["s","t"]}`)
	c.ask("nobody", "") // the controller has both requests when this returns
	js.Stored()
	close(release)
	if err := <-ready; err != nil {
		t.Fatal(err)
	}
	for _, inbox := range []*testInbox{creation, update} {
		var answer api.StreamCreateResponse
		text := inbox.next().Payload
		if err := json.Unmarshal([]byte(text), &answer); err != nil || answer.Error != nil || !answer.Created.Equal(created) ||
			answer.State.Msgs != 1 {
			t.Errorf("the %s is answered by %s", inbox.subject, text)
		}
	}
	if got := c.ask("t", "x").Payload; got != `{"stream":"S","seq":2}` {
		t.Errorf("a message is answered by %s", got)
	}
	if n := js.controller.Waiting(); n != 0 {
		t.Errorf("%d requests still count as waiting", n)
	}
}

// An account may lose JetStream and get it back during one long request. The old leader must end before the new one begins.
func TestRecoveryDuringPause(t *testing.T) {
	c := newTest(t)
	c.withConsumer()
	c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", "")
	js, s := c.js.Load(), c.stream("S")
	paused, release, ready := make(chan struct{}), make(chan struct{}), make(chan error, 2)
	s.Do(func() { s.Offload(func() { close(paused); <-release }) })
	<-paused
	js.Enable(c.namespace, nil, func(err error) { ready <- err })
	js.Enable(c.namespace, c.limits, func(err error) { ready <- err })
	js.Stored() // the shard has both changes when this returns
	close(release)
	if err := errors.Join(<-ready, <-ready); err != nil {
		t.Fatal(err)
	}
	c.eventually("the old leader has ended", func() bool { return !s.Leads() })
	if err := c.call("STREAM.UPDATE.S", &api.StreamConfig{Name: "S", Subjects: []string{"s"}, MaxMsgsPerSubject: 3}, nil); err != nil {
		t.Fatal(err)
	}
	c.ask("s", "x") // the limit removes the pending message
	var info api.ConsumerInfoResponse
	if err := c.call("CONSUMER.INFO.S.C", nil, &info); err != nil || info.NumAckPending != 0 {
		t.Errorf("the consumer is at %+v, %v", info.ConsumerInfo, err)
	}
}
