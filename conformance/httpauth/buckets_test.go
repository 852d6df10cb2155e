package httpauth

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func TestKeys(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	js := jetStream(s.connect())
	kv := must(js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
	const key = " /v1/kv/b/dir/a.b"
	revision := func(r reply) string { return r.Header.Get("ETag") + r.Header.Get("X-Nats-Kv-Revision") }

	s.want(404, "GET"+key, "")
	s.want(412, "PUT"+key, "x", "If-Match: *")
	same(t, "created", revision(s.want(204, "PUT"+key, "<b>", "If-None-Match: *")), `"1"1`)
	s.want(412, "PUT"+key, "x", "If-None-Match: *")
	r := s.want(200, "GET"+key, "")
	same(t, "value", fmt.Sprint(r.body, revision(r), r.Header["Content-Type"], r.Header["X-Content-Type-Options"]),
		`<b>"1"1[application/octet-stream] [nosniff]`)
	s.want(304, "GET"+key, "", `If-None-Match: "1"`)

	s.want(204, "PUT"+key, "two", `If-Match: "1"`)
	s.want(412, "PUT"+key, "x", `If-Match: "1"`)
	s.want(412, "DELETE"+key, "", `If-Match: "1"`)
	s.want(400, "PUT"+key, "x", `If-Match: "1", "2"`)
	same(t, "the value for a NATS client", string(must(kv.Get(t.Context(), "dir/a.b")).Value()), "two")

	s.want(204, "DELETE"+key, "", `If-Match: "2"`)
	s.want(404, "GET"+key, "")
	_, err := kv.Get(t.Context(), "dir/a.b")
	same(t, "a NATS client after the deletion", err, error(jetstream.ErrKeyNotFound))
	s.want(204, "PUT"+key, "again", "If-None-Match: *")

	config := must(js.Stream(t.Context(), "KV_b")).CachedInfo().Config
	config.AllowDirect = false
	must(js.UpdateStream(t.Context(), config))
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
	kv := must(jetStream(s.connect()).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b", History: 5}))
	const bucket = "/v1/kvm/buckets/b/"
	same(t, "an empty bucket", s.want(200, "GET "+bucket+"keys", "").body, "[]\n")
	for _, key := range []string{"a.1", "a.2", "b.1", "a.1", "a.gone"} {
		must(kv.PutString(t.Context(), key, "old"))
	}
	check(t, kv.Delete(t.Context(), "a.gone"))
	keys := func(query string) (all []string) {
		check(t, json.Unmarshal([]byte(s.want(200, "GET "+bucket+"keys"+query, "").body), &all))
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
	must(kv.PutString(t.Context(), "b.1", "not watched"))
	must(kv.PutString(t.Context(), "a.3", "new"))
	expect("a.3 8 put new")
	e.close()
	check(t, kv.Delete(t.Context(), "a.1"))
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
			kv := must(jetStream(s.connect()).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
			for key := range keys {
				must(kv.Put(t.Context(), fmt.Sprint(key), value))
			}
			e := s.listen("/v1/kvm/buckets/b/watch")
			must(kv.Put(t.Context(), fmt.Sprint(written), value))
			sent := map[string]bool{}
			for v := e.next(); v.name != "ready"; v = e.next() {
				var m message
				check(t, json.Unmarshal([]byte(v.data), &m))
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
	kv := must(js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
	must(kv.PutString(t.Context(), "a.stays", ""))
	must(kv.PutString(t.Context(), "a.goes", ""))
	const watch = "/v1/kvm/buckets/b/watch?filter=a.*"
	e := s.listen(watch)
	e.message()
	e.message()
	e.expect("ready {}")
	e.close()
	check(t, kv.Delete(t.Context(), "a.goes"))
	check(t, must(js.Stream(t.Context(), "KV_b")).Purge(t.Context(), jetstream.WithPurgeSubject("$KV.b.a.goes")))

	e = s.listen(watch, "Last-Event-ID: "+e.lastID)
	e.expect(`gap {"first":3,"last":3,"reason":"removed"}`)
	same(t, "the present key", e.message().Key, "a.stays")
	e.expect("ready {}")
	e.close()
	must(kv.PutString(t.Context(), "a.new", ""))
	same(t, "the key after a gap that was told", s.listen(watch, "Last-Event-ID: "+e.lastID).message().Key, "a.new")
}

func TestDroppedChangeIsNoSuccess(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	must(jetStream(s.connect()).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
	const id = "Idempotency-Key: 1"
	for range 2 {
		same(t, "revision", s.want(204, "PUT /v1/kv/b/a", "", id).Header.Get("ETag"), `"1"`)
	}
	s.want(409, "PUT /v1/kv/b/a", "other", id)
	s.want(409, "PUT /v1/kv/b/b", "", id)
	s.want(409, "PUT /v1/kv/b/b", "", id, "If-None-Match: *")
	s.want(409, "DELETE /v1/kv/b/a", "", id)
	for range 2 {
		s.want(204, "DELETE /v1/kv/b/a", "", "Idempotency-Key: 2")
	}
}

func TestRepeatedChangeSucceeds(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore+`authorization { users: [
		{ user: admin, password: p }
		{ user: second, password: p }
		{ user: writer, password: p, permissions: { publish: "$KV.>" } }
		{ user: reader, password: p, permissions: { publish: ["$KV.>", "$JS.API.DIRECT.GET.>"] } }
	] }`)
	must(jetStream(s.connect(nats.UserInfo("admin", "p"))).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b", History: 2}))
	put := func(status int, user, key, value, id string) string {
		t.Helper()
		h := s.want(status, "PUT /v1/kv/b/"+key, value, basic(user, "p"), "Idempotency-Key: "+id).Header
		return h.Get("ETag") + h.Get("X-Nats-Duplicate")
	}
	same(t, "first", put(204, "writer", "a", "one", "1"), `"1"`)
	for i, next := range []string{"2", "3", "4"} { // revision 1 is the value, then in the history, and then removed
		same(t, "repeated", put(204, "writer", "a", "one", "1"), `"1"true`)
		put(409, "writer", "a", "other", "1")
		put(409, "writer", "b", "one", "1")

		// The server remembers nothing for these logins, as if another server had taken the first request.
		for _, user := range []string{"second", "reader"} {
			same(t, "repeated by "+user, put(204, user, "a", "one", "1"), `"1"true`)
			put(409, user, "b", "one", "1")
		}
		if i < 2 {
			put(409, "second", "a", "other", "1")
		}
		put(204, "admin", "a", "newer", next)
	}
	same(t, "repeated without the right to read", put(204, "writer", "a", "newer", "4"), `"4"true`)
	s.want(204, "PUT /v1/kv/b/a", "", basic("admin", "p"), "If-None-Match: ")
}
