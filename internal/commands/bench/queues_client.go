package bench

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	queueWorkers, queueKeys, queuePayload = 16, 10_000, 128
	orderBy                               = "peregrine.order_by"
)

// queue has the stock clients of a scenario about queues. Its methods end the scenario at an error.
type queue struct {
	*run
	js     jetstream.JetStream
	conns  []*nats.Conn
	leader int // of new streams, in a cluster
}

// abandoned ends a scenario.
type abandoned struct{ error }

func withQueue(r *run, scenario func(*queue) error) (err error) {
	q := &queue{run: r}
	defer func() {
		for _, nc := range q.conns {
			nc.Close()
		}
		switch reason := recover().(type) {
		case nil:
		case abandoned:
			err = reason.error
		default:
			panic(reason)
		}
	}()
	q.js = q.connect(r.target.Addr)
	return scenario(q)
}

// check may be called only on the goroutine of the scenario.
func (q *queue) check(err error) {
	if err != nil {
		q.fail(err)
		panic(abandoned{err})
	}
}

func (q *queue) connect(address string) jetstream.JetStream {
	nc, err := nats.Connect(address, nats.Timeout(q.Patience))
	q.check(err)
	q.conns = append(q.conns, nc)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(q.Patience))
	q.check(err)
	return js
}

func (q *queue) scaled(n int) int { return max(int(float64(n)*q.Scale), 100) }

func randomKey(int) int { return rand.IntN(queueKeys) }

func keyOf(m jetstream.Msg) int {
	key, _ := strconv.Atoi(m.Subject()[len("jobs."):])
	return key
}

// fill makes a stream with n messages. Each payload begins with its number.
func (q *queue) fill(name string, n int, key func(i int) int) {
	_, err := q.js.CreateStream(q.ctx,
		jetstream.StreamConfig{Name: name, Subjects: []string{"jobs.*"}, Replicas: max(len(q.target.members), 1)})
	q.check(err)
	m, err := q.manager()
	q.check(err)
	q.check(m.lead("STREAM", name, q.leader))
	payload := make([]byte, queuePayload)
	for i := range n {
		subject := "jobs." + strconv.Itoa(key(i))
		binary.BigEndian.PutUint32(payload, uint32(i+1))
		if i%2000 == 1999 || i == n-1 {
			_, err = q.js.Publish(q.ctx, subject, payload)
		} else {
			err = q.js.Conn().Publish(subject, payload)
		}
		q.check(err)
	}
}

func byKey(c *jetstream.ConsumerConfig) { c.Metadata = map[string]string{orderBy: "jobs.*"} }

// consumer makes a durable consumer whose messages do not time out during a run. edit may be nil.
func (q *queue) consumer(stream, name string, edit func(*jetstream.ConsumerConfig)) jetstream.Consumer {
	config := jetstream.ConsumerConfig{Durable: name, AckWait: time.Hour}
	if edit != nil {
		edit(&config)
	}
	c, err := q.js.CreateConsumer(q.ctx, stream, config)
	q.check(err)
	return c
}

// A handler answers a message. counts means that the message is one of those that drain waits for.
type handler func(jetstream.Msg) (counts bool, err error)

func acknowledge(m jetstream.Msg) (bool, error) { return true, m.Ack() }

// inOrder adds the check that the messages of each key come in their order.
func (q *queue) inOrder(h handler) handler {
	last := make([]atomic.Uint32, queueKeys+1)
	return func(m jetstream.Msg) (bool, error) {
		number := binary.BigEndian.Uint32(m.Data())
		if before := last[keyOf(m)].Swap(number); before >= number {
			return false, fmt.Errorf("message %d on %s follows message %d", number, m.Subject(), before)
		}
		return h(m)
	}
}

// drain lets the workers consume until n messages have counted. Each worker has a connection of its own.
func (q *queue) drain(c jetstream.Consumer, n int, h handler) span {
	info := c.CachedInfo()
	var workers []jetstream.Consumer
	first := len(q.conns)
	for range min(queueWorkers, n) {
		worker, err := q.connect(q.target.Addr).Consumer(q.ctx, info.Stream, info.Name)
		q.check(err)
		workers = append(workers, worker)
	}
	var counted atomic.Int64
	done := make(chan struct{})
	seen, err := q.across(func() error {
		for _, worker := range workers {
			_, err := worker.Consume(func(m jetstream.Msg) {
				counts, err := h(m)
				switch {
				case counted.Load() >= int64(n):
					// The stream may have more messages. Their handlers run while the connections are being closed.
				case err != nil:
					q.fail(err)
				case counts && counted.Add(1) == int64(n):
					close(done)
				}
			})
			q.check(err)
		}
		return q.await(done, &counted)
	})
	q.check(err)
	for _, nc := range q.conns[first:] {
		q.check(nc.Flush())
		nc.Close()
	}
	return seen
}

// await returns when done is closed. It fails if progress stands still.
func (q *queue) await(done <-chan struct{}, progress *atomic.Int64) error {
	for before := int64(-1); before < progress.Load(); {
		before = progress.Load()
		select {
		case <-done:
			return nil
		case <-q.ctx.Done():
			return context.Cause(q.ctx)
		case <-time.After(q.Patience):
		}
	}
	return fmt.Errorf("%w: the workers have got %d messages", errSilent, progress.Load())
}

// redrive repeats the request until n dead letters have returned. It may run on any goroutine.
func (q *queue) redrive(consumer string, n int) {
	for n > 0 && q.ctx.Err() == nil {
		var answer struct {
			Error    *jetstream.APIError
			Redriven int
		}
		m, err := q.js.Conn().Request("$JS.API.CONSUMER.REDRIVE."+consumer, fmt.Appendf(nil, `{"limit":%d}`, n), q.Patience)
		if err == nil {
			err = json.Unmarshal(m.Data, &answer)
		}
		if answer.Error != nil {
			err = errors.Join(err, answer.Error)
		}
		n -= answer.Redriven
		if err != nil {
			q.fail(err)
		} else if answer.Redriven == 0 {
			_ = q.pause(10 * time.Millisecond) // the consumer has no room
		}
	}
}

// compare records the work on n messages, and how it compares with plain work on as many.
func (q *queue) compare(seen, plain span, n int) {
	q.record(seen, float64(n), 0)
	q.values["plain_per_s"] = float64(n) / plain.wall.Seconds()
	q.values["plain_cpu_us"] = float64(plain.exact.Microseconds()) / float64(n)
	q.values["of_plain"] = plain.wall.Seconds() / seen.wall.Seconds()
}
