package manual

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"peregrine/conformance/harness"
)

func TestHTTPPage(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/http.md")
	p.Save("index.html", "http.conf")
	p.Start("-c http.conf")
	p.Run("stream add")
	p.Run("curl -X PUT")
	p.Run("one tea")
	awaitOutput(t, p.Start("curl -N"), "data: one tea")

	// The test adds a script to the page, which reports what the list shows.
	const reporter = `<script>new MutationObserver(() => fetch("/", { method: "POST", body: orders.textContent })).observe(orders, ` +
		`{ childList: true })</script>`
	page, err := os.ReadFile(filepath.Join(p.Dir, "index.html"))
	if err != nil {
		t.Fatal(err)
	}
	address := fmt.Sprint("127.0.0.1:", p.Port(8000))
	ln, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	shown := make(chan string, 10)
	site := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if text, _ := io.ReadAll(r.Body); len(text) > 0 {
			shown <- string(text)
		}
		fmt.Fprint(w, string(page), reporter)
	})}
	go func() { _ = site.Serve(ln) }()
	defer site.Close()
	await := func(want string) {
		harness.Poll(t, "the page shows "+want, func() bool { return len(shown) > 0 && <-shown == want })
	}
	harness.Browse(t, harness.Peregrine, "http://"+address)
	await("two coffeesone tea")
	p.Shell("nats pub orders.3 '<b>cake'")
	await("two coffeesone tea<b>cake")
	p.Run("orders.hook")
	p.Run("wait=false")
	p.Done()
}
