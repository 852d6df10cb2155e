package cluster

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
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
	for i, m := range members {
		// The service and one client are on the servers that stay. The other client has to move.
		subject := fmt.Sprint("service", i)
		service := harness.Connect(t, members[(i+1)%3].Server)
		if _, err := service.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
			t.Fatal(err)
		}
		staying := harness.Connect(t, members[(i+2)%3].Server)
		moving := harness.Connect(t, m.Server, options...)
		harness.Heard(t, staying, service)
		harness.Heard(t, moving, service)
		harness.Poll(t, "the client knows the other servers", func() bool { return len(moving.Servers()) == len(members) })
		stopStaying, stopMoving := keepAsking(t, staying, subject), keepAsking(t, moving, subject)

		out, err := exec.Command(harness.Binary(t, harness.Reference), "--signal", "ldm="+m.pid).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		m.Exit()
		harness.Poll(t, "the client has moved", func() bool { return moving.Stats().Reconnects > 0 && moving.IsConnected() })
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
		next.Addr = m.Addr
		m.Server = next
		harness.Heard(t, harness.Connect(t, next), service)
		harness.Poll(t, "the subscription of a client that has moved", func() bool {
			_, err := asker.Request("echo", nil, time.Second)
			return err == nil
		})
		if failed := stopStaying(); len(failed) > 0 {
			t.Errorf("server %d: %d requests between the other servers failed, the first with: %v", i, len(failed), failed[0])
		}
		if failed := stopMoving(); len(failed) > 1 {
			t.Errorf("server %d: %d requests of its client failed, the second with: %v", i, len(failed), failed[1])
		}
		service.Close()
		staying.Close()
		moving.Close()
	}
	harness.Heard(t, harness.Connect(t, shop), responder)
}

// keepAsking sends one request after another. stop lets 200 more follow, and returns all errors.
func keepAsking(t *testing.T, nc *nats.Conn, subject string) (stop func() []error) {
	ctx, cancel := context.WithCancel(t.Context())
	var failed []error
	var asking sync.WaitGroup
	ask := func() {
		if _, err := nc.Request(subject, nil, 10*time.Second); err != nil {
			failed = append(failed, err)
		}
	}
	asking.Go(func() {
		for tick := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-tick {
			ask()
		}
	})
	return func() []error {
		cancel()
		asking.Wait()
		for n := 0; n < 200 && len(failed) < 2; n++ {
			ask()
		}
		return failed
	}
}
