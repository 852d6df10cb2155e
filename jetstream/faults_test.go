package jetstream

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/api"
)

// told is what clients know from answers.
type told struct {
	stored  map[string]string // payload of a message by "stream sequence"
	removed map[string]bool   // of a work queue: the acknowledgement is confirmed
	batches int               // committed ones, of three messages each
	count   int               // value of the counter
	tried   int               // the counter may have reached this value
}

func (k *told) clone() *told {
	c := *k
	c.stored, c.removed = maps.Clone(k.stored), maps.Clone(k.removed)
	return &c
}

// worker is a client that uses streams of several kinds and remembers the answers.
type worker struct {
	*testCore
	random *rand.Rand
	next   int

	mu   sync.Mutex // guards told, which the file system's hook reads
	told *told
}

func newWorker(t *testing.T, seed uint64) *worker {
	return &worker{
		testCore: newTestCore(t, 1), random: rand.New(rand.NewPCG(seed, 6)), told: &told{stored: map[string]string{}, removed: map[string]bool{}},
	}
}

func (w *worker) know(f func(k *told)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(w.told)
}

// request is ask for a disk that may fail. ok is false if there is no answer or an error.
func (w *worker) request(subject, payload string, headers ...string) (m *testMessage, ok bool) {
	w.next++
	i := w.inbox(fmt.Sprint("_INBOX.worker.", w.next))
	defer i.leave()
	w.publish(0, subject, i.subject, payload, headers...)
	limit := time.After(patience)
	for {
		select {
		case m := <-i.got:
			return m, !strings.Contains(m.Payload, `"error"`) && !strings.HasPrefix(m.Header, "NATS/1.0 503")
		case <-time.After(time.Millisecond):
			if strings.Contains(w.trouble(), "stores nothing any more") { // what waits for the log is never answered
				return nil, false
			}
		case <-limit:
			w.t.Errorf("%s is not answered", subject)
			return nil, false
		}
	}
}

func (w *worker) furnishAll() {
	for _, cfg := range []api.StreamConfig{
		{Name: "S", Subjects: []string{"s.*"}, AllowMsgTTL: true},
		{Name: "W", Subjects: []string{"w"}, Retention: api.RetentionWorkQueue},
		{Name: "B", Subjects: []string{"b"}, AllowAtomic: true},
		{Name: "N", Subjects: []string{"n"}, AllowMsgCounter: true},
	} {
		body, err := json.Marshal(&cfg)
		if err != nil {
			w.t.Error(err)
		}
		w.request("$JS.API.STREAM.CREATE."+cfg.Name, string(body))
	}
	w.request("$JS.API.CONSUMER.CREATE.W.C", `{"stream_name":"W","config":{"durable_name":"C","ack_policy":"explicit"}}`)
}

// step is one thing that a client does.
func (w *worker) step(n int) {
	payload := fmt.Sprint(n, strings.Repeat("x", w.random.IntN(300)))
	store := func(stream, subject string, headers ...string) {
		if m, ok := w.request(subject, payload, headers...); ok {
			var ack struct{ Seq int }
			if err := json.Unmarshal([]byte(m.Payload), &ack); err != nil {
				w.t.Errorf("%s: %v", m.Payload, err)
			}
			w.know(func(k *told) { k.stored[fmt.Sprint(stream, " ", ack.Seq)] = payload })
		}
	}
	switch w.random.IntN(8) {
	default:
		store("S", fmt.Sprint("s.", n%3), fmt.Sprint("Nats-Msg-Id: ", n), "Nats-TTL: 1h")
	case 3, 4:
		store("W", "w")
	case 5:
		m, ok := w.request("$JS.API.CONSUMER.MSG.NEXT.W.C", `{"batch":1,"no_wait":true}`)
		if !ok || m.Reply == "" {
			return
		}
		place := "W " + strings.Split(m.Reply, ".")[5]
		w.know(func(k *told) { delete(k.stored, place) })
		if _, ok := w.request(m.Reply, "+ACK"); ok {
			w.know(func(k *told) { k.removed[place] = true })
		}
	case 6:
		headers := func(i int) []string {
			return []string{fmt.Sprint("Nats-Batch-Id: ", n), fmt.Sprint("Nats-Batch-Sequence: ", i)}
		}
		w.publish(0, "b", "", fmt.Sprint(n), headers(1)...)
		w.publish(0, "b", "", fmt.Sprint(n), headers(2)...)
		if _, ok := w.request("b", fmt.Sprint(n), append(headers(3), "Nats-Batch-Commit: 1")...); ok {
			w.know(func(k *told) { k.batches++ })
		}
	case 7:
		w.know(func(k *told) { k.tried++ })
		if _, ok := w.request("n", "", "Nats-Incr: 1"); ok {
			w.know(func(k *told) { k.count = k.tried })
		}
	}
}

// verify starts JetStream on what is left of a disk and compares it with the answers.
func verify(t *testing.T, disk vfs.FS, k *told, when string) {
	t.Helper()
	c := newTestCore(t, 1)
	c.start(disk)
	defer func() {
		c.stop()
		close(c.loops[0])
		c.done.Wait()
	}()
	get := func(place string) (data string, found bool) {
		stream, seq, _ := strings.Cut(place, " ")
		var r api.MsgGetResponse
		err := c.call("STREAM.MSG.GET."+stream, json.RawMessage(`{"seq":`+seq+`}`), &r)
		if err != nil {
			return err.Error(), false
		}
		return string(r.Message.Data), true
	}
	for place, want := range k.stored {
		if got, found := get(place); !found || got != want {
			t.Fatalf("%s: message %s is %.40q, want %.40q", when, place, got, want)
		}
	}
	for place := range k.removed {
		if _, found := get(place); found {
			t.Fatalf("%s: message %s is there, its acknowledgement was confirmed", when, place)
		}
	}
	var b api.StreamInfoResponse
	if err := c.call("STREAM.INFO.B", nil, &b); (err == nil && (b.State.Msgs%3 != 0 || b.State.Msgs < uint64(3*k.batches))) ||
		(err != nil && k.batches > 0) {
		t.Fatalf("%s: %d messages of batches, %d were committed; %v", when, b.State.Msgs, k.batches, err)
	}
	if k.count > 0 {
		var r api.MsgGetResponse
		value := struct{ Val json.Number }{}
		if err := c.call("STREAM.MSG.GET.N", &api.MsgGetRequest{LastFor: "n"}, &r); err != nil {
			t.Fatalf("%s: the counter: %v", when, err)
		}
		if err := json.Unmarshal(r.Message.Data, &value); err != nil {
			t.Fatal(err)
		}
		if n, _ := value.Val.Int64(); n < int64(k.count) || n > int64(k.tried) {
			t.Fatalf("%s: the counter is %v, it was %d, perhaps %d", when, value.Val, k.count, k.tried)
		}
	}
}

// A crash at any call of the file system loses nothing that clients were told, whatever they do with
// streams: messages, acknowledgements, atomic batches and counters.
func TestCrashAtEveryCall(t *testing.T) {
	seeds.Each(t, seeds.Count[uint64](1, 2), func(t *testing.T, seed uint64) {
		const steps, stride = 60, 7
		type point struct {
			disk *simfs.Mem
			told *told
			call simfs.Call
			done chan struct{}
		}
		points, ended, disk := make(chan *point), make(chan struct{}), simfs.NewMem()
		w, next := newWorker(t, seed), int64(stride)
		var mu sync.Mutex // guards next: several goroutines write
		faulty := simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
			mu.Lock()
			defer mu.Unlock()
			if c.Number < next || !c.Op.Changes() {
				return simfs.Fault{}
			}
			next = c.Number + stride
			return simfs.Fault{Crash: true, After: func() error {
				p := &point{call: c, done: make(chan struct{})}
				w.know(func(k *told) { p.told = k.clone() })
				p.disk = disk.Clone()
				w.know(func(k *told) { // other requests may have begun meanwhile
					maps.DeleteFunc(p.told.stored, func(place, _ string) bool { return k.stored[place] == "" })
					p.told.tried = k.tried
				})
				points <- p
				<-p.done
				return nil
			}}
		})
		go func() {
			defer close(ended)
			w.start(faulty)
			w.furnishAll()
			for n := range steps {
				w.step(n)
			}
			w.stop()
		}()
		crashes, random := 0, rand.New(rand.NewPCG(seed, 7))
		for {
			select {
			case p := <-points:
				crashes++
				for _, survive := range []float64{0, 0.5, 1} {
					verify(t, p.disk.Clone().Crash(random, simfs.CrashOptions{Survive: survive}), p.told,
						fmt.Sprintf("crash in call %d, %v %s", p.call.Number, p.call.Op, p.call.Name))
				}
				close(p.done)
				continue
			case <-ended:
			}
			break
		}
		if crashes < 10 { // usually 40
			t.Errorf("only %d crashes", crashes)
		}
		t.Logf("%d crashes, %d messages", crashes, len(w.told.stored))
	})
}

// After a fault at any call of the file system, and then a power cut, everything that clients were told
// is there.
func TestFaultAtEveryCall(t *testing.T) {
	seeds.Each(t, 1, func(t *testing.T, seed uint64) {
		const steps, stride = 25, 11
		for _, fault := range []error{syscall.EIO, syscall.ENOSPC} {
			for n := int64(1); ; n += stride {
				w, disk, hit, begun := newWorker(t, seed+uint64(n)), simfs.NewMem(), false, int64(-1)
				var mu sync.Mutex // guards hit and begun
				faulty := simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
					mu.Lock()
					defer mu.Unlock()
					if hit || begun < 0 || c.Number < begun+n || (fault == syscall.ENOSPC && !c.Op.Changes()) {
						return simfs.Fault{}
					}
					hit = true
					return simfs.Fault{Err: fault, Short: c.Len / 2}
				})
				w.start(faulty)
				mu.Lock()
				begun = faulty.Calls()
				mu.Unlock()
				w.furnishAll()
				for i := range steps {
					w.step(i)
				}
				_ = w.js.Load().Close() // fails with the disk
				close(w.loops[0])
				w.done.Wait()
				verify(t, disk.Crash(w.random, simfs.CrashOptions{Survive: 0.5}), w.told, fmt.Sprintf("%v at call %d", fault, n))
				if !hit {
					break
				}
			}
		}
	})
}
