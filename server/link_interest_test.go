package server

import (
	"fmt"
	"net"
	"strings"
	"testing"
)

// More changes of interest than a turn has time for reach all links, and the last word about each subject is right.
func TestManyLinksHearOfInterest(t *testing.T) {
	const links, subjects = 100, 100
	s, _ := startServer(t, func(o *Options) {
		o.LeafNode = &LeafNodeOptions{Used: true, Host: "127.0.0.1", Port: -1, AuthTimeout: clientTimeout}
	})
	var leafs []*client
	for n := range links {
		nc, err := net.DialTCP("tcp", nil, s.LeafNodes().Addr())
		if err != nil {
			t.Fatal(err)
		}
		leaf := newClient(t, nc)
		leaf.send(fmt.Sprintf(`CONNECT {"name":"leaf%d","server_id":"LEAF%[1]d"}`+"\r\nPING\r\n", n))
		for leaf.line() != "PONG" {
		}
		leafs = append(leafs, leaf)
	}
	lines := func(format string) (all string) {
		for n := range subjects {
			all += fmt.Sprintf(format, n)
		}
		return all
	}
	c := connect(t, s)
	c.send(lines("SUB s.%d %[1]d\r\n"))
	c.sync()
	c.send(lines("UNSUB %d\r\n") + "SUB s.0 again\r\nSUB s.last last\r\n")
	for _, leaf := range leafs {
		for known := map[string]bool{}; len(known) != 2 || !known["s.0"] || !known["s.last"]; {
			switch verb, subject, _ := strings.Cut(leaf.line(), " "); {
			case verb == "LS+" && strings.HasPrefix(subject, "s."):
				known[subject] = true
			case verb == "LS-":
				delete(known, subject)
			}
		}
	}
}
