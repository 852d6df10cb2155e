package httpauth

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// balance passes connections on to the address in target, as a load balancer does. It returns its own address.
func balance(t *testing.T, target *atomic.Value) string {
	ln := harness.Value(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { ln.Close() })
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	go func() {
		for near, err := ln.Accept(); err == nil; near, err = ln.Accept() {
			if far, err := net.Dial("tcp", target.Load().(string)); err != nil {
				near.Close()
			} else {
				go pass(near, far)
				go pass(far, near)
			}
		}
	}()
	return ln.Addr().String()
}

// First the page's server dies, which also leads the stream. After its return, the next leader dies while the page's server stays.
func TestPageMissesAndRepeatsNothingWhileServersDie(t *testing.T) {
	t.Parallel()
	reports := make(chan string, 1<<16)
	var enough atomic.Bool
	pages := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/report":
			line, _ := io.ReadAll(r.Body)
			if reports <- string(line); enough.Load() {
				fmt.Fprint(w, "enough")
			}
		case "/page.mjs":
			http.ServeFile(w, r, "testdata/page.mjs")
		default:
			fmt.Fprint(w, `<!doctype html><script type="module" src="page.mjs"></script>`)
		}
	}))
	t.Cleanup(pages.Close)
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 3, Config: fmt.Sprintf(`authorization { token: secret, timeout: 50 }
		websocket { listen: "127.0.0.1:-1", no_tls: true, token_cookie: t }
		peregrine { no_leader_balancing: true, http_api { listen: "127.0.0.1:-1", no_tls: true, allowed_origins: [%q] } }`, pages.URL)})
	nc := harness.Value(nats.Connect(c.URL(c.All()...), nats.Token("secret"), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond),
		nats.Timeout(harness.Patience)))
	t.Cleanup(nc.Close)
	js, config := harness.Value(jetstream.New(nc)), streamS
	config.Replicas = 3
	harness.Poll(t, "the stream and the bucket", func() bool {
		_, err := js.CreateStream(t.Context(), config)
		_, err2 := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b", Replicas: 3})
		return err == nil && err2 == nil
	})
	leader := func() (i int) {
		harness.Poll(t, "a leader", func() bool {
			stream, err := js.Stream(t.Context(), "S")
			if err == nil {
				_, err = fmt.Sscanf(stream.CachedInfo().Cluster.Leader, "n%d", &i)
			}
			return err == nil
		})
		return i
	}
	var target atomic.Value
	use := func(i int) { target.Store(strings.TrimPrefix(siteOf(t, c.Servers[i]).url, "http://")) }
	report := func() string {
		select {
		case line := <-reports:
			return line
		case <-time.After(harness.Patience):
			t.Fatal("the page reports nothing")
			return ""
		}
	}
	last := 0
	follow := func(count int) { // a negative count stands for all
		for ; count != 0; count-- {
			if line := report(); line == "end" && count < 0 {
				return
			} else if last++; line != strconv.Itoa(last) {
				t.Fatalf("the page reports %q instead of %d", line, last)
			}
		}
	}

	first := leader()
	use(first)
	harness.Browse(t, harness.Peregrine, pages.URL+"/?api=http://"+balance(t, &target))
	same(t, "a header that the page may read", report(), `revision "1"`)
	follow(20)
	c.Kill(first)
	second := leader()
	use(c.All(first, second)[0])
	follow(len(reports) + 20)
	c.Start(first)
	c.AwaitHealth(first)
	c.Kill(second)
	follow(len(reports) + 20)
	enough.Store(true)
	follow(-1)
}

// scripts returns a folder with the scripts of testdata and the packages that they need.
func scripts(t *testing.T) string {
	dir := t.TempDir()
	harness.Must(t, os.CopyFS(dir, os.DirFS("testdata")))
	harness.Must(t, os.Symlink(filepath.Join(harness.Node(t, "testdata/package.json"), "node_modules"), filepath.Join(dir, "node_modules")))
	return dir
}

func TestCodeOfTheScripts(t *testing.T) {
	t.Parallel()
	dir := scripts(t)
	for _, line := range []string{
		"tsc --allowJs --checkJs --noEmit --strict --skipLibCheck --target es2023 --module nodenext --types node " +
			"page.mjs provider.mjs sites.mjs",
		"oxlint --deny-warnings --config " + harness.Value(filepath.Abs("../monitoring/testdata/oxlintrc.json")) +
			" page.mjs provider.mjs sites.mjs",
	} {
		words := strings.Fields(line)
		command := exec.CommandContext(t.Context(), filepath.Join(dir, "node_modules", ".bin", words[0]), words[1:]...)
		command.Dir = dir
		if out, err := command.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", words[0], err, out)
		}
	}
}
