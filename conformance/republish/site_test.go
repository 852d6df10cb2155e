package republish

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// site is one server or three, with a client of the first one.
type site struct {
	*testing.T
	cluster *harness.Cluster // nil for one server
	servers []*harness.Server
	nc      *nats.Conn
}

// start starts one server or a cluster. options is the content of the block peregrine.
func start(t *testing.T, size int, options string) *site {
	if size > 1 {
		return startCluster(t, options, func(_ int, config string) string { return config })
	}
	config := harness.File(t, "server.conf", "peregrine { "+options+" }")
	server := harness.Start(t, harness.Peregrine, "-c", config, "-js", "-sd", t.TempDir(), "-m", "-1")
	return &site{T: t, servers: []*harness.Server{server}, nc: harness.Connect(t, server)}
}

func startCluster(t *testing.T, options string, edit func(i int, config string) string) *site {
	cluster := harness.StartCluster(t, harness.ClusterOptions{Size: 3, Edit: func(i int, config string) string {
		config = strings.Replace(config, "peregrine {", "peregrine { "+options+"\n", 1)
		return edit(i, fmt.Sprintf("%sserver_tags: [n%d]\n", config, i))
	}})
	return &site{T: t, cluster: cluster, servers: cluster.Servers, nc: harness.Connect(t, cluster.Servers[0])}
}

// run runs a subtest with its own connection, and then deletes all streams.
func (s *site) run(name string, test func(*site)) {
	s.Run(name, func(t *testing.T) {
		test(&site{T: t, cluster: s.cluster, servers: s.servers, nc: harness.Connect(t, s.servers[0])})
	})
	for _, stream := range s.api("STREAM.NAMES", "").Streams {
		s.api("STREAM.DELETE."+stream, "")
	}
}

// answer has the members of all answers that the tests read.
type answer struct {
	Error *struct {
		Code        int
		Description string
	}
	Seq     int
	Streams []string
	Cluster struct{ Leader string }
	Message struct{ Hdrs, Data []byte }
	State   struct {
		Last int `json:"last_seq"`
	}
}

// message makes a message. Each header is "Name: value".
func message(subject, body string, headers ...string) *nats.Msg {
	m := nats.NewMsg(subject)
	m.Data = []byte(body)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		m.Header.Set(name, value)
	}
	return m
}

func (s *site) request(m *nats.Msg) (a answer) {
	s.Helper()
	reply, err := s.nc.RequestMsg(m, harness.Patience)
	harness.Must(s, err)
	harness.Must(s, json.Unmarshal(reply.Data, &a))
	return a
}

func (s *site) publish(subject, body string, headers ...string) answer {
	s.Helper()
	a := s.request(message(subject, body, headers...))
	if a.Error != nil {
		s.Fatalf("%s: %s", subject, a.Error.Description)
	}
	return a
}

func (s *site) api(endpoint, body string) answer {
	s.Helper()
	return s.publish("$JS.API."+endpoint, body)
}

// create creates a stream with one replica on a server. Its subjects begin with its name. settings are further JSON members.
func (s *site) create(name string, server int, settings ...string) {
	s.Helper()
	if s.cluster != nil {
		settings = append(settings, fmt.Sprintf(`"placement":{"tags":["n%d"]}`, server))
	}
	s.define(name, settings)
	s.settle()
}

// createReplicated is create for a stream with a replica on each server.
func (s *site) createReplicated(name string, leader int, settings ...string) {
	s.Helper()
	s.define(name, append(settings, fmt.Sprint(`"num_replicas":`, len(s.servers))))
	want := fmt.Sprint("n", leader)
	harness.Poll(s.T, want+" leads "+name, func() bool {
		if s.cluster == nil || s.request(message("$JS.API.STREAM.INFO."+name, "")).Cluster.Leader == want {
			return true
		}
		s.request(message("$JS.API.STREAM.LEADER.STEPDOWN."+name, `{"placement":{"preferred":"`+want+`"}}`))
		return false
	})
	s.settle()
}

func (s *site) define(name string, settings []string) {
	s.Helper()
	settings = append(settings, fmt.Sprintf(`"name":%q,"subjects":["%s.>"]`, name, name))
	s.api("STREAM.CREATE."+name, "{"+strings.Join(settings, ",")+"}")
}

// settle waits until each server knows the subscriptions of all others.
func (s *site) settle() {
	harness.Flush(s.T, s.nc)
	var clients []*nats.Conn
	for _, server := range s.servers {
		nc := harness.Connect(s.T, server)
		defer nc.Close()
		for _, other := range clients {
			harness.Heard(s.T, nc, other)
			harness.Heard(s.T, other, nc)
		}
		clients = append(clients, nc)
	}
}

func republish(source, destination string) string {
	return fmt.Sprintf(`"republish":{"src":%q,"dest":%q}`, source, destination)
}

// listen returns the messages on some subjects, in the order in which they arrive on the connection.
func (s *site) listen(nc *nats.Conn, subjects ...string) <-chan *nats.Msg {
	messages := make(chan *nats.Msg, 1<<16)
	for _, subject := range subjects {
		_, err := nc.ChanSubscribe(subject, messages)
		harness.Must(s, err)
	}
	harness.Flush(s.T, nc)
	s.settle()
	return messages
}

func (s *site) next(messages <-chan *nats.Msg) *nats.Msg {
	s.Helper()
	select {
	case m := <-messages:
		return m
	case <-time.After(harness.Patience):
		s.Fatal("a message is missing")
		return nil
	}
}

// sequence returns the sequence of a republished message in its first stream.
func sequence(m *nats.Msg) int {
	seq, _ := strconv.Atoi(m.Header.Get("Nats-Sequence"))
	return seq
}

func (s *site) last(stream string) int { return s.api("STREAM.INFO."+stream, "").State.Last }

var droppedMetric = regexp.MustCompile(`(?m)^peregrine_messages_dropped_total\S* (\d+)$`)

// dropped returns the sum of the metric on some servers.
func (s *site) dropped(servers ...*harness.Server) (sum int) {
	s.Helper()
	for _, server := range servers {
		response, err := http.Get("http://" + server.Monitor + "/metrics")
		harness.Must(s, err)
		page, err := io.ReadAll(response.Body)
		response.Body.Close()
		harness.Must(s, err)
		match := droppedMetric.FindSubmatch(page)
		if match == nil {
			s.Fatal("the metric of dropped messages is missing")
		}
		n, _ := strconv.Atoi(string(match[1]))
		sum += n
	}
	return sum
}
