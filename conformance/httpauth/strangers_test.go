package httpauth

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// This file has the senders and pages that were not written for the server.

func apiWith(keys string) string {
	return strings.Replace(onlyAPI, "no_tls: true", "no_tls: true, "+keys, 1)
}

func TestWebhooks(t *testing.T) {
	t.Parallel()
	s := start(t, apiWith("pass_headers: [X-GitHub-Event, content-type, Absent]"))
	sub := subscribe(t, s.connect(), "hooks")
	const hook = "POST " + subjects + "hooks?wait=false"
	sent := []string{"x-github-event: push", "NatsH-X-GitHub-Event: forged", "Content-Type: text/plain", "X-Later: 1", "X-Later: 2"}
	s.want(204, hook, "body", sent...)
	m := next(t, sub)
	same(t, "message", fmt.Sprint(m.Header, m.Reply, string(m.Data)), "map[X-GitHub-Event:[push] content-type:[text/plain]]body")

	harness.Reload(t, s.Server, "X-GitHub-Event, content-type", "X-Later")
	s.want(204, hook+"&reply=back", "", sent[2:]...)
	m = next(t, sub)
	same(t, "after a reload", fmt.Sprint(m.Header, m.Reply), "map[X-Later:[1 2]]back")

	s.want(204, "POST "+subjects+"nobody?wait=false", "")
	s.want(503, "POST "+subjects+"nobody?wait=true", "")
	for _, query := range []string{"wait=no", "wait=", "wait=false&timeout=1s", "reply=back"} {
		s.want(400, "POST "+subjects+"hooks?"+query, "")
	}
}

func TestHostsAndPagesWithoutAnOrigin(t *testing.T) {
	t.Parallel()
	const hosts = `allowed_hosts: [API.example.com, "b.example.com:443", "[::1]:8080", "127.0.0.1"]`
	s := start(t, apiWith(hosts)+oneUser)
	health := func(host string) int { return statusOn(t, s.raw("GET /v1/health HTTP/1.1\r\nHost: %s\r\n\r\n", host)) }
	for host, status := range map[string]int{
		"api.example.com": 200, "Api.Example.com.:99": 200, "b.example.com": 200, "b.example.com:443": 200, "[::1]:8080": 200,
		"b.example.com:80": 403, "[::1]": 403, "api.example.com.evil.example": 403, "api.example": 403, "": 403,
	} {
		same(t, "status for "+host, health(host), status)
	}

	const join, browser = "GET " + subjects + "a?queue=q", "User-Agent: Mozilla/5.0"
	s.want(200, join, "", asUser)
	s.want(200, join, "", asUser, browser, "Referer: "+s.url+"/page")
	s.want(200, join, "", asUser, browser, "Referer: https://shop.example.com/page")
	s.want(200, join, "", asUser, browser, "Sec-Fetch-Site: same-origin")
	s.want(403, join, "", asUser, browser, "Referer: http://evil.example/")
	s.want(403, join, "", asUser, browser)

	// Behind a proxy, the page's address may differ from the header Host.
	harness.Reload(t, s.Server, ", "+hosts, "")
	same(t, "a foreign host on loopback", health("evil.example"), 403)
	s.want(200, join, "", asUser, browser, "Referer: http://proxy.example/", "Accept: text/event-stream")
	s.want(403, join, "", asUser, browser, "Accept: image/avif,image/webp,*/*;q=0.8")
}

func TestEventsContinueFromAnIDInTheURL(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	kv := harness.Value(jetStream(s.connect()).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"}))
	for _, key := range []string{"1", "2", "3"} {
		harness.Value(kv.PutString(t.Context(), key, key))
	}
	for _, path := range []string{"/v1/streams/KV_b/messages?from=first&", "/v1/kvm/buckets/b/watch?"} {
		path += "format=text&lastEventId="
		e := s.listen(path)
		e.expect("msg 1")
		path += e.lastID
		e = s.listen(path)
		e.expect("msg 2")
		s.listen(path, "Last-Event-ID: "+e.lastID).expect("msg 3")
		s.want(400, "GET "+path+"x", "")
	}
	s.listen(subjects + "a?lastEventId=any")
}

func TestReaderFitsItsStream(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 3, Config: onlyAPI})
	s := siteOf(t, c.Servers[0])
	js := jetStream(s.connect())
	create := func(config jetstream.StreamConfig) (path string) {
		config.Replicas, config.Storage = 3, jetstream.MemoryStorage
		harness.Poll(t, "the stream "+config.Name, func() bool {
			_, err := js.CreateStream(t.Context(), config)
			return err == nil
		})
		return "/v1/streams/" + config.Name + "/messages?format=text"
	}
	for _, config := range []jetstream.StreamConfig{
		{Name: "pending", ConsumerLimits: jetstream.StreamConsumerLimits{MaxAckPending: 1}},
		{Name: "inactive", ConsumerLimits: jetstream.StreamConsumerLimits{InactiveThreshold: time.Millisecond}},
		{Name: "interest", Retention: jetstream.InterestPolicy},
		{Name: "one", MaxConsumers: 1},
	} {
		e := s.listen(create(config))
		for _, data := range []string{"1", "2", "3"} {
			harness.Value(js.Publish(t.Context(), config.Name, []byte(data)))
		}
		e.expect("msg 1", "msg 2", "msg 3")
		if config.Name == "inactive" { // its deliveries begin before the consumer is confirmed
			s.listen("/v1/streams/inactive/messages?format=text&from=first").expect("msg 1", "msg 2", "msg 3")
			s.listen("/v1/streams/inactive/messages?format=text&from=last").expect("msg 3")
		}
	}
	contains(t, s.want(429, "GET /v1/streams/one/messages", "").body, "another reader")
	contains(t, s.want(400, "GET "+create(jetstream.StreamConfig{Name: "jobs", Retention: jetstream.WorkQueuePolicy}), "").body, "work queue")
	path := create(jetstream.StreamConfig{Name: "loop", Subjects: []string{"in.*.*.*"}})
	contains(t, s.want(400, "GET "+path+"&inbox_prefix=in", "").body, "inbox_prefix")
}
