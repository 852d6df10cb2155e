package httpauth

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestKeys(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	js := jetStream(s.connect())
	kv := harness.Value(js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
	const key = " /v1/kv/b/dir/a.b"
	revision := func(r reply) string { return r.Header.Get("X-Nats-Kv-Revision") }

	s.want(404, "GET"+key, "")
	s.want(412, "PUT"+key, "x", "If-Match: *")
	same(t, "created", revision(s.want(204, "PUT"+key, "<b>", "If-None-Match: *")), "1")
	s.want(412, "PUT"+key, "x", "If-None-Match: *")
	r := s.want(200, "GET"+key, "")
	same(t, "value", fmt.Sprint(r.body, revision(r), r.Header["Content-Type"], r.Header["X-Content-Type-Options"]),
		`<b>1[application/octet-stream] [nosniff]`)
	s.want(304, "GET"+key, "", `If-None-Match: "1"`)

	s.want(204, "PUT"+key, "two", `If-Match: "1"`)
	s.want(412, "PUT"+key, "x", `If-Match: "1"`)
	s.want(412, "DELETE"+key, "", `If-Match: "1"`)
	s.want(400, "PUT"+key, "x", `If-Match: "1", "2"`)
	same(t, "the value for a NATS client", string(harness.Value(kv.Get(t.Context(), "dir/a.b")).Value()), "two")

	s.want(204, "DELETE"+key, "", `If-Match: "2"`)
	s.want(404, "GET"+key, "")
	_, err := kv.Get(t.Context(), "dir/a.b")
	same(t, "a NATS client after the deletion", err, error(jetstream.ErrKeyNotFound))
	s.want(204, "PUT"+key, "again", "If-None-Match: *")

	config := harness.Value(js.Stream(t.Context(), "KV_b")).CachedInfo().Config
	config.AllowDirect = false
	harness.Value(js.UpdateStream(t.Context(), config))
	same(t, "without direct gets", s.want(200, "GET"+key, "").body, "again")
	s.want(404, "GET /v1/kv/b/other", "")

	for _, request := range []string{"GET /v1/kv/none/k", "PUT /v1/kv/none/k", "DELETE /v1/kv/none/k", "GET /v1/kvm/buckets/none/keys",
		"GET /v1/kvm/buckets/none/watch"} {
		contains(t, s.want(404, request, "").body, "not found")
	}
}

func TestListAndWatch(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	kv := harness.Value(jetStream(s.connect()).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b", History: 5}))
	const bucket = "/v1/kvm/buckets/b/"
	same(t, "an empty bucket", s.want(200, "GET "+bucket+"keys", "").body, "[]\n")
	for _, key := range []string{"a.1", "a.2", "b.1", "a.1", "a.gone"} {
		harness.Value(kv.PutString(t.Context(), key, "old"))
	}
	harness.Must(t, kv.Delete(t.Context(), "a.gone"))
	keys := func(query string) (all []string) {
		harness.Must(t, json.Unmarshal([]byte(s.want(200, "GET "+bucket+"keys"+query, "").body), &all))
		return slices.Sorted(slices.Values(all))
	}
	same(t, "keys", fmt.Sprint(keys(""), keys("?filter=*.1"), keys("?filter=c")), "[a.1 a.2 b.1] [a.1 b.1] []")

	e := s.listen(bucket + "watch?filter=a.*")
	expect := func(want string) {
		t.Helper()
		m := e.message()
		same(t, "entry", fmt.Sprint(m.Key, " ", m.Revision, " ", m.Operation, " ", string(m.Data)), want)
	}
	expect("a.2 2 put old")
	expect("a.1 4 put old")
	e.expect("ready {}")
	harness.Value(kv.PutString(t.Context(), "b.1", "not watched"))
	harness.Value(kv.PutString(t.Context(), "a.3", "new"))
	expect("a.3 8 put new")
	e.close()
	harness.Must(t, kv.Delete(t.Context(), "a.1"))
	e = s.listen(bucket+"watch?filter=a.*", "Last-Event-ID: "+e.lastID)
	expect("a.1 9 del ")
}

// The values exceed the buffers on their way, so the last ones are still in the bucket when the writer continues.
func TestWatchIsReadyWhenItHasSentAllKeys(t *testing.T) {
	t.Parallel()
	const keys = 600
	value := make([]byte, 64<<10)
	for name, written := range map[string]int{"overwritten": keys - 2, "added": keys} {
		t.Run(name, func(t *testing.T) {
			s := start(t, onlyAPI+withStore)
			kv := harness.Value(jetStream(s.connect()).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
			for key := range keys {
				harness.Value(kv.Put(t.Context(), fmt.Sprint(key), value))
			}
			e := s.listen("/v1/kvm/buckets/b/watch")
			harness.Value(kv.Put(t.Context(), fmt.Sprint(written), value))
			sent := map[string]bool{}
			for v := e.next(); v.name != "ready"; v = e.next() {
				var m message
				harness.Must(t, json.Unmarshal([]byte(v.data), &m))
				sent[m.Key] = true
			}
			same(t, "keys before ready", len(sent), keys)
		})
	}
}

func TestPathsOfJetStreamWithoutIt(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI)
	for _, request := range []string{"GET /v1/kv/b/k", "PUT /v1/kv/b/k", "GET /v1/kvm/buckets/b/keys", "GET /v1/streams/S/messages"} {
		s.want(503, request, "")
	}
}

func TestResumedWatchIsToldOfARemovedMarker(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	js := jetStream(s.connect())
	kv := harness.Value(js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
	harness.Value(kv.PutString(t.Context(), "a.stays", ""))
	harness.Value(kv.PutString(t.Context(), "a.goes", ""))
	const watch = "/v1/kvm/buckets/b/watch?filter=a.*"
	e := s.listen(watch)
	e.message()
	e.message()
	e.expect("ready {}")
	e.close()
	harness.Must(t, kv.Delete(t.Context(), "a.goes"))
	harness.Must(t, harness.Value(js.Stream(t.Context(), "KV_b")).Purge(t.Context(), jetstream.WithPurgeSubject("$KV.b.a.goes")))

	e = s.listen(watch, "Last-Event-ID: "+e.lastID)
	e.expect(`gap {"first":3,"last":3,"reason":"removed"}`)
	same(t, "the present key", e.message().Key, "a.stays")
	e.expect("ready {}")
	e.close()
	harness.Value(kv.PutString(t.Context(), "a.new", ""))
	same(t, "the key after a gap that was told", s.listen(watch, "Last-Event-ID: "+e.lastID).message().Key, "a.new")
}

func TestRecreatedBucketHasOtherEntityTags(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	js := jetStream(s.connect())
	const key, retry = " /v1/kv/b/price", "Idempotency-Key: 1"
	for _, direct := range []bool{true, false} {
		fill := func(value string) string {
			harness.Value(js.CreateStream(t.Context(),
				jetstream.StreamConfig{Name: "KV_b", Subjects: []string{"$KV.b.>"}, MaxMsgsPerSubject: 1, AllowDirect: direct}))
			tag := s.want(204, "PUT"+key, value).Header.Get("ETag")
			same(t, "the tag of a read", s.want(200, "GET"+key, "").Header.Get("ETag"), tag)
			return tag
		}
		old := fill("10 EUR")
		harness.Must(t, js.DeleteStream(t.Context(), "KV_b"))
		tag := fill("99 EUR")
		s.want(200, "GET"+key, "", "If-None-Match: "+old)
		s.want(412, "GET"+key, "", "If-Match: "+old)
		s.want(412, "PUT"+key, "11 EUR", "If-Match: "+old)
		s.want(412, "DELETE"+key, "", "If-Match: "+old)

		s.want(304, "GET"+key, "", "If-None-Match: "+old+", W/"+tag)
		next := s.want(204, "PUT"+key, "98 EUR", "If-Match: "+tag, retry).Header.Get("ETag")
		same(t, "the tag of a retry", s.want(204, "PUT"+key, "98 EUR", "If-Match: "+tag, retry).Header.Get("ETag"), next)
		s.want(412, "PUT"+key, "97 EUR", "If-Match: "+tag)
		deleted := s.want(204, "DELETE"+key, "", "If-Match: "+next).Header.Get("ETag")
		s.want(204, "PUT"+key, "96 EUR", "If-Match: "+deleted)
		harness.Must(t, js.DeleteStream(t.Context(), "KV_b"))
	}
}

func TestIdempotencyKeyDropsOnlyRetries(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	harness.Value(jetStream(s.connect()).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
	const id = "Idempotency-Key: 1"
	writes := []struct{ request, body, condition string }{
		{"PUT /v1/kv/b/a", "", "If-None-Match: "},
		{"PUT /v1/kv/b/a", "other", `If-Match: "1"`},
		{"PUT /v1/kv/b/b", "", "If-None-Match: *"},
		{"DELETE /v1/kv/b/a", "", "If-Match: *"},
		{"PUT /v1/kv/b/a", "again", "If-None-Match: *"},
	}
	for i, w := range writes {
		for _, duplicate := range []string{"", "true"} {
			h := s.want(204, w.request, w.body, id, w.condition).Header
			same(t, w.request+" "+w.body, h.Get("X-Nats-Kv-Revision")+h.Get("X-Nats-Duplicate"), fmt.Sprintf("%d%s", i+1, duplicate))
		}
	}
	s.want(412, "PUT /v1/kv/b/none", "", id, "If-Match: *")
	contains(t, s.want(200, "POST "+subjects+"$KV.b.c", "", id).body, `"seq":6`)
	contains(t, s.want(200, "POST "+subjects+"$KV.b.d", "", id).body, `"seq":7`)
	contains(t, s.want(200, "POST "+subjects+"$KV.b.c", "", id, "NatsH-traceparent: 2").body, `"seq":6`, `"duplicate"`)
	contains(t, s.want(200, "POST "+subjects+"$KV.b.c", "", id, "NatsH-Amount: 5").body, `"seq":8`)
}

func TestMirroredBucket(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	js := jetStream(s.connect())
	harness.Value(harness.Value(js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "origin"})).
		PutString(t.Context(), "colour", "blue"))
	renamed := []jetstream.SubjectTransformConfig{{Source: "$KV.origin.>", Destination: "$KV.renamed.>"}}
	for name, transforms := range map[string][]jetstream.SubjectTransformConfig{"plain": nil, "indirect": nil, "renamed": renamed} {
		mirror := harness.Value(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "KV_" + name, MaxMsgsPerSubject: 1,
			AllowDirect: name != "indirect", Mirror: &jetstream.StreamSource{Name: "KV_origin", SubjectTransforms: transforms}}))
		harness.Poll(t, "the copy", func() bool { return harness.Value(mirror.Info(t.Context())).State.Msgs == 1 })
		same(t, name, s.want(200, "GET /v1/kv/"+name+"/colour", "").body, "blue")
		s.want(404, "GET /v1/kv/"+name+"/none", "")
		same(t, name, s.want(200, "GET /v1/kvm/buckets/"+name+"/keys?filter=*", "").body, `["colour"]`+"\n")
		same(t, name, s.listen("/v1/kvm/buckets/"+name+"/watch").message().Key, "colour")
		contains(t, s.want(400, "PUT /v1/kv/"+name+"/colour", "red").body, "mirror")
	}
}

func TestWatchKeepsNoRemovedKey(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	js := jetStream(s.connect())
	watch := func(t *testing.T, config jetstream.KeyValueConfig) (jetstream.KeyValue, *events) {
		t.Parallel()
		kv := harness.Value(js.CreateKeyValue(t.Context(), config))
		e := s.in(t).listen("/v1/kvm/buckets/" + config.Bucket + "/watch")
		e.expect("ready {}")
		harness.Value(kv.PutString(t.Context(), "goes", ""))
		same(t, "the key", e.message().Key, "goes")
		return kv, e
	}
	const gap = `gap {"first":1,"last":1,"reason":"removed"}`
	t.Run("expiry", func(t *testing.T) {
		_, e := watch(t, jetstream.KeyValueConfig{Bucket: "expiry", TTL: 2 * time.Second})
		e.expect(gap)
		e.expect("ready {}")
	})
	t.Run("purge", func(t *testing.T) {
		kv, e := watch(t, jetstream.KeyValueConfig{Bucket: "purge"})
		harness.Must(t, harness.Value(js.Stream(t.Context(), "KV_purge")).Purge(t.Context()))
		harness.Value(kv.PutString(t.Context(), "new", ""))
		after := e.next()
		if after.name == "msg" { // the new key may come first
			after = e.next()
		}
		same(t, "the event", after.name, "gap")
		same(t, "the only key", e.message().Key, "new")
		e.expect("ready {}")
	})
	t.Run("purge while disconnected", func(t *testing.T) {
		_, e := watch(t, jetstream.KeyValueConfig{Bucket: "away"})
		e.close()
		harness.Must(t, harness.Value(js.Stream(t.Context(), "KV_away")).Purge(t.Context()))
		s.in(t).listen("/v1/kvm/buckets/away/watch", "Last-Event-ID: "+e.lastID).expect(gap)
	})
	t.Run("deletion", func(t *testing.T) {
		_, e := watch(t, jetstream.KeyValueConfig{Bucket: "deletion"})
		harness.Must(t, js.DeleteKeyValue(t.Context(), "deletion"))
		e.expect(`end {"error":{"code":404,"err_code":10059,"description":"stream not found"}}`)
	})
}
