package jetstream

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/jetstream/api"
)

// The controller accepts create requests before the stream runs them, and learns of deletions afterwards.
// After every sequence of three such requests, it must validate new consumers against the one that exists.
func TestRulesKnowTheConsumerAfterQueuedChanges(t *testing.T) {
	steps := []string{"delete", "S.a", "S.b"} // a subject creates or updates the consumer with that filter
	for n := range 3 * 3 * 3 {
		sequence := []string{steps[n/9], steps[n/3%3], steps[n%3]}
		t.Run(strings.Join(sequence, ","), func(t *testing.T) { checkQueuedChanges(t, sequence) })
	}
}

func checkQueuedChanges(t *testing.T, sequence []string) {
	const create = `{"stream_name":"BIG","config":{"durable_name":%q,"ack_policy":"explicit","filter_subject":%q}}`
	c := newBigTest(t, api.StreamConfig{Retention: api.RetentionWorkQueue})
	c.accepts(apiPrefix+"CONSUMER.CREATE.BIG.C", fmt.Sprintf(create, "C", "S.a"))

	answers := c.inbox("answer")
	release := c.hold()
	for _, step := range sequence {
		if step == "delete" {
			c.publish(0, apiPrefix+"CONSUMER.DELETE.BIG.C", "answer", "")
		} else {
			c.publish(0, apiPrefix+"CONSUMER.CREATE.BIG.C", "answer", fmt.Sprintf(create, "C", step))
		}
		c.ask(apiPrefix+"STREAM.NAMES", "")      // the controller has passed the request on
		c.ask(apiPrefix+"STREAM.INFO.OTHER", "") // the shard has queued it
	}
	release()
	for range sequence {
		answers.next()
	}

	for n, filter := range []string{"S.a", "S.b"} {
		name := fmt.Sprint("D", n)
		response := c.ask(apiPrefix+"CONSUMER.CREATE.BIG."+name, fmt.Sprintf(create, name, filter)).Payload
		overlaps := filter == sequence[len(sequence)-1]
		if strings.Contains(response, `"error"`) != overlaps {
			t.Errorf("a consumer of %s, overlap %t: %s", filter, overlaps, response)
		}
	}
}
