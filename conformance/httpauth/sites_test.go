package httpauth

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

func TestPageOfAnotherOriginGetsNothingUnlessNamed(t *testing.T) {
	t.Parallel()
	reports := make(chan string, 2)
	pages := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/report":
			line, _ := io.ReadAll(r.Body)
			reports <- string(line)
		case "/sites.mjs":
			http.ServeFile(w, r, "testdata/sites.mjs")
		default:
			fmt.Fprint(w, `<!doctype html><script type="module" src="sites.mjs"></script>`)
		}
	}))
	t.Cleanup(pages.Close)
	visit := func(t *testing.T, allowed, monitor, want string) {
		s := start(t, fmt.Sprintf(`authorization { token: secret, timeout: 50 }
			websocket { listen: "127.0.0.1:-1", no_tls: true, token_cookie: t, %[1]s }
			peregrine { http_api { listen: "127.0.0.1:-1", no_tls: true, %[1]s }, %[2]s }`, allowed, monitor))
		harness.Browse(t, harness.Peregrine, pages.URL+"/?"+url.Values{
			"api": {s.url}, "monitor": {monitorURL(s)}, "websocket": {s.Await(`Listening for websocket clients on (\S+)`)[1]},
		}.Encode())
		select {
		case got := <-reports:
			same(t, "the page's results", got, want)
		case <-time.After(harness.Patience):
			t.Fatal("the page reports nothing")
		}
	}
	t.Run("default", func(t *testing.T) { visit(t, "", "", "hidden hidden hidden refused") })
	t.Run("named", func(t *testing.T) {
		visit(t, fmt.Sprintf("allowed_origins: %q", pages.URL), fmt.Sprintf("monitor_origins: %q", pages.URL), "read read read admitted")
	})
}

func monitorURL(s *site) string { return "http://" + s.Await(`Starting http monitor on (\S+)`)[1] }

func TestLoopbackListenersRefuseForeignHosts(t *testing.T) {
	t.Parallel()
	s := start(t, "peregrine { monitor_hosts: nats.example, "+api+" }, prof_port: -1")
	status := func(address, host string, forwarded bool) int {
		r := harness.Value(http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil))
		r.Host = host + ":" + r.URL.Port()
		if forwarded {
			r.Header.Set("X-Forwarded-For", "127.0.0.1")
		}
		response := harness.Value(s.client.Do(r))
		response.Body.Close()
		return response.StatusCode
	}
	profiler := "http://127.0.0.1:" + s.Await(`profiling port: (\d+)`)[1]
	monitor := monitorURL(s)
	for _, address := range []string{s.url + "/v1/health", monitor + "/connz", monitor + "/metrics", profiler + "/debug/vars"} {
		same(t, address+" as localhost", status(address, "localhost", false), 200)
		same(t, address+" under a foreign name", status(address, "other.example", false), 403)
		same(t, address+" with a forged header", status(address, "other.example", true), 403)
	}
	same(t, "a named host", status(monitor+"/connz", "nats.example", false), 200)
	proxy := httptest.NewServer(httputil.NewSingleHostReverseProxy(harness.Value(url.Parse(monitorURL(start(t, onlyAPI))))))
	defer proxy.Close()
	same(t, "the dashboard behind a proxy that keeps its host", status(proxy.URL+"/dashboard/", "nats.example", false), 200)
}
