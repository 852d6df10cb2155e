package monitoring

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// tagged starts three servers with the tags t0, t1 and t2.
func tagged(t *testing.T) *harness.Cluster {
	return harness.StartCluster(t, harness.ClusterOptions{Size: 3, Edit: func(i int, config string) string {
		return fmt.Sprintf("%s\nserver_tags: [t%d]", config, i)
	}})
}

// testDeadServer kills a server with a replica of some streams, and with the only copy of more streams than the overview lists.
func testDeadServer(t *testing.T, b *browser, _ *region) {
	c := tagged(t)
	js := connectStreams(t, c.Servers[0], "maker")
	const singles = 10
	var lines []string
	for i := range singles {
		createStream(js, jetstream.StreamConfig{Name: fmt.Sprint("ONE", i), Placement: &jetstream.Placement{Tags: []string{"t2"}}})
		lines = append(lines, fmt.Sprintf("$G > ONE%d: no leader; down: n2", i))
	}
	for i := range 4 {
		createStream(js, jetstream.StreamConfig{Name: fmt.Sprint("THREE", i), Replicas: 3})
		lines = append(lines, fmt.Sprintf("$G > THREE%d: behind: n2 (offline)", i))
	}
	harness.Reload(t, c.Servers[1], "server_name: n1", "server_name: n1, max_payload: much")
	createStream(js, jetstream.StreamConfig{Name: "FULL", MaxMsgs: 1, Discard: jetstream.DiscardNew,
		Placement: &jetstream.Placement{Tags: []string{"t1"}}})
	refuseUntilEnd(js, "FULL")
	c.Kill(2)

	awaitStatus(t, c.Servers[0].Monitor, 1, append(lines, "Details: "+dashboardOf(c.Servers[1])+"#/streams?is.name=FULL")...)
	eventually(t, func() []string {
		if _, n := scrape(t, c.Servers[0].Monitor).sum("peregrine_stream_leaderless", `stream_name="ONE`); n != singles {
			return []string{fmt.Sprint(n, " series name a stream without a leader")}
		}
		return nil
	})
	b.open(dashboardOf(c.Servers[0]))
	b.awaitText(".findings", slices.Concat(lines[:2], lines[singles:])...)
	b.await("[...document.querySelectorAll('.findings small')].every((e) => e.textContent.startsWith('Reported by n'))")
	b.illustrate("dead-server")
	b.activate(".findings a", "Show all")
	b.awaitText("tbody tr", "ONE9", "no leader; down: n2", "critical")
	b.illustrate("affected")
	b.show("#/subjects?subject=ONE9")
	b.awaitText("tbody tr", "ONE9", "leaderless stream")

	b.show("#/")
	b.await(fmt.Sprintf("[...document.querySelectorAll('.findings li')].some((e) => e.textContent.includes('The last reload') && "+
		"e.textContent.includes('Reported by n1 at 127.') && e.querySelector('a').href === %s)", quote(dashboardOf(c.Servers[1]))))
	b.activate(".findings a[href*=FULL]", "Details")
	b.awaitText("#server", "n1")
	b.awaitText("tbody tr", "FULL")
	b.call("Page.navigate", object{"url": "about:blank"}, nil) // before the servers end
}

// testFreeze stops a single server twice while it gets one publish a second.
func testFreeze(t *testing.T, b *browser, _ *region) {
	const stopped, tolerance = 1200 * time.Millisecond, 120 * time.Millisecond
	s := start(t, "quiet", withStreams)
	js := connectStreams(t, s, "sensor")
	js.stream(jetstream.StreamConfig{Name: "READINGS"})
	every(t, func(round int) {
		if round%10 == 0 {
			_ = js.Conn().PublishRequest("READINGS", "nobody", nil) // the test sees missing traffic
		}
	})
	for _, published := range []float64{4, 6} { // an idle server needs 2 s to notice traffic
		harness.Poll(t, "the publishes are stored", func() bool { return harness.Page(t, s, "/jsz")["messages"].(float64) >= published })
		resume := s.Pause()
		began := time.Now()
		time.Sleep(stopped)
		ended := time.Now()
		resume()
		eventually(t, func() []string {
			events := slowEvents(t, s)
			if !slices.ContainsFunc(events, func(e slowEvent) bool {
				return e.Cause == "paused" && e.End.After(ended) && e.Start.Before(began.Add(tolerance)) && e.Longest >= stopped-tolerance
			}) {
				return []string{fmt.Sprintf("no event lasts from %v to %v: %v", began, ended, events)}
			}
			return nil
		})
	}
	s.Await(`\[WRN\] Slow event \(paused\) at .* stood still for at least [\d.]+s`)

	b.open(dashboardOf(s) + "#/latency")
	b.await(`/^Process paused[\d.]+ s/.test(document.querySelector('.card:not([hidden]) .legend').textContent)`)
	b.await(`/^[\d.]+ s$/.test(document.querySelector('.y-axis span').textContent)`)
	b.await(`[...document.querySelectorAll('.x-axis span')].every((e) => /^\d\d:\d\d:\d\d$/.test(e.textContent))`)
	b.await("document.querySelector('[aria-label=Publishes]').querySelectorAll('.band').length >= 2")
	b.await("document.querySelector('tbody tr').getBoundingClientRect().bottom < innerHeight")
	b.await(`[...document.querySelectorAll('tbody tr')].filter((e) => /^[\d.]+ s$/.test(e.cells[1].textContent) &&
		Math.abs(parseFloat(e.cells[1].textContent) - parseFloat(e.cells[3].textContent)) < 0.02).length >= 2`) // it has lasted as long as its delay
	b.illustrate("freeze")
	b.call("Page.navigate", object{"url": "about:blank"}, nil) // before the server ends
}

// testWorkers has a consumer whose worker is slow, one whose worker fails, and one without a worker.
func testWorkers(t *testing.T, b *browser, _ *region) {
	const held = 1500
	slow := strings.Repeat("w", 59)
	s := start(t, "jobs", withStreams)
	js := connectStreams(t, s, "worker")
	js.stream(jetstream.StreamConfig{Name: "JOBS"})
	js.stream(jetstream.StreamConfig{Name: "POISON"})
	js.publish("JOBS", held+1, 1)
	js.publish("POISON", 1, 1)
	batch, err := js.consumer("JOBS", jetstream.ConsumerConfig{Durable: slow, AckWait: time.Hour, MaxAckPending: -1}).Fetch(held)
	harness.Must(t, err)
	for range batch.Messages() {
	}
	fetch(t, js.consumer("POISON", jetstream.ConsumerConfig{Durable: "failing", MaxDeliver: 1, AckWait: time.Millisecond}), 1, 0)
	js.consumer("POISON", jetstream.ConsumerConfig{Durable: "forgotten"})

	b.open(dashboardOf(s) + "#/consumers")
	b.awaitText("tbody tr", "forgotten", "stalled") // the slow worker has been silent for longer
	if b.value(hasText("tbody tr", []string{slow, "has work"})) != "true" {
		t.Errorf("a worker within its ack wait: %s", b.value("document.querySelector('tbody').innerText"))
	}
	b.awaitText("tbody tr", "failing", "gave up", "1 at max_deliver")
	b.illustrate("workers")
	b.show("#/")
	b.awaitText(".findings li", "Consumer failing of stream POISON has given up messages", "1 message given up")
	b.awaitText(".findings li", "Consumer forgotten of stream POISON is stalled", "1 message waits")

	b.resize(320, 700)
	defer b.resize(1280, 800)
	b.show("#/pending?account=$G&stream=JOBS&consumer=" + slow)
	b.awaitText(".position", "1,500 in all")
	b.await("Math.max(innerWidth, document.documentElement.scrollWidth) === 320")
	b.await("document.querySelector('table').getBoundingClientRect().right <= 320")
	b.press("/")
	b.write("1499")
	b.awaitText(".position", "1 matching")
	b.awaitText("tbody tr", "worker", "1499")
	b.illustrate("pending-phone")
	b.show("#/pending?account=$G&stream=JOBS&consumer=mistyped")
	b.awaitText(".empty", "no such consumer")
	b.show("#/pending?account=$G&stream=POISON&consumer=forgotten")
	b.awaitText(".empty", "No message waits")
	b.call("Page.navigate", object{"url": "about:blank"}, nil) // before the server ends
}

// TestFullDiskIsNamed lets another program fill the disk, and then free it.
func TestFullDiskIsNamed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	volume := harness.NewVolume(t, dir, 32<<20)
	s := startWithin(t, volume.Enter(), fmt.Sprintf("jetstream { store_dir: %q, max_file_store: 8MB }", dir))
	js := connectStreams(t, s, "publisher")
	js.stream(jetstream.StreamConfig{Name: "ORDERS"})
	publish := func() error {
		_, err := js.Publish(t.Context(), "ORDERS", nil)
		return err
	}
	volume.Fill()
	harness.Poll(t, "a publish is refused", func() bool { return publish() != nil })
	awaitStatus(t, s.Monitor, 1, "CRITICAL", "the disk is almost full", "Stream ORDERS of account $G refuses messages")
	awaitMetrics(t, s, map[string]float64{"peregrine_disk_full": 1, "peregrine_healthy": 0})

	volume.Release()
	retry(t, publish)
	const cached = 15 * time.Second // far more than a survey is kept, and less than a refusal is shown without a later publish
	poll.Until(t, cached, "the refusal has ended", func() bool {
		return !strings.Contains(string(get(t, "http://"+s.Monitor+"/statusz")), "refuses messages")
	})
	awaitMetrics(t, s, map[string]float64{"peregrine_disk_full": 0, "peregrine_healthy": 1})
}

// TestCPUQuotaIsNamed gives a server more work than its quota allows.
func TestCPUQuotaIsNamed(t *testing.T) {
	t.Parallel()
	group, err := harness.NewCgroup(t, "cpu")
	if err != nil {
		t.Skipf("no cgroup can be made here: %v", err)
	}
	group.LimitCPU(1) // the server looks for quotas when it starts, and then only once a minute
	s := startWithin(t, group.Enter(), withStreams)
	js := connectStreams(t, s, "publisher")
	js.stream(jetstream.StreamConfig{Name: "ORDERS", Storage: jetstream.MemoryStorage, MaxMsgs: 1000})
	group.LimitCPU(0.02)
	harness.Poll(t, "the quota is named", func() bool {
		js.publish("ORDERS", 2000, 100)
		return hasSlowEvent(t, s, "throttled", "used up its CPU quota")
	})
	group.LimitCPU(1)
	s.Await(`\[WRN\] Slow event \(throttled\) .* used up its CPU quota`)
	if n, _ := scrape(t, s.Monitor).sum("peregrine_delays_total", "throttled"); n == 0 {
		t.Error("the metrics count no throttling")
	}
	if output, _ := status(t, s.Monitor); !strings.Contains(output, "Slow events on") {
		t.Errorf("the status is:\n%s", output)
	}
}

// startWithin starts a server behind the beginning of a command line.
func startWithin(t *testing.T, enter []string, config string) *harness.Server {
	flags := []string{"-a", "127.0.0.1", "-p", "-1", "-m", "-1", "-c", harness.File(t, "within", config)}
	s := harness.Run(t, harness.Peregrine, slices.Concat(enter, []string{harness.Binary(t, harness.Peregrine)}, flags)...)
	s.Monitor = s.Await(`Starting http monitor on (\S+)$`)[1]
	s.Addr = s.Await(`Listening for client connections on (\S+)$`)[1]
	s.Await("Server is ready")
	return s
}
