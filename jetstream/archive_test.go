package jetstream

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/shard/transfer"
)

// backup asks for a snapshot and answers its chunks.
func (c *testCore) backup(name string) (archive []byte) {
	c.t.Helper()
	var r api.StreamSnapshotResponse
	others := c.inbox("backup.*") // clients have one like this for all answers
	defer others.leave()
	if err := c.call("STREAM.SNAPSHOT."+name, &api.StreamSnapshotRequest{DeliverSubject: "backup." + name, ChunkSize: 1024}, &r); err != nil {
		c.t.Fatal(err)
	}
	in := c.inbox("backup." + name) // as clients do it: behind the answer
	defer in.leave()
	for {
		m := in.next()
		if m.Payload == "" {
			if m.Header != "" && !strings.Contains(m.Header, " 204") {
				c.t.Fatalf("snapshot ended with %q", m.Header)
			}
			return archive
		}
		archive = append(archive, m.Payload...)
		if m.Reply != "" {
			c.publish(0, m.Reply, "", "")
		}
	}
}

// restore sends an archive and returns the last answer, which must not come before the end.
func (c *testCore) restore(cfg api.StreamConfig, archive []byte) *api.StreamCreateResponse {
	c.t.Helper()
	var r api.StreamRestoreResponse
	if err := c.call("STREAM.RESTORE."+cfg.Name, &api.StreamRestoreRequest{Config: cfg}, &r); err != nil {
		c.t.Fatal(err)
	}
	var answer api.StreamCreateResponse
	for {
		n := min(1000, len(archive))
		m := c.ask(r.DeliverSubject, string(archive[:n]))
		if m.Payload != "" {
			if err := json.Unmarshal([]byte(m.Payload), &answer); err != nil || n > 0 {
				c.t.Fatalf("%d bytes before the end: %s %v", len(archive), m.Payload, err)
			}
			return &answer
		}
		if m.Header != "" {
			c.t.Fatalf("chunk answered with %q", m.Header)
		}
		archive = archive[n:]
	}
}

func TestSnapshotAndRestore(t *testing.T) {
	for _, storage := range []api.Storage{api.StorageFile, api.StorageMemory} {
		t.Run(storage.String(), func(t *testing.T) {
			c := newTest(t)
			cfg := api.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Storage: storage, AllowDirect: true}
			c.create(cfg)
			for n := range 500 {
				c.ask(fmt.Sprintf("s.%d", n%7), strings.Repeat(fmt.Sprint(n), 20), fmt.Sprintf("Nats-Msg-Id: %d", n))
			}
			for _, seq := range []uint64{1, 100, 500} {
				if err := c.call("STREAM.MSG.DELETE.S", &api.MsgDeleteRequest{Seq: seq}, nil); err != nil {
					t.Fatal(err)
				}
			}
			if err := c.call("CONSUMER.CREATE.S.C",
				&api.CreateConsumerRequest{Stream: "S", Config: api.ConsumerConfig{Durable: "C", AckPolicy: api.AckExplicit}}, nil); err != nil {
				t.Fatal(err)
			}
			c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", "")
			c.ask(c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", "").Reply, "+ACK")
			var before, after api.StreamInfoResponse
			var old, restored api.ConsumerInfoResponse
			c.call("STREAM.INFO.S", nil, &before)
			c.call("CONSUMER.INFO.S.C", nil, &old)
			archive := c.backup("S")
			if err := c.call("STREAM.DELETE.S", nil, nil); err != nil {
				t.Fatal(err)
			}
			if r := c.restore(cfg, archive); r.Error != nil || r.State.Msgs != 497 {
				t.Fatalf("restored %+v %+v", r.Error, r.StreamInfo)
			}
			c.call("STREAM.INFO.S", nil, &after)
			c.call("CONSUMER.INFO.S.C", nil, &restored)
			if fmt.Sprint(before.State) != fmt.Sprint(after.State) {
				t.Errorf("state %+v, was %+v", after.State, before.State)
			}
			if restored.NumAckPending != 1 || restored.NumPending != old.NumPending || restored.Delivered.Stream != old.Delivered.Stream {
				t.Errorf("consumer %+v, was %+v", restored.ConsumerInfo, old.ConsumerInfo)
			}
			if got := c.ask("s.1", "again", "Nats-Msg-Id: 400").Payload; got != `{"stream":"S","seq":401,"duplicate": true}` {
				t.Errorf("answer %s", got)
			}
			if got := c.ask("s.1", "removed", "Nats-Msg-Id: 99").Payload; got != `{"stream":"S","seq":100,"duplicate": true}` {
				t.Errorf("answer %s", got)
			}
			if got := c.ask("s.1", "new").Payload; got != `{"stream":"S","seq":501}` {
				t.Errorf("answer %s", got)
			}
		})
	}
}

func TestRestoreRefused(t *testing.T) {
	c := newTest(t)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	c.ask("s", strings.Repeat("x", 5000))
	archive := c.backup("S")
	if err := c.call("STREAM.RESTORE.S", &api.StreamRestoreRequest{Config: api.StreamConfig{Name: "S"}}, nil); err == nil ||
		err.Code != api.ErrStreamNameExistRestoreFailed {
		t.Errorf("restore of a stream that exists: %v", err)
	}
	for name, bad := range map[string][]byte{"CUT": archive[:len(archive)/2], "TEXT": []byte("hello"), "EMPTY": nil} {
		if r := c.restore(api.StreamConfig{Name: name}, bad); r.Error == nil || r.Error.Code != api.ErrStreamRestore {
			t.Errorf("%s: %+v", name, r.Error)
		}
		if err := c.call("STREAM.INFO."+name, nil, nil); err == nil {
			t.Errorf("%s is there", name)
		}
		c.create(api.StreamConfig{Name: name})
	}
}

// A client with a large archive hears early that its restore has failed.
func TestLargeArchiveRefused(t *testing.T) {
	c := newTest(t)
	var r api.StreamRestoreResponse
	if err := c.call("STREAM.RESTORE.S", &api.StreamRestoreRequest{Config: api.StreamConfig{Name: "S"}}, &r); err != nil {
		t.Fatal(err)
	}
	if m := c.ask(r.DeliverSubject, strings.Repeat("x", transfer.DiscardedMax+1<<20)); !strings.Contains(m.Payload, `"err_code":10062`) {
		t.Errorf("answer %+v", m)
	}
}

// A restart removes what is there of a stream that was being restored.
func TestRestoreInterrupted(t *testing.T) {
	c := newTestCore(t, 1)
	disk := simfs.NewMem()
	c.start(disk)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	for range 100 {
		c.ask("s", strings.Repeat("x", 50000))
	}
	archive := c.backup("S")
	var r api.StreamRestoreResponse
	if err := c.call("STREAM.RESTORE.R", &api.StreamRestoreRequest{Config: api.StreamConfig{Name: "R"}}, &r); err != nil {
		t.Fatal(err)
	}
	c.ask(r.DeliverSubject, string(archive[:len(archive)/2]))
	if err := c.call("STREAM.CREATE.R", &api.StreamConfig{Name: "R"}, nil); err == nil {
		t.Error("created while it is restored")
	}
	c.stop()
	c.start(disk)
	if err := c.call("STREAM.INFO.R", nil, nil); err == nil {
		t.Error("half a stream is there")
	}
	c.create(api.StreamConfig{Name: "R"})
	c.stop()
}
