package peregrine_test

import (
	"bufio"
	"fmt"

	"peregrine"
	"peregrine/account"
)

// ticketOffice accepts clients with a ticket and puts them into the account of the ticket.
// The event loop must not wait, so an authenticator that asks a database starts a goroutine,
// which calls done with the result.
type ticketOffice map[string]string

func (o ticketOffice) Authenticate(c *account.Client, done func(*account.Identity, error)) {
	name, ok := o[c.Token]
	if !ok {
		done(nil, account.Denied("no such ticket"))
		return
	}
	id := account.NewIdentity(name)
	id.User = "guest of " + name // what monitors show, instead of the ticket
	id.Permissions = &account.Permissions{Publish: &account.SubjectPermission{Allow: []string{"hello.>"}}}
	done(id, nil)
}

// A program that embeds the server decides itself who its clients are.
func ExampleStart_authenticator() {
	s, err := peregrine.Start(peregrine.Options{
		DontListen:    true,
		Config:        "accounts { HALL {} }",
		Authenticator: ticketOffice{"T-17": "HALL"},
	})
	if err != nil {
		panic(err)
	}
	defer s.Shutdown()

	publishWith(s, "T-17")
	publishWith(s, "T-18")
	// Output:
	// T-17 -ERR 'Permissions Violation for Publish to "other"'
	// T-17 PONG
	// T-18 -ERR 'Authorization Violation'
}

// publishWith connects with a ticket, publishes to two subjects, and prints the answers.
func publishWith(s *peregrine.Server, ticket string) {
	conn, err := s.InProcessConn()
	if err != nil {
		panic(err)
	}
	defer conn.Close()
	lines := bufio.NewScanner(conn)
	lines.Scan() // INFO
	fmt.Fprintf(conn, "CONNECT {\"verbose\":false,\"auth_token\":%q}\r\nPUB hello.a 0\r\n\r\nPUB other 0\r\n\r\nPING\r\n", ticket)
	for lines.Text() != "PONG" && lines.Scan() {
		fmt.Println(ticket, lines.Text())
	}
}
