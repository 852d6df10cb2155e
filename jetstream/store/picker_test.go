package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

func hasPayload(m *Message, seq Seq) bool {
	return m.Seq == seq && bytes.HasPrefix(m.Payload, fmt.Append(nil, "payload ", seq, "\x00"))
}

// someViews returns views of up to n messages from first on, at most gap apart.
func someViews(t *testing.T, s *Messages, r *rand.Rand, first Seq, n, gap int) (views []View) {
	for seq := first; seq <= s.last && len(views) < n; seq += Seq(1 + r.IntN(gap)) {
		v, err := s.View(seq)
		if err != nil {
			t.Fatal(err)
		}
		views = append(views, v)
	}
	return views
}

// One Picker reads near and distant messages of streams in every format.
func TestPicker(t *testing.T) {
	const n = 4000
	var streams []*Messages
	for _, f := range []Files{{}, {Compress: true}, {Keys: []Key{{Cipher: ChaCha, Secret: [32]byte{1}}}}} {
		s := coldStream(t, simfs.NewMem(), f, n)
		defer s.Close()
		streams = append(streams, s)
	}
	r := rand.New(rand.NewPCG(1, 2))
	for _, s := range streams {
		var p Picker
		for range 30 {
			views := someViews(t, s, r, Seq(1+r.IntN(n)), 1+r.IntN(400), 1<<r.IntN(6))
			msgs := make([]Message, len(views))
			buf := make([]byte, r.IntN(3)*Size(views)/2+r.IntN(Size(views)/4))
			keep := Reusable(views, r.IntN(1<<20))
			p.Read(views, msgs, buf, keep, func(err error) { t.Fatal(err) })
			for i := range views {
				if !hasPayload(&msgs[i], views[i].seq) {
					t.Fatalf("message %d is %d: %.20q", views[i].seq, msgs[i].Seq, msgs[i].Payload)
				}
			}
			keep.Each(s.Keep)
		}
	}
}

// A replica that replaces another one has the same folder and identity, but its own key.
func TestPickerTellsKeysApart(t *testing.T) {
	var p Picker
	for _, cipher := range []Cipher{ChaCha, AES} {
		s := coldStream(t, simfs.NewMem(), Files{Keys: []Key{{Cipher: cipher}}, Random: rand.NewChaCha8([32]byte{})}, 4000)
		defer s.Close()
		views := someViews(t, s, rand.New(rand.NewPCG(1, 2)), 1, 1, 1)
		p.Read(views, make([]Message, 1), nil, nil, func(err error) { t.Error(err) })
	}
}

// A Picker notices a changed bit, a short file and a missing file, and reads the other messages.
func TestPickerDamage(t *testing.T) {
	fsys := simfs.NewMem()
	s := coldStream(t, fsys, Files{}, 200)
	defer s.Close()
	views := someViews(t, s, rand.New(rand.NewPCG(1, 2)), 1, 200, 1)
	name := views[0].cold.name
	f := func(want error, first, last Seq) {
		t.Helper()
		msgs := make([]Message, len(views))
		failures := Seq(0)
		new(Picker).Read(views, msgs, nil, nil, func(err error) {
			failures++
			if !errors.Is(err, want) {
				t.Fatal(err)
			}
		})
		for i, m := range msgs {
			seq := views[i].seq
			if bad := seq >= first && seq <= last; (bad && m.Seq != 0) || (!bad && !hasPayload(&m, seq)) || failures != last-first+1 {
				t.Fatalf("message %d is %d, with %d failures", seq, m.Seq, failures)
			}
		}
	}
	from, _ := views[149].inFile()
	if err := fsys.FlipBit(name, 8*(from+100)); err != nil {
		t.Fatal(err)
	}
	f(ErrCorrupt, 150, 150)
	file, err := fsys.Open(name, vfs.Write)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(file.Truncate(from+10), file.Close()); err != nil {
		t.Fatal(err)
	}
	f(ErrCorrupt, 150, 200)
	if err := fsys.Remove(name); err != nil {
		t.Fatal(err)
	}
	f(ErrNotFound, 1, 200)
}

// A Picker reads neighbours with one call through the page cache, and allocates nothing for a message. Neither does a view.
func TestPickerCost(t *testing.T) {
	fsys := &countedFS{FS: simfs.NewMem()}
	s := coldStream(t, fsys, Files{}, 6000)
	defer s.Close()
	fsys.direct.Store(0)
	var p Picker
	allocations := func(n int) float64 {
		views := someViews(t, s, rand.New(rand.NewPCG(1, 2)), 1, n, 1)
		msgs, buf := make([]Message, n), make([]byte, 2*Size(views))
		return testing.AllocsPerRun(10, func() { p.Read(views, msgs, buf, nil, func(err error) { t.Fatal(err) }) })
	}
	if few, many := allocations(10), allocations(1000); many > few+4 || cap(p.scratch) > 0 || fsys.direct.Load() > 0 {
		t.Errorf("%v and %v allocations, %d bytes to copy from, %d reads past the page cache", few, many, cap(p.scratch), fsys.direct.Load())
	}
	if n := testing.AllocsPerRun(10, func() {
		for _, seq := range []Seq{1, 4000} {
			if v, err := s.View(seq); err != nil || v.Hot() {
				t.Fatalf("message %d is in memory, or: %v", seq, err)
			}
		}
	}); n > 0 {
		t.Errorf("%v allocations for views of two blocks", n)
	}
}

// Many gets bring their block into the page cache once, unless the stream is too large for it.
func TestPrefetchBlock(t *testing.T) {
	fsys := &countedFS{FS: simfs.NewMem()}
	s := coldStream(t, fsys, Files{Foreground: true}, 4000)
	defer s.Close()
	v := someViews(t, s, rand.New(rand.NewPCG(1, 2)), 1, 1, 1)[0]
	f := func(gets int, most, want int64) {
		t.Helper()
		fsys.other.Store(0)
		for range gets {
			s.PrefetchBlock(&v, most)
		}
		if got := fsys.other.Load(); got != want {
			t.Errorf("%d gets have read the block %d times", gets, got)
		}
	}
	f(3*prefetchAfter, 1<<20, 0)
	f(prefetchAfter-1, 1<<30, 0)
	f(3*prefetchAfter, 1<<30, 1)
}

// miscounted returns by how much the size of the cache exceeds that of the chunks in it. A
// truncation leaves the size too large.
func miscounted(s *Messages) int {
	n := s.cache.cached
	for _, b := range s.blocks {
		for _, c := range b.chunks {
			if c.place.Written() {
				n -= len(c.mem)
			}
		}
	}
	return n
}

// stir changes at random which parts of a stream are in memory.
func stir(t *testing.T, s *Messages, r *rand.Rand) {
	before := miscounted(s)
	switch r.IntN(4) {
	case 0:
		s.Shed(r.IntN(2000))
	case 1:
		s.ShedColumns()
	case 2:
		s.Unkeep(r.IntN(2000))
	default:
		if v, err := s.View(s.first + Seq(r.Uint64N(uint64(s.last+2-s.first)))); err == nil && !v.Hot() {
			keep := ChunkOf(&v)
			new(Picker).Read([]View{v}, make([]Message, 1), nil, keep, func(error) {})
			keep.Each(s.Keep)
		}
	}
	if after := miscounted(s); after > before || after < 0 {
		t.Fatalf("the size of the cache is wrong by %d bytes, and was by %d", after, before)
	}
}

// After Prefetch, Peek and PeekAll read the values of a bucket from the page cache. They return no damaged one.
func TestPeek(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reads without waiting")
	}
	const n = 4000
	disk, err := vfs.OpenDisk(t.TempDir(), vfs.DiskOptions{})
	if err != nil {
		t.Fatal(err)
	}
	s := coldStream(t, disk, Files{}, n)
	defer s.Close()
	if s.Prefetch(1<<30) != nil {
		t.Error("a stream that is no bucket is prefetched")
	}
	if err := s.SetLimits(Limits{MaxMsgsPerSubject: n}); err != nil {
		t.Fatal(err)
	}
	if s.Prefetch(1<<20) != nil {
		t.Error("a bucket beyond the budget is prefetched")
	}
	s.Prefetch(1 << 30)()
	if s.Prefetch(1<<30) != nil {
		t.Error("a bucket is prefetched twice")
	}
	peek := func(seq Seq) bool {
		v, err := s.View(seq)
		if err != nil {
			t.Fatal(err)
		}
		s.Attach(&v)
		var m Message
		ok := s.Peek(seq, &m)
		if ok && !hasPayload(&m, seq) {
			t.Fatalf("message %d is %d: %.20q", seq, m.Seq, m.Payload)
		}
		return ok
	}
	peek(1)
	if !s.blocks[0].readCached(make([]byte, 1), 0) {
		t.Skip("this file system cannot read without waiting")
	}
	for seq := Seq(1); seq <= n/2; seq += 50 {
		if !peek(seq) {
			t.Errorf("message %d is not in the page cache", seq)
		}
	}
	r := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct{ first, count, gap int }{{1, 10, 300}, {20, 64, 1}, {50, 20, 4}, {n - 30, 31, 1}} {
		views := someViews(t, s, r, Seq(c.first), c.count, c.gap)
		new(Picker).Read(views, make([]Message, len(views)), nil, nil, func(err error) { t.Fatal(err) })
		msgs := s.PeekAll(views)
		for i := range views {
			if msgs == nil || !hasPayload(&msgs[i], views[i].seq) {
				t.Fatalf("%+v: message %d is missing", c, views[i].seq)
			}
		}
	}
	if s.PeekAll(someViews(t, s, r, 1, 200, 1)) != nil || s.PeekAll(someViews(t, s, r, 1, 100, 4)) != nil {
		t.Error("a large read is not left to a reader")
	}
	v, _ := s.View(77)
	f, err := disk.Open(v.cold.name, vfs.Write)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	from, _ := v.inFile()
	if _, err := f.WriteAt([]byte("damage"), from+500); err != nil || peek(77) || s.PeekAll(someViews(t, s, r, 70, 10, 1)) != nil {
		t.Errorf("a damaged message is returned, or: %v", err)
	}
}
