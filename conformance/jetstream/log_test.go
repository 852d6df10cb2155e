package jetstream

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

const logConfig = `
jetstream { max_mem: 1MB, max_file: 10MB }
accounts {
  A { jetstream: {max_mem: 100KB, max_file: 100KB}, users: [ {user: a, password: x} ] }
  SYS { users: [ {user: s, password: x} ] }
}
system_account: SYS
authorization { timeout: 120 } # a busy machine may stop the test within its login
`

// TestLog compares what the log says of requests that fail, of full accounts, and of backups.
func TestLog(t *testing.T) {
	t.Parallel()
	varying := regexp.MustCompile(`^\[\d+\] \S+ \S+ | of [\d.]+ [KM]?B| (in|after) \S+s\b`)
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		file := filepath.Join(t.TempDir(), "server.conf")
		if err := os.WriteFile(file, []byte(logConfig), 0o600); err != nil {
			t.Fatal(err)
		}
		s := harness.Start(t, seat, "-c", file, "-sd", t.TempDir())
		login := func(user string) *nats.Conn {
			nc, err := nats.Connect(s.URL(), nats.UserInfo(user, "x"), nats.Timeout(harness.Patience))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(nc.Close)
			return nc
		}
		nc := login("a")
		try := func(subject, body string) {
			if _, err := nc.Request(subject, []byte(body), harness.Patience); err != nil {
				t.Fatalf("%s: %v", subject, err)
			}
		}
		try("$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"republish":{"src":"s.*.>","dest":"{{wildcard(1)}}.>"}}`)
		try("$JS.API.STREAM.CREATE.M", `{"name":"M","subjects":["m"],"storage":"memory"}`)
		try("$JS.API.STREAM.CREATE.X", `{"name":`)
		try("$JS.API.STREAM.INFO.S", `{"nme":"S"}`)
		try("$JS.API.CONSUMER.CREATE.S", `{"stream_name":5}`)
		try("s.$JS.API.INFO", "")
		for range 2 {
			try("m", strings.Repeat("x", 60_000))
			try("s.1", strings.Repeat("x", 60_000))
		}
		config, archive := backup(t, nc, "S")
		s.Await(`Completed snapshot`)
		try("$JS.API.STREAM.DELETE.S", "")
		restore(t, nc, "S", config, archive)
		s.Await(`Completed restore`)
		nc = login("s")
		try("$JS.API.ACCOUNT.PURGE.A", "")
		s.Await(`Purge request`)
		var lines []string
		ready := false
		for _, line := range s.Log.Lines() {
			if ready {
				lines = append(lines, varying.ReplaceAllString(line, ""))
			}
			ready = ready || strings.HasSuffix(line, "Server is ready")
		}
		return strings.Join(lines, "\n")
	})
}
