package monitoring

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// status runs the sub-command.
func status(t *testing.T, args ...string) (output string, code int) {
	t.Helper()
	args = append([]string{"status"}, args...)
	text, err := exec.CommandContext(t.Context(), harness.Binary(t, harness.Peregrine), args...).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return string(text), exit.ExitCode()
	}
	harness.Must(t, err)
	return string(text), 0
}

// awaitStatus repeats the sub-command until it has an exit status and prints all the texts.
func awaitStatus(t *testing.T, args string, want int, texts ...string) {
	t.Helper()
	eventually(t, func() []string {
		output, code := status(t, strings.Fields(args)...)
		if code != want || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(output, text) }) {
			return []string{fmt.Sprintf("status %s: want %d and %q, got %d:\n%s", args, want, texts, code, output)}
		}
		return nil
	})
}

// findingsIn returns the titles in /statusz or in the status of the dashboard, with their servers.
func findingsIn(t *testing.T, page []byte) (titles []string) {
	var body struct {
		Findings []struct{ Server, Title string }
	}
	harness.Must(t, json.Unmarshal(page, &body))
	for _, f := range body.Findings {
		if !strings.HasPrefix(f.Title, "The disk is ") { // the machine's own may be nearly full
			titles = append(titles, f.Title+" @"+f.Server)
		}
	}
	return titles
}

// awaitFinding waits until the command, the dashboard and the metrics of all servers show a finding, and agree on the others.
// An empty kind waits for the end of all findings.
func awaitFinding(t *testing.T, servers []*harness.Server, kind, title string) {
	t.Helper()
	eventually(t, func() (wrong []string) {
		var first []string
		for i, s := range servers {
			output, code := status(t, s.Monitor, "--json")
			if code == 2 {
				return []string{output}
			}
			got := findingsIn(t, []byte(output))
			if i == 0 {
				first = got
			}
			shown := findingsIn(t, get(t, dashboardOf(s)+"api/status"))
			found := len(got) == 0
			if kind != "" {
				_, series := scrape(t, s.Monitor).sum("peregrine_finding", fmt.Sprintf("kind=%q", kind))
				found = code == 1 && series > 0 && slices.ContainsFunc(got, func(text string) bool { return strings.Contains(text, title) })
			}
			if !found || !slices.Equal(got, first) || !slices.Equal(got, shown) {
				wrong = append(wrong, fmt.Sprintf("server %d: want %q, got status %d and %q, and %q in the dashboard", i, title, code, got, shown))
			}
		}
		return wrong
	})
}

// retry repeats a request that an election may interrupt.
func retry(t *testing.T, request func() error) {
	t.Helper()
	eventually(t, func() []string {
		if err := request(); err != nil {
			return []string{err.Error()}
		}
		return nil
	})
}

func createStream(js streams, config jetstream.StreamConfig) {
	retry(js.t, func() error {
		_, err := js.CreateStream(js.t.Context(), config)
		return err
	})
}

// refuseUntilEnd publishes ten times a second. The answers do not matter.
func refuseUntilEnd(js streams, subject string) {
	every(js.t, func(int) { _ = js.Conn().PublishRequest(subject, "nobody", make([]byte, 3000)) })
}

// TestOutages causes the outages that clients notice while /healthz passes. Nobody looks before an outage has begun. The drills of
// the runbook, in package manual, ask each member about all other outages.
func TestOutages(t *testing.T) {
	t.Parallel()
	const withAdmin = "accounts { $SYS { users: [{user: admin, password: admin}] } }"
	withoutJetStream := harness.ClusterOptions{Without: []int{0, 1, 2}}
	cert, _ := harness.Certificate(t)
	for _, outage := range []struct {
		name        string
		options     harness.ClusterOptions
		cause       func(t *testing.T, c *harness.Cluster)
		running     int // the first servers, which can be asked
		kind, title string
	}{
		{"a worker has exited with a backlog", harness.ClusterOptions{}, func(t *testing.T, c *harness.Cluster) {
			js := connectStreams(t, c.Servers[0], "worker")
			createStream(js, jetstream.StreamConfig{Name: "JOBS"})
			js.publish("JOBS", 3, 1)
			batch, err := js.consumer("JOBS", jetstream.ConsumerConfig{Durable: "work", AckWait: time.Second}).Fetch(3)
			harness.Must(t, err)
			for range batch.Messages() {
			}
			js.Conn().Close()
		}, 3, "consumer", "Consumer work of stream JOBS is stalled"},
		{"a stream is full", harness.ClusterOptions{}, func(t *testing.T, c *harness.Cluster) {
			js := connectStreams(t, c.Servers[0], "publisher")
			createStream(js, jetstream.StreamConfig{Name: "FULL", MaxBytes: 4096, Discard: jetstream.DiscardNew})
			refuseUntilEnd(js, "FULL")
		}, 3, "refusal", "Stream FULL of account $G refuses messages"},
		{"an account is full", harness.ClusterOptions{Config: "accounts { A { jetstream { max_file: 4096 }, users: [{user: a, password: a}] } }"},
			func(t *testing.T, c *harness.Cluster) {
				js := connectStreams(t, c.Servers[0], "publisher", nats.UserInfo("a", "a"))
				createStream(js, jetstream.StreamConfig{Name: "ANY"})
				refuseUntilEnd(js, "ANY")
			}, 3, "refusal", "Stream ANY of account A refuses messages"},
		{"a stream lacks a replica", harness.ClusterOptions{Config: withAdmin}, func(t *testing.T, c *harness.Cluster) {
			createStream(connectStreams(t, c.Servers[0], "maker"), jetstream.StreamConfig{Name: "ORDERS", Replicas: 3})
			awaitStatus(t, c.Servers[2].Monitor+" --can-stop n1", 0, "n1 can stop")
			admin := harness.Connect(t, c.Servers[0], nats.UserInfo("admin", "admin"))
			harness.Poll(t, "the evacuation", func() bool {
				_, _ = admin.Request("$JS.API.SERVER.EVACUATE", []byte(`{"peer":"n2"}`), time.Second) // its effect is checked
				output, code := status(t, c.Servers[2].Monitor, "--can-stop", "n1")
				return code == 1 && strings.Contains(output, "$G > ORDERS: would lose its quorum: it needs 2 of its 2 replicas")
			})
			awaitStatus(t, c.Servers[0].Monitor+" --can-stop n2 --json", 0, `"can_stop": true`)
		}, 3, "replica", "Stream ORDERS has 2 of its 3 replicas"},
		{"a member is frozen", harness.ClusterOptions{}, func(t *testing.T, c *harness.Cluster) {
			t.Cleanup(c.Pause(2))
			awaitStatus(t, c.Servers[0].Monitor+" --can-stop n1", 1, "the meta group would lose its quorum")
		}, 2, "member", "n2"},
		{"a member without JetStream is frozen", withoutJetStream, func(t *testing.T, c *harness.Cluster) { t.Cleanup(c.Pause(2)) },
			2, "member", "Server n2"},
		{"a member without JetStream has died", withoutJetStream, func(_ *testing.T, c *harness.Cluster) { c.Kill(2) },
			2, "member", "Server n2 has left the cluster"},
		{"a member has died before the others started", withoutJetStream, func(_ *testing.T, c *harness.Cluster) {
			c.Kill(0, 1, 2)
			c.Start(0, 1)
		}, 2, "member", "The cluster has 2 of the 3 servers"},
		{"a reload has failed", withoutJetStream, func(t *testing.T, c *harness.Cluster) {
			harness.Reload(t, c.Servers[1], "server_name: n1", "server_name: n1, max_payload: much")
			harness.Reload(t, c.Servers[2], "server_name: n2", "server_name: n2, max_payload: much")
			awaitStatus(t, c.Servers[0].Monitor, 1, ", failed", "WARNING from n1 (127.", "WARNING from n2")
			harness.Reload(t, c.Servers[1], "much", "1KB")
			for i, want := range []float64{1, 1, 0} {
				if got, _ := scrape(t, c.Servers[i].Monitor).sum("peregrine_config_last_reload_successful"); got != want {
					t.Errorf("the metric of server %d is %v", i, got)
				}
			}
		}, 3, "reload", "The last reload of the configuration has failed @n2"},
		{"a CA expires", harness.ClusterOptions{Without: withoutJetStream.Without,
			Config: fmt.Sprintf(`leafnodes { remotes: [{url: "tls://127.0.0.1:%d", tls { ca_file: %q }}] }`, harness.FreePort(t), cert)},
			func(*testing.T, *harness.Cluster) {}, 3, "certificate", "A CA certificate in " + cert + " expires on"},
	} {
		t.Run(outage.name, func(t *testing.T) {
			t.Parallel()
			outage.options.Size = 3
			c := harness.StartCluster(t, outage.options)
			c.AwaitRoutes()
			outage.cause(t, c)
			begun := time.Now()
			awaitFinding(t, c.Servers[:outage.running], outage.kind, outage.title)
			t.Logf("all members agree after %v", time.Since(begun).Round(100*time.Millisecond))
		})
	}
}

// A server that cannot report is no finding, and the questions are no messages.
func TestStatusInAMixedCluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 3, Without: []int{0, 1, 2}, Other: []int{2}, Config: "no_system_account: true"})
	awaitFinding(t, c.Servers[:2], "", "")
	output, _ := status(t, c.Servers[0].Monitor)
	if strings.Count(output, "answering") != 2 || strings.Count(output, "cannot report") != 1 {
		t.Errorf("the members are:\n%s", output)
	}
	if v := harness.Page(t, c.Servers[1], "/varz"); v["in_msgs"] != 0.0 || v["out_msgs"] != 0.0 || v["subscriptions"] != 0.0 {
		t.Errorf("%v messages in, %v out, %v subscriptions", v["in_msgs"], v["out_msgs"], v["subscriptions"])
	}
	awaitStatus(t, c.Servers[0].Monitor+" --can-stop n1", 0, "n1 can stop")
	awaitStatus(t, c.Servers[0].Monitor+" --can-stop n2", 2, "It is unknown whether n2 can stop")
	awaitStatus(t, c.Servers[0].Monitor+" --can-stop n9", 2, `knows no member "n9"`)
	awaitStatus(t, c.Servers[2].Monitor, 2, "/statusz does not exist")
	c.Kill(1)
	awaitStatus(t, c.Servers[1].Monitor, 2, "peregrine status: ")
}

// The answer about many streams needs several lines of the route.
func TestCanStopNamesEachStream(t *testing.T) {
	t.Parallel()
	c := tagged(t)
	js := connectStreams(t, c.Servers[0], "maker")
	const count = 130
	for i := range count {
		createStream(js, jetstream.StreamConfig{Name: fmt.Sprint(strings.Repeat("S", 240), i), Storage: jetstream.MemoryStorage,
			Placement: &jetstream.Placement{Tags: []string{"t1"}}})
	}
	harness.Poll(t, "all streams are named", func() bool {
		output, code := status(t, c.Servers[0].Monitor, "--can-stop", "n1")
		return code == 1 && strings.Count(output, "would lose its only copy") == count
	})
	awaitStatus(t, c.Servers[0].Monitor+" --can-stop n2", 0, "n2 can stop")
}

// Each worker has ended its subscription when the list is read.
func TestPendingMessagesNameTheirWorkers(t *testing.T) {
	t.Parallel()
	c := tagged(t)
	js := connectStreams(t, c.Servers[0], "maker")
	createStream(js, jetstream.StreamConfig{Name: "JOBS", Placement: &jetstream.Placement{Tags: []string{"t0"}}})
	js.publish("JOBS", 400, 1)
	js.consumer("JOBS", jetstream.ConsumerConfig{Durable: "work", AckWait: time.Hour})
	worker := func(server int, name string) func() jetstream.Msg {
		consumer, err := connectStreams(t, c.Servers[server], name).Consumer(t.Context(), "JOBS", "work")
		harness.Must(t, err)
		return func() jetstream.Msg {
			m, err := consumer.Next(jetstream.FetchMaxWait(harness.Patience))
			harness.Must(t, err)
			return m
		}
	}
	ann, bob, far := worker(0, "ann"), worker(0, "bob"), worker(1, "far")
	held := ann()
	delivered := time.Now()
	far()
	harness.Must(t, ann().Nak())
	harness.Poll(t, "the NAK arrives", func() bool {
		return strings.Contains(string(get(t, dashboardOf(c.Servers[0])+"api/table/pending?account=$G&stream=JOBS&consumer=work")), "redeliver")
	})
	bob()
	for range 100 { // the notes about these messages must not displace the others
		harness.Must(t, ann().DoubleAck(t.Context()))
		harness.Must(t, bob().DoubleAck(t.Context()))
	}
	eventually(t, func() []string {
		var table struct {
			Rows []struct {
				Seq, Attempts int
				Kind, Worker  string
			}
		}
		harness.Must(t, json.Unmarshal(get(t, dashboardOf(c.Servers[0])+"api/table/pending?account=$G&stream=JOBS&consumer=work"), &table))
		if got, want := fmt.Sprint(table.Rows), "[{1 1 client ann} {2 1 route n1} {3 2 client bob}]"; got != want {
			return []string{fmt.Sprintf("got %s, want %s", got, want)}
		}
		return nil
	})

	least := time.Since(delivered).Seconds()
	_, err := js.Conn().Request(held.Reply(), []byte("+WPI"), harness.Patience)
	harness.Must(t, err)
	if age, _ := scrape(t, c.Servers[0].Monitor).sum("peregrine_consumer_oldest_unacked_seconds"); age < least*0.9 {
		t.Errorf("after a progress report, the age is %v s instead of at least %v s", age, least)
	}
}

func TestVarzShowsModesAndShards(t *testing.T) {
	t.Parallel()
	for config, want := range map[string]string{"": "always", `sync_interval: "90s"`: "1m30s"} {
		s := start(t, "one", "jetstream { store_dir: \"STORE\"\n%s }, peregrine { no_busy_poll: true, shards: 1 }", config)
		connectStreams(t, s, "maker").stream(jetstream.StreamConfig{Name: "ORDERS"})
		own := harness.Page(t, s, "/varz?streams=true")["peregrine"].(map[string]any)
		streams := own["shards"].([]any)[0].(map[string]any)["streams"]
		if got := fmt.Sprintf("%v %v %v", own["fsync"], own["polling"], streams); got != want+" off map[$G:[ORDERS]]" {
			t.Errorf("%q: %s", config, got)
		}
	}
}
