package main

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var bucketWorkloads = []workload{
	{"kv", 3000, keyValue, "n keys with 5 revisions: create, update, history, delete, keys, purge of deletes"},
	{"kv-plain", 10_000, randomGets("", false), "random gets among n keys with values of 256 bytes, in three rounds"},
	{"kv-s2", 10_000, randomGets("", true), "the same with compression"},
	{"kv-encrypted", 10_000, randomGets(`key: "a key for a test"`, false), "the same with encryption"},
	{"kv-watchers", 90, watchers, "n watchers of one key each, and of a prefix each; one watcher of n keys"},
	{"objects", 300, objects, "n objects of 4 KiB: put, get, list, replace, delete"},
}

func (r *run) bucket(c jetstream.KeyValueConfig) jetstream.KeyValue {
	c.Replicas = r.replicas
	return must(r.js.CreateKeyValue(r.ctx, c))
}

// initial counts the first values of a watcher, and stops it.
func (r *run) initial(w jetstream.KeyWatcher) (n int) {
	defer w.Stop()
	for <-w.Updates() != nil {
		n++
	}
	return n
}

func keyValue(r *run) {
	r.jet("")
	kv := r.bucket(jetstream.KeyValueConfig{Bucket: "K", History: 5, LimitMarkerTTL: time.Minute})
	key := func(i int) string { i = scatter(i, r.n); return fmt.Sprintf("user.%d.%d", i/10, i%10) }
	r.load(5*r.n, func(i int, m *nats.Msg) { m.Subject, m.Data = "$KV.K."+key(i), body(i, 128) })
	try := func(phase string, n int, f func(i int)) { r.build(phase, func() int { return r.parallel(n, 16, f) }) }
	try("create", 1000, func(i int) { must(kv.Create(r.ctx, nth("new.", i), body(i, 128))) })
	try("create-ttl", 1000, func(i int) { must(kv.Create(r.ctx, nth("lock.", i), nil, jetstream.KeyTTL(time.Hour))) })
	try("create-taken", 1000, func(i int) {
		_, err := kv.Create(r.ctx, key(i), nil)
		expect("key exists", errors.Is(err, jetstream.ErrKeyExists), true)
	})
	try("update", 1000, func(i int) { must(kv.Update(r.ctx, key(i), body(i, 128), must(kv.Get(r.ctx, key(i))).Revision())) })
	try("missing", 2000, func(i int) { kv.Get(r.ctx, nth("none.", i)) })
	try("history", 200, func(i int) { expect("revisions", len(must(kv.History(r.ctx, key(i)))), 5) })
	try("prefix", 200, func(i int) { expect("keys", r.initial(must(kv.Watch(r.ctx, nth("user.", i)+".*"))), 10) })
	try("suffix", 4, func(i int) { expect("keys", r.initial(must(kv.Watch(r.ctx, nth("user.*.", i)))), r.n/10) })
	try("updates-only", 100, func(int) { must(kv.WatchAll(r.ctx, jetstream.UpdatesOnly())).Stop() })
	try("purge", 200, func(i int) { check(kv.Purge(r.ctx, key(i))) })
	try("delete", 200, func(i int) { check(kv.Delete(r.ctx, key(200+i))) })
	try("keys", 1, func(int) { expect("keys", count(must(kv.ListKeys(r.ctx)).Keys()), r.n+1600) })
	try("purge-deletes", 1, func(int) { check(kv.PurgeDeletes(r.ctx, jetstream.DeleteMarkersOlderThan(-1))) })
}

func randomGets(keys string, compression bool) func(*run) {
	return func(r *run) {
		r.jet(keys)
		kv := r.bucket(jetstream.KeyValueConfig{Bucket: "K", Compression: compression})
		r.load(r.n, spread("$KV.K.u.%d", r.n, 256))
		for round := range 3 {
			r.measure(nth("round-", round+1), func() int {
				return r.parallel(3000, 16, func(i int) { must(kv.Get(r.ctx, nth("u.", (3000*round+i)*7919%r.n))) })
			})
		}
	}
}

func watchers(r *run) {
	r.jet("")
	var got atomic.Int64
	follow := func(w jetstream.KeyWatcher) {
		go func() {
			for entry := range w.Updates() {
				if entry != nil {
					got.Add(1)
				}
			}
		}()
	}
	for _, kind := range [][2]string{{"key", "u.%d.a"}, {"prefix", "u.%d.>"}, {"suffix", "*.%d.a"}} {
		kv := r.bucket(jetstream.KeyValueConfig{Bucket: kind[0]})
		r.build(kind[0]+"-watch", func() int {
			return r.parallel(r.n, 8, func(i int) { follow(must(kv.Watch(background, fmt.Sprintf(kind[1], i)))) })
		})
		r.measure(kind[0]+"-put", func() int {
			first := got.Load()
			done := r.parallel(1000, 8, func(i int) { must(kv.Put(r.ctx, nth("u.", i%r.n)+".a", body(i, 128))) })
			r.await("updates", func() bool { return got.Load()-first >= int64(done/2) }) // a watcher may skip a replaced value
			return done
		})
	}
	kv, keys := r.bucket(jetstream.KeyValueConfig{Bucket: "K"}), []string{}
	r.load(20_000, spread("$KV.K.u.%d", 20_000, 128))
	r.each(r.n, func(i int) { keys = append(keys, nth("u.", i)) })
	r.measure("many-keys", func() int {
		return r.n * r.each(3, func(int) { expect("keys", r.initial(must(kv.WatchFiltered(r.ctx, slices.Clone(keys)))), r.n) })
	})
}

func objects(r *run) {
	r.jet("")
	store := must(r.js.CreateObjectStore(r.ctx, jetstream.ObjectStoreConfig{Bucket: "O", Replicas: r.replicas}))
	put := func(i int) { must(store.PutBytes(r.ctx, nth("file-", i), body(i, 4<<10))) }
	r.build("put", func() int { return r.parallel(r.n, 16, put) })
	r.measure("get", func() int {
		return r.parallel(300, 16, func(i int) { must(store.GetBytes(r.ctx, nth("file-", scatter(i, r.n)))) })
	})
	r.measure("list", func() int { expect("objects", len(must(store.List(r.ctx))), r.n); return r.n })
	r.measure("replace", func() int { return r.parallel(300, 16, put) })
	r.measure("delete", func() int { return r.parallel(300, 16, func(i int) { check(store.Delete(r.ctx, nth("file-", i))) }) })
}
