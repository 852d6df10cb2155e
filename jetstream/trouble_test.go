package jetstream

import (
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"peregrine/internal/testworld/poll"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
)

// testDisk is a disk in memory that a test makes full, or fail.
type testDisk struct {
	*simfs.Faulty
	full  atomic.Bool
	spare atomic.Bool            // full, but for the room that the spare file took
	fails atomic.Pointer[string] // writes of names that contain this; nil: none
}

func newTestDisk(below vfs.FS) *testDisk {
	d := &testDisk{}
	d.Faulty = simfs.NewFaulty(below, func(c simfs.Call) simfs.Fault {
		grows := c.Op == simfs.OpAllocate || (c.Op == simfs.OpWrite && path.Base(path.Dir(c.Name)) != "log")
		writes := c.Op == simfs.OpWrite || c.Op == simfs.OpWriteSync
		if part := d.fails.Load(); part != nil && writes && strings.Contains(c.Name, *part) {
			return simfs.Fault{Err: syscall.EIO}
		}
		if d.full.Load() && c.Op == simfs.OpTruncate && c.Name == "spare" {
			d.spare.Store(true)
		}
		if d.full.Load() && grows && !d.spare.Load() {
			return simfs.Fault{Err: syscall.ENOSPC}
		}
		return simfs.Fault{}
	})
	return d
}

// Space implements vfs.FS.
func (d *testDisk) Space() (vfs.Space, error) {
	if d.full.Load() {
		return vfs.Space{Total: 1 << 30, Free: 1 << 10}, nil
	}
	return vfs.Space{Total: 1 << 30, Free: 1 << 29}, nil
}

// eventually asks again and again until done says true.
func (c *testCore) eventually(what string, done func() bool) {
	c.t.Helper()
	poll.Stepping(c.t, patience, what, func() {}, done)
}

func (c *testCore) trouble() string {
	for _, t := range c.js.Load().Troubles("", "", "") {
		return t.Text
	}
	return ""
}

// On a full disk, messages and new streams are refused. Deletions, acks, consumers and
// memory streams go on.
func TestFullDisk(t *testing.T) {
	c := newTestCore(t, 1)
	disk := newTestDisk(simfs.NewMem())
	c.options, c.limits = &Options{Shards: 2, MaxMemory: 1 << 30, MaxStorage: 1 << 30, diskBytes: 64 << 20}, Unlimited()
	c.start(disk)
	defer c.stop()
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	c.create(api.StreamConfig{Name: "M", Subjects: []string{"m"}, Storage: api.StorageMemory})
	for range 5 {
		c.ask("s", "x")
	}
	disk.full.Store(true)
	c.eventually("messages are refused", func() bool { return strings.Contains(c.ask("s", "x").Payload, "insufficient resources") })
	if text := c.trouble(); !strings.Contains(text, "disk is almost full") {
		t.Errorf("trouble %q", text)
	}
	if got := c.ask("m", "x").Payload; got != `{"stream":"M","seq":1}` {
		t.Errorf("a memory stream answers %s", got)
	}
	if err := c.call("STREAM.CREATE.T", &api.StreamConfig{Name: "T"}, nil); err == nil || err.Code != api.ErrStorageResourcesExceeded {
		t.Errorf("a new stream: %v", err)
	}
	if err := c.call("CONSUMER.CREATE.S.C",
		&api.CreateConsumerRequest{Stream: "S", Config: api.ConsumerConfig{Durable: "C", AckPolicy: api.AckExplicit}}, nil); err != nil {
		t.Error(err)
	}
	if m := c.ask(c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", "").Reply, "+ACK"); m.Payload+m.Header != "" {
		t.Errorf("an ack is answered by %+v", m)
	}
	if err := c.call("STREAM.MSG.DELETE.S", &api.MsgDeleteRequest{Seq: 2}, nil); err != nil {
		t.Error(err)
	}
	if err := c.call("STREAM.PURGE.S", nil, nil); err != nil {
		t.Error(err)
	}
	disk.full.Store(false)
	c.eventually("messages are stored", func() bool { return strings.Contains(c.ask("s", "x").Payload, `"seq":`) })
	c.eventually("nothing is wrong", func() bool { return c.trouble() == "" })
}

// A stream whose file cannot be written refuses messages, and is named as users know it; the
// others go on. When it is deleted, nothing is wrong any more.
func TestFailingStream(t *testing.T) {
	c := newTestCore(t, 1)
	disk := newTestDisk(simfs.NewMem())
	c.start(disk)
	defer c.stop()
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	c.create(api.StreamConfig{Name: "T", Subjects: []string{"t"}})
	part := ".blk"
	disk.fails.Store(&part)
	big := strings.Repeat("x", 28<<10) // larger messages may go to their block with the log, which then fails too
	c.eventually("messages are refused", func() bool { return strings.Contains(c.ask("s", big).Payload, `"err_code":10077`) })
	if found := c.js.Load().Troubles("A", "S", ""); len(found) != 1 ||
		!strings.HasPrefix(found[0].Text, "JetStream stream 'A > S' write error: ") {
		t.Errorf("troubles %+v", found)
	}
	if found := c.js.Load().Troubles("A", "T", ""); len(found) != 0 {
		t.Errorf("troubles of the other stream: %+v", found)
	}
	if got := c.ask("t", "x").Payload; got != `{"stream":"T","seq":1}` {
		t.Errorf("the other stream answers %s", got)
	}
	if err := c.call("STREAM.DELETE.S", nil, nil); err != nil {
		t.Error(err)
	}
	disk.fails.Store(nil) // in the meantime, the block of the other stream may have failed, too
	c.eventually("nothing is wrong", func() bool { return c.trouble() == "" })
}

// A work queue whose store has stopped cannot remove a message. Its consumer must not settle one.
func TestFailingWorkQueueKeepsItsMessagesPending(t *testing.T) {
	c, mem := newTestCore(t, 1), simfs.NewMem()
	disk := newTestDisk(mem)
	c.start(disk)
	defer func() { c.stop() }()
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}, Retention: api.RetentionWorkQueue})
	c.consumer("S", "C", api.ConsumerConfig{AckPolicy: api.AckExplicit})
	c.stored("s", "first")
	delivery := c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", "")
	disk.fails.Store(new(".blk"))
	c.eventually("the stream stops", func() bool {
		return strings.Contains(c.ask("s", strings.Repeat("x", 20<<10)).Payload, `"err_code":10077`)
	})
	c.publish(0, delivery.Reply, "", "+ACK")
	var info api.ConsumerInfoResponse
	c.succeeds(c.call("CONSUMER.INFO.S.C", nil, &info))
	if info.NumAckPending != 1 {
		t.Errorf("%d messages are pending, but the stream cannot remove the acknowledged one", info.NumAckPending)
	}
}

// An update stores the position of a consumer. If its state cannot be stored, a restart would skip the
// pending messages below that position.
func TestFailingConsumerRefusesUpdates(t *testing.T) {
	c := newTestCore(t, 1)
	disk := newTestDisk(simfs.NewMem())
	c.start(disk)
	defer c.stop()
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	c.consumer("S", "C", api.ConsumerConfig{AckPolicy: api.AckExplicit, MaxAckPending: -1})
	disk.fails.Store(new("consumers/"))
	c.eventually("the consumer stops", func() bool { // the log asks for a checkpoint when it has grown
		c.stored("s", strings.Repeat("x", 20<<10))
		c.read("S", "C", "")
		return c.trouble() != ""
	})
	update := &api.CreateConsumerRequest{Stream: "S", Config: api.ConsumerConfig{Durable: "C", AckPolicy: api.AckExplicit, Description: "new"}}
	c.refuses("CONSUMER.CREATE.S.C", update, api.ErrStreamStoreFailed, "input/output error")
}

// When the log fails, what waits for it is never told to be stored. Requests are refused with
// a reason, messages can still be read.
func TestFailingLog(t *testing.T) {
	c := newTestCore(t, 1)
	mem := simfs.NewMem()
	disk := newTestDisk(mem)
	c.start(disk)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	c.consumer("S", "C", api.ConsumerConfig{AckPolicy: api.AckExplicit})
	c.ask("s", "one")
	part := "log/"
	disk.fails.Store(&part)
	lost := c.inbox("lost")
	c.publish(0, "s", "lost", "two")
	c.eventually("the log fails", func() bool { return strings.Contains(c.trouble(), "stores nothing any more") })
	for subject, body := range map[string]string{"s": "three", "$JS.API.STREAM.DELETE.S": "", "$JS.API.STREAM.CREATE.T": `{"name":"T"}`} {
		if m := c.ask(subject, body); !strings.Contains(m.Payload, `"err_code":10077`) {
			t.Errorf("%s answers %s", subject, m.Payload)
		}
	}
	if m := c.ask("$JS.API.STREAM.MSG.GET.S", `{"seq":1}`); !strings.Contains(m.Payload, `"data":"b25l"`) {
		t.Errorf("the message is %+v", m)
	}
	for _, body := range []string{`{"seq":2}`, `{"last_by_subj":"s"}`, `{"seq":2,"next_by_subj":"s"}`} {
		if m := c.ask("$JS.API.STREAM.MSG.GET.S", body); !strings.Contains(m.Payload, api.MessageUnavailable) {
			t.Errorf("%s answers %s", body, m.Payload)
		}
	}
	if m := c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", `{"batch":1,"no_wait":true}`); m.Payload != "one" {
		t.Errorf("the consumer delivers %+v", m)
	}
	if m := c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", `{"batch":1,"no_wait":true}`); m.Payload != "" {
		t.Errorf("the consumer delivers %+v", m)
	}
	c.until("S", func(info *api.StreamInfo) bool { return info.State.Msgs == 1 && info.State.LastSeq == 1 })
	if len(lost.got) > 0 {
		t.Errorf("a lost message is answered by %+v", <-lost.got)
	}
	if c.js.Load().Close() == nil {
		t.Error("closed without an error")
	}
	c.start(mem.Clone())
	defer c.stop()
	if got := c.ask("s", "x").Payload; got != `{"stream":"S","seq":2}` && got != `{"stream":"S","seq":3}` {
		t.Errorf("after a restart: %s", got)
	}
}
