package leader

import (
	"strings"

	"peregrine/jetstream/api"
)

// A standalone server subscribes to flow control answers separately for each consumer. With a single wildcard, a hub would send each answer
// to every leaf node. A client's consumer subscribes at its first flow control request, because most never send one.

// flowAnswers is the subscription of a consumer to those answers.
type flowAnswers struct {
	prefix string // of the subjects
	subscription
}

// expectFlow subscribes to the answer to a request with this reply subject.
func expectFlow(c *Consumer, reply string) {
	account := c.stream.handle.Account
	prefix := reply[:strings.LastIndexByte(reply, '.')+1]
	if account.Flow == nil || c.gone || (c.flow != nil && c.flow.prefix == prefix) {
		return
	}
	c.flow.close() // a reload has changed the form of the subjects
	unsubscribe, err := account.Namespace.Join(prefix+"*", account.Flow)
	c.flow = (&flowAnswers{prefix, unsubscribe})
	if err != nil {
		c.stream.env.Log.Errorf("JetStream %s gets no answers to flow control: %v", c.Title(), err)
	}
}

// expectFlowEarly subscribes for a mirror or source, whose first request comes at once. Across a gateway, its answer could
// otherwise overtake the subscription.
func expectFlowEarly(c *Consumer) {
	if cfg := c.settings(); cfg.FlowControl {
		expectFlow(c, string(api.AppendFlowControlPrefix(nil, cfg.Domain, cfg.AccountHash, cfg.Stream, c.handle.Name)))
	}
}

func (f *flowAnswers) close() {
	if f != nil {
		f.end()
	}
}
