//go:build unix

package storeimport

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/fstest"

	"peregrine/internal/formats/natsstore"
	"peregrine/internal/formats/storedir"
	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

// source returns some streams of a folder that nats-server has written.
func source(t *testing.T, streams ...string) fstest.MapFS {
	t.Helper()
	z, err := zip.OpenReader("../../formats/natsstore/testdata/2.10-stopped.zip")
	must(t, err)
	defer z.Close()
	files := fstest.MapFS{}
	for _, f := range z.File {
		if parts := strings.Split(f.Name, "/"); len(parts) > 4 && parts[1] == "APP" && slices.Contains(streams, parts[3]) && !f.Mode().IsDir() {
			content, err := fs.ReadFile(z, f.Name)
			must(t, err)
			files[strings.Join(parts[1:], "/")] = &fstest.MapFile{Data: content}
		}
	}
	return files
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newConversion(from fs.FS, to vfs.FS, findings *string) *conversion {
	nothing := func() error { return nil }
	return &conversion{source: from, disk: to, unused: nothing, handOver: nothing,
		Server: new(jetstream.Options), Progress: func(int64, int64, string) {},
		Found: func(f natsstore.Finding) { *findings += f.Text + "\n" }}
}

// importTo imports a folder without findings.
func importTo(from fs.FS, to vfs.FS) error {
	var findings string
	c := newConversion(from, to, &findings)
	if err := c.run(context.Background()); err != nil || findings == "" {
		return err
	}
	return errors.New(findings)
}

// describe returns all that an imported folder has, or "" if there is none.
func describe(t *testing.T, disk vfs.FS) string {
	t.Helper()
	if _, err := disk.Stat(storedir.Imported); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	data := subFS{disk, storedir.Imported}
	_, err := data.Stat(storedir.RecordName)
	must(t, err)
	e, report, err := engine.Open(data, engine.Options{RoomBytes: new(int64(1 << 20))})
	must(t, err)
	defer e.Close()
	lines := []string{fmt.Sprint(report.Fresh, report.Broken, report.Stores, report.Lacking, report.Quarantined)}
	e.Shards()[0].Streams(func(st *engine.StreamAsset) {
		var all digest
		var m store.Message
		for seq := store.Seq(0); st.Messages.LoadNext(store.Filter{}, seq, &m) == nil; seq = m.Seq + 1 {
			all.add(&m)
		}
		lines = append(lines, fmt.Sprint(jetstream.Title(st.Meta(), nil), " ", all.msgs, all.sum, st.Messages.Limits()))
		st.Consumers(func(c *engine.ConsumerAsset) {
			lines = append(lines, fmt.Sprint(jetstream.Title(c.Meta(), st.Meta()), " ", c.State.Delivered(), c.State.AckFloor(),
				c.State.AllPending(nil)))
		})
	})
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// changes counts the calls that change the disk, and asks act what to do with one of them.
func changes(disk vfs.FS, n int, act func() simfs.Fault) (faulty vfs.FS, count *int) {
	var mu sync.Mutex
	count = new(int)
	return simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		mu.Lock()
		defer mu.Unlock()
		if c.Op.Changes() {
			if *count++; *count == n {
				return act()
			}
		}
		return simfs.Fault{}
	}), count
}

// eachChange calls try with the numbers of the changes of an import: a sample and the last ones, or all with SOAK=1.
func eachChange(t *testing.T, from fs.FS, try func(n int, want string, random *rand.Rand)) {
	disk := simfs.NewMem()
	counted, total := changes(disk, 0, nil)
	must(t, importTo(from, counted))
	want, random := describe(t, disk), seeds.Rand(t, 1)
	if !strings.Contains(want, "APP > QUEUE > worker {6 6} {2 2} [{3 3 ") {
		t.Fatalf("the import has:\n%s", want)
	}
	for n := 1; n <= *total+1; n++ {
		if n > *total-12 || random.IntN(8) == 0 || os.Getenv("SOAK") != "" {
			try(n, want, random)
		}
	}
}

// TestPowerCut shows I2, and that the next run completes the work.
func TestPowerCut(t *testing.T) {
	t.Parallel()
	from := source(t, "QUEUE", "KV")
	eachChange(t, from, func(n int, want string, random *rand.Rand) {
		disk, options := simfs.NewMem(), simfs.CrashOptions{Survive: float64(random.IntN(3)) / 2}
		var after *simfs.Mem
		faulty, _ := changes(disk, n, func() simfs.Fault {
			after = disk.Crash(random, options)
			return simfs.Fault{}
		})
		err := importTo(from, faulty)
		if after == nil {
			after = disk.Crash(random, options)
		}
		got := describe(t, after)
		if got == "" && err != nil {
			must(t, importTo(from, after))
			got = describe(t, after)
		}
		if got != want {
			t.Fatalf("power cut at change %d (%v):\n%s\nwant:\n%s", n, err, got, want)
		}
	})
}

func TestFailingDisk(t *testing.T) {
	t.Parallel()
	from := source(t, "QUEUE", "KV")
	eachChange(t, from, func(n int, want string, random *rand.Rand) {
		disk, fault := simfs.NewMem(), []error{syscall.EIO, syscall.ENOSPC}[random.IntN(2)]
		faulty, _ := changes(disk, n, func() simfs.Fault { return simfs.Fault{Err: fault} })
		err := importTo(from, faulty)
		if got := describe(t, disk); got != want && (got != "" || err == nil) {
			t.Fatalf("%v at change %d (%v):\n%s\nwant:\n%s", fault, n, err, got, want)
		}
	})
}

// TestLostWriteIsNoticed has a disk that confirms a write to a block without doing it.
func TestLostWriteIsNoticed(t *testing.T) {
	disk := simfs.NewMem()
	err := importTo(source(t, "ORDERS"), simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		if strings.HasSuffix(c.Name, ".blk") && c.Op.Changes() && c.Len > 0 {
			return simfs.Fault{Shift: vfs.BlockSize}
		}
		return simfs.Fault{}
	}))
	if entries, _ := disk.List("."); err == nil || len(entries) > 0 {
		t.Errorf("the import ends with %v and leaves %v", err, entries)
	}

	msgs := store.NewMemory(store.Options{})
	m := store.Message{Seq: 1, Subject: []byte("s"), Payload: []byte("written")}
	var written digest
	written.add(&m)
	m.Payload = []byte("another")
	must(t, msgs.AppendAt(&m))
	if err := verify(msgs, written, 1, func(int64) error { return nil }); !errors.Is(err, errVerify) {
		t.Errorf("another payload gives %v", err)
	}
}

func TestVerifyWithSeveralReaders(t *testing.T) {
	msgs := store.NewMemory(store.Options{})
	var written digest
	for m := (store.Message{Subject: []byte("s"), Payload: make([]byte, 20<<10)}); written.bytes < 2*readerBytes+1; written.add(&m) {
		m.Seq += 1 + m.Seq%3
		must(t, msgs.AppendAt(&m))
	}
	var done int64
	must(t, verify(msgs, written, 1000, func(n int64) error { done += n; return nil }))
	if done != 1000 {
		t.Errorf("the progress ends at %d of 1000", done)
	}
	if err := verify(msgs, written, 1000, func(int64) error { return context.Canceled }); !errors.Is(err, context.Canceled) {
		t.Errorf("an interruption gives %v", err)
	}
}

type smallDisk struct{ vfs.FS }

func (smallDisk) Space() (vfs.Space, error) { return vfs.Space{Total: 1 << 30, Free: 3 << 20}, nil }

func TestRoomIsCheckedFirst(t *testing.T) {
	for _, dry := range []bool{false, true} {
		c := newConversion(source(t, "ORDERS"), smallDisk{simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
			if c.Op.Changes() && (dry || c.Len > 0) {
				t.Errorf("dry run %v: %v of %s", dry, c.Op, c.Name)
			}
			return simfs.Fault{}
		})}, new(string))
		c.DryRun = dry
		if err := c.run(context.Background()); err == nil ||
			!strings.Contains(err.Error(), "needs up to 17 MiB beside the files of nats-server, and 3 MiB are free") {
			t.Errorf("dry run %v: %v", dry, err)
		}
	}
}

// TestServerThatCannotBeSeen changes the source during the import, as a server in another container does.
func TestServerThatCannotBeSeen(t *testing.T) {
	from, disk := source(t, "QUEUE"), simfs.NewMem()
	c := newConversion(from, disk, new(string))
	c.Progress = func(_, _ int64, doing string) {
		block := from["APP/streams/QUEUE/msgs/1.blk"]
		if strings.HasPrefix(doing, "verifying") {
			block.Data = append(block.Data, 0)
		}
	}
	if err := c.run(context.Background()); !errors.Is(err, ErrInUse) || describe(t, disk) != "" {
		t.Errorf("the import ends with %v", err)
	}
}

func TestOneImportAtATime(t *testing.T) {
	from, disk := source(t, "QUEUE"), simfs.NewMem()
	c := newConversion(from, disk, new(string))
	var done, total int64
	c.Progress = func(d, all int64, _ string) {
		done, total = d, all
		if !errors.Is(importTo(from, disk), ErrInUse) {
			t.Error("a second import is not refused")
		}
	}
	must(t, c.run(context.Background()))
	if done == 0 || done != total {
		t.Errorf("the progress ends at %d of %d", done, total)
	}
}

func TestConfigurations(t *testing.T) {
	// try changes the configuration of the consumer and imports it.
	try := func(old, changed string, want error, finding string) *conversion {
		t.Helper()
		from := source(t, "QUEUE")
		file := from["APP/streams/QUEUE/obs/worker/meta.inf"]
		file.Data = []byte(strings.Replace(string(file.Data), old, changed, 1))
		var findings string
		c := newConversion(from, simfs.NewMem(), &findings)
		if err := c.run(context.Background()); !errors.Is(err, want) || !strings.Contains(findings, finding) {
			t.Errorf("%s: %v, findings:\n%s", changed, err, findings)
		}
		return c
	}
	c := try("{", `{"of_tomorrow":[1],`, nil, "this version serves neither it nor its stream")
	if text := string(c.plans[0].consumers[0].entry.Config); !strings.Contains(text, `"of_tomorrow":[1]`) {
		t.Errorf("an unknown member is not kept: %s", text)
	}
	try("{", `{"filter_subject":"a..b",`, ErrLoss, "the configuration of the consumer cannot be used")
}

// TestConsumersWithoutAPosition: nats-server has crashed before it stored the first state.
func TestConsumersWithoutAPosition(t *testing.T) {
	from, disk := source(t, "ORDERS"), simfs.NewMem()
	delete(from, "APP/streams/ORDERS/obs/new/o.dat")
	delete(from, "APP/streams/ORDERS/obs/later/o.dat")
	must(t, importTo(from, disk))
	if got := describe(t, disk); !strings.Contains(got, "new {0 120} {0 120}") || !strings.Contains(got, "later {0 99} {0 99}") {
		t.Errorf("the import has:\n%s", got)
	}
}

func TestResultBelongsToTheOwnerOfTheSource(t *testing.T) {
	dir := t.TempDir()
	native := filepath.Join(dir, storedir.Native)
	must(t, os.CopyFS(native, source(t, "QUEUE")))
	owner := os.Geteuid()
	if owner == 0 {
		owner = 54321
		must(t, os.Chown(native, owner, owner))
	}
	o := newConversion(nil, nil, new(string)).Options
	o.Server.Dir = dir
	report, err := Run(context.Background(), o)
	must(t, err)
	must(t, filepath.Walk(report.Data, func(name string, info fs.FileInfo, err error) error {
		if err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != owner {
			t.Errorf("%s does not belong to user %d", name, owner)
		}
		return err
	}))
}
