package websocket

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// scripts installs nats.js and returns the folder with it and the scripts of testdata.
func scripts(t *testing.T) string {
	t.Helper()
	folder := harness.Node(t, "testdata/package.json")
	files, err := filepath.Glob("testdata/*.mjs")
	harness.Must(t, err)
	for _, file := range files {
		b, err := os.ReadFile(file)
		harness.Must(t, err)
		harness.Must(t, os.WriteFile(filepath.Join(folder, filepath.Base(file)), b, 0o644))
	}
	return folder
}

// idlePings is the number of PINGs that a client answers while it is idle.
const idlePings = 10

// follow starts the script talk.mjs and notes what it publishes.
func (s *seat) follow(start func()) {
	nc, err := nats.Connect(s.URL(), nats.Timeout(harness.Patience))
	harness.Must(s.t, err)
	defer nc.Close()
	said, err := nc.SubscribeSync("said")
	harness.Must(s.t, err)
	harness.Must(s.t, nc.FlushTimeout(harness.Patience))
	start()
	for {
		m, err := said.NextMsg(harness.Patience)
		if err != nil {
			s.t.Fatalf("the script says nothing after\n%s", s.out.String())
		}
		s.note("%s", m.Data)
		switch string(m.Data) {
		case "idle":
			const pong = `wid:\d+ .*<<- \[PONG\]`
			s.AwaitCount(pong, s.Log.Count(pong)+idlePings)
			harness.Must(s.t, nc.Publish("wake", []byte("a message")))
		case "end":
			return
		}
	}
}

// scriptOptions let an idle client answer many PINGs in a short time, however busy the
// machine is.
const (
	scriptBlock   = `ping_interval: "100ms"`
	scriptOptions = "ping_max: 100000, trace: true, max_traced_msg_len: 16"
)

// TestNode runs nats.js in Node.js with both servers.
func TestNode(t *testing.T) {
	folder := scripts(t)
	compare(t, scriptBlock, scriptOptions, func(s *seat) {
		s.follow(func() {
			script := harness.Run(s.t, s.Seat, "node", filepath.Join(folder, "node.mjs"), "ws://"+s.web)
			s.t.Cleanup(func() {
				if code := script.Exit(); code != 0 {
					s.t.Errorf("the script ends with code %d", code)
				}
			})
		})
	})
}

// TestBrowser runs nats.js in a page of a browser with both servers.
func TestBrowser(t *testing.T) {
	folder := scripts(t)
	bundle := exec.CommandContext(t.Context(), "node", "node_modules/esbuild/bin/esbuild", "page.mjs", "--bundle", "--format=esm")
	bundle.Dir = folder
	bundle.Stderr = os.Stderr
	script, err := bundle.Output()
	harness.Must(t, err)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/":
			_, _ = io.WriteString(w, `<!DOCTYPE html><title>nats.js</title><script type="module" src="page.js"></script>`)
		case "/page.js":
			w.Header().Set("Content-Type", "text/javascript")
			_, _ = w.Write(script)
		default:
			http.NotFound(w, r)
		}
	}))
	defer site.Close()
	for name, block := range map[string]string{"plain": "", "compressed": "compression: true"} {
		t.Run(name, func(t *testing.T) {
			compare(t, scriptBlock+"\n"+block+"\nallowed_origins: [\""+site.URL+"\"]", scriptOptions, func(s *seat) {
				s.follow(func() { harness.Browse(s.t, s.Seat, site.URL+"/?server="+url.QueryEscape("ws://"+s.web)) })
			})
		})
	}
}
