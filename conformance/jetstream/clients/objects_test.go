package clients

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestObjects(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		store, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "O", Replicas: replicas(t)})
		harness.Must(t, err)
		large := make([]byte, 5<<20+17)
		random := rand.NewChaCha8([32]byte{1})
		_, _ = random.Read(large)
		info, err := store.Put(ctx, jetstream.ObjectMeta{Name: "large", Description: "random", Headers: map[string][]string{"A": {"b"}}},
			bytes.NewReader(large))
		harness.Must(t, err)
		if info.Chunks != 41 || info.Size != uint64(len(large)) {
			t.Errorf("info %+v", info)
		}
		got, err := store.GetBytes(ctx, "large")
		harness.Must(t, err)
		if !bytes.Equal(got, large) {
			t.Error("the large object has changed")
		}
		_, err = store.PutString(ctx, "small", "one")
		harness.Must(t, err)
		info, err = store.PutString(ctx, "small", "two")
		harness.Must(t, err)
		_, err = store.AddLink(ctx, "link", info)
		harness.Must(t, err)
		other, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "P", Replicas: replicas(t)})
		harness.Must(t, err)
		_, err = other.AddBucketLink(ctx, "all", store)
		harness.Must(t, err)
		if text, err := store.GetString(ctx, "link"); err != nil || text != "two" {
			t.Errorf("through a link: %q, %v", text, err)
		}
		harness.Must(t, store.UpdateMeta(ctx, "large", jetstream.ObjectMeta{Name: "renamed"}))
		harness.Must(t, store.Delete(ctx, "small"))
		if _, err := store.GetString(ctx, "small"); !errors.Is(err, jetstream.ErrObjectNotFound) {
			t.Errorf("a deleted object: %v", err)
		}
		harness.Must(t, store.Seal(ctx))
		if _, err := store.PutString(ctx, "late", "x"); err == nil {
			t.Error("a sealed store takes objects")
		}
		got, err = store.GetBytes(ctx, "renamed")
		harness.Must(t, err)
		if !bytes.Equal(got, large) {
			t.Error("the renamed object has changed")
		}
	})
}

// TestObjectListing deletes objects, whose chunks are purged by subject, and lists the others.
func TestObjectListing(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		store, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "O", Replicas: replicas(t)})
		harness.Must(t, err)
		w, err := store.Watch(ctx)
		harness.Must(t, err)
		defer func() { _ = w.Stop() }()
		// A deletion replaces the object's description, so the watcher must have got that one first.
		told := func(name string, deleted bool) {
			t.Helper()
			var info *jetstream.ObjectInfo
			for info == nil { // nil ends the initial values
				select {
				case info = <-w.Updates():
				case <-ctx.Done():
					t.Fatalf("the watcher does not tell of %s (deleted: %v)", name, deleted)
				}
			}
			if info.Name != name || info.Deleted != deleted {
				t.Fatalf("the watcher tells of %s (deleted: %v), want %s (%v)", info.Name, info.Deleted, name, deleted)
			}
		}
		var want []string
		for i := range 20 {
			name := fmt.Sprint("object", 10+i)
			_, err := store.PutBytes(ctx, name, make([]byte, i*20_000))
			harness.Must(t, err)
			told(name, false)
			if i%3 == 0 {
				harness.Must(t, store.Delete(ctx, name))
				told(name, true)
			} else {
				want = append(want, name)
			}
		}
		list, err := store.List(ctx)
		harness.Must(t, err)
		var names []string
		for _, info := range list {
			names = append(names, info.Name)
		}
		slices.Sort(names)
		same(t, "objects", names, want...)
	})
}
