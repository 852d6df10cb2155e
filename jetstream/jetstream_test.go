package jetstream

import (
	"errors"
	"fmt"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/api"
)

func TestPublishAndPull(t *testing.T) {
	for _, storage := range []api.Storage{api.StorageFile, api.StorageMemory} {
		t.Run(storage.String(), func(t *testing.T) {
			c := newTest(t)
			info := c.create(api.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Storage: storage})
			if info.State.Msgs != 0 || info.Config.MaxMsgs != -1 {
				t.Fatalf("info %+v", info)
			}
			for n := range 3 {
				if got, want := c.ask("s.a", "hello").Payload, fmt.Sprintf(`{"stream":"S","seq":%d}`, n+1); got != want {
					t.Fatalf("answer %s, want %s", got, want)
				}
			}
			var created api.ConsumerInfoResponse
			if err := c.call("CONSUMER.CREATE.S.C",
				&api.CreateConsumerRequest{Stream: "S", Config: api.ConsumerConfig{Durable: "C", AckPolicy: api.AckExplicit}}, &created); err != nil {
				t.Fatal(err)
			}
			if created.NumPending != 3 || created.Config.AckWait == 0 {
				t.Fatalf("consumer %+v", created.ConsumerInfo)
			}
			in := c.inbox("me")
			c.publish(1, "$JS.API.CONSUMER.MSG.NEXT.S.C", "me", `{"batch":3}`)
			for n := range 3 {
				m := in.next()
				if m.Subject != "s.a" || m.Payload != "hello" {
					t.Fatalf("message %d: %+v", n, m)
				}
				if got := c.ask(m.Reply, "+ACK"); got.Payload != "" || got.Header != "" {
					t.Fatalf("confirmation %+v", got)
				}
			}
			var ci api.ConsumerInfoResponse
			if err := c.call("CONSUMER.INFO.S.C", nil, &ci); err != nil {
				t.Fatal(err)
			}
			if ci.AckFloor.Stream != 3 || ci.NumAckPending != 0 || ci.NumPending != 0 {
				t.Fatalf("consumer %+v", ci.ConsumerInfo)
			}
		})
	}
}

func TestRestart(t *testing.T) {
	c := newTestCore(t, 1)
	disk := simfs.NewMem()
	c.start(disk)
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	c.ask("s", "one", "Nats-Msg-Id: 1")
	if err := c.call("CONSUMER.CREATE.S.C",
		&api.CreateConsumerRequest{Stream: "S", Config: api.ConsumerConfig{Durable: "C", AckPolicy: api.AckExplicit}}, nil); err != nil {
		t.Fatal(err)
	}
	c.stop()
	c.start(disk)
	if got := c.ask("s", "one", "Nats-Msg-Id: 1").Payload; got != `{"stream":"S","seq":1,"duplicate": true}` {
		t.Fatalf("answer %s", got)
	}
	if m := c.ask("$JS.API.CONSUMER.MSG.NEXT.S.C", ""); m.Payload != "one" {
		t.Fatalf("message %+v", m)
	}
	c.stop()
}

func TestUnknownAssets(t *testing.T) {
	c := newTest(t)
	for _, subject := range []string{"$JS.API.CONSUMER.MSG.NEXT.S.C", "$JS.API.DIRECT.GET.S", "$JS.ACK.S.C.1.1.1.1.0"} {
		if m := c.ask(subject, ""); m.Header != "NATS/1.0 503\r\n\r\n" {
			t.Errorf("%s: %+v", subject, m)
		}
	}
	if err := c.call("STREAM.INFO.S", nil, nil); err == nil || !errors.Is(err, api.ErrStreamNotFound) {
		t.Errorf("info of an unknown stream: %v", err)
	}
}

// Publishers wait while more messages than allowed wait for a shard, and nothing is lost.
func TestPublishersWait(t *testing.T) {
	c := newTestCore(t, 1)
	c.options, c.limits = &Options{Shards: 1, Strict: true, ServerName: "server", MaxPayload: 1 << 20, MaxMemory: 1 << 30, MaxStorage: 1 << 30,
		BufferedMsgs: 10}, Unlimited()
	c.start(simfs.NewMem())
	defer c.stop()
	c.create(api.StreamConfig{Name: "S", Subjects: []string{"s"}})
	busy, free := make(chan bool), make(chan bool)
	c.stream("S").Shard().Do(func() {
		close(busy)
		<-free
	})
	<-busy
	taken := make(chan Verdict, 1)
	publish := func() Verdict {
		c.loops[0] <- func() {
			taken <- c.namespace.matching("s")[0].receiver.Take(&Incoming{Subject: []byte("s"), Payload: []byte("x")})
			c.js.Load().EndTurn(0)
		}
		return <-taken
	}
	sent := uint64(0)
	for verdict := Taken; verdict != TakenFull; sent++ {
		if verdict = publish(); verdict == Passed || sent > 20 {
			t.Fatalf("message %d: %v", sent, verdict)
		}
	}
	select {
	case <-c.room:
		t.Error("there is room already")
	default:
	}
	close(free)
	<-c.room
	if verdict := publish(); verdict != Taken {
		t.Errorf("after the wait: %v", verdict)
	}
	if got, want := c.ask("s", "last").Payload, fmt.Sprintf(`{"stream":"S","seq":%d}`, sent+2); got != want {
		t.Errorf("answer %s, want %s", got, want)
	}
}
