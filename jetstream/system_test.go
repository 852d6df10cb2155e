package jetstream

import (
	"strings"
	"testing"

	"peregrine/jetstream/api"
)

// TestPurgeAnswersWhenStreamsAreGone: while a shard has not deleted its stream, the purge has no answer.
func TestPurgeAnswersWhenStreamsAreGone(t *testing.T) {
	c := newTest(t)
	c.create(api.StreamConfig{Name: "S"})
	js, in := c.js.Load(), c.inbox("answers")
	goOn := make(chan struct{})
	c.stream("S").Shard().Do(func() { <-goOn })
	system := js.front.SystemAPI(js.directory.Account("A"))
	c.loops[0] <- func() {
		system.Take(&Incoming{Subject: []byte(apiPrefix + "ACCOUNT.PURGE.A"), Reply: []byte(in.subject)})
	}
	c.publish(0, apiPrefix+"STREAM.DELETE.other", in.subject, "") // the controller handles it after the purge
	first := in.next()
	close(goOn)
	if second := in.next(); !strings.Contains(second.Payload, `"initiated":true`) {
		t.Errorf("the answers are %s and then %s", first.Payload, second.Payload)
	}
}
