package jetstream

import (
	"strings"
	"testing"

	"peregrine/jetstream/api"
)

// The controller accepts the create request while the consumer exists, and learns of the deletion afterwards.
func TestConsumerCreatedDuringItsDeletionIsKnownToTheRules(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{Retention: api.RetentionWorkQueue})
	const create = `{"stream_name":"BIG","config":{"durable_name":"C","ack_policy":"explicit"}}`
	c.ask(apiPrefix+"CONSUMER.CREATE.BIG.C", create)

	answers := c.inbox("answer")
	release := c.hold()
	c.publish(0, apiPrefix+"CONSUMER.DELETE.BIG.C", "answer", "")
	c.ask(apiPrefix+"STREAM.INFO.OTHER", "") // the shard has queued the deletion
	c.publish(0, apiPrefix+"CONSUMER.CREATE.BIG.C", "answer", create)
	c.ask(apiPrefix+"STREAM.NAMES", "") // the controller has accepted the create request
	release()
	for range 2 {
		if m := answers.next(); strings.Contains(m.Payload, `"error"`) {
			t.Fatalf("%s", m.Payload)
		}
	}
	if n := c.state().Consumers; n != 1 {
		t.Fatalf("the stream has %d consumers, want 1", n)
	}

	second := c.ask(apiPrefix+"CONSUMER.CREATE.BIG.D", `{"stream_name":"BIG","config":{"durable_name":"D","ack_policy":"explicit"}}`)
	if !strings.Contains(second.Payload, "multiple non-filtered consumers not allowed") {
		t.Errorf("a second consumer of the work queue: %s", second.Payload)
	}
}
