package bench

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
)

// crowd is a load of many publishers and consumers, each with a connection and a goroutine. A publisher sends a burst, and
// waits for its acknowledgements.
type crowd struct {
	streams, publishers int
	consumers           int  // of each stream
	burst, payload      int  // messages and bytes
	mixed               bool // each message goes to a random stream; else each publisher keeps to one
}

const (
	crowdBytes = 1 << 30 // of all streams together
	crowdPull  = 250     // messages of a pull request
)

func (w crowd) run(r *run) error {
	admin, err := r.client()
	if err != nil {
		return err
	}
	var consuming sync.WaitGroup
	var consumers []*client
	defer func() {
		for _, c := range consumers {
			c.c.hangUp()
		}
		consuming.Wait()
	}()
	for i := range w.streams {
		config := fmt.Sprintf(`{"name":"S%d","subjects":["s%[1]d"],"num_replicas":%d,"max_bytes":%d}`,
			i, max(len(r.target.members), 1), crowdBytes/w.streams)
		if _, err := admin.api(fmt.Sprint("STREAM.CREATE.S", i), config); err != nil {
			return err
		}
	}
	names := make([]string, w.streams*w.consumers)
	for i := range names {
		names[i] = fmt.Sprintf("S%d.C%d", i%w.streams, i)
		config := fmt.Sprintf(`{"stream_name":"S%d","config":{"durable_name":"C%d","ack_policy":"explicit","ack_wait":3600000000000}}`,
			i%w.streams, i)
		if _, err := admin.api("CONSUMER.CREATE."+names[i], config); err != nil {
			return err
		}
	}
	if consumers, err = r.spreadClients(len(names), 1); err != nil {
		return err
	}
	publishers, err := r.spreadClients(w.publishers, 0)
	if err != nil {
		return err
	}
	f := r.newFlow(4 * w.publishers * w.burst * max(w.consumers, 1))
	for i, c := range consumers {
		consuming.Go(func() {
			err := pullAll(c, names[i], f)
			if !c.c.closing.Load() {
				r.fail(err)
			}
		})
	}
	payload := words(w.payload)
	for i, c := range publishers {
		r.write(func() error { return w.publish(r, c, i, payload, f) })
	}
	return r.measureRate(f, 0)
}

// spreadClients connects n clients, to the servers of a cluster in turn from the one with the index first.
func (r *run) spreadClients(n, first int) (all []*client, err error) {
	for i := range n {
		t := *r.target
		if len(t.members) > 0 {
			t.Addr = t.members[(first+i)%len(t.members)].Addr
		}
		c, err := r.clientOf(&t)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// publish is the work of one publisher. f counts deliveries, or acknowledgements if there are no consumers.
func (w crowd) publish(r *run, c *client, index int, payload []byte, f *flow) error {
	random := rand.New(rand.NewPCG(r.Seed, uint64(index)))
	stream := index % w.streams
	rest := fmt.Sprintf(" %s %d\r\n", c.inbox, len(payload))
	for !r.stop.Load() && f.claim(uint64(w.burst*max(w.consumers, 1))) {
		c.out = c.out[:0]
		for range w.burst {
			if w.mixed {
				stream = random.IntN(w.streams)
			}
			c.out = append(append(append(appendNumbered(c.out, "PUB s", stream), rest...), payload...), "\r\n"...)
		}
		if err := c.c.write(c.out); err != nil {
			return err
		}
		for range w.burst {
			if m, err := c.next(); err != nil {
				return err
			} else if numberAfter(m.body, `"seq":`) == 0 {
				return fmt.Errorf("a publish is answered with %.40q %.200q", m.header, m.body)
			}
		}
		if w.consumers == 0 {
			f.arrived(uint64(w.burst))
		}
	}
	return nil
}

// pullAll acknowledges the messages of a consumer, which must come in order, until its connection fails. name is stream.consumer.
func pullAll(c *client, name string, f *flow) error {
	body := fmt.Sprintf(`{"batch":%d,"expires":3600000000000}`, crowdPull)
	pull := fmt.Sprintf("PUB $JS.API.CONSUMER.MSG.NEXT.%s %s %d\r\n%s\r\n", name, c.inbox, len(body), body)
	c.out = append(c.out[:0], pull...)
	for got := uint64(0); ; got++ {
		if got%crowdPull == 0 { // so a second request always waits
			c.out = append(c.out, pull...)
		}
		if c.in.Buffered() == 0 {
			if err := c.c.write(c.out); err != nil {
				return err
			}
			c.out = c.out[:0]
		}
		m, err := c.next()
		if err != nil {
			return err
		}
		if m.sequence() != got+1 {
			return wrong("consumer %s has sequence %d after %d, with the header %.80q", name, m.sequence(), got, m.header)
		}
		c.out = append(append(append(c.out, "PUB "...), m.reply...), " 0\r\n\r\n"...)
		f.arrived(1)
	}
}

// crowdOfReaders is a load of direct gets from one bucket. Each reader waits for its answer.
type crowdOfReaders struct{ readers, keys int }

func (w crowdOfReaders) run(r *run) error {
	admin, err := r.client()
	if err != nil {
		return err
	}
	if _, err := admin.api("STREAM.CREATE.B", `{"name":"B","subjects":["b.*"],"max_msgs_per_subject":1,"allow_direct":true}`); err != nil {
		return err
	}
	values := make([][]byte, w.keys)
	subjects := make([]string, w.keys)
	for key := range w.keys {
		values[key] = fmt.Appendf(nil, "%0128d", key)
		subjects[key] = "$JS.API.DIRECT.GET.B.b." + strconv.Itoa(key)
		if err := admin.send("b."+strconv.Itoa(key), string(values[key])); err != nil {
			return err
		}
	}
	for range w.keys {
		if m, err := admin.next(); err != nil {
			return err
		} else if _, err := parseAnswer("put", m); err != nil {
			return err
		}
	}
	readers, err := r.spreadClients(w.readers, 0)
	if err != nil {
		return err
	}
	f := r.newFlow(4 * w.readers)
	for i, c := range readers {
		r.write(func() error {
			for random := rand.New(rand.NewPCG(r.Seed, uint64(i))); !r.stop.Load() && f.claim(1); f.arrived(1) {
				key := random.IntN(w.keys)
				if m, err := c.request(subjects[key], ""); err != nil {
					return err
				} else if !bytes.Equal(m.body, values[key]) {
					return wrong("key %d has %.80q %.200q", key, m.header, m.body)
				}
			}
			return nil
		})
	}
	return r.measureRate(f, 0)
}
