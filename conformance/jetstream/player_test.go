package jetstream

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

var patience = flag.Duration("patience", harness.Patience, "how `long` a step of a script waits")

// A player takes the steps of one case on one server and writes down what comes back. testdata/README.txt explains the steps.
type player struct {
	t        testing.TB
	patience time.Duration
	server   *harness.Server
	user     string
	clients  map[string]*client // by user
	boxes    map[string]*box    // by name
	heading  []string           // header lines of the next message
	steady   steadier
	// replicas is added to the configuration of each stream, with a leading comma.
	replicas string
	out      []string // per step: the step and what came

	pulled *frame // which the step ack answers
	answer []byte // of the last request, for until
	backup []byte
	saved  json.RawMessage // the configuration that came with backup
	stuck  bool            // a step has waited in vain, so none is taken any more

	restart func(signal os.Signal) *harness.Server // nil: the server is shared
	reload  func(config string)
}

func newPlayer(t testing.TB, server *harness.Server, user string) *player {
	p := &player{t: t, server: server, user: user, patience: *patience, clients: map[string]*client{}, boxes: map[string]*box{}}
	p.steady.times = map[string]string{}
	return p
}

// hangUp closes all connections. The next step opens a new one.
func (p *player) hangUp() {
	for _, c := range p.clients {
		c.conn.Close()
	}
	clear(p.clients)
}

// silence is how long a step waits for an answer that shall not come.
const silence = 700 * time.Millisecond

func (p *player) client() *client {
	if p.clients[p.user] == nil {
		p.clients[p.user] = dial(p.t, p.server.Addr, p.user)
	}
	return p.clients[p.user]
}

func (p *player) header() string {
	if len(p.heading) == 0 {
		return ""
	}
	lines := p.heading
	p.heading = nil
	if !strings.HasPrefix(lines[0], "NATS/1.0") {
		lines = append([]string{"NATS/1.0"}, lines...)
	}
	return strings.Join(lines, "\r\n") + "\r\n\r\n"
}

// note adds a line to what came.
func (p *player) note(format string, args ...any) {
	p.out[len(p.out)-1] += "\n    " + fmt.Sprintf(format, args...)
}

// fail ends the case.
func (p *player) fail(format string, args ...any) {
	p.t.Fatalf("%s\nafter\n%s", fmt.Sprintf(format, args...), strings.Join(p.out, "\n"))
}

func (p *player) number(text string) int {
	n, err := strconv.Atoi(text)
	harness.Must(p.t, err)
	return n
}

func (p *player) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	harness.Must(p.t, err)
	return d
}

func (p *player) play(steps []string) []string {
	for _, step := range steps {
		p.out = append(p.out, step)
		if p.stuck {
			continue
		}
		p.step(step)
		for _, c := range p.clients {
			for len(c.errors) > 0 {
				p.note("%s", <-c.errors)
			}
		}
	}
	return p.out
}

func (p *player) step(step string) {
	for shown, real := range p.steady.ids {
		step = strings.ReplaceAll(step, "<"+shown+">", real)
	}
	verb, rest, _ := strings.Cut(step, " ")
	first, second, _ := strings.Cut(rest, " ")
	first = expand(first)
	switch verb {
	case "header":
		p.heading = append(p.heading, expand(rest))
	case "as":
		p.user = rest
	case "partner", "guest":
		user := p.user
		defer func() { p.user = user }()
		p.user += "-" + verb
		p.step(rest)
	case "show":
		m := p.request("$JS.API."+first, p.header(), "")
		m.body = configuration.ReplaceAllString(m.body, "")
		p.note("%s", p.steady.message(m))
	case "pub":
		if m := p.request(first, p.header(), expand(second)); !strings.HasPrefix(m.body, `{"stream":`) {
			p.note("%s", p.steady.message(m))
		}
	case "api":
		p.ask("$JS.API."+first, expand(second), p.patience)
	case "create", "update":
		p.ask("$JS.API.STREAM."+strings.ToUpper(verb)+"."+first, with(`"name":"`+first+`"`+p.replicas, expand(second)), p.patience)
	case "info":
		p.ask("$JS.API.STREAM.INFO."+first, second, p.patience)
	case "consumer", "ephemeral":
		stream, key := first, `"durable_name":"`
		if verb == "ephemeral" {
			key = `"name":"`
		}
		name, config, _ := strings.Cut(second, " ")
		body := `{"stream_name":"` + stream + `","config":` + with(key+name+`"`, expand(config)) + `}`
		p.ask("$JS.API.CONSUMER.CREATE."+stream+"."+name, body, p.patience)
	case "batch":
		p.batch(first, second)
	case "ask":
		p.ask(first, expand(second), p.patience)
	case "mute":
		p.ask(first, expand(second), silence)
	case "tell":
		p.client().publishBlock(first, "", p.header(), expand(second))
		p.client().sync()
	case "send":
		reply, body, _ := strings.Cut(second, " ")
		p.client().publishBlock(first, expand(reply), p.header(), expand(body))
	case "serve":
		p.serve(first, expand(second))
	case "all":
		p.all(first, expand(second))
	case "pull":
		p.pulled = p.ask("$JS.API.CONSUMER.MSG.NEXT."+first, second, p.patience)
		if p.pulled != nil {
			p.note("%s, ack %s", p.pulled.subject, p.steady.subject(p.pulled.reply))
		}
	case "ack":
		if p.pulled == nil || p.pulled.reply == "" {
			p.t.Fatalf("%s: nothing was pulled", step)
		}
		p.ask(p.pulled.reply, rest, p.patience)
	case "settle":
		if p.pulled != nil && p.pulled.reply != "" {
			p.ask(p.pulled.reply, "", p.patience)
		}
	case "times":
		heading := p.heading
		for i := range p.number(first) {
			p.heading = nil
			for _, line := range heading {
				p.heading = append(p.heading, strings.ReplaceAll(line, "<n>", strconv.Itoa(i+1)))
			}
			p.step(strings.ReplaceAll(second, "<n>", strconv.Itoa(i+1)))
		}
		p.heading = nil
	case "at":
		seq, step, _ := strings.Cut(second, " ")
		p.step(strings.ReplaceAll(step, "<time>", p.timeOf(first, seq)))
	case "loose":
		p.step(rest)
	case "quiet":
		before := p.out[len(p.out)-1]
		p.step(rest)
		if !p.stuck {
			p.out[len(p.out)-1] = before
		}
	case "try":
		failureOf(func() { p.step(rest) })
	case "denied":
		p.step(rest)
		p.note("%s", harness.Receive(p.t, p.client().errors, p.patience, "-ERR"))
	case "wait":
		time.Sleep(p.duration(rest))
	case "until":
		p.until(first, second)
	case "stored":
		p.stored(first)
	case "copied":
		p.copied(first, second)
	case "backup":
		p.takeBackup(first, expand(second))
	case "restore":
		p.restoreBackup(first, expand(second))
	case "restart", "kill":
		if p.restart == nil {
			p.t.Fatalf("%s: the case needs a server of its own", step)
		}
		signal := os.Interrupt
		if verb == "kill" {
			signal = os.Kill
		}
		p.server = p.restart(signal)
		p.hangUp()
	case "retire":
		p.server.Signal(syscall.SIGUSR2)
		p.server.AwaitCount("Entering lame duck mode", 1)
	case "reload":
		p.reload(rest)
	case "log":
		m, found := p.server.Log.Await(`\[[A-Z]+\] (.*`+rest+`.*)`, p.patience)
		if !found {
			p.t.Fatalf("the log has no %s", rest)
		}
		p.note("%s", m[1])
	case "refused":
		p.refused(rest)
	default:
		p.boxStep(verb, rest)
	}
}

// with puts a member in front of those of an object.
func with(member, object string) string {
	if rest := strings.TrimSpace(strings.TrimPrefix(object, "{")); rest != "" && rest != "}" {
		return "{" + member + "," + rest
	}
	return "{" + member + "}"
}

// batch sends a message of an atomic batch: its id is followed by sequence, commit header, subject
// and body.
func (p *player) batch(id, rest string) {
	words := strings.SplitN(rest, " ", 4)
	p.heading = append(p.heading, "Nats-Batch-Id: "+expand(id), "Nats-Batch-Sequence: "+words[0])
	if words[1] != "-" {
		p.heading = append(p.heading, "Nats-Batch-Commit: "+words[1])
	}
	p.ask(words[2], strings.Join(words[3:], ""), p.patience)
}

// refused notes why the server does not start with a configuration.
func (p *player) refused(config string) {
	file := filepath.Join(p.t.TempDir(), "refused.conf")
	if err := os.WriteFile(file, []byte("server_name: one\n"+config), 0o600); err != nil {
		p.t.Fatal(err)
	}
	server := harness.Launch(p.t, p.server.Seat, "-a", "127.0.0.1", "-p", "-1", "-sd", p.t.TempDir(), "-c", file)
	harness.Poll(p.t, "the server starts or ends", func() bool {
		select {
		case <-server.Exited():
			return true
		default:
			return server.Log.Count("Server is ready") > 0
		}
	})
	if server.Log.Count("Server is ready") > 0 {
		p.note("it starts")
	}
	server.Kill()
	for _, line := range append(server.Log.Lines(), server.Output.Lines()...) {
		if _, text, fatal := strings.Cut(line, "[FTL] "); fatal {
			p.note("%s", text)
		} else if strings.HasPrefix(line, "nats-server: ") {
			p.note("%s", strings.ReplaceAll(line, file, "FILE"))
		}
	}
}

// request sends a request and returns the answer.
func (p *player) request(subject, header, body string) *frame {
	m, err := p.client().request(subject, header, body, p.patience)
	if err != nil {
		p.fail("%s is not answered", subject)
	}
	return m
}

// ask sends a request and notes the answer. It returns a message of a stream, nil for all else.
func (p *player) ask(subject, body string, wait time.Duration) *frame {
	m, err := p.client().request(subject, p.header(), body, wait)
	p.answer = nil
	if errors.Is(err, errSilent) {
		if wait == p.patience {
			p.fail("%s is not answered", subject)
		}
		p.note("silence")
		return nil
	}
	p.note("%s", p.steady.message(m))
	p.answer = []byte(m.body)
	if strings.HasPrefix(m.reply, "$JS.ACK.") {
		m.subject = strings.TrimPrefix(m.subject, "_INBOX.") // as delivered; the reply tells of the stream
		return m
	}
	return nil
}

// timeOf returns when a message was stored.
func (p *player) timeOf(stream, seq string) string {
	m := p.request("$JS.API.STREAM.MSG.GET."+stream, "", `{"seq":`+seq+`}`)
	var answer struct{ Message struct{ Time string } }
	if err := json.Unmarshal([]byte(m.body), &answer); err != nil || answer.Message.Time == "" {
		p.t.Fatalf("%s %s: %s %v", stream, seq, m.body, err)
	}
	return answer.Message.Time
}

// serve answers all requests to a subject, on a connection of its own, until the case ends.
func (p *player) serve(subject, answer string) {
	c := dial(p.t, p.server.Addr, p.user)
	requests := c.subscribe(subject, "")
	c.sync()
	go func() {
		for {
			select {
			case m := <-requests.frames:
				c.publish(m.reply, "", "", answer)
			case <-p.t.Context().Done():
				return
			}
		}
	}()
}

// all sends a request and notes its answers through the first that is a status.
func (p *player) all(subject, body string) {
	c := p.client()
	inbox := c.send(subject, p.header(), body)
	for {
		m, err := next(c.answers, p.patience)
		if err != nil {
			p.fail("%s has no end", subject)
		}
		if m.subject != inbox { // late answers of earlier requests
			continue
		}
		p.note("%s", p.steady.message(m))
		if strings.HasPrefix(m.header, "NATS/1.0 ") {
			return
		}
	}
}

// until repeats a request until a member of its answer has a value, or a pattern is in it. Only the
// last answer is noted. If the condition never holds, the case ends.
func (p *player) until(condition, step string) {
	before, heading := p.out[len(p.out)-1], p.heading
	times, ids := maps.Clone(p.steady.times), maps.Clone(p.steady.ids)
	held := poll.Within(p.patience, 5*time.Millisecond, func() bool {
		p.out[len(p.out)-1], p.heading = before, heading
		p.steady.times, p.steady.ids = maps.Clone(times), maps.Clone(ids)
		p.step(step)
		return holds(condition, strings.TrimPrefix(p.out[len(p.out)-1], before), p.answer)
	})
	if !held {
		p.stuck = true
		p.note("%s%s", inVain, condition)
	}
}

// inVain begins the note of a condition that never held. nats-server may show an old lag of a mirror until the next message.
const inVain = "in vain: "

func holds(condition, noted string, answer []byte) bool {
	if pattern, ok := strings.CutPrefix(condition, "~"); ok {
		return regexp.MustCompile(pattern).MatchString(noted)
	}
	path, want, _ := strings.Cut(condition, "=")
	var value any
	if json.Unmarshal(answer, &value) != nil {
		return false
	}
	for _, name := range strings.Split(path, ".") {
		members, _ := value.(map[string]any)
		value = members[name]
	}
	return fmt.Sprint(value) == want
}

// streamState is what steps need of the state of a stream.
type streamState struct {
	Messages int
	First    int `json:"first_seq"`
	Last     int `json:"last_seq"`
}

// stateOf returns the state of a stream, in full too. Of a stream that is not there, full is nil and the
// whole answer is returned.
func (p *player) stateOf(stream string) (state streamState, full json.RawMessage, answer string) {
	m := p.request("$JS.API.STREAM.INFO."+stream, "", `{"deleted_details":true}`)
	var info struct{ State json.RawMessage }
	if err := json.Unmarshal([]byte(m.body), &info); err != nil {
		p.t.Fatal(err)
	}
	if info.State != nil {
		if err := json.Unmarshal(info.State, &state); err != nil {
			p.t.Fatal(err)
		}
	}
	return state, info.State, m.body
}

// stored notes the state of a stream and its messages.
func (p *player) stored(stream string) {
	state, full, answer := p.stateOf(stream)
	if full == nil {
		p.note("%s", answer)
		return
	}
	p.note("%s", p.steady.json(full))
	p.messages(stream, state)
}

// copied waits until a stream has all messages of its origin, and notes them.
func (p *player) copied(stream, origin string) {
	want, there, _ := p.stateOf(origin)
	if state, full, answer := p.stateOf(stream); there == nil || full == nil {
		p.note("%d messages %s", state.Messages, answer[:min(len(answer), 1)])
		return
	}
	harness.Poll(p.t, stream+" has all messages", func() bool { state, _, _ := p.stateOf(stream); return state.Messages >= want.Messages })
	state, _, _ := p.stateOf(stream)
	p.note("%d messages", state.Messages)
	p.messages(stream, state)
}

// messages notes the messages of a stream.
func (p *player) messages(stream string, state streamState) {
	for seq := state.First; seq <= state.Last; seq++ {
		m := p.request("$JS.API.STREAM.MSG.GET."+stream, "", fmt.Sprintf(`{"seq":%d}`, seq))
		var answer struct {
			Message *struct {
				Subject, Hdrs, Data, Time string
			}
		}
		if err := json.Unmarshal([]byte(m.body), &answer); err != nil {
			p.t.Fatal(err)
		}
		if found := answer.Message; found != nil {
			p.note("%d %s [%s] %s %s", seq, found.Subject, p.steady.text("hdrs", found.Hdrs), p.steady.text("data", found.Data),
				p.steady.time(found.Time))
		}
	}
}

// own starts a server for one case, on a folder that outlives it.
func own(t *testing.T, seat harness.Seat, config string) *player {
	dir := t.TempDir()
	file := filepath.Join(dir, "server.conf")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	start := func() *harness.Server {
		return harness.Start(t, seat, "-c", file, "-sd", filepath.Join(dir, "store"))
	}
	write(config)
	server := start()
	p := newPlayer(t, server, "a")
	p.restart = func(signal os.Signal) *harness.Server {
		if signal == os.Kill {
			server.Kill()
		} else if code := server.Stop(); code != 0 {
			t.Errorf("exit code %d", code)
		}
		server = start()
		return server
	}
	p.reload = func(config string) {
		const done = "Reloaded server configuration|Failed to reload"
		before := server.Log.Count(done)
		write(config)
		server.Signal(syscall.SIGHUP)
		server.AwaitCount(done, before+1)
	}
	return p
}
