package main

import (
	"cmp"
	"context"
	"encoding/json"
	"log"
	"os"
	"os/signal"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	nc, err := nats.Connect(cmp.Or(os.Getenv("NATS_URL"), nats.DefaultURL), nats.MaxReconnects(-1))
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	consumer, err := createQueue(ctx, js)
	if err != nil {
		return err
	}
	work, err := consumer.Consume(func(m jetstream.Msg) {
		// If the answer is lost, the server delivers the order again.
		if err := handle(m); err != nil {
			log.Print(err)
		}
	})
	if err != nil {
		return err
	}
	log.Print("waiting for orders")
	<-ctx.Done()
	work.Drain() // finishes the orders that have arrived
	<-work.Closed()
	return nc.Flush()
}

// createQueue creates the streams and the consumer. Each worker may call it, because a repetition changes nothing.
func createQueue(ctx context.Context, js jetstream.JetStream) (jetstream.Consumer, error) {
	for _, stream := range []jetstream.StreamConfig{
		{Name: "ORDERS", Subjects: []string{"orders.*"}, Retention: jetstream.WorkQueuePolicy},
		{Name: "DLQ", Subjects: []string{"$DLQ.>"}, Discard: jetstream.DiscardNew}, // at a limit, it keeps its old dead letters
	} {
		if _, err := js.CreateOrUpdateStream(ctx, stream); err != nil {
			return nil, err
		}
	}
	return js.CreateOrUpdateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{
		Durable:    "kitchen",
		MaxDeliver: 3,
		Metadata: map[string]string{
			"peregrine.order_by":     "orders.*", // one order of each customer at a time
			"peregrine.dead_letters": "true",
			"peregrine.nak_delay":    "500ms",
		},
	})
}

// handle works on one order, and tells the server the outcome.
func handle(m jetstream.Msg) error {
	var order struct{ Item string }
	if err := json.Unmarshal(m.Data(), &order); err != nil {
		log.Printf("%s: giving up: %v", m.Subject(), err)
		return m.TermWithReason("not an order") // a dead letter at once
	}
	if order.Item == "soup" {
		log.Printf("%s: no soup at the moment", m.Subject())
		return m.Nak() // another try after the delay, and a dead letter after the third
	}
	log.Printf("%s: served %s", m.Subject(), order.Item)
	return m.Ack()
}
