package replicated

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

var reference = flag.Bool("reference", false, "test nats-servers instead of Peregrine")

// attempt is the time after which a client sends a request again.
const attempt = 5 * time.Second

func options(size int) harness.ClusterOptions {
	o := harness.ClusterOptions{Size: size, JetStream: "max_file_store: 4GB, max_memory_store: 256MB",
		Config: "accounts { $SYS { users: [{user: admin, password: admin}] } }"}
	if *reference {
		o.Seat = harness.Reference
	}
	return o
}

// answer has the members of all answers that the tests look at.
type answer struct {
	Error struct {
		Code        int `json:"err_code"`
		Description string
	}
	Seq       uint64
	Duplicate bool
	Val       string
	Count     int
	Total     int
	Offset    int
	Created   time.Time
	Config    map[string]any
	State     jetstream.StreamState
	Cluster   jetstream.ClusterInfo
	Message   struct {
		Subject    string
		Seq        uint64
		Hdrs, Data []byte
		Time       time.Time
	}
	Delivered   jetstream.SequenceInfo
	AckFloor    jetstream.SequenceInfo `json:"ack_floor"`
	AckPending  int                    `json:"num_ack_pending"`
	Redelivered int                    `json:"num_redelivered"`
	Pending     int                    `json:"num_pending"`
	PushBound   bool                   `json:"push_bound"`
	Paused      bool
}

// A client works with one stream. In subjects and requests, § stands for the name of that stream.
type client struct {
	*testing.T
	cluster *harness.Cluster
	nc      *nats.Conn
	name    string
	storage string
}

var numbers atomic.Int64 // for names and message ids

// connect returns a client that uses only the given servers, or any server if none is given.
func connect(t *testing.T, cluster *harness.Cluster, servers ...int) *client {
	t.Helper()
	c := &client{T: t, cluster: cluster, name: fmt.Sprint("S", numbers.Add(1)), storage: "file"}
	if len(servers) == 0 {
		servers = cluster.All()
	}
	return c.via(servers...)
}

// via returns a client of the same stream with another connection.
func (c *client) via(servers ...int) *client {
	c.Helper()
	other := *c
	c.await("a connection", func() (err error) {
		other.nc, err = nats.Connect(c.cluster.URL(servers...), nats.Timeout(attempt), nats.MaxReconnects(-1), nats.IgnoreDiscoveredServers(),
			nats.ReconnectWait(100*time.Millisecond), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		return err
	})
	c.Cleanup(other.nc.Close)
	return &other
}

// sibling returns a client of another stream with the same connection.
func (c *client) sibling(suffix string) *client {
	other := *c
	other.name += suffix
	return &other
}

func (c *client) js() jetstream.JetStream {
	js, err := jetstream.New(c.nc, jetstream.WithDefaultTimeout(attempt))
	c.must(err)
	return js
}

func (c *client) expand(text string) string { return strings.ReplaceAll(text, "§", c.name) }

func (c *client) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatalf("%s: %v", c.name, err)
	}
}

// differs compares the printed form of values with want.
func (c *client) differs(want string, got ...any) error {
	if text := strings.TrimSuffix(fmt.Sprintln(got...), "\n"); text != c.expand(want) {
		return fmt.Errorf("got %.2000q, want %.2000q", text, c.expand(want))
	}
	return nil
}

func (c *client) equal(want string, got ...any) { c.Helper(); c.must(c.differs(want, got...)) }

// await calls f until it succeeds.
func (c *client) await(what string, f func() error) {
	c.Helper()
	if err := poll.Retry(*patience, 50*time.Millisecond, f); err != nil {
		c.Fatalf("%s: in vain: %s: %v", c.name, what, err)
	}
}

var patience = flag.Duration("patience", harness.Patience, "time after which a wait fails")

// message makes a message. Each header is "Name: value".
func (c *client) message(subject, body string, headers ...string) *nats.Msg {
	m := nats.NewMsg(c.expand(subject))
	m.Data = []byte(c.expand(body))
	for _, h := range headers {
		name, value, _ := strings.Cut(c.expand(h), ": ")
		m.Header.Set(name, value)
	}
	return m
}

// once sends a request. Answers that ask for another attempt are errors.
func (c *client) once(m *nats.Msg, limit time.Duration) (a answer, err error) {
	reply, err := c.nc.RequestMsg(m, limit)
	if err == nil && len(reply.Data) > 0 {
		err = json.Unmarshal(reply.Data, &a)
	}
	if slices.Contains([]int{10008, 10009, 10118, 10119, 10158, 10164, 10167}, a.Error.Code) {
		err = errors.New(a.Error.Description)
	}
	return a, err
}

// request repeats a request until it gets a final answer. Any goroutine may call it.
func (c *client) request(m *nats.Msg) (a answer, err error) {
	poll.Within(*patience, 50*time.Millisecond, func() bool {
		a, err = c.once(m, attempt)
		return err == nil
	})
	return a, err
}

// expect sends a request and checks the error code of the answer; 0 is success.
func (c *client) expect(code int, m *nats.Msg) answer {
	c.Helper()
	a, err := c.request(m)
	if err != nil || a.Error.Code != code {
		c.Fatalf("%s %.200s %v: got %+v, %v; want code %d", m.Subject, m.Data, m.Header, a.Error, err, code)
	}
	return a
}

func (c *client) call(subject, body string) *nats.Msg { return c.message("$JS.API."+subject, body) }

func (c *client) api(subject, body string) answer {
	c.Helper()
	return c.expect(0, c.call(subject, body))
}

// deletes is api for the deletion of a stream, a consumer or a message. A request without a final answer may have had
// its effect, so its repetition may find nothing to delete.
func (c *client) deletes(subject, body string) {
	c.Helper()
	accepted := []int{0}
	a, err := c.once(c.call(subject, body), attempt)
	if err != nil {
		accepted = append(accepted, 10059, 10014, 10037, 10043) // no such stream, consumer, message or sequence
		a, err = c.request(c.call(subject, body))
	}
	if err != nil || !slices.Contains(accepted, a.Error.Code) {
		c.Fatalf("%s %s: got %+v, %v", c.expand(subject), body, a.Error, err)
	}
}

// stream makes a request to CREATE or UPDATE the stream. Members in config replace the defaults.
func (c *client) stream(verb, config string) *nats.Msg {
	all := map[string]any{"name": "§", "subjects": []string{"§.>"}, "num_replicas": 3, "storage": c.storage}
	c.must(json.Unmarshal([]byte("{"+config+"}"), &all))
	body, err := json.Marshal(all)
	c.must(err)
	return c.call("STREAM."+verb+".§", string(body))
}

func (c *client) create(config string) answer {
	c.Helper()
	return c.expect(0, c.stream("CREATE", config))
}
func (c *client) update(config string) answer {
	c.Helper()
	return c.expect(0, c.stream("UPDATE", config))
}
func (c *client) info() answer { c.Helper(); return c.api("STREAM.INFO.§", "") }

// consumer makes a request to create or update a durable consumer, by default with explicit acks and a long wait.
func (c *client) consumer(name, config string) *nats.Msg {
	all := map[string]any{"durable_name": name, "ack_policy": "explicit", "ack_wait": time.Hour}
	c.must(json.Unmarshal([]byte("{"+config+"}"), &all))
	body, err := json.Marshal(map[string]any{"stream_name": "§", "config": all})
	c.must(err)
	return c.call("CONSUMER.CREATE.§."+name, string(body))
}

func (c *client) durable(name, config string) answer {
	c.Helper()
	return c.expect(0, c.consumer(name, config))
}

func (c *client) about(consumer string) answer {
	c.Helper()
	return c.api("CONSUMER.INFO.§."+consumer, "")
}

// entry makes a message for the stream. It has an id, so that a repeated request stores nothing twice.
func (c *client) entry(subject, body string, headers ...string) *nats.Msg {
	return c.message("§."+subject, body, append([]string{fmt.Sprint("Nats-Msg-Id: ", numbers.Add(1))}, headers...)...)
}

func (c *client) publish(subject, body string, headers ...string) answer {
	c.Helper()
	return c.expect(0, c.entry(subject, body, headers...))
}

// fill publishes n messages one after the other, to the subjects in turn.
func (c *client) fill(n int, subjects ...string) {
	c.Helper()
	for i := range n {
		c.publish(subjects[i%len(subjects)], strconv.Itoa(i))
	}
}

// race sends n requests at once through all servers. It returns the answers by their error codes.
func (c *client) race(n int, request func(i int) *nats.Msg) map[int][]answer {
	c.Helper()
	var clients []*client
	for _, i := range c.cluster.All() {
		clients = append(clients, c.via(i))
	}
	answers, errs := make([]answer, n), make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		m := request(i)
		wg.Go(func() { answers[i], errs[i] = clients[i%len(clients)].request(m) })
	}
	wg.Wait()
	c.must(errors.Join(errs...))
	byCode := map[int][]answer{}
	for _, a := range answers {
		byCode[a.Error.Code] = append(byCode[a.Error.Code], a)
	}
	return byCode
}

// listen subscribes, and returns when all servers know the subscription. All servers must be up.
func (c *client) listen(subject, queue string) *nats.Subscription {
	c.Helper()
	sub := harness.Subscribe(c.T, c.nc, c.expand(subject), queue)
	for _, i := range c.cluster.All() {
		other := c.via(i)
		harness.Heard(c.T, other.nc, c.nc)
		other.nc.Close()
	}
	return sub
}

func (c *client) receive(sub *nats.Subscription) *nats.Msg {
	c.Helper()
	m, err := sub.NextMsg(*patience)
	c.must(err)
	return m
}

// pull sends one pull request, and returns the subscription of its answers.
func (c *client) pull(consumer, request string) *nats.Subscription {
	c.Helper()
	sub, err := c.nc.SubscribeSync(nats.NewInbox())
	c.must(err)
	c.must(c.nc.PublishRequest(c.expand("$JS.API.CONSUMER.MSG.NEXT.§."+consumer), sub.Subject, []byte(request)))
	return sub
}

// A delivery is a message from a consumer.
type delivery struct {
	*nats.Msg
	seq, count uint64
}

// next pulls one message.
func (c *client) next(consumer string) (d delivery) {
	c.Helper()
	c.await("a message from "+consumer, func() error {
		sub := c.pull(consumer, `{"batch":1,"expires":2000000000}`)
		defer sub.Unsubscribe()
		m, err := sub.NextMsg(2 * attempt)
		if err != nil {
			return err
		}
		meta, err := m.Metadata()
		if err != nil {
			return fmt.Errorf("%v", m.Header)
		}
		d = delivery{m, meta.Sequence.Stream, meta.NumDelivered}
		return nil
	})
	return d
}

// settle sends an acknowledgement of any kind and waits for its confirmation.
func (c *client) settle(d delivery, kind string) { c.Helper(); c.expect(0, c.message(d.Reply, kind)) }

// take pulls and acknowledges n messages, and returns their sequences.
func (c *client) take(consumer string, n int) (seqs []uint64) {
	c.Helper()
	for range n {
		d := c.next(consumer)
		c.settle(d, "+ACK")
		seqs = append(seqs, d.seq)
	}
	return seqs
}

// dry checks that a consumer has nothing to deliver.
func (c *client) dry(consumer string) {
	c.Helper()
	c.await("an empty answer", func() error {
		m, err := c.pull(consumer, `{"batch":1,"no_wait":true}`).NextMsg(attempt)
		if err == nil && m.Reply != "" {
			c.Fatalf("delivered: %s", m.Reply)
		}
		return err
	})
}

// An extent is the number of messages in a stream, with the first and the last sequence. The fields take any type of integer.
type extent struct{ messages, first, last any }

// holds waits until the stream has an extent.
func (c *client) holds(want extent) {
	c.Helper()
	c.await("messages, first and last sequence", func() error {
		s := c.info().State
		return c.differs(fmt.Sprintf("%+v", want), fmt.Sprintf("%+v", extent{s.Msgs, s.FirstSeq, s.LastSeq}))
	})
}

// A position is the progress of a consumer. delivered and ackFloor are sequences of the stream, the others count messages.
type position struct{ delivered, ackFloor, unacked, pending any }

// stands waits until a consumer has a position.
func (c *client) stands(consumer string, want position) {
	c.Helper()
	c.await("the position of "+consumer, func() error {
		a := c.about(consumer)
		got := position{a.Delivered.Stream, a.AckFloor.Stream, a.AckPending, a.Pending}
		return c.differs(fmt.Sprintf("%+v", want), fmt.Sprintf("%+v", got))
	})
}

// leader returns the server that leads "STREAM.§" or "CONSUMER.§.name".
func (c *client) leader(asset string) (server int) {
	c.Helper()
	kind, name, _ := strings.Cut(asset, ".")
	c.await("a leader", func() (err error) {
		server, err = strconv.Atoi(strings.TrimPrefix(c.api(kind+".INFO."+name, "").Cluster.Leader, "n"))
		return err
	})
	return server
}

const theStream = "STREAM.§"

// lead makes a server the leader of an asset.
func (c *client) lead(asset string, server int) {
	c.Helper()
	kind, name, _ := strings.Cut(asset, ".")
	c.await(fmt.Sprint("leader n", server), func() error {
		if c.leader(asset) == server {
			return nil
		}
		a, err := c.once(c.call(kind+".LEADER.STEPDOWN."+name, fmt.Sprintf(`{"placement":{"preferred":"n%d"}}`, server)), attempt)
		return fmt.Errorf("step-down: %+v, %v", a.Error, err)
	})
}

// move gives an asset another leader. The asset must be on all servers.
func (c *client) move(asset string) { c.Helper(); c.lead(asset, (c.leader(asset)+1)%c.cluster.Size) }

// current waits until all replicas are current.
func (c *client) current() {
	c.Helper()
	c.await("current replicas", func() error {
		a := c.info()
		n := 1
		for _, r := range a.Cluster.Replicas {
			if r.Current && r.Lag == 0 {
				n++
			}
		}
		return c.differs(fmt.Sprint(a.Config["num_replicas"]), n)
	})
}

// content returns the state of the stream and all its messages with times and headers, as the leader has them.
func (c *client) content() string {
	c.Helper()
	s := c.info().State
	text := fmt.Sprintln(s.Msgs, s.Bytes, s.FirstSeq, s.LastSeq)
	for seq := max(s.FirstSeq, 1); s.Msgs > 0; s.Msgs-- {
		m := c.api("STREAM.MSG.GET.§", fmt.Sprintf(`{"seq":%d,"next_by_subj":">"}`, seq)).Message
		text += fmt.Sprintf("%d %s %d %q %.40q\n", m.Seq, m.Subject, m.Time.UnixNano(), m.Hdrs, m.Data)
		seq = m.Seq + 1
	}
	return text
}

// onEach lets each server lead the stream in turn, and calls check meanwhile.
func (c *client) onEach(check func()) {
	c.Helper()
	c.current()
	first := c.leader(theStream)
	for i := range c.cluster.Size {
		c.lead(theStream, (first+i)%c.cluster.Size)
		check()
	}
}

// agree checks that all replicas have the same content, and this extent.
func (c *client) agree(figures extent) {
	c.Helper()
	c.holds(figures)
	want := c.content()
	c.onEach(func() {
		c.Helper()
		c.await("equal replicas", func() error { return c.differs(want, c.content()) })
	})
}
