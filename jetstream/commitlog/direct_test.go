package commitlog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// fakeFile is a Direct whose writes call a function. Its fields have no lock, so the race detector finds two users of one file.
type fakeFile struct {
	write           func() error
	written, synced int
}

func (f *fakeFile) Write() error {
	if f.write != nil {
		if err := f.write(); err != nil {
			return err
		}
	}
	f.written++
	return nil
}

func (f *fakeFile) Sync() error {
	f.synced = f.written
	return nil
}

func startedLog(t *testing.T, disk vfs.FS, options Options) *Log {
	log, _, err := Open(disk, "log", options, Replay{})
	must(t, err)
	log.Start()
	t.Cleanup(func() { log.Close() })
	return log
}

// Writers copy beside each other while the batch grows and is written, and they take both ways for their files. After a power cut,
// each record is there with its content.
func TestManyWritersCopySideBySide(t *testing.T) {
	const writers, batches = 64, 12
	seed, disk := seeds.Of(t, 1), simfs.NewMem()
	payload := func(owner OwnerID, n, size int) []byte { return bytes.Repeat([]byte{byte(owner), byte(n)}, size/2) }
	log := startedLog(t, disk, Options{QueueBytes: 256 << 10, SegmentBytesMax: 4 << 20})
	var all sync.WaitGroup
	for id := OwnerID(1); id <= writers; id++ {
		all.Go(func() {
			s, random := newSignal(), rand.New(rand.NewPCG(seed, uint64(id)))
			w := log.NewWriter(keeper{s})
			owner, file := w.Owner(id), &fakeFile{}
			var b Batch
			for n := range batches {
				b.Reset()
				b.Add(owner, 1, payload(id, n, 2+random.IntN(8*lockedCopyMax)))
				b.AddDirectOf(id, file, 1)
				b.AddDirectOf(id, file, 1)
				if done := make(chan struct{}); random.IntN(2) == 0 && w.WriteDirects([]*Batch{&b}, func() { close(done) }) {
					<-done
				}
				s.append(t, w, &b)
				s.wait(t, b.End())
				if file.written != 2*(n+1) || file.synced != file.written {
					t.Errorf("batch %d is committed after %d writes, of which %d are synced", n, file.written, file.synced)
				}
			}
		})
	}
	all.Wait()
	next, records := map[OwnerID]int{}, 0
	crashed := disk.Clone().Crash(rand.New(rand.NewPCG(seed, 0)), simfs.CrashOptions{})
	after, _, err := Open(crashed, "log", Options{}, Replay{Record: func(r Record) error {
		if !bytes.Equal(r.Data, payload(r.Owner, next[r.Owner], len(r.Data))) {
			t.Errorf("record %d of owner %d has other content", next[r.Owner], r.Owner)
		}
		next[r.Owner]++
		records++
		return nil
	}})
	must(t, err)
	must(t, after.Close())
	if records != writers*batches {
		t.Errorf("%d records", records)
	}
}

// The size of the waiting batches is the writer's only bound for their memory.
func TestBatchCountsTheHeadsOfRecordsThatHaveOvertaken(t *testing.T) {
	w := startedLog(t, simfs.NewMem(), Options{}).NewWriter(newSignal())
	var waiting, ahead Batch
	waiting.AddParts(w.Owner(1), 1, make([]byte, 2000), nil)
	ahead.AddFrom(&waiting, 0)
	must(t, w.Append(&ahead))
	if waiting.RecordBytes() != 0 || waiting.Bytes() < len(waiting.arena) {
		t.Errorf("the batch keeps %d bytes, counts %d, and logs %d", len(waiting.arena), waiting.Bytes(), waiting.RecordBytes())
	}
}

func TestFilesOfOwnersAreWrittenSideBySide(t *testing.T) {
	log, s := startedLog(t, simfs.NewMem(), smallOptions()), newSignal()
	w := log.NewWriter(s)
	const files = helpersMax + 1
	var begun atomic.Int32
	together := make(chan struct{})
	var b Batch
	for id := OwnerID(1); id <= files; id++ {
		b.Add(w.Owner(id), 1, []byte("reference"))
		b.AddDirectOf(id, &fakeFile{write: func() error {
			if begun.Add(1) == files {
				close(together)
			}
			select {
			case <-together:
				return nil
			case <-time.After(time.Minute):
				return errors.New("the other files wait for this one")
			}
		}}, 1)
	}
	s.append(t, w, &b)
	s.wait(t, b.End())
}

// Without disk space the Directs are left to the committer. Any other failure stops the log, also beside a lack of space.
func TestWriteDirectsFails(t *testing.T) {
	f := func(want error, failures ...error) {
		t.Helper()
		log := startedLog(t, simfs.NewMem(), smallOptions())
		w, done := log.NewWriter(nil), make(chan struct{})
		var b Batch
		for i, err := range failures {
			b.AddDirectOf(OwnerID(i), &fakeFile{write: func() error { return err }}, 1)
		}
		if !w.WriteDirects([]*Batch{&b}, func() { close(done) }) {
			t.Fatal("refused")
		}
		<-done
		if err := log.Err(); !errors.Is(err, want) || !b.HasDirects() {
			t.Errorf("after %v: %v; the batch has Directs: %t", failures, err, b.HasDirects())
		}
	}
	f(nil, nil, syscall.ENOSPC)
	f(syscall.EIO, syscall.ENOSPC, syscall.EIO, syscall.ENOSPC)
}

func TestOpenFilesOfABatchAreBounded(t *testing.T) {
	options := smallOptions()
	options.DirectOwnersMax = 1
	log, s := startedLog(t, simfs.NewMem(), options), newSignal()
	w := log.NewWriter(s)
	first := &fakeFile{}
	second := &fakeFile{write: func() error {
		if first.synced == 0 {
			return errors.New("the first file is still open")
		}
		return nil
	}}
	var b Batch
	for i, file := range []*fakeFile{first, second} {
		b.Add(w.Owner(OwnerID(i+1)), 1, []byte("reference"))
		b.AddDirectOf(OwnerID(i+1), file, 1)
	}
	s.append(t, w, &b)
	s.wait(t, b.End())
}
