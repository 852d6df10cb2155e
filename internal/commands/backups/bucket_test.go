package backups

import (
	"fmt"
	"slices"
	"testing"

	natsjs "github.com/nats-io/nats.go/jetstream"
)

func TestCopyOfAKeyValueStoreIsABucket(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	original := must(s.CreateKeyValue(s.ctx, natsjs.KeyValueConfig{Bucket: "B", History: 5}))
	must(s.CreateKeyValue(s.ctx, natsjs.KeyValueConfig{Bucket: "M", History: 5, Mirror: &natsjs.StreamSource{Name: "B"}}))
	for i, key := range []string{"a.b", "a.b", "gone"} {
		must(original.PutString(s.ctx, key, fmt.Sprint(i)))
	}
	must(0, original.Delete(s.ctx, "gone"))
	must(s.CreateConsumer(s.ctx, "KV_B", natsjs.ConsumerConfig{Durable: "reader", FilterSubject: "$KV.B.a.>"}))
	s.awaitMessages(must(s.Stream(s.ctx, "KV_M")), 4)
	s.settle()

	for _, from := range []string{"B", "M"} {
		must(s.send(Selection{Stream: "KV_" + from}, s, "KV_COPY_"+from))
		kv := must(s.KeyValue(s.ctx, "COPY_"+from))
		last := must(kv.Get(s.ctx, "a.b"))
		s.same(from, fmt.Sprint(string(last.Value()), must(kv.Keys(s.ctx)), len(must(kv.History(s.ctx, "a.b")))), "1[a.b] 2")
		watcher := must(kv.Watch(s.ctx, "a.b", natsjs.UpdatesOnly()))
		must(kv.Update(s.ctx, "a.b", []byte("new"), last.Revision()))
		s.same("the watcher", string((<-watcher.Updates()).Value()), "new")
		must(0, watcher.Stop())
	}
	s.same("the original", string(must(original.Get(s.ctx, "a.b")).Value()), "1")
	s.same("the consumer", fmt.Sprint(must(s.Consumer(s.ctx, "KV_COPY_B", "reader")).CachedInfo().NumPending), "3")
}

func TestLongerNameOfAFullBucketRemovesNoKey(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	original := must(s.CreateKeyValue(s.ctx, natsjs.KeyValueConfig{Bucket: "B", MaxBytes: 2000}))
	keys := 0
	for ; ; keys++ {
		if _, err := original.Put(s.ctx, fmt.Sprint(keys), nil); err != nil {
			break
		}
	}
	s.settle()
	must(s.send(Selection{Stream: "KV_B"}, s, "KV_MUCH_LONGER"))
	s.same("the copy", fmt.Sprint(len(must(must(s.KeyValue(s.ctx, "MUCH_LONGER")).Keys(s.ctx)))), fmt.Sprint(keys))
}

func TestCopyOfAnObjectStoreIsABucket(t *testing.T) {
	t.Parallel()
	_, settings := newPlace()
	s := start(t, t.TempDir(), settings)
	original := must(s.CreateObjectStore(s.ctx, natsjs.ObjectStoreConfig{Bucket: "B"}))
	large := string(randomBytes(300_000))
	must(original.AddLink(s.ctx, "link", must(original.PutString(s.ctx, "file", large))))
	must(original.PutString(s.ctx, "other", "kept"))
	s.settle()

	must(s.send(Selection{Stream: "OBJ_B"}, s, "OBJ_COPY"))
	objects := must(s.ObjectStore(s.ctx, "COPY"))
	s.same("the object", must(objects.GetString(s.ctx, "file")), large)
	must(objects.PutString(s.ctx, "file", "new"))
	s.same("the link", must(objects.GetString(s.ctx, "link")), "new")
	must(0, objects.Delete(s.ctx, "other"))
	var names []string
	for _, info := range must(objects.List(s.ctx)) {
		names = append(names, info.Bucket+"/"+info.Name)
	}
	slices.Sort(names)
	s.same("the list", fmt.Sprint(names), "[COPY/file COPY/link]")
	s.same("the original", must(original.GetString(s.ctx, "other"))+must(original.GetString(s.ctx, "link")), "kept"+large)
}
