package monitoring

import (
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// pages are the fragments of all pages.
var pages = []string{"", "connections", "closed", "streams", "consumers", "sources", "cluster", "latency", "loops", "accounts",
	"subjects?subject=orders.eu.created"}

func dashboardOf(s *harness.Server) string { return "http://" + s.Monitor + "/dashboard/" }

// loadShop runs the traffic of a small shop until the test ends. Its consumer "archive" is stalled.
func loadShop(t *testing.T, r *region) {
	js := connectStreams(t, r.store, "billing-worker")
	js.stream(jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, MaxBytes: 64 << 20})
	js.stream(jetstream.StreamConfig{Name: "PAYMENTS", Subjects: []string{"payments.*"}})
	js.stream(jetstream.StreamConfig{Name: "SESSIONS", Subjects: []string{"sessions.*"}, Storage: jetstream.MemoryStorage, MaxMsgs: 500})
	js.stream(jetstream.StreamConfig{Name: "TAKINGS", Sources: []*jetstream.StreamSource{{Name: "PAYMENTS"}}})
	js.publish("payments.card", 300, 900)
	js.publish("sessions.web", 320, 200)
	js.consumer("ORDERS", jetstream.ConsumerConfig{Durable: "archive"})
	for stream, name := range map[string]string{"ORDERS": "billing", "PAYMENTS": "ledger"} {
		running, err := js.consumer(stream, jetstream.ConsumerConfig{Durable: name}).Consume(func(m jetstream.Msg) { _ = m.Ack() })
		harness.Must(t, err)
		t.Cleanup(running.Stop)
	}
	listen := func(s *harness.Server, name, subject, queue string) {
		nc := harness.Connect(t, s, nats.Name(name))
		_, err := nc.QueueSubscribe(subject, queue, func(*nats.Msg) {})
		harness.Must(t, err)
		harness.Flush(t, nc)
	}
	listen(r.store, "fraud-check", "orders.*.created", "fraud")
	listen(r.store, "stock-display", "stock.>", "")
	listen(r.east[1], "mailer", "orders.>", "")
	checkout, warehouse := harness.Connect(t, r.store, nats.Name("checkout")), harness.Connect(t, r.east[0], nats.Name("warehouse"))
	scanner := harness.Connect(t, r.store, nats.Name("scanner-gateway"))
	every(t, func(round int) {
		wave := func(mean, period float64) int {
			return int(mean * (1 + math.Sin(float64(round)/period)/2 + math.Sin(float64(round)/period*3.3)/5))
		}
		// Errors do not matter: the test sees missing traffic.
		for range wave(12, 50) {
			_ = checkout.Publish("orders.eu.created", make([]byte, 400))
		}
		for range wave(30, 85) {
			_ = scanner.Publish("stock.moved", make([]byte, 120))
		}
		_ = warehouse.Publish("stock.counted", make([]byte, 120))
	})
}

// TestDashboard uses one browser for all its parts, because Chromium is expensive.
func TestDashboard(t *testing.T) {
	t.Parallel()
	r, b := startRegion(t), startBrowser(t)
	loadShop(t, r)
	for _, part := range []struct {
		name string
		run  func(*testing.T, *browser, *region)
	}{
		{"live figures", testLiveFigures}, {"tables", testTables}, {"hostile names", testHostileNames}, {"subjects", testSubjects},
		{"themes and phone", testThemesAndPhone}, {"HTTPS, base path and proxy", testProxy}, {"replicas", testReplicas},
		{"dead server", testDeadServer}, {"freeze", testFreeze}, {"workers", testWorkers},
		{"latency", testLatencyPage}, {"warnings", testWarnings}, {"full disk", testFullDisk}, {"killed servers", testKilledServers},
	} {
		t.Run(part.name, func(t *testing.T) {
			b.t = t
			part.run(t, b, r)
			if lines := b.console(); len(lines) > 0 {
				t.Errorf("the console has:\n%s", strings.Join(lines, "\n"))
			}
		})
	}
}

func testLiveFigures(_ *testing.T, b *browser, r *region) {
	b.open(dashboardOf(r.store))
	const line = "document.querySelector('.plot .line')?.getAttribute('d')"
	b.await(line + "?.length > 0")
	b.await(line + " !== " + quote(b.value(line)))
	b.await(`parseFloat(document.querySelector('.legend strong').textContent) > 0`)
	b.awaitText("tbody tr", "scanner-gateway", "/s")
	b.awaitText(".findings li", "Consumer archive of stream ORDERS is stalled")
	b.awaitText("#health", "warning")
	b.activate(".findings a[href*=consumers]", "Details")
	b.awaitText("h1", "Consumers")
	b.awaitText("tbody", "archive", "stalled")
	b.await("document.querySelectorAll('tbody tr').length === 1")
	b.activate(".chip", "stalled")
	b.awaitText("tbody", "archive", "billing", "ledger")
	b.show("#/streams")
	b.awaitText(".meters", "Disk", "of 1 GiB")
	b.awaitText("tbody tr", "ORDERS", "+")
	b.show("#/loops")
	b.awaitText(".card", "Shards of JetStream", "#0", "%")
}

func testTables(t *testing.T, b *browser, r *region) {
	for i := range 60 {
		harness.Connect(t, r.store, nats.Name(fmt.Sprintf("Sensor-%02d", i)))
	}
	b.show("#/connections")
	b.awaitText(".position", "1–50 of 66")
	b.press("/")
	b.write("sensor")
	b.awaitText(".position", "1–50 of 60 matching, 66 in all")
	b.activate("th button", "Client")
	b.awaitText("tbody tr:first-child", "Sensor-00")
	b.press("Enter")
	b.awaitText("th[aria-sort=descending]", "Client")
	b.activate(".pager button", "Next")
	b.awaitText("tbody tr:first-child", "Sensor-09")

	b.open(b.value("location.href")) // the link has the filter, the order and the page
	b.awaitText("tbody tr:first-child", "Sensor-09")
	b.await("document.querySelector('input').value === 'sensor'")
	b.press("/")
	b.write("x")
	b.awaitText(".empty", "No connections match")
}

func testHostileNames(t *testing.T, b *browser, r *region) {
	js := connectStreams(t, r.store, hostile)
	js.stream(jetstream.StreamConfig{Name: hostileStream, Subjects: []string{hostileStream}})
	js.consumer(hostileStream, jetstream.ConsumerConfig{Durable: hostileStream})
	js.publish(hostileStream, 1, 1)
	harness.Subscribe(t, js.Conn(), hostileStream, hostileStream)
	harness.Flush(t, js.Conn())
	harness.Connect(t, r.store, nats.Name(hostile)).Close()
	unharmed := func() {
		t.Helper()
		b.await("!window.attacked && document.querySelectorAll('main :is(img, script, b, [onerror], [onclick])').length === 0")
	}
	for _, page := range []string{"connections?q=onerror", "closed", "subjects?subject=" + url.QueryEscape(hostileStream),
		"connections?is.name=" + url.QueryEscape(hostile)} {
		b.show("#/" + page)
		b.awaitText("tbody", hostile)
		unharmed()
	}
	b.show("#/streams")
	b.activate("tbody a", hostileStream) // the name must survive as a parameter of a link
	b.awaitText(".position", "1 matching")
	b.awaitText("tbody", hostileStream)
	unharmed()

	// The policy is the second line of defence.
	if got := b.value("document.body.innerHTML = '<b></b>'"); !strings.Contains(got, "TrustedHTML") {
		t.Errorf("the page can parse markup: %s", got)
	}
	harness.Poll(t, "the console reports the violation", func() bool { return len(b.console()) > 0 })
}

func testSubjects(_ *testing.T, b *browser, r *region) {
	b.open(dashboardOf(r.store) + "#/subjects")
	b.awaitText(".empty", "Who would receive")
	b.press("/")
	b.write("orders.eu.created")
	b.press("Enter")
	b.awaitText("tbody tr", "fraud-check", "client", "orders.*.created", "fraud")
	b.awaitText("tbody tr", "ORDERS", "stream")
	b.awaitText("tbody tr", "east-1", "hub")
	b.await("!document.querySelector('tbody').textContent.includes('stock')")
	b.show("#/subjects?subject=nobody.listens")
	b.awaitText(".empty", "Nobody would receive")
}

func testThemesAndPhone(t *testing.T, b *browser, _ *region) {
	const dark = "parseInt(getComputedStyle(document.body).backgroundColor.slice(4)) < 128"
	b.prefer("light")
	b.await("!(" + dark + ")")
	b.prefer("dark")
	b.await(dark)
	b.activate("#theme", "")
	b.await("!(" + dark + ")")

	b.resize(320, 700)
	defer b.resize(1280, 800)
	for _, page := range pages {
		b.show("#/" + page)
		if page == "latency" { // it has rows only after a slow event
			b.awaitText("body", "Stages of a publish")
		} else {
			b.await("document.querySelectorAll('tbody tr').length > 0")
		}
		if width := b.value("Math.max(innerWidth, document.documentElement.scrollWidth)"); width != "320" {
			t.Errorf("#/%s is %s pixels wide on a phone", page, width)
		}
	}
}

// testProxy also sees the empty states.
func testProxy(t *testing.T, b *browser, _ *region) {
	cert, key := harness.Certificate(t)
	s := harness.Start(t, harness.Peregrine, "-c",
		harness.File(t, "secure", fmt.Sprintf("https: \"127.0.0.1:-1\"\nhttp_base_path: /nats\ntls { cert_file: %q, key_file: %q }", cert, key)))
	b.open(s.Await(`Dashboard at (https://\S+/nats/dashboard/)$`)[1])
	b.awaitText(".empty", "Nobody is publishing", "pub hello")

	inner, err := url.Parse("http://" + start(t, "inner", "http_base_path: /nats").Monitor + "/nats")
	harness.Must(t, err)
	proxy := httptest.NewServer(http.StripPrefix("/ops/east", httputil.NewSingleHostReverseProxy(inner)))
	defer proxy.Close()
	b.open(proxy.URL + "/ops/east/dashboard")
	b.awaitText(".findings", "Everything is in order")
	b.awaitText("#health", "Healthy")
	for page, text := range map[string]string{
		"connections": "No client is connected", "closed": "No connection was closed", "streams": "JetStream is off",
		"consumers": "JetStream is off", "sources": "JetStream is off",
		"cluster": "No other server is connected", "nothing": "no such page",
	} {
		b.show("#/" + page)
		b.awaitText(".empty", text)
	}
	b.call("Page.navigate", object{"url": "about:blank"}, nil) // before the proxy ends
}

func testKilledServers(t *testing.T, b *browser, r *region) {
	b.open(dashboardOf(r.east[0]) + "#/cluster")
	b.awaitText(".member", "east-3", "routes")
	b.awaitText("tbody", "east-2", "west", "outbound gateway", "orders-1", "leaf node")
	r.east[2].Kill()
	r.west.Kill()
	b.awaitText(".member", "east-3", "lost")
	b.show("#/")
	b.awaitText(".findings", "Server east-3 has left the cluster", "The gateway to cluster west is not connected")
	if lines := b.console(); len(lines) > 0 {
		t.Errorf("the console has:\n%s", strings.Join(lines, "\n"))
	}

	r.east[0].Kill()
	b.awaitText("#health", "Unreachable")
	b.awaitText("#offline:not([hidden])", "The server does not answer")
	r.east[1].Kill() // the last hub of the leaf node
	b.open(dashboardOf(r.store))
	b.awaitText(".findings", "leaf node remote", "is not connected")
	for _, line := range b.console() {
		if !strings.Contains(line, "net::ERR_") { // Chromium itself reports the requests that have failed
			t.Errorf("the console has: %s", line)
		}
	}
}

// TestScreenshots saves pictures for people to look at.
func TestScreenshots(t *testing.T) {
	folder := os.Getenv("SCREENSHOTS")
	if folder == "" {
		t.Skip("SCREENSHOTS does not name a folder for the pictures")
	}
	r, b := startRegion(t), startBrowser(t)
	loadShop(t, r)
	harness.Connect(t, r.store, nats.Name("nightly-report")).Close()
	save := func(server, page string) {
		b.show("#/" + page)
		time.Sleep(700 * time.Millisecond) // for the tables
		name, _, _ := strings.Cut(page, "?")
		for _, look := range []struct {
			name, scheme  string
			width, height int
		}{{"light", "light", 1280, 900}, {"dark", "dark", 1280, 900}, {"phone", "light", 375, 1200}} {
			b.prefer(look.scheme)
			b.resize(look.width, look.height)
			b.screenshot(filepath.Join(folder, fmt.Sprintf("%s-%s-%s.png", server, name, look.name)))
		}
	}
	b.open(dashboardOf(r.store))
	time.Sleep(40 * time.Second) // for the charts
	for _, page := range pages {
		save("store", page)
	}
	trio := startTrio(t)
	b.open(dashboardOf(trio.Servers[0]))
	trio.Kill(2)
	b.awaitText(".findings", "not current")
	for _, page := range []string{"", "cluster", "streams"} {
		save("trio", page)
	}
	b.open(dashboardOf(r.east[0]))
	r.east[2].Kill()
	b.awaitText(".findings", "has left")
	for _, page := range []string{"", "cluster", "streams"} {
		save("east", page)
	}
	r.east[0].Kill()
	b.awaitText("#health", "Unreachable")
	save("killed", "")
}
