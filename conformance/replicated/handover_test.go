package replicated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/stall"
)

// A sender publishes numbered messages without ids, and never repeats one. So each message that a server loses, doubles
// or overtakes shows in the stream.
type sender struct {
	*client
	subject string
	replies bool // each message asks for an acknowledgement
	sent    int

	mu      sync.Mutex        // guards the rest
	open    map[int]time.Time // messages without an answer
	failed  []string
	longest time.Duration
}

// run publishes three messages in each period until ctx ends.
func (s *sender) run(ctx context.Context, period time.Duration) {
	inbox := nats.NewInbox()
	_, err := s.nc.Subscribe(inbox+".*", s.answered)
	for tick := time.Tick(period); ctx.Err() == nil && err == nil; <-tick {
		for range 3 {
			m := s.message("§."+s.subject, strconv.Itoa(s.sent))
			if s.replies {
				m.Reply = inbox + "." + string(m.Data)
				s.mu.Lock()
				s.open[s.sent] = time.Now()
				s.mu.Unlock()
			}
			s.sent, err = s.sent+1, errors.Join(err, s.nc.PublishMsg(m))
		}
	}
	if err != nil {
		s.Error(err)
	}
}

func (s *sender) answered(m *nats.Msg) {
	n, _ := strconv.Atoi(m.Subject[strings.LastIndexByte(m.Subject, '.')+1:])
	var a answer
	s.mu.Lock()
	defer s.mu.Unlock()
	if since, ok := s.open[n]; !ok || json.Unmarshal(m.Data, &a) != nil || a.Seq == 0 {
		s.failed = append(s.failed, fmt.Sprintf("%d (awaited: %v): %s %v", n, ok, m.Data, m.Header))
	} else {
		s.longest = max(s.longest, time.Since(since))
	}
	delete(s.open, n)
}

// traffic is the work of senders and of one consumer on a stream.
type traffic struct {
	*client
	senders []*sender
	stop    func()
	ignored int // crashes before the traffic

	mu       sync.Mutex          // guards received
	received map[uint64]*arrival // by sequence
}

type arrival struct{ subject, body string }

// startTraffic uses each of the servers for one sender with acknowledgements and one without. The first one also has a consumer.
func startTraffic(c *client, servers ...int) *traffic {
	c.Helper()
	period := 2 * time.Millisecond
	if harness.UnderQEMU() { // the senders never wait, so they must stay below the rate of the servers
		period *= 10
	}
	return startTrafficEvery(period, c, servers...)
}

func startTrafficEvery(period time.Duration, c *client, servers ...int) *traffic {
	c.Helper()
	c.durable("C", `"ack_wait":2000000000`)
	w := &traffic{client: c, received: map[uint64]*arrival{}, ignored: crashes(c)}
	ctx, cancel := context.WithCancel(c.Context())
	var running sync.WaitGroup
	for _, i := range servers {
		for _, replies := range []bool{true, false} {
			s := &sender{client: c.via(i), subject: fmt.Sprintf("%d.%v", i, replies), replies: replies, open: map[int]time.Time{}}
			s.publish("first", "") // the server knows the leader's subscriptions
			w.senders = append(w.senders, s)
			running.Go(func() { s.run(ctx, period) })
		}
	}
	w.stop = func() { cancel(); running.Wait() }
	c.Cleanup(w.stop)
	var consumer jetstream.Consumer
	js := c.via(servers[0]).js()
	c.await("the consumer", func() (err error) { consumer, err = js.Consumer(c.Context(), c.name, "C"); return err })
	// With these times, a pull request that gets no answer stops the consumer for longer than the test waits.
	consuming, err := consumer.Consume(w.receive, jetstream.PullExpiry(time.Hour), jetstream.PullHeartbeat(30*time.Second),
		jetstream.PullMaxMessages(50))
	c.must(err)
	c.Cleanup(consuming.Stop)
	return w
}

func (w *traffic) receive(m jetstream.Msg) {
	if meta, err := m.Metadata(); err == nil {
		w.mu.Lock()
		w.received[meta.Sequence.Stream] = &arrival{m.Subject(), string(m.Data())}
		w.mu.Unlock()
		_ = m.Ack() // a lost one only repeats the message
	}
}

// flows waits until the consumer has got further messages.
func (w *traffic) flows() {
	w.Helper()
	count := func() int { w.mu.Lock(); defer w.mu.Unlock(); return len(w.received) }
	before := count()
	w.await("further messages", func() error {
		if count() < before+20 && !w.disturbed() {
			return errors.New("the consumer is stalled")
		}
		return nil
	})
}

// crashes counts the leaders of the stream that were elected without a hand-over, as on an overloaded machine.
func crashes(c *client) (n int) {
	for _, s := range c.cluster.Servers {
		leader := c.expand(`new stream leader for '\S+ > §' `)
		n += s.Log.Count(leader) - s.Log.Count(leader+`.*handed over`)
	}
	return n
}

func (w *traffic) disturbed() bool { return crashes(w.client) > w.ignored }

// verify ends the traffic, and checks that the stream has each message once and in order. It returns false if an
// election has voided that promise.
func (w *traffic) verify() bool {
	w.Helper()
	w.stop()
	total, longest := len(w.senders), time.Duration(0)
	for _, s := range w.senders {
		total += s.sent
		w.must(s.nc.FlushTimeout(*patience))
	}
	w.await("all messages and answers", func() error {
		w.mu.Lock()
		n := len(w.received)
		w.mu.Unlock()
		open := 0
		for _, s := range w.senders {
			s.mu.Lock()
			open += len(s.open)
			s.mu.Unlock()
		}
		if w.disturbed() {
			return nil
		}
		if err := w.differs(fmt.Sprint(total, total, 0), w.info().State.Msgs, n, open); err != nil {
			return fmt.Errorf("%w%s", err, w.losses())
		}
		return nil
	})
	if w.disturbed() {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	next := map[string]int{w.expand("§.first"): -1}
	for seq := range uint64(total) {
		if m := w.received[seq+1]; next[m.subject] >= 0 {
			w.equal(fmt.Sprint(m.subject, " ", next[m.subject]), m.subject, m.body)
			next[m.subject]++
		}
	}
	for _, s := range w.senders {
		s.mu.Lock()
		w.equal("[]", s.failed)
		longest = max(longest, s.longest)
		s.mu.Unlock()
	}
	w.Logf("%d messages; the longest wait for an acknowledgement was %v", total, longest)
	return true
}

// losses describes the messages of each sender that the consumer has not got.
func (w *traffic) losses() (text string) {
	got := map[arrival]bool{}
	w.mu.Lock()
	for _, m := range w.received {
		got[*m] = true
	}
	w.mu.Unlock()
	for _, s := range w.senders {
		var lost []int
		for n := range s.sent {
			if !got[arrival{w.expand("§." + s.subject), strconv.Itoa(n)}] {
				lost = append(lost, n)
			}
		}
		if len(lost) > 0 {
			s.mu.Lock()
			text += fmt.Sprintf("\n%s: %d of %d are missing, from %d to %d; first refusal: %s", s.subject, len(lost), s.sent, lost[0],
				lost[len(lost)-1], s.failed[:min(1, len(s.failed))])
			s.mu.Unlock()
		}
	}
	return text
}

// A step-down loses, doubles, refuses and reorders no message, whichever server the publisher uses. Consumers go on.
func TestStepDownLosesNothing(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	for _, storage := range []string{"file", "memory"} {
		undisturbed(t, func() bool {
			c := connect(t, cluster)
			c.storage = storage
			c.create("")
			w := startTraffic(c, 0, 1, 2)
			for range 6 {
				w.flows()
				c.move(theStream)
			}
			w.flows()
			return w.verify()
		})
	}
}

// undisturbed fails if run reports an election, unless a stall explains it. The run is then repeated.
func undisturbed(t *testing.T, run func() bool) {
	t.Helper()
	err := stall.Retry(t, harness.ElectionMargin, func(int) error {
		if !run() {
			return errors.New("a stream has had an election")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// leaders returns the leader of each stream.
func leaders(streams []*client) (all []int) {
	for _, c := range streams {
		all = append(all, c.leader(theStream))
	}
	return all
}

func awaitBalance(streams []*client) {
	c := streams[0]
	c.Helper()
	c.await("evenly spread leaders", func() error {
		led := make([]int, c.cluster.Size)
		for _, server := range leaders(streams) {
			led[server]++
		}
		if slices.Max(led)-slices.Min(led) > 1 {
			return fmt.Errorf("the servers lead %v streams", led)
		}
		return nil
	})
}

func createStreams(c *client, n int) (streams []*client) {
	for i := range n {
		streams = append(streams, c.sibling(fmt.Sprint("x", i)))
		streams[i].create("")
	}
	return streams
}

// After a restart the leaders spread again, without a failed publish. A leader that an operator has chosen stays.
func TestLeadersBalance(t *testing.T) {
	t.Parallel()
	o := options(3)
	o.Config += "\nperegrine { leader_balancing_delay: 200ms }"
	cluster := harness.StartCluster(t, o)
	undisturbed(t, func() bool {
		cluster.Stop(2)
		c := connect(t, cluster, 0)
		streams := createStreams(c, 12)
		chosen := streams[:4]
		for _, s := range chosen {
			s.lead(theStream, 1)
			s.lead(theStream, 0)
		}
		// Server 0 has its share now, so its other streams must move.
		var works []*traffic
		for _, s := range streams[4:6] {
			works = append(works, startTraffic(s, 1))
		}
		count := func() (n int) {
			for _, s := range streams {
				n += crashes(s)
			}
			return n
		}
		before := count()
		cluster.Start(2)
		awaitBalance(streams)
		stayed, calm := leaders(chosen), count() == before
		for _, w := range works {
			calm = w.verify() && calm
		}
		if calm {
			c.equal("[0 0 0 0]", stayed)
		}
		for _, s := range streams {
			s.api("STREAM.DELETE.§", "")
		}
		return calm
	})
}

// Servers with no_leader_balancing keep their streams, while the others give theirs away.
func TestBalancingCanBeOff(t *testing.T) {
	t.Parallel()
	o := options(3)
	o.Edit = func(i int, config string) string {
		return config + fmt.Sprintf("peregrine { leader_balancing_delay: 100ms, no_leader_balancing: %v }", i == 0)
	}
	cluster := harness.StartCluster(t, o)
	cluster.Stop(2)
	streams := createStreams(connect(t, cluster, 0), 16)
	cluster.Start(2)
	streams[0].await("server 1 gives streams away", func() error {
		led := make([]int, 3)
		for _, server := range leaders(streams) {
			led[server]++
		}
		if led[1]-led[2] > 1 || led[2] == 0 {
			return fmt.Errorf("the servers lead %v streams", led)
		}
		return nil
	})
	const handedOver = `is no longer led here \(.*hand`
	streams[0].equal("0 true", cluster.Servers[0].Log.Count(handedOver), cluster.Servers[1].Log.Count(handedOver) > 0)
}

// A rolling update as Kubernetes does it: lame duck mode, stop, start and /healthz for each server in turn. The stock client
// loses no acknowledged message, a server in lame duck mode keeps no leader and gets no new stream, and the leaders spread again.
func TestRollingUpdate(t *testing.T) {
	t.Parallel()
	o := options(3)
	o.Config += "\nlame_duck_grace_period: 2s, lame_duck_duration: 30s, peregrine { leader_balancing_delay: 500ms }"
	cluster := harness.StartCluster(t, o)
	streams := createStreams(connect(t, cluster), 6)

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	acked := make([]atomic.Int64, len(streams))
	longest := make([]time.Duration, len(streams))
	for i, s := range streams {
		js := s.js()
		running.Go(func() {
			for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
				m, began := s.entry("a", strconv.FormatInt(acked[i].Load(), 10)), time.Now()
				for attempts := 0; ; attempts++ {
					limited, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond<<min(attempts, 4))
					_, err := js.PublishMsg(limited, m)
					cancel()
					if err == nil {
						break
					} else if time.Since(began) > *patience {
						t.Errorf("%s: %v", s.name, err)
						return
					}
				}
				acked[i].Add(1)
				longest[i] = max(longest[i], time.Since(began))
			}
		})
	}
	for _, i := range cluster.All() {
		other := connect(t, cluster, (i+1)%3)
		cluster.Servers[i].Signal(syscall.SIGUSR2)
		cluster.Servers[i].Await("lame duck")
		other.await("no leader in lame duck mode", func() error { return other.differs("false", slices.Contains(leaders(streams), i)) })
		for n := range 3 {
			single := other.sibling(fmt.Sprint("r", n))
			if leader := single.create(`"num_replicas":1`).Cluster.Leader; leader == fmt.Sprint("n", i) {
				t.Errorf("a new stream is on %s, which is in lame duck mode", leader)
			}
			single.api("STREAM.DELETE.§", "")
		}
		other.nc.Close()
		other.equal("0", cluster.Servers[i].Exit())
		cluster.Start(i)
		cluster.AwaitHealth(i)
	}
	awaitBalance(streams)
	stop()
	running.Wait()
	for i, s := range streams {
		n := acked[i].Load()
		s.holds(extent{messages: n, first: 1, last: n})
	}
	t.Logf("the longest wait of a publisher was %v", slices.Max(longest))
}
