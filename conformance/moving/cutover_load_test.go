package moving

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

var burst = flag.Int("burst", 1, "the number of messages that each publisher of a cutover sends at once")

// liveLoad is an application that runs through a cutover. Each stream has a publisher that retries with message ids, and
// a worker.
type liveLoad struct {
	t          *testing.T
	conn       *nats.Conn
	streams    []*liveStream
	stopping   atomic.Bool
	publishers sync.WaitGroup
}

type liveStream struct {
	name  string
	queue bool
	base  uint64 // the last sequence before the load

	mu        sync.Mutex        // guards the rest
	acked     map[uint64]string // payloads by sequence
	delivered map[uint64]string
}

func (c *client) lastSequence(stream string) uint64 {
	return uint64(number(c.api("STREAM.INFO."+stream, "")["state"].(object)["last_seq"]))
}

// startLiveLoad publishes to each stream once in an interval.
func startLiveLoad(t *testing.T, url string, streams []string, interval time.Duration, options ...nats.Option) *liveLoad {
	t.Helper()
	l := newLiveLoad(t, url, streams, options...)
	l.start(interval)
	return l
}

// newLiveLoad starts only the workers.
func newLiveLoad(t *testing.T, url string, streams []string, options ...nats.Option) *liveLoad {
	t.Helper()
	conn, err := nats.Connect(url, append(options, nats.Timeout(30*time.Second), nats.MaxReconnects(-1))...)
	harness.Must(t, err)
	l := &liveLoad{t: t, conn: conn}
	t.Cleanup(func() {
		conn.Close()
		l.publishers.Wait()
	})
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(harness.Patience))
	harness.Must(t, err)
	for _, name := range streams {
		stream, err := js.Stream(t.Context(), name)
		harness.Must(t, err)
		info := stream.CachedInfo()
		s := &liveStream{name: name, queue: info.Config.Retention == jetstream.WorkQueuePolicy, base: info.State.LastSeq,
			acked: map[uint64]string{}, delivered: map[uint64]string{}}
		config := jetstream.ConsumerConfig{Durable: "reader", AckWait: time.Second}
		if os.Getenv("SOAK") != "" { // a saturated machine would otherwise deliver each message several times
			config.AckWait = 10 * time.Second
		}
		if !s.queue {
			config.DeliverPolicy = jetstream.DeliverNewPolicy
		}
		consumer, err := stream.CreateConsumer(t.Context(), config)
		harness.Must(t, err)
		worker, err := consumer.Consume(s.work, jetstream.PullExpiry(4*time.Second))
		harness.Must(t, err)
		t.Cleanup(worker.Stop)
		l.streams = append(l.streams, s)
	}
	return l
}

func (l *liveLoad) start(interval time.Duration) {
	l.t.Helper()
	js, err := jetstream.New(l.conn, jetstream.WithPublishAsyncTimeout(publishTimeout))
	harness.Must(l.t, err)
	for _, s := range l.streams {
		l.publishers.Go(func() { l.publish(js, s, interval) })
	}
	l.awaitProgress()
}

func (s *liveStream) work(m jetstream.Msg) {
	if meta, err := m.Metadata(); err == nil {
		s.mu.Lock()
		s.delivered[meta.Sequence.Stream] = string(m.Data())
		s.mu.Unlock()
	}
	_ = m.Ack() // the server redelivers after a lost acknowledgement
}

// publish sends the messages that are due, and then waits for their PubAcks. Only with SOAK=1 does it keep its rate on a slow machine.
func (l *liveLoad) publish(js jetstream.JetStream, s *liveStream, interval time.Duration) {
	inFlightMax := 1
	if os.Getenv("SOAK") != "" {
		inFlightMax = 64
	}
	period := interval * time.Duration(*burst)
	time.Sleep(rand.N(period)) // spreads the publishers
	tick := time.Tick(period)
	var unacked []string
	for due, n := time.Now(), s.base; !l.conn.IsClosed(); <-tick {
		stopping := l.stopping.Load()
		for ; !stopping && time.Since(due) >= 0; due = due.Add(interval) {
			if len(unacked) < inFlightMax {
				n++
				unacked = append(unacked, fmt.Sprint(n))
			}
		}
		unacked = l.publishAll(js, s, unacked)
		if stopping && len(unacked) == 0 {
			return
		}
	}
}

// publishAll returns the ids that need another attempt.
func (l *liveLoad) publishAll(js jetstream.JetStream, s *liveStream, ids []string) (failed []string) {
	futures := make([]jetstream.PubAckFuture, len(ids))
	for i, id := range ids {
		futures[i], _ = js.PublishAsync(s.name+".x", []byte(id), jetstream.WithMsgID(id), jetstream.WithRetryAttempts(0))
	}
	for i, future := range futures {
		if future == nil { // the publish has failed
			failed = append(failed, ids[i])
			continue
		}
		select {
		case ack := <-future.Ok():
			s.mu.Lock()
			if other := s.acked[ack.Sequence]; other != "" {
				l.t.Errorf("%s: messages %s and %s were both acknowledged as %d", s.name, other, ids[i], ack.Sequence)
			}
			s.acked[ack.Sequence] = ids[i]
			s.mu.Unlock()
		case <-future.Err():
			failed = append(failed, ids[i])
		case <-time.After(publishTimeout):
			return append(failed, ids[i:]...)
		}
	}
	return failed
}

const publishTimeout = 5 * time.Second

func (s *liveStream) counts() (acked, delivered int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.acked), len(s.delivered)
}

// awaitProgress waits until each stream has taken further messages.
func (l *liveLoad) awaitProgress() {
	l.t.Helper()
	before := make([]int, len(l.streams))
	for i, s := range l.streams {
		before[i], _ = s.counts()
	}
	for i, s := range l.streams {
		harness.Poll(l.t, "publishes to "+s.name, func() bool {
			acked, _ := s.counts()
			return acked >= before[i]+2
		})
	}
}

// stop ends the publishers after further messages. It may be repeated.
func (l *liveLoad) stop() {
	l.t.Helper()
	if !l.stopping.Load() {
		l.awaitProgress()
		l.stopping.Store(true)
		l.publishers.Wait()
	}
}

// check ends the load. The clients must have continued on the side of c, without a message lost, stored twice or skipped.
func (l *liveLoad) check(c *client) {
	l.t.Helper()
	l.stop()
	for _, s := range l.streams {
		stored := c.lastSequence(s.name) - s.base
		harness.Poll(l.t, fmt.Sprintf("the delivery of all %d messages of %s", stored, s.name), func() bool {
			_, delivered := s.counts()
			return uint64(delivered) >= stored
		})
		s.check(l.t, s.base+stored)
		if !s.queue {
			s.checkStored(c)
		}
	}
}

func (s *liveStream) check(t *testing.T, last uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for seq, id := range s.acked {
		if seq > last || s.delivered[seq] != id {
			t.Errorf("%s ends at %d: message %s was acknowledged as %d, and the worker got %q", s.name, last, id, seq, s.delivered[seq])
		}
	}
	for seq, id := range s.delivered {
		if s.acked[seq] == "" {
			t.Errorf("%s: message %q at %d is stored twice, or precedes the consumer's start", s.name, id, seq)
		}
	}
}

func (s *liveStream) checkStored(c *client) {
	js, err := c.JetStream(nats.MaxWait(harness.Patience))
	harness.Must(c.t, err)
	sub, err := js.SubscribeSync("", nats.BindStream(s.name), nats.OrderedConsumer(), nats.StartSequence(s.base+1))
	harness.Must(c.t, err)
	defer sub.Unsubscribe()
	for i := range uint64(len(s.acked)) {
		m, err := sub.NextMsg(harness.Patience)
		harness.Must(c.t, err)
		if want := s.acked[s.base+i+1]; string(m.Data) != want {
			c.t.Fatalf("%s has %q in place of message %q", s.name, m.Data, want)
		}
	}
}

// pour stores count messages of a size, which do not compress.
func (c *client) pour(stream string, count, size int) {
	payload := make([]byte, size)
	random := rand.NewChaCha8([32]byte{})
	for i := range count {
		_, _ = random.Read(payload)                             // never fails
		if i == 0 || (count-1-i)%min(2000, (2<<20)/size) == 0 { // the first PubAck shows that the stream's interest has arrived
			c.send(stream+".x", string(payload))
		} else {
			harness.Must(c.t, c.Publish(stream+".x", payload))
		}
	}
}
