package websocket

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/corpus"
)

// launch starts a server with a block for WebSocket. It returns why the server ends, or what
// /varz shows of the block if the server runs.
func launch(t *testing.T, which harness.Seat, block string) corpus.Outcome {
	t.Helper()
	file := filepath.Join(t.TempDir(), "server.conf")
	harness.Must(t, os.WriteFile(file, []byte("http: \"127.0.0.1:-1\"\nwebsocket { "+block+" }\n"), 0o600))
	s := harness.Launch(t, which, "-a", "127.0.0.1", "-p", "-1", "-c", file)
	if _, ready := s.Log.Await(`Server is ready$`, harness.Patience); ready {
		r, err := http.Get("http://" + s.Await(`Starting http monitor on (\S+)$`)[1] + "/varz")
		harness.Must(t, err)
		defer r.Body.Close()
		var v struct{ Websocket map[string]any }
		harness.Must(t, json.NewDecoder(r.Body).Decode(&v))
		delete(v.Websocket, "port")
		shown, err := json.Marshal(v.Websocket)
		harness.Must(t, err)
		s.Kill()
		return corpus.Outcome{Accepted: true, Digest: string(shown)}
	}
	if code := s.Exit(); code != 1 {
		t.Errorf("%s: %s: exit code %d", which, block, code)
	}
	lines := s.Log.Lines()
	_, last, fatal := strings.Cut(lines[len(lines)-1], "[FTL] ")
	if !fatal {
		last = strings.TrimPrefix(lines[0], "nats-server: ")
	}
	return corpus.Refused(strings.ReplaceAll(last, file, "server.conf"))
}

// TestStart compares which blocks the servers accept, what they make of them, and how they
// refuse the others.
func TestStart(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Must(t, err)
	t.Cleanup(func() { _ = taken.Close() })
	const open = "listen: \"127.0.0.1:-1\", no_tls: true, "
	for _, block := range []string{
		`listen: "` + taken.Addr().String() + `", no_tls: true`,
		open + `advertise: "xxx:host:yyy"`, open + `advertise: "host:port"`, open + `advertise: "host"`, open + `advertise: "host:80"`,
		`port: "abc"`, `host: 123, port: 1`, `port: -1, tls: 123`, open + `same_origin: "abc"`, open + `allowed_origins: {}`,
		open + `headers: []`,
		open + `headers: { X: 123 }`, open + `unknown: 1`, open + `handshake_timeout: 3`, open + `handshake_timeout: "3s"`,
		open + `allowed_origins: "http://a"`, open + `allowed_origins: ["http://a", "https://a:1"]`,
		open + `allowed_origins: foo`, open + `allowed_origins: "ftp://host"`, open + `allowed_origins: "http://this:is:bad:url"`,
		open + `allowed_origins: "http:///path"`,
		`listen: "127.0.0.1:-1"`, `port: 0, allowed_origins: foo, headers { Host: x }`,
		open + `headers { Host: x }`, open + `headers { CONTENT-length: x }`, open + `headers { connection: x }`, open + `headers { Upgrade: x }`,
		open + `headers { Nats-No-Masking: x }`, open + `headers { sec-websocket-x: x }`, open + `headers { X-Any: x }`,
		open + `jwt_cookie: x`, open + `no_auth_user: x`,
	} {
		t.Run(block, func(t *testing.T) {
			t.Parallel()
			var outcomes [2]corpus.Outcome
			for i, which := range harness.Seats {
				outcomes[i] = launch(t, which, block)
			}
			t.Log(outcomes[0])
			if err := corpus.Compare(outcomes[0], outcomes[1]); err != nil {
				t.Error(err)
			}
		})
	}
}
