package doors

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestPullGetsItsMessage(t *testing.T) {
	t.Parallel()
	s := start(t, onlyAPI+withStore)
	stream := must(jetStream(s.connect()).CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*"}}))
	consumer := must(stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c"}))
	const pull, payload = "POST " + subjects + "$JS.API.CONSUMER.MSG.NEXT.S.c", `{"error":{"code":500,"err_code":1}}`
	s.want(504, pull+"?timeout=50ms", "") // this request must not take the message
	s.want(200, "POST "+subjects+"s.a", payload)
	s.want(400, pull, "2")
	s.want(400, pull, `{"batch":2}`)
	r := s.want(200, pull, "")
	same(t, "message", r.Header.Get("X-Nats-Subject")+" "+r.body, "s.a "+payload)
	s.want(200, "POST "+subjects+r.Header.Get("X-Nats-Reply"), "+ACK")
	same(t, "ack floor", must(consumer.Info(t.Context())).AckFloor.Stream, 1)
}
