package smoke

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestRequestGetsItsReply(t *testing.T) {
	server := harness.Start(t, harness.Peregrine)
	service := harness.Connect(t, server)
	_, err := service.Subscribe("echo.*", func(m *nats.Msg) { _ = m.Respond(m.Data) })
	harness.Must(t, err)
	harness.Flush(t, service)
	reply, err := harness.Connect(t, server).Request("echo.a", []byte("hello"), harness.Patience)
	harness.Must(t, err)
	if string(reply.Data) != "hello" {
		t.Errorf("the reply is %q", reply.Data)
	}
}

func TestMessageAndConsumerSurviveAKill(t *testing.T) {
	dir := t.TempDir()
	start := func() (*harness.Server, jetstream.JetStream) {
		server := harness.Start(t, harness.Peregrine, "-js", "-sd", dir)
		js, err := jetstream.New(harness.Connect(t, server))
		harness.Must(t, err)
		return server, js
	}
	server, js := start()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
	harness.Must(t, err)
	_, err = js.CreateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{Durable: "worker"})
	harness.Must(t, err)
	_, err = js.Publish(ctx, "orders.new", []byte("hello"))
	harness.Must(t, err)
	server.Kill()

	_, js = start()
	worker, err := js.Consumer(ctx, "ORDERS", "worker")
	harness.Must(t, err)
	m, err := worker.Next(jetstream.FetchMaxWait(harness.Patience))
	harness.Must(t, err)
	if string(m.Data()) != "hello" {
		t.Errorf("the message is %q", m.Data())
	}
	harness.Must(t, m.DoubleAck(ctx))
}
