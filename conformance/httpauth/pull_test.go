package httpauth

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

func TestPullGetsItsMessage(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	stream := harness.Value(jetStream(s.connect()).CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*"}}))
	consumer := harness.Value(stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c"}))
	const pull, payload = "POST " + subjects + "$JS.API.CONSUMER.MSG.NEXT.S.c", `{"error":{"code":500,"err_code":1}}`
	s.want(504, pull+"?timeout=50ms", "") // this request must not take the message
	s.want(200, "POST "+subjects+"s.a", payload)
	s.want(400, pull, "2")
	s.want(400, pull, `{"batch":2}`)
	r := s.want(200, pull, "")
	same(t, "message", r.Header.Get("X-Nats-Subject")+" "+r.body, "s.a "+payload)
	s.want(200, "POST "+subjects+r.Header.Get("X-Nats-Reply"), "+ACK")
	same(t, "ack floor", harness.Value(consumer.Info(t.Context())).AckFloor.Stream, 1)
}

func TestPullEndsWhenItsClientLeaves(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	stream := harness.Value(jetStream(s.connect()).CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*"}}))
	consumer := harness.Value(stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c", MaxDeliver: 1}))
	const pull = "POST " + subjects + "$JS.API.CONSUMER.MSG.NEXT.S.c"
	waiting := func() int { return harness.Value(consumer.Info(t.Context())).NumWaiting }
	c := s.raw("%s?timeout=30s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n", pull)
	harness.Poll(t, "the pull", func() bool { return waiting() == 1 })
	harness.Must(t, c.Close())
	const beforeOtherRequestsEnd = 9 * time.Second
	poll.Until(t, beforeOtherRequestsEnd, "the end of the pull", func() bool { return waiting() == 0 })
	s.want(200, "POST "+subjects+"s.a", "job")
	same(t, "message", s.want(200, pull, "").body, "job")
}
