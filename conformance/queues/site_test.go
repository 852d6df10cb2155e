package queues

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

func TestMain(m *testing.M) {
	harness.ParallelAtLeast(4) // most of the time is spent waiting for servers
	os.Exit(m.Run())
}

// site is one server or three, with a client of the first one. Its stream is S with the subjects s.>, and its consumer is C.
type site struct {
	*testing.T
	cluster *harness.Cluster // nil for one server
	single  *harness.Server
	dir     string // of the single server
	storage jetstream.StorageType
	nc      *nats.Conn
	js      jetstream.JetStream
}

func alone(t *testing.T) *site { return aloneIn(t, t.TempDir()) }

func aloneIn(t *testing.T, dir string) *site {
	s := &site{T: t, dir: dir, single: harness.Start(t, harness.Peregrine, "-js", "-sd", dir, "-m", "-1")}
	return s.connect(s.single)
}

func clustered(t *testing.T, o harness.ClusterOptions) *site {
	o.Size = max(o.Size, 3)
	s := &site{T: t, cluster: harness.StartCluster(t, o)}
	return s.connect(s.cluster.Servers[0])
}

func (s site) connect(server *harness.Server) *site {
	s.nc = harness.Connect(s.T, server)
	s.js = harness.Value(jetstream.New(s.nc, jetstream.WithDefaultTimeout(harness.Patience)))
	return &s
}

// everywhere runs a test on one server and with three replicas, first in files and then in memory.
func everywhere(t *testing.T, test func(*site)) {
	t.Parallel()
	for _, name := range []string{"one server", "three replicas"} {
		t.Run(name, func(t *testing.T) {
			var s *site
			if name == "one server" {
				s = alone(t)
			} else {
				s = clustered(t, harness.ClusterOptions{})
			}
			for _, s.storage = range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
				t.Log(s.storage)
				test(s)
				for name := range s.js.StreamNames(t.Context()).Name() {
					harness.Must(s, s.js.DeleteStream(t.Context(), name))
				}
			}
		})
	}
}

func (s *site) servers() []*harness.Server {
	if s.cluster == nil {
		return []*harness.Server{s.single}
	}
	return s.cluster.Servers
}

func (s *site) same(what string, got any, want string) {
	s.Helper()
	if text := fmt.Sprint(got); text != want {
		s.Fatalf("%s: got %s, want %s", what, text, want)
	}
}

// becomes waits until a figure has a value.
func (s *site) becomes(what string, got func() string, want string) {
	s.Helper()
	last, reached := "", false
	defer func() {
		if !reached {
			s.Errorf("%s is %s", what, last)
		}
	}()
	harness.Poll(s.T, what+" becomes "+want, func() bool { last = got(); return last == want })
	reached = true
}

// answer has the members of all answers that the tests read.
type answer struct {
	Error               *jetstream.APIError
	Redriven, Remaining int
	jetstream.ConsumerInfo
	NumDeferred int `json:"num_deferred"`
}

// ask sends a request to the API. It repeats the request while a cluster has no leader for it.
func (s *site) ask(endpoint, body string) (a answer) {
	s.Helper()
	harness.Poll(s.T, "an answer to "+endpoint, func() bool {
		m, err := s.nc.Request("$JS.API."+endpoint, []byte(body), 10*time.Second)
		a = answer{}
		return err == nil && json.Unmarshal(m.Data, &a) == nil && (a.Error == nil || a.Error.Code != 503)
	})
	return a
}

func (s *site) api(endpoint, body string) answer {
	s.Helper()
	a := s.ask(endpoint, body)
	if a.Error != nil {
		s.Fatalf("%s %s: %v", endpoint, body, a.Error)
	}
	return a
}

func (s *site) refused(a answer, code jetstream.ErrorCode, parts ...string) {
	s.Helper()
	if a.Error == nil || a.Error.ErrorCode != code {
		s.Fatalf("got %v, want the error %d with %q", a.Error, code, parts)
	}
	for _, part := range parts {
		if !strings.Contains(a.Error.Description, part) {
			s.Errorf("no %q in %q", part, a.Error.Description)
		}
	}
}

// streamConfig returns the configuration of a stream with further members in JSON.
func (s *site) streamConfig(name, subject, more string) string {
	return fmt.Sprintf(`{"name":%q,"subjects":[%q],"num_replicas":%d,"storage":%s%s}`,
		name, subject, min(len(s.servers()), 3), harness.Value(json.Marshal(s.storage)), strings.TrimSuffix(","+more, ","))
}

func (s *site) stream(more string) {
	s.Helper()
	s.api("STREAM.CREATE.S", s.streamConfig("S", "s.>", more))
}

func (s *site) target(more string) {
	s.Helper()
	s.api("STREAM.CREATE.DLQ", s.streamConfig("DLQ", "$DLQ.>", more))
}

// These are members of a consumer's configuration.
const (
	byKey   = `"metadata":{"peregrine.order_by":"s.*"}`
	letters = `"metadata":{"peregrine.dead_letters":"true"}`
	both    = `"metadata":{"peregrine.order_by":"s.*","peregrine.dead_letters":"true"}`
)

// tryConsumer creates or updates a consumer. A member in more replaces the usual one.
func (s *site) tryConsumer(path, more string) answer {
	s.Helper()
	stream, name, _ := strings.Cut(path, ".")
	// for the saved directories
	config := map[string]any{"durable_name": name, "ack_policy": "explicit", "ack_wait": 100 * 365 * 24 * time.Hour}
	harness.Must(s, json.Unmarshal([]byte("{"+more+"}"), &config))
	return s.ask("CONSUMER.CREATE."+path, string(harness.Value(json.Marshal(map[string]any{"stream_name": stream, "config": config}))))
}

func (s *site) consumer(more string) {
	s.Helper()
	if err := s.tryConsumer("S.C", more).Error; err != nil {
		s.Fatal(err)
	}
}

// publish stores a message for each word. The word a1 has the subject s.a, and is the payload.
func (s *site) publish(words string) {
	s.Helper()
	for word := range strings.FieldsSeq(words) {
		_, err := s.js.Publish(s.Context(), "s."+strings.TrimRight(word, "0123456789"), []byte(word), jetstream.WithRetryAttempts(100))
		harness.Must(s, err)
	}
}

// batch has messages by their payloads.
type batch map[string]*nats.Msg

// pull takes the messages that a consumer can deliver at once, and compares their payloads with words.
func (s *site) pull(path, options, words string) batch {
	s.Helper()
	s.api("CONSUMER.INFO."+path, "") // the consumer has a leader
	sub := harness.Value(s.nc.SubscribeSync(s.nc.NewInbox()))
	defer sub.Unsubscribe()
	harness.Must(s, s.nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+path, sub.Subject, []byte(`{"batch":1000,"no_wait":true`+options+`}`)))
	got, order := batch{}, []string{}
	for {
		m, err := sub.NextMsg(harness.Patience)
		harness.Must(s, err)
		if m.Header.Get("Description") == "Leadership Change" {
			continue // a follower may answer for a leader that has just started, and that leader must still serve the request
		}
		if status := m.Header.Get("Status"); status != "" {
			s.same(fmt.Sprintf("deliveries before %s %q", status, m.Header.Get("Description")), strings.Join(order, " "), words)
			return got
		}
		got[string(m.Data)], order = m, append(order, string(m.Data))
	}
}

func (s *site) take(words string) batch { s.Helper(); return s.pull("S.C", "", words) }

// fill waits for exactly these messages. At max_ack_pending, the request of take would not end.
func (s *site) fill(words string) batch {
	s.Helper()
	got := batch{}
	for word := range strings.FieldsSeq(words) {
		got[word] = harness.Value(s.nc.Request("$JS.API.CONSUMER.MSG.NEXT.S.C", nil, harness.Patience))
		s.same("delivery", string(got[word].Data), word)
	}
	return got
}

// reply answers a delivery, and waits for the confirmation.
func (s *site) reply(m *nats.Msg, verb string) {
	s.Helper()
	harness.Poll(s.T, "a confirmation of "+verb, func() bool {
		_, err := s.nc.Request(m.Reply, []byte(verb), 5*time.Second)
		return err == nil
	})
}

func (s *site) ack(msgs ...*nats.Msg) {
	s.Helper()
	for _, m := range msgs {
		s.reply(m, "+ACK")
	}
}

// consumerState returns num_pending, num_deferred, num_ack_pending and the ack floor.
func (s *site) consumerState() string {
	s.Helper()
	a := s.api("CONSUMER.INFO.S.C", "")
	return fmt.Sprintf("pending %d, deferred %d, unacknowledged %d, floor %d", a.NumPending, a.NumDeferred, a.NumAckPending, a.AckFloor.Stream)
}

// consumerStateBefore returns the figures of consumerState that come before the named one.
func (s *site) consumerStateBefore(name string) string {
	s.Helper()
	figures, _, _ := strings.Cut(s.consumerState(), ", "+name)
	return figures
}

// streamState returns a function for the number of messages of a stream, and its last sequence.
func (s *site) streamState(name string) func() string {
	return func() string {
		stream, err := s.js.Stream(s.Context(), name)
		if err != nil {
			return err.Error()
		}
		state := stream.CachedInfo().State
		return fmt.Sprintf("messages %d, last %d", state.Msgs, state.LastSeq)
	}
}

// redrive returns the two numbers of the answer.
func (s *site) redrive(body string) string {
	s.Helper()
	a := s.api("CONSUMER.REDRIVE.S.C", body)
	return fmt.Sprint(a.Redriven, a.Remaining)
}

// pages returns a function for the first group of a pattern in a monitoring page of any server.
func (s *site) pages(path, pattern string) func() string {
	return func() string {
		for _, server := range s.servers() {
			response := harness.Value(http.Get("http://" + server.Monitor + path))
			text, err := io.ReadAll(response.Body)
			harness.Must(s, errors.Join(err, response.Body.Close()))
			if found := regexp.MustCompile(pattern).FindSubmatch(text); found != nil {
				return string(found[1])
			}
		}
		return "absent"
	}
}

func (s *site) metric(name string) func() string {
	return s.pages("/metrics", `(?m)^peregrine_consumer_`+name+`\{.*\} (\S+)$`)
}

// logs waits until a server has logged a line.
func (s *site) logs(pattern string) {
	s.Helper()
	harness.Poll(s.T, "a log line "+pattern, func() bool {
		n := 0
		for _, server := range s.servers() {
			n += server.Log.Count(pattern)
		}
		return n > 0
	})
}

// leader returns the number of the server that leads a stream.
func (s *site) leader(stream string) int {
	s.Helper()
	return int(s.api("STREAM.INFO."+stream, "").Cluster.Leader[1] - '0')
}

// lead makes a server the leader of a stream.
func (s *site) lead(stream string, server int) {
	s.Helper()
	harness.Poll(s.T, "a new leader", func() bool {
		if s.leader(stream) == server {
			return true
		}
		s.ask("STREAM.LEADER.STEPDOWN."+stream, fmt.Sprintf(`{"placement":{"preferred":"n%d"}}`, server))
		return false
	})
}
