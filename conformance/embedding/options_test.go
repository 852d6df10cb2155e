package embedding

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine"
	"peregrine/account"
	"peregrine/conformance/harness"
)

func embed(t *testing.T, o peregrine.Options) *peregrine.Server {
	t.Helper()
	o.Host, o.Port = "127.0.0.1", -1
	s, err := peregrine.Start(o)
	harness.Must(t, err)
	t.Cleanup(s.Shutdown)
	return s
}

func expectRefusal(t *testing.T, o peregrine.Options, want string) {
	t.Helper()
	o.DontListen = true
	s, err := peregrine.Start(o)
	if err == nil {
		s.Shutdown()
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Start: %v, want %q", err, want)
	}
}

func expectPage(t *testing.T, s *peregrine.Server, path string, status int, parts ...string) {
	t.Helper()
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, httptest.NewRequest("GET", path, nil))
	for _, part := range parts {
		if w.Code != status || !strings.Contains(w.Body.String(), part) {
			t.Fatalf("%s: want %d with %s, got %d\n%s", path, status, part, w.Code, w.Body)
		}
	}
}

func expectLogin(t *testing.T, s *peregrine.Server, want bool, options ...nats.Option) {
	t.Helper()
	nc, err := nats.Connect(s.ClientURL(), append(options, nats.Timeout(harness.Patience))...)
	if (err == nil) != want {
		t.Fatalf("login: %v, want success: %v", err, want)
	}
	nc.Close()
}

func TestImport(t *testing.T) {
	t.Parallel()
	dir, damaged := t.TempDir(), t.TempDir()
	old := harness.Start(t, harness.Reference, "-js", "-sd", dir)
	publish := func(nc *nats.Conn, want uint64) {
		t.Helper()
		defer nc.Close()
		js, err := nc.JetStream(nats.MaxWait(harness.Patience))
		harness.Must(t, err)
		if want == 1 {
			_, err = js.AddStream(&nats.StreamConfig{Name: "S"})
			harness.Must(t, err)
		}
		if ack, err := js.Publish("S", fmt.Append(nil, "payload ", want)); err != nil || ack.Sequence != want {
			t.Fatalf("%+v, %v; want sequence %d", ack, err, want)
		}
	}
	publish(harness.Connect(t, old), 1)
	publish(harness.Connect(t, old), 2)
	old.Stop()
	harness.Must(t, os.CopyFS(damaged, os.DirFS(dir)))

	expectRefusal(t, peregrine.Options{StoreDir: dir}, "Options.Import")
	for seq := uint64(3); seq <= 4; seq++ { // the second start does not import again
		s := embed(t, peregrine.Options{StoreDir: dir, Import: true})
		nc, err := nats.Connect("", nats.InProcessServer(s))
		harness.Must(t, err)
		publish(nc, seq)
		s.Shutdown()
	}
	embed(t, peregrine.Options{StoreDir: filepath.Join(t.TempDir(), "new"), Import: true})

	block := filepath.Join(damaged, "jetstream/$G/streams/S/msgs/1.blk")
	content, err := os.ReadFile(block)
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(block, bytes.Replace(content, []byte("payload 1"), []byte("damaged 1"), 1), 0o600))
	expectRefusal(t, peregrine.Options{StoreDir: damaged, Import: true}, "ImportAcceptLoss")
	expectPage(t, embed(t, peregrine.Options{StoreDir: damaged, Import: true, ImportAcceptLoss: true}), "/jsz", 200, `"messages": 1,`)
}

func TestFieldsOverrideTheFileAndTheFileOverridesDefaults(t *testing.T) {
	t.Parallel()
	const password = "\"$x\u00a0\\\n"
	const text = "server_name: file\nauthorization { token: file, timeout: 60 }\nmax_connections: "
	file := harness.File(t, "user.conf", text+"7")
	s := embed(t, peregrine.Options{
		Defaults: "max_conn: 5, ping_max: 9", ConfigFile: file, ServerName: "field", User: "app", Password: password,
		StoreDir: t.TempDir(), MaxPayload: 4096, MaxMemory: 1000000, MaxStore: 2000000,
	})
	check := func(connections string) {
		t.Helper()
		expectPage(t, s, "/varz", 200, `"server_name": "field"`, `"max_connections": `+connections, `"ping_max": 9`, `"max_payload": 4096`,
			`"max_memory": 1000000`, `"max_storage": 2000000`)
		expectLogin(t, s, true, nats.UserInfo("app", password))
		expectLogin(t, s, false, nats.Token("file"))
	}
	check("7")
	harness.Must(t, os.WriteFile(file, []byte(text+"8"), 0o600))
	harness.Must(t, s.Reload())
	check("8")
	harness.Must(t, os.WriteFile(file, []byte(text+"9\nmax_pending: 1MB"), 0o600))
	if s.Reload() == nil {
		t.Error("max_pending was reloaded")
	}
	check("8")
	expectPage(t, embed(t, peregrine.Options{Config: fmt.Sprintf("include %q\nping_max: 3", file)}), "/varz", 200, `"server_name": "file"`)

	expectRefusal(t, peregrine.Options{Password: "x"}, "need each other")
	expectRefusal(t, peregrine.Options{Token: "x", Config: "authorization { users: [{user: a, password: b}] }"}, "list of users")
	expectRefusal(t, peregrine.Options{MaxPayload: 1 << 30}, "max_pending")
	expectRefusal(t, peregrine.Options{Defaults: "\nfoo: 1", ConfigFile: file}, "Defaults:2")
}

type onlyToken string

func (token onlyToken) Authenticate(c *account.Client, done func(*account.Identity, error)) {
	if c.Token == string(token) {
		done(account.NewIdentity(account.Global), nil)
	} else {
		done(nil, account.Denied("another token"))
	}
}

func TestTLSAndAuthenticatorSurviveAReload(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	harness.Must(t, err)
	secure := &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &pair, nil },
		ClientAuth:     tls.RequireAnyClientCert,
	}
	for _, config := range []string{"", "tls { timeout: 60 }"} {
		s := embed(t, peregrine.Options{TLS: secure, Authenticator: onlyToken("t"), Config: config})
		for range 2 {
			expectLogin(t, s, true, nats.RootCAs(cert), nats.ClientCert(cert, key), nats.Token("t"))
			expectLogin(t, s, false, nats.RootCAs(cert), nats.ClientCert(cert, key))
			expectLogin(t, s, false, nats.RootCAs(cert), nats.Token("t"))
			expectPage(t, s, "/varz", 200, `"tls_required": true`)
			harness.Must(t, s.Reload())
		}
	}
	expectRefusal(t, peregrine.Options{TLS: new(tls.Config)}, "no certificate")
	expectRefusal(t, peregrine.Options{TLS: secure, Config: "tls { verify: true }"}, "verifies client certificates")
}

func TestHealthLogAndEnd(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	s := embed(t, peregrine.Options{DontListen: true, StoreDir: t.TempDir(), User: "a", Password: "b",
		Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))})
	expectPage(t, s, "/healthz", 200, "ok")
	expectPage(t, s, "/metrics", 200, "peregrine_")
	if _, err := nats.Connect("", nats.InProcessServer(s)); err == nil || s.Ports() != (peregrine.Ports{}) {
		t.Errorf("login without a password: %v; ports: %+v", err, s.Ports())
	}
	select {
	case <-s.Done():
		t.Fatal("Done is closed while the server runs")
	default:
	}
	s.LameDuck()
	<-s.Done()
	harness.Must(t, s.Err())
	expectPage(t, s, "/healthz", 503, "ended")
	for _, want := range []string{`level=INFO msg="Server is ready"`, "level=DEBUG", "level=ERROR", "lame duck"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %s:\n%s", want, &log)
		}
	}
}

func TestChosenPorts(t *testing.T) {
	t.Parallel()
	o := peregrine.Options{ServerName: "a", ClusterName: "C", ClusterURL: "nats://127.0.0.1:-1", Config: strings.ReplaceAll(`
		http: "127.0.0.1:-1", system_account: S, accounts { S {} }, websocket { ANY, no_tls: true }, gateway { ANY, name: C }
		leafnodes { ANY }, peregrine { http_api { ANY, no_tls: true } }`, "ANY", `host: "127.0.0.1", port: -1`)}
	first := embed(t, o)
	harness.Must(t, first.Reload())
	p := first.Ports()
	broker := embed(t, peregrine.Options{ServerName: "m", StoreDir: t.TempDir(), Config: `mqtt { host: "127.0.0.1", port: -1 }`})
	seen := map[int]bool{0: true}
	for _, port := range []int{p.Client, p.Monitoring, p.WebSocket, p.HTTPAPI, p.Cluster, p.Gateway, p.LeafNode, broker.Ports().MQTT} {
		if seen[port] {
			t.Fatalf("ports %+v and %+v", p, broker.Ports())
		}
		seen[port] = true
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
		harness.Must(t, err)
		conn.Close()
	}
	o.ServerName = "b"
	o.Routes = fmt.Sprint("nats://127.0.0.1:", p.Cluster)
	second := embed(t, o)
	harness.Poll(t, "the route", func() bool {
		w := httptest.NewRecorder()
		second.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/routez", nil))
		return strings.Contains(w.Body.String(), `"remote_name": "a"`)
	})
}

func TestDefaultsAloneListenOnLoopback(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"port: ", "listen: 127.0.0.1:"} {
		port := harness.FreePort(t)
		s, err := peregrine.Start(peregrine.Options{Defaults: fmt.Sprint(key, port)})
		harness.Must(t, err)
		t.Cleanup(s.Shutdown)
		expectPage(t, s, "/varz", 200, `"host": "127.0.0.1"`, fmt.Sprint(`"port": `, port))
	}
}
