package jetstream

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/meta"
	"peregrine/vfs"
)

// No shard hears of a change before its commit. The rules count a change that is under way, and a refused
// change leaves nothing behind.
func TestCommitDecides(t *testing.T) {
	type proposal struct {
		meta.Change
		done func(*api.Error)
	}
	c, proposals := newTestCore(t, 1), make(chan proposal, 1)
	c.commit = func(change meta.Change, done func(*api.Error)) { proposals <- proposal{change, done} }
	c.start(vfs.NewMem())
	defer c.stop()
	in := c.inbox("answer")
	request := func(endpoint, body string, op meta.Op, meanwhile func(), verdict *api.Error) {
		t.Helper()
		c.publish(0, apiPrefix+endpoint, in.subject, body)
		p := <-proposals
		if meanwhile(); p.Op != op || p.Account != "A" || p.Stream != "S" || len(in.got) > 0 {
			t.Fatalf("%s: the change is %+v, with %d answers before its commit", endpoint, p.Change, len(in.got))
		}
		c.js.Load().controller.Do(func() { p.done(verdict) })
		if got := in.next().Payload; strings.Contains(got, `"err_code":10008`) != (verdict != nil) {
			t.Fatalf("%s: %s", endpoint, got)
		}
	}
	takes := func(subject string, want bool) func() {
		return func() {
			t.Helper()
			if got := c.ask(subject, "x"); strings.Contains(got.Payload, `"seq"`) != want {
				t.Errorf("a message on %s gets %+v", subject, got)
			}
		}
	}
	refusal := api.ErrClusterNotAvail.Err()
	for _, verdict := range []*api.Error{refusal, nil} {
		request("STREAM.CREATE.S", `{"name":"S","subjects":["old"]}`, meta.OpCreate, func() {
			takes("old", false)()
			c.refuses("STREAM.CREATE.T", &api.StreamConfig{Name: "T", Subjects: []string{"old"}}, api.ErrStreamSubjectOverlap, "")
		}, verdict)
		takes("old", verdict == nil)()
	}
	for _, verdict := range []*api.Error{refusal, nil} {
		request("STREAM.UPDATE.S", `{"name":"S","subjects":["new"]}`, meta.OpUpdate, takes("old", true), verdict)
		takes("new", verdict == nil)()
	}
	for _, verdict := range []*api.Error{refusal, nil} {
		request("STREAM.DELETE.S", "", meta.OpDelete, takes("new", true), verdict)
		takes("new", verdict != nil)()
	}
}

// While the log hangs, nothing shows a message that is not on disk, not even a copy by a mirror. Older
// messages of other streams are still delivered, and streams in memory go on.
func TestOutputWaitsForItsOwnStream(t *testing.T) {
	var hangs atomic.Bool
	goOn := make(chan struct{})
	c := newTestCore(t, 1)
	c.options, c.limits = &Options{Shards: 1, MaxPayload: 1 << 20, MaxPending: 1 << 20, MaxMemory: 1 << 30, MaxStorage: 1 << 30}, Unlimited()
	c.start(vfs.NewFaulty(vfs.NewMem(), func(call vfs.Call) vfs.Fault {
		if call.Op.Syncs() && strings.HasPrefix(call.Name, "log/") && hangs.Load() {
			<-goOn
		}
		return vfs.Fault{}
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
	if c.ask("MEM", "third"); len(held.got) > 0 {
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
	c.options, c.limits = &Options{Shards: 1, MaxPayload: 1 << 20, MaxMemory: 1 << 30, MaxStorage: 1 << 30, Batches: BatchLimits{Total: 1}}, Unlimited()
	c.start(vfs.NewMem())
	defer c.stop()
	for range 2 {
		c.create(api.StreamConfig{Name: "S", AllowAtomic: true})
		if got := c.ask("S", "", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1").Payload; got != "" {
			t.Fatal(got)
		}
		c.succeeds(c.call("STREAM.DELETE.S", nil, nil))
	}
}
