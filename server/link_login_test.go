package server

import (
	"io"
	"net"
	"testing"

	"peregrine/account"
	"peregrine/internal/testworld/poll"
)

// The hashes of other servers wait for their turn, and a server that has left by then is not judged.
func TestServersThatHaveLeftCostNothing(t *testing.T) {
	hash := bcrypted(t, "x")
	for name, kind := range map[string]struct {
		set     func(*Options)
		address func(*Server) *net.TCPAddr
		more    string
	}{
		"route": {func(o *Options) {
			o.Cluster = &ClusterOptions{Name: "A", Host: "127.0.0.1", Port: -1, User: "u", Password: hash, AuthTimeout: clientTimeout}
		}, func(s *Server) *net.TCPAddr { return s.Routes().Addr() }, ""},
		"gateway": {func(o *Options) {
			o.Gateway = &GatewayOptions{Name: "A", Host: "127.0.0.1", Port: -1, User: "u", Password: hash, AuthTimeout: clientTimeout}
		}, func(s *Server) *net.TCPAddr { return s.gateways.Load().Addr() }, `,"gateway":"B"`},
		"leaf node": {func(o *Options) {
			o.LeafNode = &LeafNodeOptions{Used: true, Host: "127.0.0.1", Port: -1, Users: []*account.User{{Name: "u", Password: hash}},
				AuthTimeout: clientTimeout}
		}, func(s *Server) *net.TCPAddr { return s.LeafNodes().Addr() }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := startServer(t, kind.set)
			release, waiting := blockHashes(t, s)
			guess := func() *client {
				nc, err := net.DialTCP("tcp", nil, kind.address(s))
				if err != nil {
					t.Fatal(err)
				}
				c := newClient(t, nc)
				c.send(`CONNECT {"user":"u","pass":"wrong"` + kind.more + "}\r\n")
				c.line() // INFO
				return c
			}
			leaves := guess()
			if err := leaves.Conn.(*net.TCPConn).CloseWrite(); err != nil {
				t.Fatal(err)
			}
			stays := guess()
			poll.Until(t, clientTimeout, "both wait for their turn", func() bool { return waiting() == 2 })
			release()
			stays.expect("-ERR 'Authorization Violation'")
			if rest, _ := io.ReadAll(leaves.r); len(rest) > 0 {
				t.Errorf("the server that has left is told %q", rest)
			}
		})
	}
}
