package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func bucket(ctx context.Context, t *testing.T, js jetstream.JetStream, cfg jetstream.KeyValueConfig) jetstream.KeyValue {
	t.Helper()
	kv, err := js.CreateKeyValue(ctx, cfg)
	harness.Must(t, err)
	return kv
}

func put(ctx context.Context, t *testing.T, kv jetstream.KeyValue, key, value string) uint64 {
	t.Helper()
	revision, err := kv.PutString(ctx, key, value)
	harness.Must(t, err)
	return revision
}

func TestBuckets(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		kv := bucket(ctx, t, js, jetstream.KeyValueConfig{Bucket: "B", Replicas: replicas(t), History: 4})
		for i := range 5 {
			put(ctx, t, kv, "k", fmt.Sprint(i))
		}
		history, err := kv.History(ctx, "k")
		harness.Must(t, err)
		var values []string
		for _, e := range history {
			values = append(values, string(e.Value()))
		}
		same(t, "history", values, "1", "2", "3", "4")

		revision, err := kv.Create(ctx, "new", []byte("a"))
		harness.Must(t, err)
		if _, err := kv.Create(ctx, "new", nil); !errors.Is(err, jetstream.ErrKeyExists) {
			t.Errorf("create twice: %v", err)
		}
		revision, err = kv.Update(ctx, "new", []byte("b"), revision)
		harness.Must(t, err)
		if _, err := kv.Update(ctx, "new", []byte("c"), revision-1); !errors.Is(err, jetstream.ErrKeyExists) {
			t.Errorf("update of an old revision: %v", err)
		}
		harness.Must(t, kv.Delete(ctx, "new", jetstream.LastRevision(revision)))
		if _, err := kv.Get(ctx, "new"); !errors.Is(err, jetstream.ErrKeyNotFound) {
			t.Errorf("get of a deleted key: %v", err)
		}
		_, err = kv.Create(ctx, "new", []byte("again"))
		harness.Must(t, err)
		entry, err := kv.GetRevision(ctx, "new", revision)
		harness.Must(t, err)
		if string(entry.Value()) != "b" {
			t.Errorf("revision %d: %s", revision, entry.Value())
		}
		harness.Must(t, kv.Purge(ctx, "new"))

		for _, key := range []string{"a", "a.a", "a.b", "a.b.c"} {
			put(ctx, t, kv, key, key)
		}
		keys, err := kv.Keys(ctx)
		harness.Must(t, err)
		slices.Sort(keys)
		same(t, "keys", keys, "a", "a.a", "a.b", "a.b.c", "k")
		list, err := kv.ListKeysFiltered(ctx, "a.*")
		harness.Must(t, err)
		keys = nil
		for key := range list.Keys() {
			keys = append(keys, key)
		}
		slices.Sort(keys)
		same(t, "keys of a filter", keys, "a.a", "a.b")
		harness.Must(t, kv.PurgeDeletes(ctx, jetstream.DeleteMarkersOlderThan(-1)))
		status, err := kv.Status(ctx)
		harness.Must(t, err)
		if status.Values() != 8 || status.History() != 4 {
			t.Errorf("%d values, history %d", status.Values(), status.History())
		}
		harness.Must(t, js.DeleteKeyValue(ctx, "B"))
		if _, err := js.KeyValue(ctx, "B"); !errors.Is(err, jetstream.ErrBucketNotFound) {
			t.Errorf("a deleted bucket: %v", err)
		}
	})
}

// TestBucketAsLock has many clients create the same key: one of them succeeds at a time.
func TestBucketAsLock(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		kv := bucket(ctx, t, js, jetstream.KeyValueConfig{Bucket: "B", Replicas: replicas(t), Storage: jetstream.MemoryStorage})
		var holders, turns atomic.Int64
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() {
				for turns.Load() < 20 {
					switch _, err := kv.Create(ctx, "lock", nil); {
					case errors.Is(err, jetstream.ErrKeyExists):
						continue
					case err != nil:
						t.Error(err)
						return
					}
					if n := holders.Add(1); n != 1 {
						t.Errorf("%d clients have the lock", n)
					}
					turns.Add(1)
					holders.Add(-1)
					if err := kv.Delete(ctx, "lock"); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		all.Wait()
	})
}

func TestBucketHistoryLowered(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		kv := bucket(ctx, t, js, jetstream.KeyValueConfig{Bucket: "B", Replicas: replicas(t), History: 10})
		for i := range 50 {
			put(ctx, t, kv, fmt.Sprint("k", i%5), fmt.Sprint(i))
		}
		before, err := js.AccountInfo(ctx)
		harness.Must(t, err)
		if clustered(t) { // servers tell each other their usage a little later
			status, err := kv.Status(ctx)
			harness.Must(t, err)
			before.Store = 3 * status.Bytes()
		}
		_, err = js.UpdateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", Replicas: replicas(t), History: 1})
		harness.Must(t, err)
		for i := range 5 {
			entry, err := kv.Get(ctx, fmt.Sprint("k", i))
			harness.Must(t, err)
			if want := fmt.Sprint(45 + i); string(entry.Value()) != want {
				t.Errorf("k%d: %s, want %s", i, entry.Value(), want)
			}
		}
		harness.Poll(t, fmt.Sprintf("a ninth of %d bytes", before.Store), func() bool {
			after, err := js.AccountInfo(ctx)
			harness.Must(t, err)
			return after.Store*9 <= before.Store
		})
	})
}

// watched returns what a watcher tells: keys with revisions, | after what was there already.
func watched(t *testing.T, w jetstream.KeyWatcher, n int) (got []string) {
	t.Helper()
	for range n {
		select {
		case e := <-w.Updates():
			if e == nil {
				got = append(got, "|")
				continue
			}
			got = append(got, fmt.Sprint(e.Key(), "=", string(e.Value()),
				map[jetstream.KeyValueOp]string{jetstream.KeyValueDelete: "-", jetstream.KeyValuePurge: "--"}[e.Operation()]))
		case <-time.After(harness.Patience):
			t.Fatalf("the watcher told only %v", got)
		}
	}
	return got
}

func TestBucketWatchers(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		kv := bucket(ctx, t, js, jetstream.KeyValueConfig{Bucket: "B", Replicas: replicas(t), History: 3})
		put(ctx, t, kv, "a", "1")
		put(ctx, t, kv, "b", "1")
		put(ctx, t, kv, "a", "2")
		watch := func(keys string, opts ...jetstream.WatchOpt) jetstream.KeyWatcher {
			t.Helper()
			w, err := kv.Watch(ctx, keys, opts...)
			harness.Must(t, err)
			t.Cleanup(func() { _ = w.Stop() })
			return w
		}
		all, history := watch(">"), watch(">", jetstream.IncludeHistory())
		fresh, one, none := watch(">", jetstream.UpdatesOnly()), watch("b"), watch("c")
		same(t, "last values", watched(t, all, 3), "b=1", "a=2", "|")
		same(t, "history", watched(t, history, 4), "a=1", "b=1", "a=2", "|")
		same(t, "one key", watched(t, one, 2), "b=1", "|")
		same(t, "a key without value", watched(t, none, 1), "|")

		// Compare and set, and rollups, reach each watcher once.
		revision := put(ctx, t, kv, "b", "2")
		_, err := kv.Update(ctx, "b", []byte("3"), revision)
		harness.Must(t, err)
		wide := map[string]jetstream.KeyWatcher{"all": all, "history": history, "updates": fresh}
		for name, w := range wide { // before the purge, which removes values that are not delivered yet
			same(t, name, watched(t, w, 2), "b=2", "b=3")
		}
		same(t, "one key later", watched(t, one, 2), "b=2", "b=3")
		harness.Must(t, kv.Delete(ctx, "a"))
		harness.Must(t, kv.Purge(ctx, "b"))
		put(ctx, t, kv, "b", "4")
		for name, w := range wide {
			same(t, name, watched(t, w, 3), "a=-", "b=--", "b=4")
		}
		same(t, "one key after its purge", watched(t, one, 2), "b=--", "b=4")
	})
}

// TestBucketTimeToLive has keys expire, one by one and all of a bucket.
func TestBucketTimeToLive(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		kv := bucket(ctx, t, js, jetstream.KeyValueConfig{Bucket: "B", Replicas: replicas(t), LimitMarkerTTL: time.Hour})
		w, err := kv.WatchAll(ctx)
		harness.Must(t, err)
		defer func() { _ = w.Stop() }()
		_, err = kv.Create(ctx, "k", []byte("short"), jetstream.KeyTTL(time.Second))
		harness.Must(t, err)
		same(t, "a key that expires", watched(t, w, 3), "|", "k=short", "k=--")
		if _, err := kv.Get(ctx, "k"); !errors.Is(err, jetstream.ErrKeyNotFound) {
			t.Errorf("get: %v", err)
		}
		short := bucket(ctx, t, js, jetstream.KeyValueConfig{Bucket: "C", Replicas: replicas(t), TTL: time.Second})
		put(ctx, t, short, "k", "v")
		harness.Poll(t, "the bucket is empty", func() bool {
			_, err := short.Get(ctx, "k")
			return errors.Is(err, jetstream.ErrKeyNotFound)
		})
	})
}

// TestBucketSourced copies buckets into a stream with interest retention, and into a bucket.
func TestBucketSourced(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		kv := bucket(ctx, t, js, jetstream.KeyValueConfig{Bucket: "B", Replicas: replicas(t)})
		stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: replicas(t), Retention: jetstream.InterestPolicy,
			Sources: []*jetstream.StreamSource{{Name: "KV_B"}}})
		harness.Must(t, err)
		c, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy})
		harness.Must(t, err)
		other := bucket(ctx, t, js, jetstream.KeyValueConfig{Bucket: "C", Replicas: replicas(t), Sources: []*jetstream.StreamSource{{Name: "B"}}})
		for i := range 50 {
			put(ctx, t, kv, "k", fmt.Sprint(i))
			m, err := c.Next(jetstream.FetchMaxWait(harness.Patience))
			harness.Must(t, err)
			if string(m.Data()) != fmt.Sprint(i) {
				t.Fatalf("update %d: %s", i, m.Data())
			}
			harness.Must(t, m.Ack())
		}
		harness.Poll(t, "the other bucket has the last value", func() bool {
			entry, err := other.Get(ctx, "k")
			return err == nil && string(entry.Value()) == "49"
		})
	})
}

// TestOldBuckets uses buckets and objects as nats.go had them before package jetstream.
func TestOldBuckets(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		_, nc := start(t, seat)
		js, err := nc.JetStream(nats.MaxWait(harness.Patience))
		harness.Must(t, err)
		kv, err := js.CreateKeyValue(&nats.KeyValueConfig{Bucket: "B", Replicas: replicas(t), History: 3})
		harness.Must(t, err)
		w, err := kv.WatchAll()
		harness.Must(t, err)
		defer func() { _ = w.Stop() }()
		revision, err := kv.Create("k", []byte("1"))
		harness.Must(t, err)
		_, err = kv.Update("k", []byte("2"), revision)
		harness.Must(t, err)
		harness.Must(t, kv.Delete("k"))
		var got []string
		for range 4 {
			select {
			case e := <-w.Updates():
				if e != nil {
					got = append(got, e.Key()+"="+string(e.Value()))
				}
			case <-time.After(harness.Patience):
				t.Fatalf("the watcher told only %v", got)
			}
		}
		same(t, "watcher", got, "k=1", "k=2", "k=")
		store, err := js.CreateObjectStore(&nats.ObjectStoreConfig{Bucket: "O", Replicas: replicas(t)})
		harness.Must(t, err)
		_, err = store.PutString("o", "content")
		harness.Must(t, err)
		content, err := store.GetString("o")
		harness.Must(t, err)
		if content != "content" {
			t.Errorf("object: %q", content)
		}
	})
}
