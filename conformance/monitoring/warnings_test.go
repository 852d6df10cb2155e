package monitoring

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// testWarnings gives one server many problems, and follows the dashboard to a worker that holds a message.
func testWarnings(t *testing.T, b *browser, _ *region) {
	issuer := httptest.NewTLSServer(http.NotFoundHandler())
	defer issuer.Close()
	cert, key := harness.Certificate(t)
	s := start(t, "troubled", withStreams+`
		accounts { A {
			jetstream { max_file: 10MB }, users: [{user: a, password: a}, {user: eager, password: a}], mappings { tasks: "jobs.new" }
		} }
		mqtt { listen: "127.0.0.1:-1", tls { cert_file: %q, key_file: %q } }
		peregrine {
			backup { to: %q, every: 1s }
			oidc: [{issuer: %q, audience: nats, rules: [{account: A}]}]
			rate_limits: [{account: A, user: eager, msgs: 1}]
			mqtt_max_queued_messages: 2
			shards: 2
		}`, cert, key, harness.File(t, "place", "a file in the way of the folder"), issuer.URL)
	eager := harness.Connect(t, s, nats.UserInfo("eager", "a"), nats.Name("flood"))
	for range 1000 {
		harness.Must(t, eager.Publish("news", nil))
	}
	js := connectStreams(t, s, "patient-worker-with-a-long-name", nats.UserInfo("a", "a"))
	js.stream(jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs.*"}, MaxMsgs: 4})
	js.publish("jobs.one", 2, 1)
	fetch(t, js.consumer("JOBS", jetstream.ConsumerConfig{Durable: "keyed", AckWait: 10 * harness.Patience,
		Metadata: map[string]string{"peregrine.order_by": "jobs.*"}}), 1, 0)
	js.stream(jetstream.StreamConfig{Name: "DEAD", Subjects: []string{"$DLQ.>"}, MaxMsgs: 1, Discard: jetstream.DiscardNew})
	js.publish("$DLQ.filler", 1, 1)
	failed, err := js.consumer("JOBS", jetstream.ConsumerConfig{Durable: "failing", MaxDeliver: 3,
		Metadata: map[string]string{"peregrine.dead_letters": "true"}}).Next(jetstream.FetchMaxWait(harness.Patience))
	harness.Must(t, err)
	harness.Must(t, failed.Term())
	overflowMQTTSession(t, s)
	js.stream(jetstream.StreamConfig{Name: "BULK"})
	js.publish("BULK", 4, 512<<10)

	b.open(dashboardOf(s))
	purgeAndRefill(t, b, js) // the page measures the growth while the test looks at the rest
	b.show("#/")
	for _, title := range []string{
		"The backup", "There are no keys of OIDC issuer", "Client flood of user eager is slowed", "The certificate for mqtt connections expires",
		"1 dead letter waits in consumer failing", "Key jobs.one is stuck in consumer keyed",
		"MQTT session absent of account A loses messages",
	} {
		b.awaitText(".findings li", title)
	}
	b.awaitText(".tile", "MQTT session")
	b.show("#/accounts")
	b.awaitText("tbody tr", "A", "of 10 MiB")
	b.show("#/loops")
	b.awaitText(".note", "Polling: ")
	followShards(t, b, s)
	b.show("#/subjects?subject=tasks")
	b.awaitText("tbody tr", "mapping", "jobs.new")
	b.awaitText("tbody tr", "stream", "JOBS")
	b.show("#/subjects?subject=$JS.API.INFO&account=A")
	b.awaitText("tbody tr", "JetStream", "API")
	b.show("#/consumers")
	b.activate("tbody a", "keyed")
	b.awaitText("tbody tr", "patient-worker-with-a-long-name", "delivered")

	b.value("getSelection().selectAllChildren(document.querySelector('tbody td'))")
	b.awaitText("[role=status]:not([hidden])", "Not updated")
	b.value("getSelection().removeAllRanges()")
	b.await("document.querySelector('.tools [role=status]').hidden")

	b.show("#/connections?q=patient")
	b.activate(".tabs a", "Closed")
	b.await("location.hash === '#/closed?q=patient' && document.querySelector('input').value === 'patient'")

	b.show("#/streams")
	b.awaitText(".meters", "Each acknowledgement waits for an fsync", "Streams grow by")

	b.resize(320, 700)
	defer b.resize(1280, 800)
	for page, text := range map[string]string{"connections": "patient-worker", "streams": "50 %"} {
		b.show("#/" + page)
		b.await(fmt.Sprintf("[...document.querySelectorAll('td')].some((e) => e.offsetWidth > 0 && e.textContent.includes(%s))", quote(text)))
		b.await("[...document.querySelectorAll('.lines > *')].every((e) => e.scrollWidth <= e.clientWidth)") // no name is cut
	}
	b.call("Page.navigate", object{"url": "about:blank"}, nil) // before the server ends
}

// followShards goes from each shard to its streams in the account A, which must be those that /varz lists.
func followShards(t *testing.T, b *browser, s *harness.Server) {
	var varz struct {
		Peregrine struct {
			Shards []struct{ Streams map[string][]string }
		}
	}
	harness.Must(t, json.Unmarshal(get(t, "http://"+s.Monitor+"/varz?streams=true"), &varz))
	for i, shard := range varz.Peregrine.Shards {
		b.show("#/loops")
		b.activate("tbody a", fmt.Sprint("#", i))
		b.await(fmt.Sprintf("document.querySelector('.chip') !== null && document.querySelectorAll('tbody tr').length === %d",
			len(shard.Streams["A"])))
		for _, name := range shard.Streams["A"] {
			b.awaitText("tbody tr", name, fmt.Sprint("#", i))
		}
	}
}
