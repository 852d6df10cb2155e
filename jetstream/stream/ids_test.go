package stream

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"peregrine/internal/formats/idlist"
	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// The window answers as a map that is searched for what is too old.
func TestIDs(t *testing.T) {
	seeds.Each(t, 50, func(t *testing.T, seed uint64) {
		r := seeds.Rand(t, seed)
		type entry struct {
			seq store.Seq
			at  int64
		}
		window := int64(1 + r.IntN(3000))
		d := IDs{window: window}
		if r.IntN(2) == 0 {
			d.hash = func(id []byte) uint64 { return uint64(len(id) + int(id[0])%3) } // collides all the time
		}
		want, now := make(map[string]entry), int64(0)
		var list, written []byte
		for step := range 5000 {
			now += r.Int64N(8)
			id := fmt.Sprint(r.IntN(1000))
			if r.IntN(500) == 0 {
				id = strings.Repeat(id, 40_000) // larger than a chunk
			}
			seq, found := d.find([]byte(id), now)
			if w, ok := want[id]; found != (ok && now-w.at < window) || (found && seq != w.seq) {
				t.Fatalf("step %d: id %.20s: %d, %v, want %+v at %d", step, id, seq, found, w, now)
			}
			if !found {
				want[id] = entry{store.Seq(step), now}
				start := len(list)
				list = idlist.Append(list, idlist.ID{Seq: store.Seq(step), Time: now + int64(r.IntN(20)/19), ID: []byte(id)}) // a few differ
				written = append(written, list[start:]...)
				d.addListed([]byte(id), store.Seq(step), now, [][]byte{nil, list[start:]}[seed%2])
			}
			if r.IntN(200) == 0 {
				by := r.Int64N(1<<40) - 1<<39
				d.shift(by)
				now += by
				for id, w := range want {
					want[id] = entry{w.seq, w.at + by}
				}
			}
			if r.IntN(100) == 0 {
				d.expire(now, r.IntN(100))
			}
		}
		if !bytes.Equal(list, written) {
			t.Error("the shared list has changed")
		}
		for d.expire(now+window, 100) {
		}
		if d.bytes != 0 {
			t.Errorf("%d bytes stay", d.bytes)
		}
		if len(d.index)+len(d.clashes)+len(d.chunks) > 0 {
			t.Errorf("%d, %d, %d entries and chunks stay", len(d.index), len(d.clashes), len(d.chunks))
		}
		if _, some := d.next(); some {
			t.Error("something is still to expire")
		}
	})
}

func BenchmarkIDs(b *testing.B) {
	d := IDs{window: 1e6}
	id := []byte("0123456789abcdefghijkl")
	b.ReportAllocs()
	for i := int64(0); b.Loop(); i++ {
		for j, n := 0, i; j < 12; j++ {
			id[j] = 'a' + byte(n&15)
			n >>= 4
		}
		if _, found := d.find(id, i); found {
			b.Fatal("found")
		}
		d.add(id, store.Seq(i), i)
	}
}

type listSaver [][]byte

func (s *listSaver) SaveIDs(list []byte, _ idlist.ID) bool {
	*s = append(*s, list)
	return true
}

// A container of 128 MiB has 85 bytes for each of 493,000 ids. A removal and a restart cannot be refused, so they must add nothing.
func TestSavedIDsTakeNoFurtherMemory(t *testing.T) {
	const n, bytesEach = 20_000, 85
	h, saver := begin(t, nil), &listSaver{}
	h.s.options.Saver = saver
	check := func(when string) {
		t.Helper()
		size, _ := h.s.StateBytes()
		for _, list := range *saver {
			size += len(list)
		}
		if size > n*bytesEach || size < n*(bytesEach-10) {
			t.Errorf("%s, an id takes %d bytes", when, size/n)
		}
	}
	header := func(i int) string { return fmt.Sprintf("Nats-Msg-Id: %036d", i) }
	for i := range n {
		h.send("a", "", "", header(i))
	}
	check("at first")
	if _, err := h.s.Purge(&api.StreamPurgeRequest{Keep: n / 2}, h.now, &h.out); err != nil {
		t.Fatal(err)
	}
	h.s.ids.save(allIDs)
	check("after a purge")

	h.s.Close()
	var err error
	if h.s, err = New(Options{Config: h.s.config, Messages: h.s.messages, Saver: saver}, h.now+n); err != nil {
		t.Fatal(err)
	}
	h.s.ids.SavedThrough(n)
	for _, list := range *saver {
		for id, rest, ok := idlist.Cut(list); ok; id, rest, ok = idlist.Cut(list) {
			h.s.LearnRemoved(list, h.now+n)
			if m := new(store.Message); h.s.messages.Load(id.Seq, m) == nil {
				err = errors.Join(err, h.s.Learn(m))
			}
			list = rest
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	check("after a restart")
	for i := range n {
		if seq, _ := h.s.ids.find(fmt.Appendf(nil, "%036d", i), h.now); seq != store.Seq(i+1) {
			t.Fatalf("id %d has the sequence %d", i, seq)
		}
	}
}
