package cluster

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Three nats-servers become three Peregrines, one by one, with the commands in docs/migrating.md: each keeps its file and its ports. The
// files are those in packaging/, and a leaf node of the cluster works on meanwhile. No request fails, except those that are under way while
// their connection closes.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	example := func(name string) string {
		text, err := os.ReadFile(filepath.Join("..", "..", "packaging", name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	replace := func(text string, pairs ...string) string {
		for i := 0; i < len(pairs); i += 2 {
			if !strings.Contains(text, pairs[i]) {
				t.Fatalf("the example has no %s", pairs[i])
			}
			text = strings.Replace(text, pairs[i], pairs[i+1], 1)
		}
		return text
	}
	own := harness.OwnAddress() // while a server changes, nobody else gets its ports
	listen := fmt.Sprintf("listen: %q", own+":-1")
	list := regexp.MustCompile(`(?s)routes: \[.*?\]`)
	type member struct {
		*harness.Server
		file, pid string
	}
	var members []*member
	var routes []string
	for _, name := range []string{"a", "b", "c"} {
		text := replace(example("cluster.conf"), "$NAME", name, "port: 4222", listen, "127.0.0.1:8222", own+":-1", "port: 6222", listen)
		text = list.ReplaceAllString(text, "routes: ["+strings.Join(routes, ", ")+"]")
		text += "\nleafnodes { " + listen +
			", authorization { user: shop, password: change-me } }\nlame_duck_grace_period: 1s\nlame_duck_duration: 30s\n"
		m := &member{pid: filepath.Join(t.TempDir(), "nats.pid")}
		m.Server = harness.Launch(t, harness.Reference, "-P", m.pid, "-c", harness.File(t, name, text))
		m.Await(`Server is ready$`)
		m.Addr, m.Monitor = m.Await(`Listening for client connections on (\S+)$`)[1], m.Await(`Starting http monitor on (\S+)$`)[1]
		route, leaf := m.Await(`Listening for route connections on (\S+)$`)[1], m.Await(`Listening for leafnode connections on (\S+)$`)[1]
		routes = append(routes, fmt.Sprintf("%q", "nats://route:change-me@"+route))
		// The file for the next server at the same ports.
		for _, address := range []string{m.Addr, m.Monitor, route, leaf} {
			text = strings.Replace(text, own+":-1", address, 1)
		}
		m.file = text
		members = append(members, m)
	}
	leafs := regexp.MustCompile(`(?s)urls: \[.*?\]`)
	hub := members[0].Await(`Listening for leafnode connections on (\S+)$`)[1]
	shop := harness.Start(t, harness.Peregrine, "-c", harness.File(t, "shop", replace(
		leafs.ReplaceAllString(example("leafnode.conf"), fmt.Sprintf("urls: [%q]", "nats://shop:change-me@"+hub)), "port: 4222",
		`listen: "127.0.0.1:-1"`, "/var/lib/peregrine", t.TempDir())))

	options := []nats.Option{nats.MaxReconnects(-1), nats.ReconnectWait(10 * time.Millisecond), nats.ReconnectJitter(0, 0)}
	responder, asker := connect(t, &node{Server: members[0].Server}, options...), connect(t, &node{Server: members[1].Server}, options...)
	if _, err := responder.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(m.Data) }); err != nil {
		t.Fatal(err)
	}
	harness.Heard(t, asker, responder)
	harness.Heard(t, harness.Connect(t, shop), responder)
	for _, m := range members {
		before := asker.Stats().Reconnects + responder.Stats().Reconnects
		ask := func(limit time.Duration) bool {
			_, err := asker.Request("echo", []byte("x"), limit)
			return err == nil
		}
		out, err := exec.Command(harness.Binary(t, harness.Reference), "--signal", "ldm="+m.pid).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		m.Exit()
		next := harness.Launch(t, harness.Peregrine, "-c", harness.File(t, "next", m.file))
		next.Await(`Server is ready$`)
		harness.Poll(t, "the new server has found the others", func() bool { // curl -s localhost:8222/varz | grep remotes
			next.Monitor = m.Monitor
			r, err := http.Get("http://" + next.Monitor + "/varz")
			if err != nil {
				return false
			}
			r.Body.Close()
			return harness.Page(t, next, "/varz")["remotes"] == 2.0
		})
		harness.Poll(t, "requests are answered", func() bool { return ask(time.Second) })
		failed := 0
		for range 200 {
			if !ask(10 * time.Second) {
				failed++
			}
		}
		if now := asker.Stats().Reconnects + responder.Stats().Reconnects; failed > int(now-before)+1 {
			t.Errorf("%d of 200 requests failed", failed)
		}
	}
	harness.Heard(t, harness.Connect(t, shop), responder)
}
