package jetstream

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/jetstream/api"
)

// A pipeline of requests keeps its order, but does not delay another stream of the shard until its end.
func TestResponsesUseTheTimeSlice(t *testing.T) {
	const requests = 100
	for _, endpoint := range []string{"CONSUMER.LIST.BIG", "CONSUMER.INFO.BIG.C", "STREAM.INFO.BIG"} {
		for _, size := range []int{10_000, 100_000} {
			t.Run(fmt.Sprint(endpoint, "/", size), func(t *testing.T) {
				text := strings.Repeat("x", size)
				c := newBigTest(t, api.StreamConfig{Metadata: map[string]string{"a": text}})
				c.ask(apiPrefix+"CONSUMER.CREATE.BIG.C", `{"stream_name":"BIG","config":{"durable_name":"C","metadata":{"a":"`+text+`"}}}`)
				answers := c.inbox("answer.*")
				var pipeline []testMessage
				for n := range requests {
					pipeline = append(pipeline, testMessage{To: apiPrefix + endpoint, Reply: fmt.Sprint("answer.", n)})
				}
				c.together(append(pipeline, testMessage{To: apiPrefix + "STREAM.INFO.OTHER", Reply: "answer.other"})...)

				answered := 0
				for range requests + 1 {
					m := answers.next()
					if m.To == "answer.other" {
						if answered > requests/2 {
							t.Errorf("the other stream waited for %d of %d responses", answered, requests)
						}
						continue
					}
					if m.To != fmt.Sprint("answer.", answered) || len(m.Payload) < size {
						t.Fatalf("response %d goes to %s: %.200s", answered, m.To, m.Payload)
					}
					answered++
				}
			})
		}
	}
}

// Other streams get turns in proportion to the size of a response.
func TestLargeResponseUsesManyTimeSlices(t *testing.T) {
	c := newBigTest(t, api.StreamConfig{})
	const create = `{"stream_name":"BIG","config":{"durable_name":"C%d","metadata":{"a":"%s"}}}`
	for n := range 30 {
		c.ask(fmt.Sprint(apiPrefix, "CONSUMER.CREATE.BIG.C", n), fmt.Sprintf(create, n, strings.Repeat("x", 100_000)))
	}
	all, most := c.longestTurn(func() {
		c.ask(apiPrefix+"CONSUMER.LIST.BIG", "")
		c.state() // waits for the end of the pauses
	})
	if all <= turnSteps || most > turnSteps {
		t.Errorf("%d steps, %d in one turn; the limit is %d", all, most, turnSteps)
	}
}
