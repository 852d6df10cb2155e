package moving

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// accounts are those of every server here. The second has the name of a folder of Peregrine.
var accounts = []string{"APP", "log"}

// site is a store_dir with its configuration.
type site struct {
	t           *testing.T
	dir, config string
	back        func() // prepares the restart of nats-server; may be nil
}

// newSite returns an empty site. more is added to the block jetstream.
func newSite(t *testing.T, more string) *site {
	s := &site{t: t, dir: filepath.Join(t.TempDir(), "store"), config: filepath.Join(t.TempDir(), "server.conf")}
	s.configure(more)
	return s
}

func (s *site) configure(more string) {
	text := fmt.Sprintf("jetstream { store_dir: %q\n%s\n}\naccounts {\n", s.dir, more)
	for _, name := range accounts {
		text += fmt.Sprintf("%s { jetstream: enabled, users: [{user: %[1]s, password: x}] }\n", name)
	}
	harness.Must(s.t, os.WriteFile(s.config, []byte(text+"}\n"), 0o644))
}

func (s *site) start(seat harness.Seat) *harness.Server {
	s.t.Helper()
	server := harness.Start(s.t, seat, "-c", s.config)
	server.Await("Server is ready")
	return server
}

// startProgram starts another version of nats-server.
func (s *site) startProgram(path string) *harness.Server {
	server := harness.Run(s.t, harness.Reference, path, "-c", s.config, "-a", "127.0.0.1", "-p", "-1")
	server.Addr = server.Await(`Listening for client connections on (\S+)`)[1]
	server.Await("Server is ready")
	return server
}

// noSignal only tells the harness that a process may end.
const noSignal = syscall.Signal(0)

// peregrine runs a sub-command, checks its exit status and that its output has the wanted texts.
func (s *site) peregrine(status int, command string, wanted ...string) string {
	s.t.Helper()
	cmd := exec.Command(harness.Binary(s.t, harness.Peregrine), append(strings.Fields(command), "-c", s.config)...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != status {
		s.t.Fatalf("%s: %v, want status %d\n%s", command, err, status, out)
	}
	for _, text := range wanted {
		if !bytes.Contains(out, []byte(text)) {
			s.t.Fatalf("%s does not say %q:\n%s", command, text, out)
		}
	}
	return string(out)
}

// files describes the files below a folder of the store_dir: name, mode, time and content.
func (s *site) files(folder string) (all string) {
	s.t.Helper()
	harness.Must(s.t, filepath.WalkDir(filepath.Join(s.dir, folder), func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		content, _ := os.ReadFile(name) // a folder has none
		all += fmt.Sprintf("%s %s %s %x\n", name, info.Mode(), info.ModTime(), sha256.Sum256(content))
		return nil
	}))
	return all
}

// file returns the path of a file of a stream in the first account.
func (s *site) file(name string) string {
	return filepath.Join(s.dir, "jetstream", accounts[0], "streams", name)
}

type object = map[string]any

// client uses the JetStream API of one account.
type client struct {
	t *testing.T
	*nats.Conn
}

func connect(t *testing.T, s *harness.Server, account string) *client {
	return &client{t, harness.Connect(t, s, nats.UserInfo(account, "x"), nats.NoReconnect())}
}

func decode(t *testing.T, text []byte) (o object) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	harness.Must(t, d.Decode(&o))
	return o
}

// send makes a request with headers, which are pairs of name and value, and fails if it is refused.
func (c *client) send(subject, body string, headers ...string) (o object) {
	c.t.Helper()
	m := nats.NewMsg(subject)
	m.Data = []byte(body)
	for pair := range slices.Chunk(headers, 2) {
		m.Header.Set(pair[0], pair[1])
	}
	patience, end := harness.Patience, time.Now()
	if c.ConnectedClusterName() != "" { // leaders may change at any time
		patience, end = 5*time.Second, end.Add(harness.Patience)
		if !strings.HasPrefix(subject, "$") { // repeating a slow publish would store it twice
			patience = settleTime
		}
	}
	for {
		answer, err := c.RequestMsg(m, patience)
		if err == nil {
			if o = decode(c.t, answer.Data); o["error"] == nil {
				return o
			}
			const noPeers = 10005 // nats-server has not heard from all servers yet
			refusal := o["error"].(object)
			err = fmt.Errorf("%v", refusal)
			if number(refusal["code"]) < 500 && number(refusal["err_code"]) != noPeers {
				end = time.Time{}
			}
		}
		if time.Now().After(end) {
			c.t.Fatalf("%s %.200s: %v", subject, body, err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (c *client) api(subject, body string) object {
	c.t.Helper()
	return c.send("$JS.API."+subject, body)
}

// stream creates a stream that takes the subjects below its name. more has further members, each after a comma.
func (c *client) stream(name, more string) {
	c.t.Helper()
	c.api("STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":["%s.>"]%s}`, name, name, more))
}

// consumer creates a durable consumer whose deliveries wait for a century.
func (c *client) consumer(stream, name, more string) {
	c.t.Helper()
	c.api("CONSUMER.CREATE."+stream+"."+name,
		fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":%q,"ack_policy":"explicit","ack_wait":3153600000000000000%s}}`, stream,
			name, more))
}

// fetch returns up to n messages that are ready now.
func (c *client) fetch(stream, consumer string, n int) (msgs []*nats.Msg) {
	c.t.Helper()
	sub, err := c.SubscribeSync(c.NewInbox())
	harness.Must(c.t, err)
	defer sub.Unsubscribe()
	harness.Must(c.t, c.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+stream+"."+consumer, sub.Subject,
		fmt.Appendf(nil, `{"batch":%d,"no_wait":true}`, n)))
	for len(msgs) < n {
		m, err := sub.NextMsg(harness.Patience)
		if errors.Is(err, nats.ErrNoResponders) && c.ConnectedClusterName() != "" { // the leader's interest is still on its way
			break
		}
		harness.Must(c.t, err)
		if m.Reply == "" {
			break
		}
		msgs = append(msgs, m)
	}
	return msgs
}

// take waits for n messages. nats-server acknowledges a message before its consumers count it, so one fetch may miss it.
func (c *client) take(stream, consumer string, n int) (msgs []*nats.Msg) {
	c.t.Helper()
	harness.Poll(c.t, fmt.Sprintf("%d messages of %s", n, consumer), func() bool {
		msgs = append(msgs, c.fetch(stream, consumer, n-len(msgs))...)
		return len(msgs) == n
	})
	return msgs
}

func (c *client) answer(m *nats.Msg, verb string) {
	c.t.Helper()
	_, err := c.Request(m.Reply, []byte(verb), harness.Patience)
	harness.Must(c.t, err)
}

func number(v any) int64 {
	n, _ := v.(json.Number).Int64()
	return n
}

func (c *client) state(stream string) object {
	c.t.Helper()
	return c.api("STREAM.INFO."+stream, "")["state"].(object)
}

// await waits until a stream has a number of messages.
func (c *client) await(stream string, msgs int64) {
	c.t.Helper()
	harness.Poll(c.t, fmt.Sprintf("%d messages in %s", msgs, stream), func() bool { return number(c.state(stream)["messages"]) == msgs })
}

func (c *client) names(request, list string) (names []string) {
	all, _ := c.api(request, "")[list].([]any)
	for _, name := range all {
		names = append(names, name.(string))
	}
	return names
}

// report returns all that a server tells about its streams, messages and consumers, by path.
func report(t *testing.T, s *harness.Server) map[string]string {
	return reportPart(t, s, func(string) bool { return true })
}

// reportPart is report for the streams and consumers with the wanted paths.
func reportPart(t *testing.T, s *harness.Server, wanted func(path string) bool) map[string]string {
	facts := map[string]string{}
	for _, account := range accounts {
		c := connect(t, s, account)
		streams := c.names("STREAM.NAMES", "streams")
		facts[account] = fmt.Sprint(streams)
		for _, stream := range streams {
			at := account + "/" + stream
			if !wanted(at) {
				continue
			}
			info := c.api("STREAM.INFO."+stream, `{"deleted_details":true,"subjects_filter":">"}`)
			state := info["state"].(object)
			if number(state["last_seq"]) == 0 { // nats-server counts the sequence 0 as deleted
				delete(state, "deleted")
				delete(state, "num_deleted")
			}
			state["deleted"] = fmt.Sprint(state["deleted"])
			config := info["config"].(object)
			if window := config["duplicate_window"]; config["sources"] != nil && window != nil && number(window) == 120e9 {
				delete(config, "duplicate_window") // only Peregrine has this default with sources
			}
			flatten(facts, at, object{"config": config, "created": info["created"], "state": state})
			for seq, left := number(state["first_seq"]), number(state["messages"]); left > 0; left-- {
				m := c.api("STREAM.MSG.GET."+stream, fmt.Sprintf(`{"seq":%d,"next_by_subj":">"}`, seq))["message"].(object)
				facts[fmt.Sprint(at, "/", m["seq"])] = fmt.Sprintf("%v %v %v %.6x", m["subject"], m["time"], m["hdrs"],
					sha256.Sum256(fmt.Append(nil, m["data"])))
				seq = number(m["seq"]) + 1
			}
			consumers := c.names("CONSUMER.NAMES."+stream, "consumers")
			facts[at+"/consumers"] = fmt.Sprint(consumers)
			for _, consumer := range consumers {
				if wanted(at + "/" + consumer) {
					flatten(facts, at+"/"+consumer, c.api("CONSUMER.INFO."+stream+"."+consumer, ""))
				}
			}
		}
		c.Close()
	}
	return facts
}

// passing are the members of answers that no restart keeps.
var passing = []string{"ts", "cluster", "last_active", "pause_remaining", "_nats.ver", "_nats.level"}

func flatten(facts map[string]string, at string, value any) {
	switch v := value.(type) {
	case object:
		for name, member := range v {
			if !slices.Contains(passing, name) {
				flatten(facts, at+"/"+name, member)
			}
		}
	case []any:
		for i, element := range v {
			flatten(facts, fmt.Sprint(at, "/", i), element)
		}
	default:
		facts[at] = fmt.Sprint(v)
	}
}

// same fails the test for each fact of nats-server that Peregrine does not report.
func same(t *testing.T, want, got map[string]string) {
	t.Helper()
	wrong := 0
	for _, at := range slices.Sorted(maps.Keys(want)) {
		if got[at] != want[at] {
			if wrong++; wrong <= 30 {
				t.Errorf("%s: Peregrine has %.200q, nats-server %.200q", at, got[at], want[at])
			}
		}
	}
	if len(want) < 20 {
		t.Errorf("only %d facts", len(want))
	}
}
