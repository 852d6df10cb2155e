package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"peregrine/account"
	"peregrine/internal/system"
	"peregrine/internal/testworld/poll"
)

// program answers every service with what it was asked.
type program struct {
	answer func(service, account string) (any, error) // nil: an echo
	asked  atomic.Int64
}

func (p *program) AnswerPeer([]byte) []byte { return nil }

func (p *program) AwaitSafeStop(context.Context) {}

func (p *program) Answer(service, account string, _ []byte) (any, error) {
	p.asked.Add(1)
	if p.answer != nil {
		return p.answer(service, account)
	}
	return service + " of " + account, nil
}

func (p *program) Reload() error { return errors.New("no file") }

// withAccounts starts a server with a system account and others, with one user
// each that has the account's name.
func withAccounts(t *testing.T, p *program, names ...string) *Server {
	t.Helper()
	var defined []*account.Definition
	for _, name := range names {
		defined = append(defined, account.NewDefinition(name))
	}
	return withDefined(t, p, defined...)
}

func withDefined(t *testing.T, p *program, defined ...*account.Definition) *Server {
	t.Helper()
	c := account.Contents{System: "SYS", Accounts: append(defined, account.NewDefinition("SYS"))}
	for _, d := range c.Accounts {
		c.Users = append(c.Users, &account.User{Name: d.Name, Password: "x", Account: d.Name})
	}
	d, err := account.NewDirectory(c)
	if err != nil {
		t.Fatal(err)
	}
	s, _ := startServer(t, func(o *Options) { o.Directory, o.Program, o.AuthTimeout = d, p, clientTimeout })
	return s
}

// ask returns the payload of the answer, or its header if it has one.
func (c *client) ask(subject, body string) string {
	c.t.Helper()
	c.send(fmt.Sprintf("SUB rep 1\r\nPUB %s rep %d\r\n%s\r\n", subject, len(body), body))
	head := strings.Fields(c.line())
	text := c.line()
	if head[0] == "HMSG" {
		for line := c.line(); line != ""; line = c.line() {
			text += " " + line
		}
		c.line()
	}
	c.send("UNSUB 1\r\n")
	return text
}

// Names of accounts that would be something else in a subject get nothing that
// could be about others.
func TestAccountNamesInSubjects(t *testing.T) {
	s := withAccounts(t, new(program), "A", "PING", "a.b", "*", ">")
	for name, want := range map[string]string{
		"A": `"data":"CONNZ of A"`, "PING": "503", "a.b": "503", "*": "503", ">": "503",
	} {
		c := connectAs(t, s, name)
		for _, subject := range []string{"$SYS.REQ.SERVER.PING.CONNZ", "$SYS.REQ.ACCOUNT.PING.CONNZ"} {
			if got := c.ask(subject, ""); !strings.Contains(got, want) {
				t.Errorf("%q asks %s: %s", name, subject, got)
			}
		}
		if got := c.ask("$SYS.REQ.ACCOUNT.A.CONNZ", ""); !strings.Contains(got, "503") {
			t.Errorf("%q asks about A: %s", name, got)
		}
	}
}

// An account that is called PING may import what is about itself, and is not told
// about all accounts then.
func TestAccountCalledPing(t *testing.T) {
	ping := account.NewDefinition(system.EveryAccount)
	ping.Imports = []account.Import{{Service: true, Account: "SYS", Subject: "$SYS.REQ.ACCOUNT.PING.STATZ", Local: "counts"}}
	p := new(program)
	s := withDefined(t, p, ping)
	c := connectAs(t, s, system.EveryAccount)
	c.send("PUB counts nobody 0\r\n\r\n")
	c.sync()
	sys := connectAs(t, s, "SYS")
	if got := sys.ask("$SYS.REQ.ACCOUNT.PING.STATZ", ""); !strings.Contains(got, `"data":"STATZ of PING"`) {
		t.Error(got)
	}
	if n := p.asked.Load(); n != 1 {
		t.Errorf("%d answers were made", n)
	}
}

// However much is asked, events come, and ordinary answers too.
func TestRequestsDoNotPushEventsOut(t *testing.T) {
	release := make(chan struct{})
	p := &program{answer: func(service, _ string) (any, error) {
		if service == "CONNZ" {
			<-release
		}
		return nil, nil
	}}
	s := withAccounts(t, p, "A", "B")
	defer close(release)
	sys := connectAs(t, s, "SYS")
	sys.send("SUB $SYS.ACCOUNT.B.CONNECT 1\r\n")
	sys.sync()

	// More than the outbox holds, and more than the queue of pages.
	flood := connectAs(t, s, "A")
	const n = 2 * system.OutboxSize
	flood.send("SUB rep 1\r\n" + strings.Repeat("PUB $SYS.REQ.SERVER.PING.CONNZ nobody 0\r\n\r\n", 2000))
	go func() {
		request := strings.Repeat("PUB $SYS.REQ.USER.INFO nobody 0\r\n\r\n", 64)
		for range n / 64 {
			if _, err := flood.Write([]byte(request)); err != nil {
				return
			}
		}
	}()
	const clients = 50
	for range clients {
		connectAs(t, s, "B").Close()
	}
	for range clients {
		if line := sys.line(); !strings.HasPrefix(line, "MSG $SYS.ACCOUNT.B.CONNECT 1 ") {
			t.Fatal(line)
		}
		sys.line()
	}
	sys.send("UNSUB 1\r\n")
	if got := sys.ask("$SYS.REQ.SERVER.PING.IDZ", ""); !strings.Contains(got, s.ID()) {
		t.Error(got)
	}
	if n := s.sys.Dropped(); n > 0 {
		t.Errorf("%d events were dropped", n)
	}
}

// An account that asks without end leaves room for others to ask.
func TestRequestsOfAccountsShareQueue(t *testing.T) {
	release := make(chan struct{})
	p := &program{answer: func(string, string) (any, error) { <-release; return "fine", nil }}
	s := withAccounts(t, p, "A", "B")
	const more = 10
	const share = accountShare
	request := "PUB $SYS.REQ.SERVER.PING.CONNZ rep 0\r\n\r\n"
	a, b := connectAs(t, s, "A"), connectAs(t, s, "B")
	a.send("SUB rep 1\r\n" + request)
	poll.Stepping(t, clientTimeout, "one is being answered", a.sync, func() bool { return p.asked.Load() == 1 })
	a.send(strings.Repeat(request, share+more))
	for range more {
		a.expect("HMSG rep 1 58 58", "NATS/1.0 503", "Nats-Subject: $SYS.REQ.SERVER.PING.CONNZ", "", "")
	}
	a.sync()
	b.send("SUB rep 1\r\n" + request)
	b.sync() // it was taken: no 503 came
	close(release)
	for _, c := range []*client{a, b} {
		if head := c.line(); !strings.HasPrefix(head, "MSG rep 1 ") || !strings.Contains(c.line(), `"data":"fine"`) {
			t.Error(head)
		}
	}
}

// A large answer comes whole; one that would close its reader is an error.
func TestLargeAnswers(t *testing.T) {
	var size atomic.Int64
	s := withAccounts(t, &program{answer: func(string, string) (any, error) { return strings.Repeat("x", int(size.Load())), nil }})
	sys := connectAs(t, s, "SYS")
	for _, n := range []int{0, 4<<10 - 1, 4 << 10, 1 << 20} {
		size.Store(int64(n))
		var got struct {
			Data   string
			Server ServerInfo
		}
		if err := json.Unmarshal([]byte(sys.ask("$SYS.REQ.SERVER.PING.VARZ", "")), &got); err != nil || len(got.Data) != n || got.Server.ID != s.ID() {
			t.Errorf("%d bytes of %d, %v", len(got.Data), n, err)
		}
	}
	size.Store(DefaultMaxPending/2 + 1)
	if got := sys.ask("$SYS.REQ.SERVER.PING.VARZ", ""); !strings.Contains(got, `"code":500,"description":"the answer has `) {
		t.Errorf("%.200s", got)
	}
}

// Connections are found in as many turns as it takes.
func TestManyOpenConnections(t *testing.T) {
	s := withAccounts(t, new(program), "A", "B")
	const each = describeBatch + 50
	var last *client
	for range each {
		connectAs(t, s, "A")
		last = connectAs(t, s, "B")
	}
	last.send("SUB x 1\r\n")
	last.sync()
	all, ofB := s.OpenConnections(ConnQuery{}), s.OpenConnections(ConnQuery{Account: "B", Subs: true})
	if len(all) != 2*each || len(ofB) != each {
		t.Fatalf("%d and %d of %d connections", len(all), len(ofB), each)
	}
	subs := 0
	for _, c := range ofB {
		if subs += len(c.Subs); c.Account != "B" {
			t.Errorf("%+v", c)
		}
	}
	if one := s.OpenConnections(ConnQuery{CID: ofB[7].ID}); subs != 1 || len(one) != 1 || one[0].ID != ofB[7].ID {
		t.Errorf("%d subscriptions, %+v", subs, one)
	}
}

// Subscribers to the shutdown event receive it before the server closes their connections,
// on every loop.
func TestShutdownIsHeard(t *testing.T) {
	for range 20 {
		s := withAccounts(t, nil)
		var all []*client
		for range 16 {
			c := greeted(t, s)
			c.send(`CONNECT {"verbose":false,"user":"SYS","pass":"x"}` + "\r\nSUB $SYS.SERVER.*.SHUTDOWN 1\r\n")
			c.sync()
			all = append(all, c)
		}
		s.Shutdown()
		for _, c := range all {
			if line := c.line(); !strings.HasPrefix(line, "MSG $SYS.SERVER."+s.ID()+".SHUTDOWN 1 ") {
				t.Fatalf("got %q", line)
			}
		}
	}
}

// AwaitSessions returns when all loops have told their sessions, also if they had to
// agree on the youngest before.
func TestAwaitSessions(t *testing.T) {
	s := withAccounts(t, nil, "A")
	for range 4 {
		c := greeted(t, s)
		c.send(`CONNECT {"verbose":false,"user":"A","pass":"x"}` + "\r\n")
		c.sync()
	}
	for round := range 500 {
		var told atomic.Int64
		s.withYoungest("A", 1, func(_ *worker, over map[uint64]bool) { told.Add(int64(len(over))) })
		resolverHost{s}.AwaitSessions()
		if n := told.Load(); n != int64(3*len(s.workers)) {
			t.Fatalf("round %d: %d were told", round, n)
		}
	}
}
