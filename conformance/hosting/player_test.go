package hosting

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// example is one behaviour. Its script runs in both seats.
type example struct {
	name string // the line that it covers, and what that says
	play func(p *player)
}

// compare plays the examples side by side.
func compare(t *testing.T, examples []example) {
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				p := newPlayer(t, seat)
				e.play(p)
				return p.transcript.String()
			})
		})
	}
}

// player runs a script in one seat and writes down what its user sees.
type player struct {
	t      *testing.T
	seat   harness.Seat
	dir    string
	server *harness.Server
	conns  map[string]*nats.Conn  // by user
	logins map[string]nats.Option // of users that do not have the password x

	uncounted  bool // the number of requests depends on how long things take
	transcript strings.Builder
}

func newPlayer(t *testing.T, seat harness.Seat) *player {
	return &player{t: t, seat: seat, dir: t.TempDir(), conns: map[string]*nats.Conn{}, logins: map[string]nats.Option{}}
}

func (p *player) note(format string, args ...any) { fmt.Fprintf(&p.transcript, format+"\n", args...) }

// configure writes the configuration. $DIR is the folder of the player, which has the streams,
// too.
func (p *player) configure(text string) (file string) {
	file = filepath.Join(p.dir, "server.conf")
	text = "server_name: one\n" + strings.ReplaceAll(text, "$DIR", p.dir)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		p.t.Fatal(err)
	}
	return file
}

// start runs a server. The streams are in the player's folder unless the configuration says
// otherwise.
func (p *player) start(config string, flags ...string) {
	p.t.Helper()
	flags = append([]string{"-c", p.configure(config), "-m", "-1"}, flags...)
	if !strings.Contains(config, "store_dir") {
		flags = append(flags, "-sd", p.dir)
	}
	p.server = harness.Start(p.t, p.seat, flags...)
}

// refused notes how a start fails.
func (p *player) refused(config string, flags ...string) {
	p.t.Helper()
	s := harness.Launch(p.t, p.seat, append([]string{"-a", "127.0.0.1", "-p", "-1", "-c", p.configure(config), "-sd", p.dir}, flags...)...)
	if _, ready := s.Log.Await(`Server is ready$`, harness.Patience); ready {
		p.note("it starts")
		s.Kill()
		return
	}
	code, lines := s.Exit(), s.Log.Lines()
	last := ""
	if len(lines) > 0 {
		last = p.steady(lines[len(lines)-1])
	}
	p.note("exit status %d: %s", code, last)
}

// stop ends the server; start runs another one on the same streams.
func (p *player) stop() {
	p.t.Helper()
	for user, nc := range p.conns {
		nc.Close()
		delete(p.conns, user)
	}
	p.server.Stop()
}

// reload changes the configuration and notes what the server says.
func (p *player) reload(config string) {
	p.t.Helper()
	const done = `(Reloaded server configuration|Failed to reload server configuration.*)`
	before := p.server.Log.Count(done)
	p.configure(config)
	p.server.Signal(syscall.SIGHUP)
	p.server.AwaitCount(done, before+1)
	line := ""
	for _, l := range p.server.Log.Lines() {
		if m := regexp.MustCompile(done).FindString(l); m != "" {
			line = m
		}
	}
	p.note("reload: %s", harness.WithoutRefusedOption(p.steady(line)))
}

// as returns the connection of a user, whose password is x; "" is a server without users.
func (p *player) as(user string) *nats.Conn {
	p.t.Helper()
	if nc := p.conns[user]; nc != nil {
		return nc
	}
	options := []nats.Option{nats.Timeout(harness.Patience), nats.MaxReconnects(-1), nats.ReconnectWait(0)}
	if login := p.logins[user]; login != nil {
		options = append(options, login)
	} else if user != "" {
		options = append(options, nats.UserInfo(user, "x"))
	}
	nc, err := nats.Connect(p.server.URL(), options...)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(nc.Close)
	p.conns[user] = nc
	return nc
}

// again connects a user whose account is back: nats-server may need a second to know it.
func (p *player) again(user string) {
	p.t.Helper()
	p.conns[user].Close()
	harness.Poll(p.t, user+" can log in", func() bool {
		nc, err := nats.Connect(p.server.URL(), nats.Timeout(harness.Patience), p.logins[user])
		if err == nil {
			p.t.Cleanup(nc.Close)
			p.conns[user] = nc
		}
		return err == nil
	})
}

// ask sends a request and notes the answer.
func (p *player) ask(user, subject, body string, headers ...string) *nats.Msg {
	p.t.Helper()
	m := p.request(user, subject, body, headers...)
	p.note("%s %s\n%s", p.steady(subject), body, p.shown(m))
	return m
}

// request sends a request. The answer is nil if nobody listens.
func (p *player) request(user, subject, body string, headers ...string) *nats.Msg {
	p.t.Helper()
	m := nats.NewMsg(subject)
	m.Data = []byte(strings.ReplaceAll(body, "$DIR", p.dir))
	for _, line := range headers {
		key, value, _ := strings.Cut(line, ": ")
		m.Header[key] = append(m.Header[key], value)
	}
	answer, err := p.as(user).RequestMsg(m, harness.Patience)
	if err == nats.ErrNoResponders {
		return nil
	}
	if err != nil {
		p.t.Fatalf("%s %s: %v", subject, body, err)
	}
	return answer
}

func (p *player) shown(m *nats.Msg) string {
	if m == nil {
		return "  no responders"
	}
	text := ""
	for _, key := range []string{"Status", "Description", "Nats-Stream", "Nats-Subject", "Nats-Sequence"} {
		if v := m.Header.Get(key); v != "" {
			text += "  " + key + ": " + v + "\n"
		}
	}
	return text + p.json(m.Data)
}

// api asks the JetStream API.
func (p *player) api(user, endpoint, body string) {
	p.t.Helper()
	p.ask(user, "$JS.API."+endpoint, body)
}

// make creates something that the script needs; an error ends the test.
func (p *player) make(user, endpoint, body string) {
	p.t.Helper()
	m := p.request(user, "$JS.API."+endpoint, body)
	if m == nil || strings.Contains(string(m.Data), `"error"`) {
		p.t.Fatalf("%s %s: %+v", endpoint, body, m)
	}
}

// publish stores messages of a user.
func (p *player) publish(user, subject string, n int) {
	p.t.Helper()
	for range n {
		if m := p.request(user, subject, "hello"); m == nil || strings.Contains(string(m.Data), `"error"`) {
			p.t.Fatalf("%s: %+v", subject, m)
		}
	}
}

// page notes a monitoring page, or a part of it.
func (p *player) page(path string, part ...string) {
	p.t.Helper()
	status, body := p.get(path)
	p.note("%s %v: %d\n%s", path, part, status, p.json(member(p, body, part...)))
}

// member returns a part of a document, found by the names of members.
func member(p *player, document []byte, names ...string) []byte {
	p.t.Helper()
	for _, name := range names {
		var object map[string]json.RawMessage
		if err := json.Unmarshal(document, &object); err != nil {
			p.t.Fatalf("%v in %s", err, document)
		}
		document = object[name]
	}
	return document
}

func (p *player) get(path string) (status int, body []byte) {
	p.t.Helper()
	response, err := http.Get("http://" + p.server.Monitor + path)
	if err != nil {
		p.t.Fatal(err)
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		p.t.Fatal(err)
	}
	return response.StatusCode, body
}

// subscribe listens as a user; next waits for what comes.
func (p *player) subscribe(user, subject string) *nats.Subscription {
	p.t.Helper()
	sub, err := p.as(user).SubscribeSync(subject)
	if err == nil {
		err = p.as(user).FlushTimeout(harness.Patience)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	return sub
}

func (p *player) next(sub *nats.Subscription) *nats.Msg {
	p.t.Helper()
	m, err := sub.NextMsg(harness.Patience)
	if err != nil {
		p.t.Fatalf("%s: %v", sub.Subject, err)
	}
	return m
}

// send publishes as a user.
func (p *player) send(user, subject, reply, body string, headers ...string) {
	p.t.Helper()
	m := nats.NewMsg(subject)
	m.Reply, m.Data = reply, []byte(body)
	for _, line := range headers {
		key, value, _ := strings.Cut(line, ": ")
		m.Header[key] = append(m.Header[key], value)
	}
	if err := p.as(user).PublishMsg(m); err != nil {
		p.t.Fatal(err)
	}
}
