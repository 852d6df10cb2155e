package server

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"

	"peregrine/account"
	"peregrine/internal/delivery"
)

// bordered starts a server where A serves "work" and "kill", B imports both, and
// each user may do what permissions says.
func bordered(t *testing.T, permissions map[string]*account.Permissions) *Server {
	t.Helper()
	a, b := account.NewDefinition("A"), account.NewDefinition("B")
	for _, subject := range []string{"work", "kill"} {
		a.Exports = append(a.Exports, account.Export{Service: true, Subject: subject})
		b.Imports = append(b.Imports, account.Import{Service: true, Account: "A", Subject: subject})
	}
	users := []*account.User{{Name: "a", Password: "x", Account: "A"}}
	for name, p := range permissions {
		users = append(users, &account.User{Name: name, Password: "x", Account: "B", Permissions: p})
	}
	s, _ := startServer(t, withUsers(t, account.Contents{Accounts: []*account.Definition{a, b}, Users: users}))
	return s
}

// skipMessage reads a delivery whose line begins with start, and returns its content.
func (c *client) skipMessage(start string) string {
	c.t.Helper()
	line := c.line()
	size, err := strconv.Atoi(line[strings.LastIndexByte(line, ' ')+1:])
	if err != nil || !strings.HasPrefix(line, start) {
		c.t.Fatalf("got %q, want a message that begins with %q", line, start)
	}
	b := make([]byte, size+2)
	if _, err := io.ReadFull(c.r, b); err != nil {
		c.t.Fatal(err)
	}
	return string(b)
}

func publishes(subjects ...string) *account.Permissions {
	return &account.Permissions{Publish: &account.SubjectPermission{Allow: subjects}}
}

// The requester of a service chooses the subject of the answer. If another service is
// imported on that subject, the answer becomes a request to it only if the requester has the
// permission to make that request itself.
func TestAnswersAskOnlyWhatTheAskerMay(t *testing.T) {
	s := bordered(t, map[string]*account.Permissions{"one": publishes("work"), "both": publishes("work", "kill")})
	server := dialRaw(t, s).as("a")
	server.send("SUB * 1\r\n")
	server.sync()
	for _, c := range []struct {
		user string
		asks bool
	}{{"one", false}, {"both", true}} {
		asker := dialRaw(t, s).as(c.user)
		asker.send("PUB work kill 0\r\n\r\n")
		asker.sync()
		reply := server.request()
		server.send("PUB " + reply + " 2\r\nhi\r\n")
		if c.asks {
			server.skipMessage("HMSG kill 1 ")
		}
		server.sync()
	}
}

// An answer does not ask who its sender is, in the name of that sender.
func TestAnswersDoNotTellWhoAnswers(t *testing.T) {
	s := bordered(t, map[string]*account.Permissions{"b": nil})
	server, asker := dialRaw(t, s).as("a"), dialRaw(t, s).as("b")
	server.send("SUB work 1\r\n")
	server.sync()
	asker.send("SUB _R_.> 1\r\nSUB got 2\r\nPUB work $SYS.REQ.USER.INFO 0\r\n\r\n")
	asker.sync()
	server.send("PUB " + server.request() + " got 0\r\n\r\n")
	server.sync()
	// The server answers the requester's own request after that.
	asker.send("PUB $SYS.REQ.USER.INFO got 0\r\n\r\n")
	asker.skipMessage("MSG got 2 ")
	asker.sync()
}

// A user who may answer requests cannot open a subject that is denied to it by asking
// itself, on the same connection or on another one.
func TestResponsesToOneselfDoNotOpenDeniedSubjects(t *testing.T) {
	p := &account.Permissions{
		Publish:   &account.SubjectPermission{Allow: []string{"svc.>"}, Deny: []string{"admin.>"}},
		Responses: &account.ResponsePermission{MaxMsgs: 1, Expires: account.NoLimit},
	}
	s := bordered(t, map[string]*account.Permissions{"svc": p, "other": nil})
	server, twin, other := dialRaw(t, s).as("svc"), dialRaw(t, s).as("svc"), dialRaw(t, s).as("other")
	server.send("SUB svc.> 1\r\n")
	server.sync()
	for _, c := range []struct {
		asker *client
		reply string
		open  bool
	}{
		{server, "admin.kill", false}, {twin, "admin.kill", false}, {other, "admin.kill", true}, {server, "in.box", true}, {twin, "in.box", true},
	} {
		c.asker.send("PUB svc.x " + c.reply + " 0\r\n\r\n")
		server.expect("MSG svc.x 1 "+c.reply+" 0", "")
		server.send("PUB " + c.reply + " 0\r\n\r\n")
		if !c.open {
			server.expect(`-ERR 'Permissions Violation for Publish to "` + c.reply + `"'`)
		}
		server.sync()
	}
}

// An answer that was open before a reload is not, if the reload changes what may be
// published.
func TestReloadShutsAnswers(t *testing.T) {
	user := func(deny, hear string) account.Contents {
		return account.Contents{Users: []*account.User{{Name: "other", Password: "x"},
			{Name: "svc", Password: "x", Permissions: &account.Permissions{
				Publish: &account.SubjectPermission{Deny: []string{deny}}, Subscribe: &account.SubjectPermission{Allow: []string{"svc", hear}},
				Responses: &account.ResponsePermission{MaxMsgs: account.NoLimit, Expires: account.NoLimit},
			}}}}
	}
	s, _ := startServer(t, withUsers(t, user("secret", "a")))
	server, asker := dialRaw(t, s).as("svc"), dialRaw(t, s).as("other")
	server.send("SUB svc 1\r\n")
	server.sync()
	asker.send("PUB svc secret 0\r\n\r\n")
	server.expect("MSG svc 1 secret 0", "")
	answer := func(ok bool) {
		t.Helper()
		server.send("PUB secret 0\r\n\r\n")
		if !ok {
			server.expect(`-ERR 'Permissions Violation for Publish to "secret"'`)
		}
		server.sync()
	}
	answer(true)
	reloaded(t, s, user("secret", "b")) // nothing about publishing
	answer(true)
	c := user("secret", "b")
	c.Users[1].Permissions.Publish.Deny = []string{"secret", "more"}
	reloaded(t, s, c)
	answer(false)
}

// A name that leads to JetStream's API through an import is no subject for answers.
func TestAnswersDoNotCommandJetStream(t *testing.T) {
	a, b := account.NewDefinition("A"), account.NewDefinition("B")
	for _, x := range []struct{ subject, local string }{{"$JS.API.X", "api"}, {"$JS.hub.API.X", "hub"}, {"$JS.ACK.X", "$JS.ACK.X"},
		{"$JS.other", "other"}} {
		a.Exports = append(a.Exports, account.Export{Service: true, Subject: x.subject})
		b.Imports = append(b.Imports, account.Import{Service: true, Account: "A", Subject: x.subject, Local: x.local})
	}
	responses := &account.Permissions{
		Publish:   &account.SubjectPermission{Allow: []string{"$JS.ACK.>"}},
		Responses: &account.ResponsePermission{MaxMsgs: 1, Expires: account.NoLimit},
	}
	s, _ := startServer(t, withUsers(t, account.Contents{Accounts: []*account.Definition{a, b}, Users: []*account.User{
		{Name: "a", Password: "x", Account: "A"}, {Name: "svc", Password: "x", Account: "B", Permissions: responses},
		{Name: "b", Password: "x", Account: "B"},
	}}))
	api, server, asker := dialRaw(t, s).as("a"), dialRaw(t, s).as("svc"), dialRaw(t, s).as("b")
	api.send("SUB > 1\r\n")
	api.sync()
	server.send("SUB svc 1\r\n")
	server.sync()
	for _, reply := range []string{"api", "hub", "other"} {
		asker.send("PUB svc " + reply + " 0\r\n\r\n")
		server.expect("MSG svc 1 "+reply+" 0", "")
		server.send("PUB " + reply + " 0\r\n\r\n")
		server.sync()
	}
	api.skipMessage("HMSG $JS.other 1 ")
	server.send("PUB $JS.ACK.X 0\r\n\r\n")
	api.skipMessage("HMSG $JS.ACK.X 1 ")
	asker.send("PUB api 0\r\n\r\n")
	api.skipMessage("HMSG $JS.API.X 1 ")
	api.sync()
}

// Clients cannot name JetStream's API as the reply subject of a request, but a request of
// another server may. The permission to answer does not reach that far.
func TestAnswersToOtherServersDoNotCommandJetStream(t *testing.T) {
	s := permitted(t, &account.Permissions{Responses: &account.ResponsePermission{MaxMsgs: 1, Expires: account.NoLimit}})
	server := dialRaw(t, s).as("me")
	server.send("SUB svc 1\r\n")
	server.sync()
	for reply, open := range map[string]bool{"$JS.API.STREAM.PURGE.S": false, "$JS.hub.API.STREAM.PURGE.S": false, "$JS.ACK.S.C.1": true,
		"in.box": true} {
		if err := s.hub.Publish(s.global, &delivery.OwnedMessage{Subject: "svc", Reply: reply}, nil); err != nil {
			t.Fatal(err)
		}
		server.expect("MSG svc 1 "+reply+" 0", "")
		server.send("PUB " + reply + " 0\r\n\r\n")
		if !open {
			server.expect(`-ERR 'Permissions Violation for Publish to "` + reply + `"'`)
		}
		server.sync()
	}
}

// A service sees who asks by the server's word alone.
func TestRequestInfoIsNotForged(t *testing.T) {
	s := bordered(t, map[string]*account.Permissions{"b": nil})
	server, asker := dialRaw(t, s).as("a"), dialRaw(t, s).as("b")
	server.send("SUB work 1\r\n")
	server.sync()
	const head = "NATS/1.0\r\nnats-request-info: {\"acc\":\"ADMIN\"}\r\n\r\n"
	asker.send(fmt.Sprintf("HPUB work %d %d\r\n%s\r\n", len(head), len(head), head))
	if text := server.skipMessage("HMSG work 1 "); !strings.Contains(text, `{"acc":"B"`) || strings.Contains(text, "ADMIN") {
		t.Errorf("the service is told %q", text)
	}
}
