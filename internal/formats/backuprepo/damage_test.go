package backuprepo

import (
	"bytes"
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/seams/objects"
)

// misreading is a store that answers the next reads of the objects with a prefix wrongly.
type misreading struct {
	objects.Store
	prefix string
	left   int
	err    error
}

func (m *misreading) Get(ctx context.Context, name string, offset, size int64) ([]byte, error) {
	if !strings.HasPrefix(name, m.prefix) || m.left == 0 {
		return m.Store.Get(ctx, name, offset, size)
	}
	m.left--
	return []byte("<html>Down for maintenance</html>"), m.err
}

func TestWrongAnswersMakePruningDestroyNothing(t *testing.T) {
	t.Parallel()
	first, _ := filled(t)
	for _, prefix := range append(slices.Collect(maps.Keys(first.bucket.Contents())), "", kindIndex, kindPack) {
		for _, wrong := range []misreading{{left: 1}, {left: math.MaxInt}, {left: math.MaxInt, err: objects.ErrNotFound}} {
			w, s := filled(t)
			wrong.Store = w.bucket
			wrong.prefix = prefix
			w.repository.store = &wrong
			for range 3 {
				w.pass(testKeep)
				_, _ = s.tryPrune() // it may fail
			}
			wrong.left = 0
			w.verify()
			s.prune()
			w.verify()
		}
	}
}

// An operator may put the object back from an old version in the bucket, so its dependents must stay for keep.
func TestDamageStaysForKeepAfterItIsHealed(t *testing.T) {
	t.Parallel()
	first, _ := filled(t)
	for name, data := range first.bucket.Contents() {
		if !strings.HasPrefix(name, kindIndex) && !strings.HasPrefix(name, kindBase) {
			continue
		}
		w, s := filled(t)
		w.bucket.Corrupt(name, data[1:])
		w.pass(3 * testKeep)
		for range 3 {
			must(0, s.tryAudit())
			s.round("a", "b")
			w.pass(testKeep / 4)
			s.prune()
		}
		if len(w.damage) != 1 || w.bucket.Contents()[name] == nil {
			t.Fatalf("%s is gone, or the reports are %v", name, w.damage)
		}
		w.damage = nil
		w.bucket.Corrupt(name, data)
		w.verify()
	}
}

func TestSalvageLosesOnlyTheDamagedFrame(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"", "0123456789abcdef"} {
		w := newWorld(t, 1, key)
		w.packBytes = PackBytes
		const perFrame = 4
		m := w.publish("a", 3*perFrame, frameBytes/perFrame)
		w.server(1).round("a")
		name := w.stored[0].Extents[0].Pack
		pack := w.bucket.Contents()[name]
		f := func(data []byte, lostMax uint64) {
			t.Helper()
			w.bucket.Corrupt(name, data)
			state := w.newest(must(w.repository.ReadCatalog(t.Context(), ReadOptions{Salvage: true})), "a")
			got := must(contentOf(t.Context(), state))
			want := maps.Clone(m.msgs)
			for first, last := range state.Loss.Messages.Runs() {
				maps.DeleteFunc(want, func(seq uint64, _ string) bool { return first <= seq && seq <= last })
			}
			lost := state.Loss.Messages.Count()
			if !maps.Equal(got, want) || lost > lostMax || (lost == 0 && !state.Loss.Definitions && !state.Loss.Positions) {
				t.Errorf("%d messages are restored, and the loss is %+v", len(got), state.Loss)
			}
		}
		for at := 0; at < len(pack); {
			size := frameSize(name, uint64(at), pack[at:])
			for _, i := range []int{0, 3, 4, 6, size / 2, size - 1} {
				flipped := bytes.Clone(pack)
				flipped[at+i] ^= 1
				f(flipped, perFrame)
			}
			at += size
		}
		f(pack[:len(pack)/2], 2*perFrame)
	}
}

func TestKeyOutlastsChangedWhiteSpace(t *testing.T) {
	t.Parallel()
	const dump = " 00 11 22 33 44 55 66 77 88 99 aa bb cc dd ee ff\n 0f 1e 2d 3c 4b 5a 69 78 87 96 a5 b4 c3 d2 e1 f0"
	opens := func(writer *Repository, text string) bool {
		_, _, err := must(NewRepository(nil, text, nil)).openFrame("a", 0, must(writer.appendFrame(nil, "a", nil)))
		return err == nil
	}
	exact := func(text string) *Repository { return &Repository{keys: []key{must(newKey(text))}, seals: true} } // as release 0.2.0 writes
	for _, text := range []string{strings.ReplaceAll(dump, "\n", "\r\n"), strings.ReplaceAll(dump, "\n", " \n\n") + " ", dump[1:],
		"\uFEFF" + dump, strings.Join(strings.Fields(dump), "")} {
		if !opens(exact(dump), text) || !opens(exact(text), text) || !opens(must(NewRepository(nil, text, nil)), dump) {
			t.Errorf("the key %q differs from its original", text)
		}
	}
	if opens(exact(dump), strings.Replace(dump, "11", "12", 1)) || must(NewRepository(nil, dump, nil)).KeyID() != exact(dump).KeyID() {
		t.Error("another key opens the backup, or an unchanged key has another id")
	}
}

func TestEachPackIsDueOnceInACycle(t *testing.T) {
	t.Parallel()
	for n := range uint64(100) {
		turns := 0
		for from := int64(1e18); from < 1e18+int64(6*time.Hour); from += int64(time.Hour) {
			if (Pack{Name: nameOf(kindPack, 1, 1, 1, n)}).Due(from, from+int64(time.Hour), 6*time.Hour) {
				turns++
			}
		}
		if turns != 1 {
			t.Errorf("pack %d has %d turns", n, turns)
		}
	}
}
