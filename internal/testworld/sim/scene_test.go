package sim

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// A scene is a cluster whose clients and faults follow a script. The seed chooses the settings and the order of steps.
type scene struct {
	*virtual.Scheduler
	network *node.Network
	nodes   []*node.Node
	log     []string
	via     *node.Node // requests go to this node; nil: to the first one that is well
	conns   map[*node.Node]*node.Conn
	inboxes int
}

// play runs a script with some seeds.
func play(t *testing.T, servers int, count uint64, script func(*scene), adjust ...func(*node.Settings)) {
	seeds.Each(t, max(seeds.Count((count+2)/3, count), *runs), func(t *testing.T, seed uint64) {
		c := newScene(seed)
		if *trace != "" {
			f, err := os.Create(*trace)
			if err != nil {
				t.Fatal(err)
			}
			w := bufio.NewWriter(f)
			defer f.Close()
			defer w.Flush()
			c.Trace = io.MultiWriter(c, w)
		}
		if settings, failure := c.perform(servers, script, adjust...); failure != nil {
			t.Fatalf("%v\nsettings: %+v\n%s", failure, settings, strings.Join(c.log[max(len(c.log)-60, 0):], ""))
		}
	})
}

// unnumbered selects the path of publishes that come from a hub, or from a routed server without JetStream.
func unnumbered(s *node.Settings) { s.Unnumbered = true }

// playBothPaths is play with numbered publishes, and without.
func playBothPaths(t *testing.T, servers int, count uint64, script func(*scene), adjust ...func(*node.Settings)) {
	t.Run("numbered", func(t *testing.T) { play(t, servers, count, script, adjust...) })
	t.Run("unnumbered", func(t *testing.T) { play(t, servers, count, script, append(adjust, unnumbered)...) })
}

func newScene(seed uint64) *scene {
	c := &scene{Scheduler: virtual.New(seed), conns: map[*node.Node]*node.Conn{}}
	c.Trace = c
	return c
}

// perform starts the servers, runs a script, and stops them.
func (c *scene) perform(servers int, script func(*scene), adjust ...func(*node.Settings)) (node.Settings, *virtual.Failure) {
	settings := node.Draw(c.Random("settings"), servers)
	settings.Window = 8 << 10
	for _, f := range adjust {
		f(&settings)
	}
	return settings, c.Run(func() {
		c.network = node.NewNetwork(c.Scheduler)
		for range servers {
			c.nodes = append(c.nodes, c.network.Start(settings, node.Plants{}))
		}
		c.Sleep(5 * time.Second)
		script(c)
		for _, n := range c.nodes {
			n.CheckReservations()
		}
		for _, n := range c.nodes {
			n.ShutDown()
		}
	})
}

// Write takes a line of the trace, and keeps those of the servers' logs.
func (c *scene) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("JetStream")) || bytes.Contains(line, []byte("engine:")) || bytes.Contains(line, []byte(" fault ")) {
		c.log = append(c.log, string(line))
	}
	return len(line), nil
}

// logged counts the lines of the logs that have a text.
func (c *scene) logged(text string) (n int) {
	for _, line := range c.log {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

func (c *scene) require(ok bool, format string, args ...any) {
	if !ok {
		c.Abort(virtual.Diverged, format, args...)
	}
}

// await repeats a check until it returns "".
func (c *scene) await(check func() (problem string)) {
	for end := c.Now() + int64(time.Minute); ; c.Sleep(100 * time.Millisecond) {
		problem := check()
		if problem == "" {
			return
		}
		c.require(c.Now() < end, "after a minute: %s", problem)
	}
}

// try sends one request, and decodes the answer into result. The answer has no subject if none has come.
func (c *scene) try(m node.Message, result any) (answer node.Message, problem string) {
	n := c.via
	if i := slices.IndexFunc(c.nodes, func(n *node.Node) bool { return !n.Unwell() }); n == nil && i >= 0 {
		n = c.nodes[i]
	}
	if n == nil || n.Unwell() {
		return answer, "no server"
	}
	conn := c.conns[n]
	if conn == nil || conn.Ended() {
		conn = n.Dial(false)
		c.conns[n] = conn
		conn.Subscribe(fmt.Sprintf("_INBOX.%d.>", slices.Index(c.nodes, n)))
		c.Sleep(10 * time.Millisecond) // the other servers hear of the inbox
	}
	c.inboxes++
	m.Reply = fmt.Sprintf("_INBOX.%d.%d", slices.Index(c.nodes, n), c.inboxes)
	for conn.Publish(m); answer.To != m.Reply; {
		var err error
		if answer, err = conn.Next(2 * time.Second); err != nil {
			return node.Message{}, m.To + ": " + err.Error()
		}
	}
	var envelope struct{ Error *api.Error }
	if bytes.HasPrefix(answer.Header, []byte("NATS/1.0 ")) || (json.Unmarshal(answer.Payload, &envelope) == nil && envelope.Error != nil) {
		return answer, fmt.Sprintf("%s: %s%s", m.To, answer.Header, answer.Payload)
	}
	if result != nil {
		c.require(json.Unmarshal(answer.Payload, result) == nil, "%s: %s", m.To, answer.Payload)
	}
	return answer, ""
}

// call repeats a request to the API until it succeeds.
func (c *scene) call(endpoint, body string, result any) (answer node.Message) {
	c.await(func() (problem string) {
		answer, problem = c.try(node.Message{To: "$JS.API." + endpoint, Payload: []byte(body)}, result)
		return problem
	})
	return answer
}

// create creates a stream for the subject with its name, and the durable consumer D.
func (c *scene) create(name, storage string, replicas int) {
	c.call("STREAM.CREATE."+name,
		fmt.Sprintf(`{"name":%q,"subjects":[%[1]q],"storage":%q,"num_replicas":%d,"allow_direct":true,"duplicate_window":3600000000000}`,
			name, storage, replicas), nil)
	c.addConsumer(name, "D")
}

func (c *scene) addConsumer(stream, name string) {
	c.call("CONSUMER.CREATE."+stream+"."+name,
		fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":%q,"ack_policy":"explicit"}}`, stream, name), nil)
}

func numbered(stream string, number int) node.Message {
	return node.Message{To: stream, Header: fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", number),
		Payload: fmt.Appendf(nil, "#%0300d", number)}
}

// publish stores the messages with some numbers, which must become their sequences.
func (c *scene) publish(stream string, first, last int) {
	for number := first; number <= last; number++ {
		var ack struct{ Seq int }
		c.await(func() (problem string) {
			_, problem = c.try(numbered(stream, number), &ack)
			return problem
		})
		c.require(ack.Seq == number, "message %d of %s has the sequence %d", number, stream, ack.Seq)
	}
}

// consume takes the message with a number from the consumer D, and acknowledges it.
func (c *scene) consume(stream string, number int) {
	m := c.call("CONSUMER.MSG.NEXT."+stream+".D", `{"batch":1,"no_wait":true}`, nil)
	c.require(bytes.Equal(m.Payload, numbered(stream, number).Payload), "want message %d, got %s", number, m.Reply)
	_, problem := c.try(node.Message{To: m.Reply}, nil)
	c.require(problem == "", "%s", problem)
}

func (c *scene) node(name string) *node.Node { return c.nodes[name[1]-'1'] }

// settle waits until all replicas of a stream are current, and returns their nodes, the leader first.
func (c *scene) settle(stream string) (info api.StreamInfo, members []*node.Node) {
	c.await(func() string {
		info = api.StreamInfo{}
		answer := c.call("STREAM.INFO."+stream, "", &info)
		members = []*node.Node{c.node(info.Cluster.Leader)}
		for _, peer := range info.Cluster.Replicas {
			if peer.Current && !peer.Offline {
				members = append(members, c.node(peer.Name))
			}
		}
		if len(members) != info.Config.Replicas {
			return string(answer.Payload)
		}
		return ""
	})
	c.Sleep(time.Second)
	return info, members
}

// lead moves the leadership of a stream to a node.
func (c *scene) lead(stream string, n *node.Node) {
	c.await(func() string {
		if _, members := c.settle(stream); members[0] == n {
			return ""
		}
		c.try(node.Message{To: "$JS.API.STREAM.LEADER.STEPDOWN." + stream,
			Payload: fmt.Appendf(nil, `{"placement":{"preferred":"n%d"}}`, slices.Index(c.nodes, n)+1)}, nil)
		return "another node leads"
	})
}

// expect checks that each replica has the messages from first to last, by their number and by both ends.
func (c *scene) expect(stream string, first, last int) {
	info, members := c.settle(stream)
	c.require(int(info.State.Msgs) == last-first+1 && int(info.State.LastSeq) == last, "%s has %+v, want %d to %d", stream, info.State,
		first, last)
	before := c.via
	for _, c.via = range members {
		for _, number := range []int{first, last}[:2*min(last, 1)] {
			c.await(func() string {
				m := c.call("DIRECT.GET."+stream, fmt.Sprintf(`{"seq":%d}`, number), nil)
				c.require(bytes.Equal(m.Payload, numbered(stream, number).Payload), "message %d is %s", number, m.Payload)
				if c.nodes[m.From] != c.via {
					return "a replica answers no gets"
				}
				return ""
			})
		}
	}
	c.via = before
}

// away cuts nodes off for a time, and sends requests to another one.
func (c *scene) away(d time.Duration, nodes ...*node.Node) {
	others := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node.Node) bool { return slices.Contains(nodes, n) })
	c.network.Partition(nodes, others, false, d)
	c.via = others[0]
}

// folders counts the folders of streams on a node whose path has a text.
func folders(n *node.Node, text string) int {
	seen := map[string]bool{}
	for _, name := range n.Files() {
		if _, rest, ok := strings.Cut(name, text); ok {
			folder, _, _ := strings.Cut(rest, "/")
			seen[folder] = true
		}
	}
	return len(seen)
}
