package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

func TestWebSocketPage(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/websocket.md")

	p.Save("web.conf")
	server := p.Start("-c web.conf")
	service := p.Start("reply greet")
	awaitOutput(t, service, "Listening on")
	p.Retry("ws://")

	p.Skip("npm install", "the tests of package websocket have installed fixed versions of both packages")
	modules := filepath.Join(harness.Node(t, "../websocket/testdata/package.json"), "node_modules")
	if err := os.Symlink(modules, filepath.Join(p.Dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	// npx would leave esbuild running when the test ends it.
	p.Replace("npx esbuild", quote(nativeEsbuild(t, modules)))
	p.RunThrough("site/index.html")
	p.Replace("--servedir=site", "--servedir=site --watch=forever") // otherwise esbuild ends, because it has no standard input
	awaitOutput(t, p.Start("--serve"), "Local:")
	nc := harness.Connect(t, server)
	seen := harness.Subscribe(t, nc, "seen", "")
	harness.Browse(t, harness.Peregrine, fmt.Sprintf("http://127.0.0.1:%d", p.Port(8000)))
	if m, err := seen.NextMsg(harness.Patience); err != nil || string(m.Data) != "hello from NATS" {
		t.Fatalf("the page shows %v (%v)", m, err)
	}
	nc.Close()
	service.Kill()
	server.Stop()

	p.RunThrough("openssl req")
	p.Save("secure.conf")
	p.Start("-c secure.conf")
	awaitOutput(t, p.Start("reply greet"), "Listening on")
	p.Retry("wss://")
	if got := p.Shell("! nats --user page --password page-secret pub greet hi"); !strings.Contains(got, "Authorization Violation") {
		t.Errorf("the user of the page, without WebSocket:\n%s", got)
	}
	p.Done()
}

// nativeEsbuild returns the program that "npx esbuild" starts in the end.
func nativeEsbuild(t *testing.T, modules string) string {
	t.Helper()
	programs, err := filepath.Glob(filepath.Join(modules, "@esbuild", "*", "bin", "esbuild"))
	if len(programs) == 0 {
		t.Fatalf("%s has no esbuild (%v)", modules, err)
	}
	return programs[0]
}
