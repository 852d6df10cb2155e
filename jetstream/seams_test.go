package jetstream

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
)

// takes checks whether a stream stores a message on a subject.
func (c *testCore) takes(subject string, want bool) {
	c.t.Helper()
	if got := c.ask(subject, "x"); strings.Contains(got.Payload, `"seq"`) != want {
		c.t.Errorf("a message on %s gets %+v", subject, got)
	}
}

// reserves checks that no further stream can have a subject.
func (c *testCore) reserves(subject string) {
	c.t.Helper()
	c.refuses("STREAM.CREATE.T", &api.StreamConfig{Name: "T", Subjects: []string{subject}}, api.ErrStreamSubjectOverlap, "")
}

// A change gets no answer and no new subject before the log has committed it. The rules count it meanwhile (meta's I1, I2).
func TestCommitDecides(t *testing.T) {
	var gate sync.RWMutex // syncs wait while the test holds it
	var waiting atomic.Int32
	c := newTestOn(t, simfs.NewFaulty(simfs.NewMem(), func(call simfs.Call) simfs.Fault {
		if call.Op.Syncs() && strings.HasPrefix(call.Name, "log/") {
			waiting.Add(1)
			gate.RLock()
			defer gate.RUnlock()
			waiting.Add(-1)
		}
		return simfs.Fault{}
	}))
	answers, acks := c.inbox("answer"), c.inbox("ack")
	request := func(endpoint, body string, meanwhile func()) {
		t.Helper()
		gate.Lock()
		release := sync.OnceFunc(gate.Unlock)
		defer release()
		c.publish(0, apiPrefix+endpoint, answers.subject, body)
		c.eventually("the log syncs", func() bool { return waiting.Load() > 0 })
		meanwhile()
		if len(answers.got) > 0 {
			t.Fatalf("%s is answered before its commit: %+v", endpoint, answers.next())
		}
		release()
		if got := answers.next().Payload; strings.Contains(got, `"error"`) {
			t.Fatalf("%s: %s", endpoint, got)
		}
	}
	request("STREAM.CREATE.S", `{"name":"S","subjects":["old"]}`, func() {
		c.reserves("old")
		c.takes("old", false)
	})
	c.takes("old", true)
	request("STREAM.UPDATE.S", `{"name":"S","subjects":["new"]}`, func() {
		c.reserves("new")
		c.publish(0, "old", acks.subject, "x")
		c.takes("new", false)
	})
	if got := acks.next(); !strings.Contains(got.Payload, `"seq":2`) {
		t.Errorf("a message on the old subject during the update gets %+v", got)
	}
	c.takes("new", true)
	request("STREAM.DELETE.S", "", func() { c.succeeds(c.call("STREAM.NAMES", nil, nil)) })
	c.takes("new", false)
}

func TestRefusedUpdateLeavesNothingBehind(t *testing.T) {
	c := newTest(t)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"old"}, Storage: api.StorageMemory})
	c.withAsset("S", func(asset *engine.StreamAsset) { asset.Messages.Stop(errors.New("broken")) })
	c.refuses("STREAM.UPDATE.S", &api.StreamConfig{Name: "S", Subjects: []string{"new"}, Storage: api.StorageMemory, MaxMsgs: 1},
		api.ErrStreamUpdate, "")
	c.takes("new", false)
	c.reserves("old")
	c.create(api.StreamConfig{Name: "T", Subjects: []string{"new"}})
}

func TestRefusedCreationFreesNameAndSubjects(t *testing.T) {
	c := newTest(t)
	cfg := api.StreamConfig{Name: "S", Subjects: []string{"s"}, Storage: api.StorageMemory}
	c.namespace.refusing.Store(true)
	c.refuses("STREAM.CREATE.S", &cfg, api.ErrStreamInvalidConfig, "no subscriptions")
	c.namespace.refusing.Store(false)
	c.takes("s", false)
	cfg.Description = "another stream"
	c.create(cfg)
	c.takes("s", true)
}

// While the log hangs, nothing shows a message that is not on disk, not even a copy by a mirror. Older
// messages of other streams are still delivered, and streams in memory go on.
func TestOutputWaitsForItsOwnStream(t *testing.T) {
	var hangs atomic.Bool
	goOn := make(chan struct{})
	c := newTestCore(t, 1)
	c.options, c.limits = &Options{Shards: 1, MaxPayload: 1 << 20, MaxPending: 1 << 20, MaxMemory: 1 << 30, MaxStorage: 1 << 30}, Unlimited()
	c.start(simfs.NewFaulty(simfs.NewMem(), func(call simfs.Call) simfs.Fault {
		if call.Op.Syncs() && strings.HasPrefix(call.Name, "log/") && hangs.Load() {
			<-goOn
		}
		return simfs.Fault{}
	}))
	defer c.stop()
	release := sync.OnceFunc(func() { close(goOn) })
	defer release()
	c.create(api.StreamConfig{Name: "OLD"})
	c.create(api.StreamConfig{Name: "MEM", Storage: api.StorageMemory})
	c.create(api.StreamConfig{Name: "COPY", Mirror: &api.StreamSource{Name: "MEM"}, AllowDirect: true})
	for _, stream := range []string{"OLD", "COPY"} {
		c.consumer(stream, "C", api.ConsumerConfig{AckPolicy: api.AckExplicit})
	}
	c.ask("OLD", "old")
	c.ask("MEM", "first")
	c.ask(apiPrefix+"CONSUMER.MSG.NEXT.COPY.C", "") // the mirror works

	hangs.Store(true)
	if got := c.ask("MEM", "second").Payload; !strings.Contains(got, `"seq":2`) {
		t.Fatalf("the stream in memory answers %s", got)
	}
	c.eventually("the mirror has the copy", func() bool { return c.js.Load().Totals().Messages == 5 })
	held := c.inbox("held")
	c.publish(0, apiPrefix+"CONSUMER.MSG.NEXT.COPY.C", held.subject, "")
	c.publish(0, apiPrefix+"DIRECT.GET.COPY", held.subject, `{"seq":2}`)
	if got := c.ask(apiPrefix+"CONSUMER.MSG.NEXT.OLD.C", "").Payload; got != "old" {
		t.Errorf("the other stream delivers %q", got)
	}
	c.ask("MEM", "third")
	if len(held.got) > 0 {
		t.Fatalf("%+v has left before its sync", <-held.got)
	}
	release()
	if one, two := held.next(), held.next(); one.Payload != "second" || two.Payload != "second" {
		t.Errorf("after the sync: %+v and %+v", one, two)
	}
}

// The open batches of a deleted stream no longer count for the limit of the server.
func TestDeletionFreesBatchSlots(t *testing.T) {
	c := newTestCore(t, 1)
	c.options, c.limits = &Options{Shards: 1, MaxPayload: 1 << 20, MaxMemory: 1 << 30, MaxStorage: 1 << 30,
		Batches: BatchLimits{Total: 1}}, Unlimited()
	c.start(simfs.NewMem())
	defer c.stop()
	for range 2 {
		c.create(api.StreamConfig{Name: "S", AllowAtomic: true})
		if got := c.ask("S", "", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1").Payload; got != "" {
			t.Fatal(got)
		}
		c.succeeds(c.call("STREAM.DELETE.S", nil, nil))
	}
}
