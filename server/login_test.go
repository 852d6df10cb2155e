package server

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/internal/testworld/poll"
)

// blockHashes keeps the workers for password hashes busy until release is called. waiting returns
// the number of logins that wait for them.
func blockHashes(t testing.TB, s *Server) (release func(), waiting func() int) {
	done := make(chan struct{})
	release = sync.OnceFunc(func() { close(done) })
	t.Cleanup(release)
	return release, s.logins.OccupyHashWorkers(done)
}

// Signatures, tokens and plain passwords never wait for hashes, nor does a password
// that has matched its hash before.
func TestQuickProofsPassHashes(t *testing.T) {
	pair, err := nkeys.CreateUser(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	key, _ := pair.PublicKey()
	s, _ := startServer(t, withUsers(t, account.Contents{Users: []*account.User{
		{Name: "hashed", Password: bcrypted(t, "x")}, {Name: "plain", Password: "x"}, {Nkey: key},
	}}))
	known, _ := dialed(t, s)
	known.send(connectLine("hashed", "x"))
	known.sync()

	blockHashes(t, s)
	for range 3 {
		stranger, _ := dialed(t, s)
		stranger.send(connectLine("nobody", "x"))
	}
	for _, user := range []string{"hashed", "plain"} {
		c, _ := dialed(t, s)
		c.send(connectLine(user, "x"))
		c.sync()
	}
	c, line := dialed(t, s)
	var info Info
	if err := json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &info); err != nil {
		t.Fatal(err)
	}
	sig, err := pair.Sign([]byte(info.Nonce))
	if err != nil {
		t.Fatal(err)
	}
	c.send(fmt.Sprintf(`CONNECT {"verbose":false,"nkey":%q,"sig":%q}`+"\r\n", key, base64.RawURLEncoding.EncodeToString(sig)))
	c.sync()
}

// A client that has left costs no hash, however it went. One that has only said that
// it sends no more gets its answers.
func TestClientsThatHaveLeftCostNothing(t *testing.T) {
	s, _ := startServer(t, withUsers(t, account.Contents{Users: []*account.User{{Name: "hashed", Password: bcrypted(t, "x")}}}))
	release, _ := blockHashes(t, s)
	for i := range 4 {
		c, _ := dialed(t, s)
		c.send(connectLine("nobody", "x"))
		if i%2 == 0 {
			c.send("PING\r\n")
		}
		_ = c.Close()
	}
	pipe, _ := dialed(t, s)
	pipe.send(connectLine("hashed", "x") + "PING\r\n")
	if err := pipe.Conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, clientTimeout, "those that left are gone", func() bool { return s.Stats().Connections == 1 })
	release()
	pipe.expect("PING", "PONG")
	if n := s.Stats().FailedLogins; n != 0 {
		t.Errorf("%d log-ins failed, want none: nobody waited for an answer", n)
	}
}

func TestFailedLoginsAreCounted(t *testing.T) {
	s, _ := startServer(t, withUsers(t, account.Contents{Users: []*account.User{{Name: "u", Password: "x"}}}))
	for _, pass := range []string{"x", "y", "z"} {
		c, _ := dialed(t, s)
		c.send(connectLine("u", pass) + "PING\r\n")
		c.line()
	}
	poll.Until(t, clientTimeout, "two failures", func() bool { return s.Stats().FailedLogins == 2 })
}
