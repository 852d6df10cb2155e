package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// fill stores messages on s.0, s.1, … with their numbers as content.
func fill(ctx context.Context, t *testing.T, js jetstream.JetStream, n int) jetstream.Stream {
	t.Helper()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: replicas(t), Subjects: []string{"s.*"}})
	harness.Must(t, err)
	for i := range n {
		_, err := js.PublishAsync(fmt.Sprint("s.", i%5), fmt.Append(nil, i))
		harness.Must(t, err)
	}
	select {
	case <-js.PublishAsyncComplete():
	case <-ctx.Done():
		t.Fatal("publishes are not confirmed")
	}
	return stream
}

func bodies(msgs []jetstream.Msg) (all []string) {
	for _, m := range msgs {
		all = append(all, string(m.Data()))
	}
	return all
}

func take(t *testing.T, c jetstream.Consumer, n int) (msgs []jetstream.Msg) {
	t.Helper()
	batch, err := c.Fetch(n, jetstream.FetchMaxWait(harness.Patience))
	harness.Must(t, err)
	for m := range batch.Messages() {
		msgs = append(msgs, m)
	}
	harness.Must(t, batch.Error())
	return msgs
}

func TestPullConsumer(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		stream := fill(ctx, t, js, 10)
		c, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, MaxDeliver: 5})
		harness.Must(t, err)
		msgs := take(t, c, 4)
		same(t, "first batch", bodies(msgs), "0", "1", "2", "3")
		harness.Must(t, msgs[0].DoubleAck(ctx))
		harness.Must(t, msgs[1].Nak())
		harness.Must(t, msgs[2].TermWithReason("no use"))
		harness.Must(t, msgs[3].NakWithDelay(time.Millisecond))
		rest := take(t, c, 8) // those that were refused come again, among the new ones
		for _, m := range rest {
			meta, err := m.Metadata()
			harness.Must(t, err)
			if again := string(m.Data()) == "1" || string(m.Data()) == "3"; again != (meta.NumDelivered == 2) {
				t.Errorf("message %s came for the %dth time", m.Data(), meta.NumDelivered)
			}
			harness.Must(t, m.DoubleAck(ctx))
		}
		names := bodies(rest)
		slices.Sort(names)
		same(t, "the rest", names, "1", "3", "4", "5", "6", "7", "8", "9")
		some, err := c.FetchNoWait(100)
		harness.Must(t, err)
		for m := range some.Messages() {
			t.Errorf("message %s comes after all", m.Data())
		}
		if _, err := c.Next(jetstream.FetchMaxWait(50 * time.Millisecond)); err != nil && !errors.Is(err, nats.ErrTimeout) {
			t.Errorf("nothing left: %v", err)
		}
		info, err := c.Info(ctx)
		harness.Must(t, err)
		if info.NumPending != 0 || info.NumAckPending != 0 || info.AckFloor.Stream != 10 {
			t.Errorf("info %+v", info)
		}
	})
}

func TestConsume(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		const count = 3000
		stream := fill(ctx, t, js, count)
		c, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{AckPolicy: jetstream.AckExplicitPolicy})
		harness.Must(t, err)
		var got atomic.Int64
		done := make(chan struct{})
		running, err := c.Consume(func(m jetstream.Msg) {
			if err := m.Ack(); err != nil {
				t.Error(err)
			}
			if got.Add(1) == count+1 {
				close(done)
			}
		}, jetstream.PullMaxMessages(100), jetstream.PullHeartbeat(time.Second), jetstream.PullExpiry(3*time.Second))
		harness.Must(t, err)
		_, err = js.Publish(ctx, "s.1", []byte("last"))
		harness.Must(t, err)
		select {
		case <-done:
		case <-ctx.Done():
			t.Fatalf("%d of %d messages", got.Load(), count+1)
		}
		running.Drain()
		<-running.Closed()

		iter, err := c.Messages(jetstream.PullMaxMessages(10))
		harness.Must(t, err)
		defer iter.Stop()
		for i := range 25 {
			_, err := js.Publish(ctx, "s.1", fmt.Append(nil, i))
			harness.Must(t, err)
			m, err := iter.Next()
			harness.Must(t, err)
			if string(m.Data()) != fmt.Sprint(i) {
				t.Fatalf("message %d: %s", i, m.Data())
			}
			harness.Must(t, m.Ack())
		}
	})
}

func TestOrderedConsumer(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		stream := fill(ctx, t, js, 1000)
		c, err := stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{FilterSubjects: []string{"s.1", "s.3"}})
		harness.Must(t, err)
		iter, err := c.Messages()
		harness.Must(t, err)
		defer iter.Stop()
		for i := 0; i < 1000; i++ {
			if i%5 != 1 && i%5 != 3 {
				continue
			}
			m, err := iter.Next()
			harness.Must(t, err)
			if string(m.Data()) != fmt.Sprint(i) {
				t.Fatalf("got %s, want %d", m.Data(), i)
			}
		}
	})
}

func TestPriorityGroupsPauseAndReset(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		ctx, js := open(t, seat)
		stream := fill(ctx, t, js, 10)
		c, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
			Durable: "pin", AckPolicy: jetstream.AckExplicitPolicy, PriorityPolicy: jetstream.PriorityPolicyPinned, PriorityGroups: []string{"g"},
			PinnedTTL: time.Minute,
		})
		harness.Must(t, err)
		first, err := c.Messages(jetstream.PullPriorityGroup("g"), jetstream.PullMaxMessages(3))
		harness.Must(t, err)
		defer first.Stop()
		for i := range 10 {
			m, err := first.Next()
			harness.Must(t, err)
			if string(m.Data()) != fmt.Sprint(i) || m.Headers().Get("Nats-Pin-Id") == "" {
				t.Fatalf("message %d: %s %v", i, m.Data(), m.Headers())
			}
		}
		harness.Must(t, stream.UnpinConsumer(ctx, "pin", "g"))

		overflow, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
			Durable: "over", AckPolicy: jetstream.AckExplicitPolicy, PriorityPolicy: jetstream.PriorityPolicyOverflow, PriorityGroups: []string{"g"},
		})
		harness.Must(t, err)
		batch, err := overflow.Fetch(2, jetstream.FetchPriorityGroup("g"), jetstream.FetchMinPending(5), jetstream.FetchMaxWait(harness.Patience))
		harness.Must(t, err)
		var got []string
		for m := range batch.Messages() {
			got = append(got, string(m.Data()))
		}
		same(t, "overflow", got, "0", "1")

		c, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy})
		harness.Must(t, err)
		paused, err := stream.PauseConsumer(ctx, "c", time.Now().Add(time.Hour))
		harness.Must(t, err)
		if !paused.Paused {
			t.Errorf("pause: %+v", paused)
		}
		if _, err := c.Next(jetstream.FetchMaxWait(50 * time.Millisecond)); !errors.Is(err, nats.ErrTimeout) {
			t.Errorf("next in a pause: %v", err)
		}
		_, err = stream.ResumeConsumer(ctx, "c")
		harness.Must(t, err)
		same(t, "after the pause", bodies(take(t, c, 3)), "0", "1", "2")
		reset, err := stream.ResetConsumerToSequence(ctx, "c", 6)
		harness.Must(t, err)
		if reset.ResetSeq != 6 {
			t.Errorf("reset: %+v", reset)
		}
		same(t, "after the reset", bodies(take(t, c, 2)), "5", "6")
		names := []string{}
		list := stream.ConsumerNames(ctx)
		for name := range list.Name() {
			names = append(names, name)
		}
		harness.Must(t, list.Err())
		slices.Sort(names)
		same(t, "names", names, "c", "over", "pin")
	})
}

// TestOldInterface uses what nats.go had before package jetstream.
func TestOldInterface(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, seat harness.Seat) {
		_, nc := start(t, seat)
		js, err := nc.JetStream(nats.MaxWait(harness.Patience))
		harness.Must(t, err)
		_, err = js.AddStream(&nats.StreamConfig{Name: "S", Replicas: replicas(t), Subjects: []string{"s.*"}})
		harness.Must(t, err)
		const count = 500
		for i := range count {
			_, err := js.Publish(fmt.Sprint("s.", i%2), fmt.Append(nil, i), nats.MsgId(fmt.Sprint(i)))
			harness.Must(t, err)
		}
		next := func(what string, sub *nats.Subscription, want int) *nats.Msg {
			t.Helper()
			m, err := sub.NextMsg(harness.Patience)
			if err != nil || string(m.Data) != fmt.Sprint(want) {
				t.Fatalf("%s: %v, %v, want %d", what, m, err, want)
			}
			return m
		}
		push, err := js.SubscribeSync("s.*", nats.Durable("push"), nats.ManualAck())
		harness.Must(t, err)
		ordered, err := js.SubscribeSync("s.1", nats.OrderedConsumer())
		harness.Must(t, err)
		for i := range count {
			harness.Must(t, next("push", push, i).AckSync())
			if i%2 == 1 {
				next("ordered", ordered, i)
			}
		}
		harness.Must(t, push.Unsubscribe())

		var got atomic.Int64
		done := make(chan struct{})
		for range 3 {
			_, err := js.QueueSubscribe("s.0", "workers", func(m *nats.Msg) {
				if got.Add(1) == count/2 {
					close(done)
				}
			})
			harness.Must(t, err)
		}
		select {
		case <-done:
		case <-time.After(harness.Patience):
			t.Fatalf("workers got %d messages", got.Load())
		}

		pull, err := js.PullSubscribe("s.0", "pull", nats.BindStream("S"))
		harness.Must(t, err)
		for left := count / 2; left > 0; {
			msgs, err := pull.Fetch(min(left, 60), nats.MaxWait(harness.Patience))
			harness.Must(t, err)
			for _, m := range msgs {
				harness.Must(t, m.Ack())
			}
			left -= len(msgs)
		}
		info, err := js.ConsumerInfo("S", "pull")
		harness.Must(t, err)
		if info.NumPending != 0 || info.Delivered.Consumer != count/2 {
			t.Errorf("info %+v", info)
		}
	})
}
