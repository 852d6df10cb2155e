package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// The scenarios of this group use the stock Go client. All but queueSerial have their comparison within the run.
const (
	groupQueues = "order by key, dead letters and strong reads"
	queueSerial = "queue-serial"
)

var queueScenarios = []*Scenario{
	{Name: "queue-keys", Title: "16 workers, 10,000 keys in order", Main: "of_plain", Group: groupQueues, takes: 8 * time.Second,
		Doc: "Pull with acks of 400,000 messages of 128 B with random keys, against the same without order.", run: inOrder},
	{Name: "queue-keys-replicated", Title: "the same with three replicas", Main: "of_plain", Group: groupQueues, takes: 12 * time.Second,
		replicas: true,
		Doc:      "The workers use the leader.", run: inOrder},
	{Name: queueSerial, Title: "16 workers in order, against max_ack_pending 1", Main: "msgs_per_s", Group: groupQueues,
		takes: 5 * time.Second,
		Doc:   "A server without order by key gets the only setting with which it keeps the order.", run: inOrderAnyhow},
	{Name: "queue-stuck", Title: "16 workers beside a stuck key with 1,000,000 messages", Main: "of_plain", Group: groupQueues,
		takes: 15 * time.Second,
		Doc:   "400,000 messages of other keys lie among them. Their rate and the live heap of the consumer, against a stream without that key.",
		run:   besideStuckKey},
	{Name: "queue-failover", Title: "three replicas: the leader of 10,000 pending keys is killed", Main: "resume_ms", Group: groupQueues,
		takes: 4 * time.Second, replicas: true,
		Doc: "Each of these keys also has a deferred message. From SIGKILL to the next delivery.", run: keysFailOver},
	{Name: "queue-letters", Title: "100,000 dead letters and their redrive", Main: "of_plain", Group: groupQueues, takes: 6 * time.Second,
		Doc: "16 workers send term for each message. Then all dead letters return, and are acknowledged. " +
			"The slower step against plain pull with acks.", run: lettersAndBack},
	{Name: "queue-strong", Title: "three replicas: strong gets, 16 clients", Main: "of_plain", Group: groupQueues, takes: 6 * time.Second,
		replicas: true,
		Doc:      "Gets of a bucket through all three servers, against those of a usual bucket.", run: strongGets},
}

// onceQueues is once for this group and for everyday rates.
func (b *Bench) onceQueues(ctx context.Context, s *Scenario, c Command, o Options) (Result, error) {
	if s.replicas {
		return b.onceReplicated(ctx, s, c, o)
	}
	dir, err := os.MkdirTemp(b.Dir, "bench-*")
	if err != nil {
		return Result{}, err
	}
	defer os.RemoveAll(dir)
	port, err := freePort()
	if err != nil {
		return Result{}, err
	}
	p, err := c.start(ctx, "-js", "-sd", dir, "--profile", strconv.Itoa(port))
	if err != nil {
		return Result{}, err
	}
	defer p.stop()
	p.profiler = webAddress(port)
	return runScenario(ctx, s, &p.Target, o)
}

func inOrder(r *run) error {
	return withQueue(r, func(q *queue) error {
		n := q.scaled(400_000)
		q.fill("JOBS", n, randomKey)
		plain := q.drain(q.consumer("JOBS", "PLAIN", nil), n, acknowledge)
		ordered := q.drain(q.consumer("JOBS", "ORDERED", byKey), n, q.inOrder(acknowledge))
		q.compare(ordered, plain, n)
		return nil
	})
}

func inOrderAnyhow(r *run) error {
	return withQueue(r, func(q *queue) error {
		n := q.scaled(400_000)
		edit := byKey
		q.fill("JOBS", n, randomKey)
		bad := jetstream.ConsumerConfig{Metadata: map[string]string{orderBy: "jobs.*,"}} // an empty value would be valid
		if _, err := q.js.CreateConsumer(q.ctx, "JOBS", bad); err == nil {               // this server does not know the key
			n = n / 20
			edit = func(c *jetstream.ConsumerConfig) { c.MaxAckPending = 1 }
		}
		r.record(q.drain(q.consumer("JOBS", "ORDERED", edit), n, q.inOrder(acknowledge)), float64(n), 0)
		return nil
	})
}

func besideStuckKey(r *run) error {
	return withQueue(r, func(q *queue) error {
		n, waiting := q.scaled(400_000), q.scaled(1_000_000)
		q.fill("JOBS", n, randomKey)
		free := q.drain(q.consumer("JOBS", "FREE", byKey), n, q.inOrder(acknowledge))
		usual := q.heapOf("FREE")
		q.check(q.js.DeleteStream(q.ctx, "JOBS"))
		q.fill("JOBS", n+waiting, func(i int) int {
			if (i+1)*n/(n+waiting) == i*n/(n+waiting) {
				return queueKeys
			}
			return randomKey(i)
		})
		stuck := q.consumer("JOBS", "STUCK", byKey)
		beside := q.drain(stuck, n, q.inOrder(func(m jetstream.Msg) (bool, error) {
			if keyOf(m) == queueKeys {
				return false, nil
			}
			return acknowledge(m)
		}))
		q.compare(beside, free, n)
		if info, err := stuck.Info(q.ctx); err != nil || info.NumPending != uint64(waiting-1) {
			return errors.Join(err, fmt.Errorf("the stuck key has not kept its %d messages: %+v", waiting-1, info))
		}
		r.values["consumer_mb"] = float64(q.heapOf("STUCK")-usual) / (1 << 20)
		return nil
	})
}

// heapOf deletes a consumer that has just worked, and returns the bytes that this frees.
func (q *queue) heapOf(consumer string) int64 {
	with := q.liveHeap()
	q.check(q.js.DeleteConsumer(q.ctx, "JOBS", consumer))
	return with - q.liveHeap()
}

var heapLine = regexp.MustCompile(`# HeapAlloc = (\d+)`)

// liveHeap returns the bytes that the server's heap has after two collections, which also empty its pools.
func (q *queue) liveHeap() (bytes int64) {
	for range 2 {
		response, err := http.Get("http://" + q.target.profiler + "/debug/pprof/heap?gc=1&debug=1")
		q.check(err)
		text, err := io.ReadAll(response.Body)
		q.check(errors.Join(err, response.Body.Close()))
		found := heapLine.FindSubmatch(text)
		if found == nil {
			q.check(errors.New("the profile of the heap has no size"))
		}
		bytes, _ = strconv.ParseInt(string(found[1]), 10, 64)
	}
	return bytes
}

func keysFailOver(r *run) error {
	return withQueue(r, func(q *queue) error {
		const victim = clusterSize - 1
		keys := q.scaled(queueKeys)
		q.leader = victim
		q.fill("JOBS", 2*keys, func(i int) int { return i % keys })
		c := q.consumer("JOBS", "ORDERED", func(c *jetstream.ConsumerConfig) { byKey(c); c.MaxAckPending = 2 * keys })
		q.drain(c, keys, func(jetstream.Msg) (bool, error) { return true, nil })
		q.check(r.pause(time.Second)) // the requests of the workers have ended, and all replicas are current
		_, err := q.js.Publish(q.ctx, fmt.Sprint("jobs.", keys), nil)
		q.check(err)
		killed := r.target.members[victim]
		r.target.members = r.target.members[:victim] // the others are still measured
		start := time.Now()
		q.check(killed.cmd.Process.Signal(os.Kill))
		q.drain(c, 1, func(m jetstream.Msg) (bool, error) {
			if keyOf(m) != keys {
				return false, fmt.Errorf("the new leader delivers on %s, which is pending", m.Subject())
			}
			r.values["resume_ms"] = time.Since(start).Seconds() * 1e3
			return true, nil
		})
		return nil
	})
}

func lettersAndBack(r *run) error {
	return withQueue(r, func(q *queue) error {
		n := q.scaled(100_000)
		q.fill("JOBS", n, randomKey)
		target, err := q.js.CreateStream(q.ctx, jetstream.StreamConfig{Name: "DLQ", Subjects: []string{"$DLQ.>"}})
		q.check(err)
		plain := q.drain(q.consumer("JOBS", "PLAIN", nil), n, acknowledge)
		c := q.consumer("JOBS", "C", func(c *jetstream.ConsumerConfig) { c.Metadata = map[string]string{"peregrine.dead_letters": "true"} })
		var failing span
		whole, err := r.across(func() error {
			failing = q.drain(c, n, func(m jetstream.Msg) (bool, error) { return true, m.Term() })
			var redrives sync.WaitGroup
			redrives.Go(func() { q.redrive("JOBS.C", n) })
			defer redrives.Wait()
			q.drain(c, n, acknowledge)
			return nil
		})
		q.check(err)
		if info, err := target.Info(q.ctx); err != nil || info.State.Msgs != 0 || info.State.LastSeq != uint64(n) {
			return errors.Join(err, fmt.Errorf("the target has not had %d dead letters: %+v", n, info))
		}
		q.compare(whole, plain, n)
		r.values["whole_of_plain"] = r.values["of_plain"]
		r.values["letters_of_plain"] = plain.wall.Seconds() / failing.wall.Seconds()
		r.values["redrive_of_plain"] = plain.wall.Seconds() / (whole.wall - failing.wall).Seconds()
		r.values["of_plain"] = min(r.values["letters_of_plain"], r.values["redrive_of_plain"])
		return nil
	})
}

func strongGets(r *run) error {
	return withQueue(r, func(q *queue) error {
		usual, usualGets := q.gets("USUAL", nil)
		strong, strongGets := q.gets("STRONG", map[string]string{"peregrine.reads": "strong"})
		r.record(strong, strongGets, 0)
		r.values["plain_per_s"] = usualGets / usual.wall.Seconds()
		r.values["plain_cpu_us"] = float64(usual.exact.Microseconds()) / usualGets
		r.values["of_plain"] = r.values["msgs_per_s"] / r.values["plain_per_s"]
		return nil
	})
}

// gets makes a bucket, and reads it through all servers for the duration of a run.
func (q *queue) gets(bucket string, metadata map[string]string) (span, float64) {
	const keys = 1000
	kv, err := q.js.CreateKeyValue(q.ctx, jetstream.KeyValueConfig{Bucket: bucket, Replicas: clusterSize, Metadata: metadata})
	for i := 0; i < keys && err == nil; i++ {
		_, err = kv.Put(q.ctx, strconv.Itoa(i), make([]byte, queuePayload))
	}
	q.check(err)
	var buckets []jetstream.KeyValue
	for i := range queueWorkers {
		kv, err := q.connect(q.target.members[i%clusterSize].Addr).KeyValue(q.ctx, bucket)
		q.check(err)
		buckets = append(buckets, kv)
	}
	var got atomic.Int64
	seen, err := q.across(func() error {
		var clients sync.WaitGroup
		end := time.Now().Add(q.Duration)
		for _, kv := range buckets {
			clients.Go(func() {
				for ; time.Now().Before(end) && q.ctx.Err() == nil; got.Add(1) {
					if _, err := kv.Get(q.ctx, strconv.Itoa(rand.IntN(keys))); err != nil {
						q.fail(err)
					}
				}
			})
		}
		clients.Wait()
		return context.Cause(q.ctx)
	})
	q.check(err)
	return seen, float64(got.Load())
}
