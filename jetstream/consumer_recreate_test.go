package jetstream

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"peregrine/jetstream/api"
)

const filteredConsumer = `{"stream_name":"BIG","config":{"durable_name":%q,"ack_policy":"explicit","filter_subject":%q}}`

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
	c := newBigTest(t, api.StreamConfig{Retention: api.RetentionWorkQueue})
	c.accepts(apiPrefix+"CONSUMER.CREATE.BIG.C", fmt.Sprintf(filteredConsumer, "C", "S.a"))

	answers := c.inbox("answer")
	release := c.hold()
	for _, step := range sequence {
		c.queueConsumerChange("C", step)
	}
	release()
	for range sequence {
		answers.next()
	}

	for n, filter := range []string{"S.a", "S.b"} {
		name := fmt.Sprint("D", n)
		response := c.ask(apiPrefix+"CONSUMER.CREATE.BIG."+name, fmt.Sprintf(filteredConsumer, name, filter)).Payload
		overlaps := filter == sequence[len(sequence)-1]
		if strings.Contains(response, `"error"`) != overlaps {
			t.Errorf("a consumer of %s, overlap %t: %s", filter, overlaps, response)
		}
	}
}

// The report of an earlier change must not hide a change that the controller has accepted and the stream has not run.
func TestRulesKnowTheConsumerBetweenQueuedChanges(t *testing.T) {
	for _, earlier := range []string{"delete", "S.b"} {
		t.Run(earlier, func(t *testing.T) {
			c := newBigTest(t, api.StreamConfig{Retention: api.RetentionWorkQueue})
			c.accepts(apiPrefix+"CONSUMER.CREATE.BIG.C", fmt.Sprintf(filteredConsumer, "C", "S.a"))
			answers := c.inbox("answer")
			between := make(chan struct{})
			resumed, resume := context.WithCancel(t.Context())
			defer resume()

			release := c.hold()
			c.queueConsumerChange("C", earlier)
			s := c.big()
			s.Do(func() {
				s.Offload(func() {
					close(between)
					<-resumed.Done()
				})
			})
			c.queueConsumerChange("C", "S.a")
			release()
			<-between
			c.queueConsumerChange("D", "S.a")
			resume()
			for range 3 {
				answers.next()
			}

			if names := c.ask(apiPrefix+"CONSUMER.NAMES.BIG", "").Payload; !strings.Contains(names, `["C"]`) {
				t.Errorf("want only the consumer C, because D overlaps it: %s", names)
			}
		})
	}
}

// queueConsumerChange sends a request to the paused stream. step is "delete" or the consumer's new filter.
func (c *bigTest) queueConsumerChange(name, step string) {
	if step == "delete" {
		c.publish(0, apiPrefix+"CONSUMER.DELETE.BIG."+name, "answer", "")
	} else {
		c.publish(0, apiPrefix+"CONSUMER.CREATE.BIG."+name, "answer", fmt.Sprintf(filteredConsumer, name, step))
	}
	c.ask(apiPrefix+"STREAM.NAMES", "")      // the controller has passed the request on
	c.ask(apiPrefix+"STREAM.INFO.OTHER", "") // the shard has queued it
}
