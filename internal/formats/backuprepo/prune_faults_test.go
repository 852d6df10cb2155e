package backuprepo

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
)

// dueForRepacking returns a repository whose next pruning must rewrite all packs. Each stream has lost every other message.
func dueForRepacking(t *testing.T) (*world, *testServer) {
	w := newWorld(t, 1, "")
	s := w.server(1)
	names := strings.Split("abcdefghijklmnopqrstuvwxyz", "")
	for i, name := range names {
		w.publish(name, 6, 300+50*i) // packs fill up at different steps
	}
	s.round(names...)
	for _, m := range w.streams {
		maps.DeleteFunc(m.msgs, func(seq uint64, _ string) bool { return seq%2 == 0 })
	}
	s.round(names...)
	w.pass(2 * testKeep)
	return w, s
}

// Each request of a pruning fails in turn. The pruning reports that, and no restore point is lost.
func TestPruningReportsEachFailedRequest(t *testing.T) {
	t.Parallel()
	refused := errors.New("refused")
	for failing := 1; ; failing++ {
		w, s := dueForRepacking(t)
		requests, failed := 0, ""
		w.bucket.SetFault(func(_ context.Context, op, name string, do func() error) error {
			requests++
			if requests != failing {
				return do()
			}
			failed = op + " " + name
			return refused
		})
		_, err := s.tryPrune()
		w.bucket.SetFault(nil)
		if failed == "" {
			if err != nil || failing < 10 {
				t.Fatalf("%d requests without a fault: %v", requests, err)
			}
			return
		}
		if !errors.Is(err, refused) {
			t.Errorf("%s failed, and the pruning returns %v", failed, err)
		}
		w.verify()
		s.prune()
		w.verify()
	}
}

// Another server stores a restore point while the new base is written. The committed heads must have it.
func TestPruningCommitsTheNewestHeads(t *testing.T) {
	t.Parallel()
	w, s := dueForRepacking(t)
	w.bucket.SetFault(func(_ context.Context, op, name string, do func() error) error {
		if op == "put" && strings.Contains(name, "base") {
			w.bucket.SetFault(nil)
			w.publish("late", 1, 10)
			w.server(2).round("late")
		}
		return do()
	})
	s.prune()
	if s.table.Head(Key{"A", "late"}) == nil {
		t.Error("the heads lack the new stream")
	}
	w.verify()
}

// A corrupt pack must not stop the pruning of the others.
func TestPruningPassesACorruptPack(t *testing.T) {
	t.Parallel()
	w, s := dueForRepacking(t)
	before := w.bytes()
	for name, data := range w.bucket.Contents() {
		if i := bytes.Index(data, []byte(w.streams["a"].msgs[1])); i >= 0 {
			data = bytes.Clone(data)
			data[i] ^= 1
			w.bucket.Replace(name, data)
		}
	}
	s.prune()
	if lost := w.restoreAll(must(w.repository.ReadCatalog(t.Context(), ReadOptions{}))); lost != 1 || w.bytes() >= before {
		t.Errorf("%d restore points are lost, and %d of %d bytes are left", lost, w.bytes(), before)
	}
}

// The table would otherwise grow with each stream that has ever existed.
func TestPruningForgetsADeletedStream(t *testing.T) {
	t.Parallel()
	w, s := dueForRepacking(t)
	key := Key{"A", "a"}
	s.markDeleted(key)
	w.pass(2 * testKeep)
	s.prune()
	if s.table.Head(key) != nil || s.table.Head(Key{"A", "b"}) == nil {
		t.Errorf("the deleted stream has the head %v, another one %v", s.table.Head(key), s.table.Head(Key{"A", "b"}))
	}
}

func (s *testServer) markDeleted(key Key) {
	number := s.table.Head(key).Number + 1
	r := s.writer.Begin(s.repository, &s.table, new(Buffers), testPacks, s.now, s.random.Uint64())
	var none Seqs
	r.Include(&Point{Key: key, ID: 1, Number: number, Root: number, Time: s.now, Deleted: true, Whole: true}, none, false)
	if err := errors.Join(r.Seal(s.Context()), s.finish()); err != nil {
		s.Fatal(err)
	}
}

// One server stores its last point of a stream long after another one has recorded the deletion.
func TestLateIndexOfADeletedStreamIsNoDamage(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "")
	slow, other := w.server(1), w.server(2)
	key := Key{"A", "a"}
	w.publish("a", 1, 10)
	slow.round("a")
	w.publish("a", 1, 10)
	must(slow.begin("a"))
	w.pass(testKeep / 10)
	other.round("a")
	other.markDeleted(key)
	w.stored = nil
	w.pass(testKeep / 2)
	if err := slow.finish(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		w.pass(testKeep * 3 / 4)
		other.prune()
		w.verify()
	}
	if head := other.table.Head(key); head != nil {
		t.Errorf("the deleted stream still has the head %v", head)
	}
}
