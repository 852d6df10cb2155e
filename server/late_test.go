package server

import (
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/internal/testworld/poll"
)

// A client that was accepted just as lame duck mode began is sent away at once. The grace
// period is for clients that have something to finish.
func TestLateConnectionInLameDuckMode(t *testing.T) {
	s, _ := startServer(t, func(o *Options) { o.LameDuckGracePeriod, o.LameDuckDuration = time.Hour, 2*time.Hour })
	early := connect(t, s)
	go s.LameDuck()
	poll.Until(t, clientTimeout, "lame duck mode begins", s.InLameDuck)
	late, err := s.InProcessConn() // takes the way of a socket that a listener has accepted
	if err != nil {
		t.Fatal(err)
	}
	defer late.Close()
	_ = late.SetDeadline(time.Now().Add(clientTimeout))
	if b, err := io.ReadAll(late); len(b) > 0 || err != nil {
		t.Errorf("the late client gets %q, %v", b, err)
	}
	poll.Stepping(t, clientTimeout, "the record is there", early.sync, func() bool { return len(s.ClosedConnections()) == 1 })
	if r := s.ClosedConnections()[0].Reason; r != "Server Shutdown" {
		t.Errorf("reason %q", r)
	}
	if n := s.Stats().Connections; n != 1 {
		t.Errorf("%d connections are counted", n)
	}
}

// Clients that connect during a shutdown are closed like the others.
func TestLateConnectionsInShutdown(t *testing.T) {
	for range 10 {
		s, _ := startServer(t, nil)
		var clients sync.WaitGroup
		var first sync.Once
		some := make(chan struct{})
		for range 4 {
			clients.Go(func() {
				for {
					nc, err := netDial(s)
					if err != nil {
						return // the listener is closed
					}
					first.Do(func() { close(some) })
					_ = nc.SetDeadline(time.Now().Add(clientTimeout))
					_, err = io.Copy(io.Discard, nc) // a reset is an end, too
					nc.Close()
					if err != nil && strings.Contains(err.Error(), "timeout") {
						t.Error("a client is left alone")
					}
				}
			})
		}
		<-some
		s.Shutdown()
		clients.Wait()
		if n := s.Stats().Connections; n != 0 {
			t.Errorf("%d connections are left", n)
		}
		for _, c := range s.ClosedConnections() {
			if c.Reason != "Server Shutdown" {
				t.Errorf("closed because of %q", c.Reason)
			}
		}
	}
}

// A log-in that waits for the answer of the auth callout service ends with the server.
func TestCalloutDuringShutdown(t *testing.T) {
	pair, err := nkeys.CreateAccount(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	issuer, _ := pair.PublicKey()
	users := withUsers(t, account.Contents{Users: []*account.User{{Name: "auth", Password: "x"}}})
	s, _ := startServer(t, func(o *Options) {
		users(o)
		o.AuthTimeout, o.Callout = time.Hour, &CalloutOptions{Issuer: issuer, AuthUsers: []string{"auth"}}
	})
	service := dialRaw(t, s).as("auth")
	service.send("SUB $SYS.REQ.USER.AUTH 1\r\n")
	service.sync()
	waiting := greeted(t, s)
	waiting.send(`CONNECT {"user":"ann","pass":"x"}` + "\r\n")
	service.skipMessage("MSG $SYS.REQ.USER.AUTH 1 ")
	s.Shutdown()
	if _, err := io.Copy(io.Discard, waiting.r); err != nil {
		t.Errorf("the waiting client ends with %v", err)
	}
}
