package manual

import (
	"strings"
	"testing"
)

func TestQueuesPage(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/queues.md")
	p.Start("-js -sd data")
	if got := p.RunThrough("--no-ack"); !strings.Contains(got, "ann.soup") || strings.Contains(got, "ann.cake") {
		t.Errorf("the workers must get the soup, but not the cake:\n%s", got)
	}
	field := p.Block("max_ack_pending_per_subject")
	p.Write("five.json", `{"stream_name": "ORDERS", "config": {"durable_name": "five", "ack_policy": "explicit", `+field+`}}`)
	if got := p.Shell(`nats req '$JS.API.CONSUMER.CREATE.ORDERS.five' "$(cat five.json)"`); !strings.Contains(got, `"wildcards":[1]`) {
		t.Errorf("the field is refused:\n%s", got)
	}

	p.RunThrough("--term")
	p.Retry("stream get DLQ")
	p.Run("REDRIVE")
	if got := p.Shell("nats consumer next ORDERS billing"); !strings.Contains(got, "ann.soup") {
		t.Errorf("the second try is not the next message:\n%s", got)
	}

	p.RunRest()
	if got := p.Shell("nats stream info KV_LOCKS --json"); !strings.Contains(got, `"peregrine.reads": "strong"`) {
		t.Errorf("the bucket has no strong reads:\n%s", got)
	}
	p.Done()
}
