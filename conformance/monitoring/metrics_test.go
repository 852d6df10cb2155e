package monitoring

import (
	"bytes"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// scraped is a parsed page of metrics.
type scraped struct {
	types map[string]dto.MetricType // by name
	// series has the values by name{label="value",…}, without empty labels. A histogram has its count.
	series map[string]float64
}

func scrape(t *testing.T, address string) scraped {
	t.Helper()
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(get(t, "http://"+address+"/metrics")))
	harness.Must(t, err)
	s := scraped{map[string]dto.MetricType{}, map[string]float64{}}
	for name, f := range families {
		s.types[name] = f.GetType()
		for _, m := range f.Metric {
			var labels []string
			for _, l := range m.Label {
				if l.GetValue() != "" {
					labels = append(labels, fmt.Sprintf("%s=%q", l.GetName(), l.GetValue()))
				}
			}
			slices.Sort(labels)
			key := name + "{" + strings.Join(labels, ",") + "}"
			if _, twice := s.series[key]; twice {
				t.Errorf("%s appears twice", key)
			}
			s.series[key] = m.GetGauge().GetValue() + m.GetCounter().GetValue() + m.GetUntyped().GetValue() +
				float64(m.GetHistogram().GetSampleCount())
		}
	}
	return s
}

// sum adds the series of a metric that have all the given labels, and counts them.
func (s scraped) sum(name string, labels ...string) (sum float64, n int) {
	for key, value := range s.series {
		if strings.HasPrefix(key, name+"{") && !slices.ContainsFunc(labels, func(l string) bool { return !strings.Contains(key, l) }) {
			sum, n = sum+value, n+1
		}
	}
	return sum, n
}

// eventually calls wrong until it finds nothing. Surveys may be used again for a moment, and links
// between servers are never quiet for long.
func eventually(t *testing.T, wrong func() []string) {
	t.Helper()
	var last []string
	right := poll.Within(harness.Patience, 200*time.Millisecond, func() bool {
		last = wrong()
		return len(last) == 0
	})
	if !right {
		t.Fatal(strings.Join(last, "\n"))
	}
}

// awaitMetrics waits until the series of each metric exist, and have the wanted sum.
func awaitMetrics(t *testing.T, s *harness.Server, want map[string]float64) {
	t.Helper()
	eventually(t, func() (wrong []string) {
		got := scrape(t, s.Monitor)
		for name, value := range want {
			if sum, n := got.sum(name); n == 0 || sum != value {
				wrong = append(wrong, fmt.Sprintf("%s: %d series with the sum %v, want %v", name, n, sum, value))
			}
		}
		return wrong
	})
}

// fill gives a server with JetStream known content of every kind.
func fill(t *testing.T, s *harness.Server) {
	js := connectStreams(t, s, hostile)
	js.stream(jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, MaxMsgs: 1000})
	js.stream(jetstream.StreamConfig{Name: hostileStream, Subjects: []string{"cache.*"}, Storage: jetstream.MemoryStorage, MaxBytes: 1 << 20})
	js.stream(jetstream.StreamConfig{Name: "COPY", Mirror: &jetstream.StreamSource{Name: "ORDERS"}})
	js.stream(jetstream.StreamConfig{Name: "ALL", Sources: []*jetstream.StreamSource{{Name: "ORDERS"},
		{Name: "FAR", External: &jetstream.ExternalStream{APIPrefix: "far.api", DeliverPrefix: "far.in"}}}})
	js.publish("orders.new", 20, 100)
	js.publish("orders.paid", 10, 100)
	js.publish("cache.a", 3, 10)
	fetch(t, js.consumer("ORDERS", jetstream.ConsumerConfig{Durable: "billing", Description: hostile, AckWait: time.Hour}), 7, 4)
	js.consumer(hostileStream, jetstream.ConsumerConfig{Durable: hostileStream})
}

// TestMetricsUnderKnownTraffic checks names, types and values against the traffic, /varz and /jsz.
func TestMetricsUnderKnownTraffic(t *testing.T) {
	t.Parallel()
	s := start(t, "one", withStreams+"peregrine { loops: 2 }")
	fill(t, s)
	nc := harness.Connect(t, s)
	sub := harness.Subscribe(t, nc, "plain", "")
	for range 5000 {
		harness.Must(t, nc.Publish("plain", []byte("12345")))
	}
	harness.Must(t, nc.Publish("plain", []byte("end")))
	harness.Take(t, sub)

	const gauge, counter, histogram, untyped = dto.MetricType_GAUGE, dto.MetricType_COUNTER, dto.MetricType_HISTOGRAM, dto.MetricType_UNTYPED
	const positive = -2 // stands for any value above 0
	orders, billing := `stream_name="ORDERS"`, `consumer_name="billing"`
	eventually(t, func() (wrong []string) {
		got, varz, jsz := scrape(t, s.Monitor), harness.Page(t, s, "/varz"), harness.Page(t, s, "/jsz")
		want := func(name string, kind dto.MetricType, value any, labels ...string) {
			sum, n := got.sum(name, labels...)
			if n == 0 || got.types[name] != kind || (fmt.Sprint(sum) != fmt.Sprint(value) && (value != positive || sum <= 0)) {
				wrong = append(wrong, fmt.Sprintf("%s%v: %d series of type %v with the sum %v, want %v of type %v", name, labels, n, got.types[name],
					sum, value, kind))
			}
		}
		for _, field := range []string{"connections", "total_connections", "subscriptions", "in_msgs", "in_bytes", "out_msgs", "out_bytes",
			"slow_consumers", "max_payload"} {
			want("gnatsd_varz_"+field, gauge, varz[field], fmt.Sprintf("server_id=%q", varz["server_id"]))
		}
		for field, name := range map[string]string{"streams": "total_streams", "consumers": "total_consumers", "messages": "total_messages",
			"bytes": "total_message_bytes"} {
			want("jetstream_server_"+name, gauge, jsz[field], `server_name="one"`)
		}
		want("gnatsd_varz_jetstream_stats_storage", gauge, jsz["storage"])
		want("gnatsd_varz_jetstream_stats_memory", gauge, jsz["memory"])
		want("peregrine_storage_used_bytes", gauge, jsz["storage"])
		want("peregrine_storage_limit_bytes", gauge, float64(1<<30))
		want("gnatsd_connz_total", untyped, 2)
		want("jetstream_stream_total_messages", gauge, 30, orders)
		want("jetstream_stream_total_messages", gauge, 30, `stream_name="COPY"`)
		want("jetstream_stream_subject_count", untyped, 2, orders)
		want("jetstream_consumer_num_pending", gauge, 23, billing, fmt.Sprintf("consumer_desc=%q", hostile))
		want("jetstream_consumer_num_ack_pending", gauge, 3, billing)
		want("jetstream_consumer_num_pending", gauge, 3, fmt.Sprintf("consumer_name=%q", hostileStream))
		want("peregrine_consumers_lag_messages", gauge, 29)
		want("peregrine_healthy", gauge, 1)
		want("peregrine_loop_connections", gauge, 2)
		want("peregrine_metrics_left_out", gauge, 0)
		want("peregrine_survey_overdue", gauge, 0)
		for _, name := range []string{"peregrine_loop_busy_seconds_total", "peregrine_shard_busy_seconds_total",
			"peregrine_log_written_bytes_total", "process_cpu_seconds_total"} {
			want(name, counter, positive)
		}
		for _, name := range []string{"peregrine_loop_turn_seconds", "peregrine_shard_turn_seconds", "peregrine_log_sync_seconds",
			"peregrine_log_commit_seconds"} {
			want(name, histogram, positive)
		}
		for _, name := range []string{"peregrine_disk_size_bytes", "peregrine_disk_free_bytes", "peregrine_log_size_bytes",
			"peregrine_shard_longest_turn_seconds", "go_goroutines"} {
			want(name, gauge, positive)
		}
		return wrong
	})
}

func TestMQTTSessions(t *testing.T) {
	t.Parallel()
	s := start(t, "one", withStreams+`mqtt { listen: "127.0.0.1:-1" }`)
	const connect = "\x10\x0f\x00\x04MQTT\x04\x00\x00\x00\x00\x03dev" // of the client "dev", with a lasting session
	harness.Dial(t, s.Await(`Listening for MQTT clients on \w+://(\S+)$`)[1]).Send("%s", connect)
	eventually(t, func() []string {
		sessions, _ := scrape(t, s.Monitor).sum("peregrine_mqtt_sessions")
		if table := get(t, dashboardOf(s)+"api/table/connections?q=mqtt"); sessions != 1 || !bytes.Contains(table, []byte(`"name":"dev"`)) {
			return []string{fmt.Sprintf("%v sessions, connections: %s", sessions, table)}
		}
		return nil
	})
}

// moving matches the names of figures that change from one request to the next, or that the pages round.
var moving = regexp.MustCompile(
	`^gnatsd_varz_(cpu|mem|http_req_stats\w*)\{|^\w+_(seconds|duration_ns|uptime|idle|last_activity|conn_rtt)\{`)

// TestMetricsOfTheExporter: every series that prometheus-nats-exporter makes of a server is in the
// server's own metrics, with the same labels and the same value.
func TestMetricsOfTheExporter(t *testing.T) {
	t.Parallel()
	r := startRegion(t)
	fill(t, r.store)
	far := harness.Subscribe(t, harness.Connect(t, r.west), "news", "")
	near := harness.Connect(t, r.east[0], nats.Name(hostile))
	harness.Poll(t, "a message crosses the gateway", func() bool {
		harness.Must(t, near.Publish("news", []byte("x")))
		_, err := far.NextMsg(harness.Quiet)
		return err == nil
	})
	for _, s := range []*harness.Server{r.store, r.east[0]} {
		exporter := startExporter(t, s)
		eventually(t, func() (wrong []string) {
			want, got := scrape(t, exporter), scrape(t, s.Monitor)
			compared := 0
			for _, key := range slices.Sorted(maps.Keys(want.series)) {
				// The exporter also flattens the block peregrine of /varz, and counts its own requests.
				if !regexp.MustCompile(`^(gnatsd|jetstream)_`).MatchString(key) || strings.HasPrefix(key, "gnatsd_varz_peregrine_") {
					continue
				}
				compared++
				if value, has := got.series[key]; !has || (value != want.series[key] && !moving.MatchString(key)) {
					wrong = append(wrong, fmt.Sprintf("%s: exists %v with %v, want %v", key, has, value, want.series[key]))
				}
			}
			if compared < 150 {
				wrong = append(wrong, fmt.Sprintf("the exporter has only %d series", compared))
			}
			return wrong
		})
	}
}

// startExporter starts the exporter with all its collectors, and returns its address.
func startExporter(t *testing.T, s *harness.Server) string {
	address := harness.FreeAddress(t, "127.0.0.1")
	host, port, _ := net.SplitHostPort(address)
	harness.Run(t, harness.Peregrine, harness.Tool(t, "github.com/nats-io/prometheus-nats-exporter"), "-addr", host, "-port", port,
		"-use_internal_server_id",
		"-varz", "-subz", "-routez", "-connz_detailed", "-gatewayz", "-leafz", "-accstatz", "-accountz", "-jsz", "all",
		"-healthz", "-healthz_js_enabled_only", "-healthz_js_server_only", "http://"+s.Monitor)
	harness.Poll(t, "the exporter listens", func() bool {
		c, err := net.Dial("tcp", address)
		return err == nil && c.Close() == nil
	})
	return address
}

// TestMetricsAreBounded: the largest streams and the consumers with the most lag have series.
func TestMetricsAreBounded(t *testing.T) {
	t.Parallel()
	s := start(t, "one", withStreams+"peregrine { metrics_limit: 2, metrics_prefix: nats }")
	js := connectStreams(t, s, "")
	for i, msgs := range []int{1, 64, 4, 16, 0} {
		name := fmt.Sprint("S", i)
		js.stream(jetstream.StreamConfig{Name: name, Storage: jetstream.MemoryStorage})
		js.consumer(name, jetstream.ConsumerConfig{Durable: "c"})
		js.publish(name, msgs, 10)
	}
	eventually(t, func() (wrong []string) {
		got := scrape(t, s.Monitor)
		for query, want := range map[[2]string][2]float64{
			{"nats_stream_total_messages"}: {80, 2}, {"nats_consumer_num_pending"}: {80, 2}, {"nats_server_total_streams"}: {5, 1},
			{"nats_varz_connections"}:   {1, 1},
			{"gnatsd_varz_connections"}: {}, {"peregrine_consumers_lag_messages"}: {85, 1},
			{"peregrine_metrics_left_out", `kind="streams"`}: {3, 1}, {"peregrine_metrics_left_out", `kind="consumers"`}: {3, 1},
		} {
			if sum, n := got.sum(query[0], query[1]); [2]float64{sum, float64(n)} != want {
				wrong = append(wrong, fmt.Sprintf("%v: %d series with the sum %v, want %v", query, n, sum, want))
			}
		}
		return wrong
	})
}

// TestKeysTurnPagesOff also checks the line in the log.
func TestKeysTurnPagesOff(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]string{"loops: 1": "200 200 200 1", "no_metrics: true": "404 200 200 1",
		"no_dashboard: true": "200 404 404 0"} {
		s := start(t, "one", "http_base_path: /nats\nperegrine { %s }", key)
		got := ""
		for _, path := range []string{"/metrics", "/dashboard", "/dashboard/api/status"} {
			r, err := http.Get("http://" + s.Monitor + "/nats" + path)
			harness.Must(t, err)
			harness.Must(t, r.Body.Close())
			got += fmt.Sprint(r.StatusCode, " ")
		}
		if got += fmt.Sprint(s.Log.Count(`Dashboard at http://` + s.Monitor + `/nats/dashboard/$`)); got != want {
			t.Errorf("%s: got %s, want %s", key, got, want)
		}
	}
}

// TestPackagedQueries: the alert rules and the Grafana dashboard use only metrics that the manual lists.
func TestPackagedQueries(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../../packaging/metrics.md")
	harness.Must(t, err)
	_, list, _ := bytes.Cut(manual, []byte("<!-- The rest is written by"))
	for _, file := range []string{"alerts.yml", "grafana.json"} {
		text, err := os.ReadFile("../../packaging/" + file)
		harness.Must(t, err)
		names := regexp.MustCompile(`\b(peregrine|gnatsd|jetstream)_\w+`).FindAllString(string(text), -1)
		if len(names) < 10 {
			t.Errorf("%s has only the metrics %v", file, names)
		}
		for _, name := range names {
			if !bytes.Contains(list, []byte("`"+strings.TrimSuffix(name, "_bucket")+"`")) {
				t.Errorf("%s uses the unknown metric %s", file, name)
			}
		}
		if alerts, advice := bytes.Count(text, []byte("- alert:")), bytes.Count(text, []byte(" description: ")); alerts != advice {
			t.Errorf("%s has %d alerts, but advice for %d", file, alerts, advice)
		}
	}
}
