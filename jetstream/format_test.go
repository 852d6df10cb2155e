package jetstream

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/store"
)

var keepFormat = flag.String("keep", "", "with TestKeptDirectories: write data directories of this format, such as v2, into testdata")

// formats is where data directories of all versions of the format are kept.
const formats = "testdata/formats"

// keptCiphers are the keys of the directories kept for each version.
var keptCiphers = map[string]store.Cipher{"clear": store.NoCipher, "chacha": store.ChaCha, "aes": store.AES}

// TestKeptDirectories opens data directories that earlier versions have written, and compares
// every message and consumer with the text beside them. Each version of the format has three:
// in the clear, and under each cipher. They were left by a kill, so they have blocks,
// checkpoints and a log with records to replay. v1b is version 1, too, with features that came
// later: schedules, atomic batches, delete markers, mirrors, and more kinds of consumers.
// v1staged was written with a sync interval, so its newest records are only in the staging file.
//
// When the format changes: raise catalogVersion in package engine, have the engine read the
// version before it, and keep directories of the new version:
//
//	go test ./jetstream -run TestKeptDirectories -keep v2
//
// Files of earlier versions are never written again. Only if a configuration gets a member with
// a default, change the line in their text by hand.
func TestKeptDirectories(t *testing.T) {
	if *keepFormat != "" {
		for name, cipher := range keptCiphers {
			keepDirectory(t, filepath.Join(formats, *keepFormat+"-"+name), cipher)
		}
	}
	kept, err := filepath.Glob(filepath.Join(formats, "*.zip"))
	if err != nil || len(kept) < len(keptCiphers) {
		t.Fatalf("%d directories are kept, %v", len(kept), err)
	}
	for _, name := range kept {
		name = strings.TrimSuffix(name, ".zip")
		t.Run(filepath.Base(name), func(t *testing.T) {
			want, err := os.ReadFile(name + ".txt")
			if err != nil {
				t.Fatal(err)
			}
			_, cipher, _ := strings.Cut(filepath.Base(name), "-")
			got := describe(t, unpack(t, name+".zip"), keptCiphers[cipher])
			if got != string(want) {
				t.Errorf("%s", difference(string(want), got))
			}
		})
	}
}

// difference is the first line that differs.
func difference(want, got string) string {
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	for i := range w {
		if i >= len(g) || w[i] != g[i] {
			return fmt.Sprintf("line %d is\n%s\nand was\n%s", i+1, strings.Join(g[min(i, len(g)):min(i+1, len(g))], ""), w[i])
		}
	}
	return fmt.Sprintf("%d lines more than the %d there were", len(g)-len(w), len(w))
}

func keptCore(t *testing.T, cipher store.Cipher, shards int) *testCore {
	c := newTestCore(t, 1)
	c.options, c.limits = &Options{Shards: shards, MaxMemory: 1 << 30, MaxStorage: 1 << 30}, Unlimited()
	if cipher != store.NoCipher {
		c.options.Cipher, c.options.Key = cipher, "test key"
	}
	return c
}

// keepDirectory writes a directory and its text.
func keepDirectory(t *testing.T, name string, cipher store.Cipher) {
	c, disk := keptCore(t, cipher, 2), simfs.NewMem()
	if strings.Contains(name, "staged") {
		c.options.SyncInterval = longTime
	}
	large := 300 << 10 // messages that are stored in a way of their own
	if cipher != store.NoCipher {
		large = 3000 // encrypted, no message is, and nothing makes them small again
	}
	c.start(disk)
	c.furnish(large)
	c.furnishLater()
	c.stop()
	c.start(disk)
	c.goOn(large)
	c.until("MIRROR", last(c.until("LIMITS", func(*api.StreamInfo) bool { return true }).State.LastSeq))
	left := disk.Clone() // what a kill leaves
	c.stop()
	packed := pack(t, left)
	if err := os.MkdirAll(formats, 0o755); err != nil {
		t.Fatal(err)
	}
	for file, content := range map[string][]byte{".zip": packed, ".txt": []byte(describe(t, left, cipher))} {
		if err := os.WriteFile(name+file, content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// longTime is more than a kept directory has to wait for anybody.
const longTime = 100 * 365 * 24 * time.Hour

func (c *testCore) must(endpoint string, request any) {
	c.t.Helper()
	if err := c.call(endpoint, request, nil); err != nil {
		c.t.Fatalf("%s: %v", endpoint, err)
	}
}

func (c *testCore) stored(subject, payload string, headers ...string) {
	c.t.Helper()
	if m := c.ask(subject, payload, headers...); !strings.Contains(m.Payload, `"seq":`) {
		c.t.Fatalf("%s: %s", subject, m.Payload)
	}
}

func (c *testCore) consumer(stream, name string, cfg api.ConsumerConfig) {
	c.t.Helper()
	cfg.Durable, cfg.AckWait = name, longTime
	c.must("CONSUMER.CREATE."+stream+"."+name, &api.CreateConsumerRequest{Stream: stream, Config: cfg})
}

// read has a consumer deliver messages and answers each with the next verb; none for "".
func (c *testCore) read(stream, consumer string, verbs ...string) {
	c.t.Helper()
	for _, verb := range verbs {
		m := c.ask("$JS.API.CONSUMER.MSG.NEXT."+stream+"."+consumer, "")
		if m.Reply == "" {
			c.t.Fatalf("%s %s has no message: %+v", stream, consumer, m)
		}
		if verb != "" {
			c.ask(m.Reply, verb)
		}
	}
}

// furnish makes streams of all sorts.
func (c *testCore) furnish(large int) {
	c.create(api.StreamConfig{Name: "LIMITS", Subjects: []string{"l.>"}, MaxMsgsPerSubject: 5, AllowMsgTTL: true, AllowDirect: true,
		Metadata: map[string]string{"owner": "tests"}})
	for i := range 40 {
		c.stored(fmt.Sprintf("l.%d", i%9), fmt.Sprintf("message %d", i), fmt.Sprintf("Number: %d", i))
	}
	c.stored("l.ttl", "lives long", "Nats-TTL: 876000h")
	c.stored("l.ttl", "lives on", "Nats-TTL: never")
	c.must("STREAM.MSG.DELETE.LIMITS", &api.MsgDeleteRequest{Seq: 12, NoErase: true})
	c.must("STREAM.MSG.DELETE.LIMITS", &api.MsgDeleteRequest{Seq: 20})
	c.must("STREAM.PURGE.LIMITS", &api.StreamPurgeRequest{Subject: "l.3"})
	c.consumer("LIMITS", "ALL", api.ConsumerConfig{AckPolicy: api.AckAll})
	c.read("LIMITS", "ALL", "", "", "+ACK", "")

	c.create(api.StreamConfig{Name: "WORK", Subjects: []string{"w.*"}, Retention: api.RetentionWorkQueue, Compression: api.CompressionS2})
	for i := range 60 {
		c.stored(fmt.Sprintf("w.%d", i%2), strings.Repeat(fmt.Sprintf("work %d ", i), 40))
	}
	c.consumer("WORK", "EVEN", api.ConsumerConfig{AckPolicy: api.AckExplicit, FilterSubject: "w.0", MaxDeliver: 5})
	c.consumer("WORK", "ODD", api.ConsumerConfig{AckPolicy: api.AckExplicit, FilterSubject: "w.1"})
	c.read("WORK", "EVEN", "+ACK", "", "+ACK", "-NAK", "")
	c.read("WORK", "ODD", "+ACK", "+TERM", "+ACK")

	c.create(api.StreamConfig{Name: "INTEREST", Subjects: []string{"i"}, Retention: api.RetentionInterest, DuplicateWindow: longTime})
	c.consumer("INTEREST", "A", api.ConsumerConfig{AckPolicy: api.AckExplicit})
	c.consumer("INTEREST", "B", api.ConsumerConfig{AckPolicy: api.AckExplicit, HeadersOnly: true})
	for i := range 10 {
		c.stored("i", fmt.Sprint("interesting ", i), fmt.Sprintf("Nats-Msg-Id: id%d", i))
	}
	c.read("INTEREST", "A", "+ACK", "+ACK", "+ACK")
	c.read("INTEREST", "B", "+ACK", "", "+ACK")

	c.create(api.StreamConfig{Name: "KV_bucket", Subjects: []string{"$KV.bucket.>"}, MaxMsgsPerSubject: 3, Discard: api.DiscardNew,
		AllowRollup: true, DenyDelete: true, AllowDirect: true})
	for i := range 5 {
		c.stored("$KV.bucket.one", fmt.Sprint("value ", i))
		c.stored(fmt.Sprint("$KV.bucket.key", i), fmt.Sprint("value ", i))
	}
	c.stored("$KV.bucket.key1", "", "KV-Operation: DEL")
	c.stored("$KV.bucket.key2", "", "KV-Operation: PURGE", "Nats-Rollup: sub")

	c.create(api.StreamConfig{Name: "LARGE", Subjects: []string{"large"}, MaxMsgs: 3})
	for i := range 4 {
		c.stored("large", strings.Repeat(fmt.Sprint(i), large))
	}
	c.create(api.StreamConfig{Name: "COUNTS", Subjects: []string{"c.*"}, AllowMsgCounter: true, AllowDirect: true})
	c.stored("c.a", "", "Nats-Incr: 5")
	c.stored("c.a", "", "Nats-Incr: -2")
	c.create(api.StreamConfig{Name: "GONE", Subjects: []string{"gone"}})
	c.stored("gone", "with its stream")
}

// furnishLater makes streams and consumers with what the first directories of version 1 lack.
func (c *testCore) furnishLater() {
	c.create(api.StreamConfig{Name: "SCHEDULES", Subjects: []string{"at.*", "to"}, AllowMsgSchedules: true})
	c.stored("at.1", "new century", "Nats-Schedule: @at 2101-01-01T00:00:00Z", "Nats-Schedule-Target: to")
	c.stored("at.2", "new year", "Nats-Schedule: @at 2100-01-01T00:00:00Z", "Nats-Schedule-Target: to")
	c.create(api.StreamConfig{Name: "BATCHES", Subjects: []string{"b"}, AllowAtomic: true})
	c.publish(0, "b", "", "first", "Nats-Batch-Id: x", "Nats-Batch-Sequence: 1")
	c.stored("b", "second", "Nats-Batch-Id: x", "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1")
	c.create(api.StreamConfig{Name: "MARKERS", Subjects: []string{"m.*"}, AllowMsgTTL: true, SubjectDeleteMarkerTTL: longTime,
		MaxMsgsPerSubject: 1, AllowRollup: true})
	c.stored("m.1", "stays")
	c.stored("m.2", "expires", "Nats-TTL: 1s")
	c.until("MARKERS", func(i *api.StreamInfo) bool { return i.State.LastSeq == 3 })
	c.create(api.StreamConfig{Name: "MIRROR", Mirror: &api.StreamSource{Name: "LIMITS"}})

	paused := time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
	c.consumer("MARKERS", "PAUSED", api.ConsumerConfig{AckPolicy: api.AckExplicit, PauseUntil: &paused})
	c.consumer("MARKERS", "PUSH", api.ConsumerConfig{AckPolicy: api.AckNone, DeliverSubject: "pushed", DeliverGroup: "g",
		Heartbeat: time.Minute, FlowControl: true})
	c.consumer("MARKERS", "GROUPS", api.ConsumerConfig{AckPolicy: api.AckExplicit, PriorityGroups: []string{"a"},
		PriorityPolicy: api.PriorityOverflow})
	c.consumer("MARKERS", "SLOWER", api.ConsumerConfig{AckPolicy: api.AckExplicit, MaxDeliver: 3,
		Backoff: []time.Duration{longTime, 2 * longTime}})
	c.read("MARKERS", "SLOWER", "-NAK", "")
}

// goOn changes what an earlier run has left.
func (c *testCore) goOn(large int) {
	c.must("STREAM.DELETE.GONE", nil)
	c.create(api.StreamConfig{Name: "COPY", Sources: []*api.StreamSource{{Name: "LIMITS", FilterSubject: "l.1"}}})
	c.until("COPY", func(i *api.StreamInfo) bool { return i.State.Msgs == 4 })
	for i := range 10 {
		c.stored(fmt.Sprintf("l.%d", i%2), fmt.Sprint("later ", i))
		c.stored(fmt.Sprintf("w.%d", i%2), fmt.Sprint("later ", i))
	}
	c.until("COPY", func(i *api.StreamInfo) bool { return i.State.Msgs == 9 })
	c.read("WORK", "EVEN", "+ACK", "")
	c.read("WORK", "ODD", "", "+ACK")
	c.read("LIMITS", "ALL", "+ACK", "", "")
	c.consumer("LIMITS", "LATER", api.ConsumerConfig{AckPolicy: api.AckExplicit, FilterSubjects: []string{"l.1", "l.2"},
		DeliverPolicy: api.DeliverLastPerSubject})
	c.read("LIMITS", "LATER", "")
	c.must("STREAM.MSG.DELETE.LIMITS", &api.MsgDeleteRequest{Seq: 30, NoErase: true})
	c.stored("large", strings.Repeat("5", large))
	c.stored("c.a", "", "Nats-Incr: 10")
	c.must("CONSUMER.DELETE.INTEREST.A", nil)
}

// describe opens a directory and tells all that it holds.
func describe(t *testing.T, disk vfs.FS, cipher store.Cipher) string {
	c := keptCore(t, cipher, 3)
	c.mute.Store(true) // mirrors and sources would replace their consumers
	c.start(disk)
	defer c.stop()
	if got := c.ask("i", "again", "Nats-Msg-Id: id7").Payload; !strings.Contains(got, `"duplicate": true`) {
		t.Errorf("a message id was forgotten: %s", got)
	}
	js, text := c.js.Load(), ""
	streams := ask(js, func(answer func([]*host.Stream)) { answer(js.controller.Streams("A")) })
	for _, s := range streams {
		text += ask(js, func(answer func([]string)) {
			host.Gather([]*host.Stream{s}, func(l *leader.Stream) string { return describeStream(t, l, c.asset(s)) }, answer)
		})[0] + "\n"
	}
	return text
}

func describeStream(t *testing.T, l *leader.Stream, asset *engine.StreamAsset) string {
	r := leader.ReportQuery{Consumers: true, Hidden: true, Config: true}.Report(l)
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	text := func(v any) string {
		out, err := json.Marshal(v)
		if err != nil {
			t.Error(err)
		}
		return string(out)
	}
	state, err := asset.Messages.State()
	if err != nil {
		t.Error(err)
	}
	line("stream %s, made %v\n%s\n%+v", r.Name, r.Created, text(r.Config), state)
	for seq := state.First; seq <= state.Last; seq++ {
		var m store.Message
		if err := asset.Messages.Load(seq, &m); errors.Is(err, store.ErrNotFound) {
			continue
		} else if err != nil {
			t.Errorf("%s %d: %v", r.Name, seq, err)
		}
		payload := fmt.Sprintf("%q", m.Payload)
		if len(payload) > 100 {
			payload = fmt.Sprintf("%d bytes with sum %x", len(m.Payload), sha256.Sum256(m.Payload))
		}
		line("%d %v %s ttl %d %q %s", seq, time.Unix(0, m.Time).UTC(), m.Subject, m.TTL, m.Header, payload)
	}
	if r.Config.AllowMsgSchedules {
		line("next schedule at %v", time.Unix(0, l.NextTick()).UTC())
	}
	states := map[string]*store.ConsumerState{}
	asset.Consumers(func(c *engine.ConsumerAsset) { states[Title(c.Meta(), asset.Meta())] = c.State })
	consumers := append(r.Consumers, r.Hidden...)
	slices.SortFunc(consumers, func(a, b *api.ConsumerInfo) int { return strings.Compare(a.Name, b.Name) })
	for _, c := range consumers {
		s := states["A > "+r.Name+" > "+c.Name]
		line("consumer %s, made %v\n%s\ndelivered %+v, floor %+v, %d to come", c.Name, c.Created, text(c.Config), s.Delivered(), s.AckFloor(),
			c.NumPending)
		for _, p := range s.AllPending(nil) {
			line("pending %+v", p)
		}
	}
	return b.String()
}

// pack makes one file of a disk.
func pack(t *testing.T, disk vfs.FS) []byte {
	var out bytes.Buffer
	z := zip.NewWriter(&out)
	var add func(dir string)
	add = func(dir string) {
		entries, err := disk.List(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			name := path.Join(dir, e.Name)
			if e.Dir {
				if _, err := z.Create(name + "/"); err != nil {
					t.Fatal(err)
				}
				add(name)
				continue
			}
			content, err := vfs.ReadFile(disk, name, 1<<30)
			if err != nil {
				t.Fatal(err)
			}
			w, err := z.Create(name)
			if err == nil {
				_, err = w.Write(content)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	add(".")
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// unpack makes a disk of such a file.
func unpack(t *testing.T, name string) *simfs.Mem {
	z, err := zip.OpenReader(name)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	disk := simfs.NewMem()
	for _, f := range z.File {
		if before, ok := strings.CutSuffix(f.Name, "/"); ok {
			if err := disk.MkdirAll(before); err != nil {
				t.Fatal(err)
			}
			continue
		}
		r, err := f.Open()
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(r)
		if err == nil {
			err = vfs.WriteFile(disk, f.Name, content)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return disk
}

// TestForeignDirectory: a folder with streams of nats-server, alone or of a cluster, is refused
// and stays as it is; so is one with something else in the place of the catalog.
func TestForeignDirectory(t *testing.T) {
	for _, c := range []struct{ file, want string }{
		{"jetstream/$G/streams/S/meta.inf", "this folder has the streams of another server"},
		{"jetstream/$SYS/_js_/_meta_/peers.idx", "this folder has the streams of another server"},
		{"jetstream/catalog.a", "catalog.a: engine: corrupt"},
	} {
		dir := t.TempDir()
		name := filepath.Join(dir, filepath.FromSlash(c.file))
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte("of somebody else"), 0o644); err != nil {
			t.Fatal(err)
		}
		core := keptCore(t, store.NoCipher, 1)
		core.options.Dir = dir
		_, err := Open(*core.options, core, testLog{t})
		if err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), dir) {
			t.Errorf("%s: opened with %v", c.file, err)
		}
		if text, err := os.ReadFile(name); err != nil || string(text) != "of somebody else" {
			t.Errorf("%s is %q now, %v", c.file, text, err)
		}
	}
}
