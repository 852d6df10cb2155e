package monitoring

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// An incident is the course of one metric over 130 minutes, in the notation of promtool. LIMIT stands for the value of the metric
// limit. All other series stay as a server with default settings reports them, so the alert meets the real labels and limits.
type incident struct{ metric, course, limit string }

const (
	happensOnce = "0x125 1x5"
	becomesOne  = "0x60 1x70"
	becomesZero = "1x100 0x30"
	eachSecond  = "0x60 0+60x70"
	fillsUp     = "0x60 LIMITx70"
	expiresSoon = "1e10x60 86400x70"
)

// incidents has a case for each shipped alert. TestPromtoolFiresEachAlert evaluates them.
var incidents = map[string]incident{
	"Down":                  {"up", becomesZero, ""},
	"Unhealthy":             {"peregrine_healthy", becomesZero, ""},
	"ReloadFailed":          {"peregrine_config_last_reload_successful", becomesZero, ""},
	"LostPeer":              {"peregrine_cluster_peers", becomesZero, ""},
	"NetworkFault":          {"peregrine_peer_network_fault", becomesOne, ""},
	"DeadConnections":       {"peregrine_peer_dead_connections_total", happensOnce, ""},
	"LostLink":              {"peregrine_lost_hubs", becomesOne, ""},
	"SlowConsumers":         {"peregrine_slow_consumers_total", happensOnce, ""},
	"PublishersSlowed":      {"peregrine_loop_stalled_seconds_total", eachSecond, ""},
	"OutboundMemory":        {"peregrine_outbound_bytes", fillsUp, "peregrine_outbound_limit_bytes"},
	"ConnectionLimit":       {"gnatsd_varz_connections", fillsUp, "gnatsd_varz_max_connections"},
	"LoopBusy":              {"peregrine_loop_busy_seconds_total", eachSecond, ""},
	"ShardBusy":             {"peregrine_shard_busy_seconds_total", eachSecond, ""},
	"DiskFilling":           {"peregrine_disk_free_bytes", "LIMITx60 0x70", "peregrine_disk_size_bytes"},
	"MemoryFilling":         {"peregrine_state_bytes", fillsUp, "peregrine_state_limit_bytes"},
	"StorageLimit":          {"peregrine_storage_used_bytes", fillsUp, "peregrine_storage_limit_bytes"},
	"SlowDisk":              {`peregrine_log_sync_seconds_bucket{le="+Inf"}`, "1000x60 1000+60x70", ""},
	"DiskStalled":           {"peregrine_log_disk_wait_seconds", eachSecond, ""},
	"ConsumerStalled":       {"peregrine_consumer_stalled_seconds", eachSecond, ""},
	"ConsumerFallingBehind": {"jetstream_consumer_num_pending", "0x60 0+1000x70", ""},
	"KeyStuck":              {"peregrine_consumer_key_stuck_seconds", eachSecond, ""},
	"DeadLettersArrive":     {"peregrine_dead_letters_stored_total", happensOnce, ""},
	"DeadLettersRefused":    {"peregrine_consumer_dead_letters_refused", becomesOne, ""},
	"DeadLettersLost":       {"peregrine_dead_letters_lost_total", happensOnce, ""},
	"DeadLettersDiscarded":  {"peregrine_dead_letters_discarded_total", happensOnce, ""},
	"CopyBlocked":           {"peregrine_mirror_error_code", "0x60 10077x70", ""},
	"OriginAway":            {"peregrine_source_connected", becomesZero, ""},
	"CopyHasGap":            {"peregrine_source_missed_messages_total", happensOnce, ""},
	"NoLeader":              {"peregrine_meta_has_leader", becomesZero, ""},
	"ReplicaBehind":         {"peregrine_replicated_streams_degraded", becomesOne, ""},
	"Repairs":               {"peregrine_repairs_total", happensOnce, ""},
	"ReadErrors":            {"peregrine_store_read_errors_total", happensOnce, ""},
	"Damage":                {"peregrine_store_damage_total", happensOnce, ""},
	"MessagesDropped":       {"peregrine_messages_dropped_total", happensOnce, ""},
	"MQTTMessagesLost":      {"peregrine_mqtt_unstored_messages_total", happensOnce, ""},
	"MQTTQueueFull":         {"peregrine_mqtt_dropped_messages_total", happensOnce, ""},
	"InputLost":             {"peregrine_lost_input_bytes_total", happensOnce, ""},
	"MessagesLost":          {"peregrine_messages_lost_total", happensOnce, ""},
	"Rescue":                {"peregrine_rescues_total", happensOnce, ""},
	"BackupBehind":          {"peregrine_backup_age_seconds", eachSecond, ""},
	"BackupFails":           {"peregrine_backup_failing", becomesOne, ""},
	"BackupDamaged":         {"peregrine_backup_damage_total", happensOnce, ""},
	"CertificateExpires":    {"peregrine_certificate_expiry_timestamp_seconds", expiresSoon, ""},
	"LeafCredentialsExpire": {"peregrine_leaf_credentials_expiry_timestamp_seconds", expiresSoon, ""},
	"MetricsLeftOut":        {"peregrine_metrics_left_out", becomesOne, ""},
}

// shippedAlerts returns the rule of each alert, by its name without the prefix.
func shippedAlerts(t *testing.T) map[string]string {
	text, err := os.ReadFile("../../packaging/alerts.yml")
	harness.Must(t, err)
	rules := map[string]string{}
	for _, rule := range strings.Split(string(text), "- alert: Peregrine")[1:] {
		rules[strings.Fields(rule)[0]], _, _ = strings.Cut(rule, "annotations:")
	}
	return rules
}

var metricName = regexp.MustCompile(`\b((peregrine|gnatsd|jetstream)_\w+|up\b)`)

func expiringCredentials(t *testing.T) string {
	account, err := nkeys.CreateAccount(nkeys.AlgEd25519)
	harness.Must(t, err)
	user, err := nkeys.CreateUser(nkeys.AlgEd25519)
	harness.Must(t, err)
	public, err := user.PublicKey()
	harness.Must(t, err)
	seed, err := user.Seed()
	harness.Must(t, err)
	claims := jwt.NewUserClaims(public)
	claims.Expires = time.Now().AddDate(1, 0, 0).Unix()
	token, err := claims.Encode(account)
	harness.Must(t, err)
	text, err := jwt.FormatUserConfig(token, seed)
	harness.Must(t, err)
	return harness.File(t, "leaf.creds", string(text))
}

// defaultSeries returns the lines of each metric that an alert uses. The servers turn features on, but set no limit and no interval.
func defaultSeries(t *testing.T) (lines map[string][]string) {
	cert, key := harness.Certificate(t)
	hub := start(t, "hub", `leafnodes { listen: "127.0.0.1:-1" }, tls { cert_file: %q, key_file: %q }`, cert, key)
	single := start(t, "single", `jetstream { store_dir: "STORE" }, peregrine { backup { to: %q } }, mqtt { listen: "127.0.0.1:-1" }
		leafnodes { remotes: [{url: "nats://%s", credentials: %q}] }`,
		t.TempDir(), hub.Await(`Listening for leafnode connections on (\S+)$`)[1], expiringCredentials(t))
	fill(t, single)
	js := connectStreams(t, single, "worker")
	js.stream(jetstream.StreamConfig{Name: "DEAD", Subjects: []string{"$DLQ.>"}})
	js.consumer("ORDERS", jetstream.ConsumerConfig{Durable: "keyed", MaxDeliver: 3,
		Metadata: map[string]string{"peregrine.order_by": "orders.*", "peregrine.dead_letters": "true"}})
	member := harness.StartCluster(t, harness.ClusterOptions{Size: 3}).Servers[0]
	harness.Poll(t, "a stalled consumer", func() bool {
		_, n := scrape(t, single.Monitor).sum("peregrine_consumer_stalled_seconds")
		return n > 0
	})
	lines = map[string][]string{"up": {`up{job="peregrine"} 1`}}
	for _, s := range []*harness.Server{single, member, hub} {
		own := map[string]bool{}
		for line := range strings.Lines(string(get(t, "http://"+s.Monitor+"/metrics"))) {
			if name := line[:strings.IndexAny(line, " {")]; own[name] || lines[name] == nil {
				own[name] = true
				lines[name] = append(lines[name], strings.TrimSpace(line))
			}
		}
	}
	return lines
}

func TestEachAlertHasItsMetricsByDefault(t *testing.T) {
	t.Parallel()
	series := defaultSeries(t)
	for alert, rule := range shippedAlerts(t) {
		c := incidents[alert]
		if c.course == "" || !strings.Contains(rule, metricName.FindString(c.metric)) {
			t.Errorf("%s has no incident", alert)
		}
		if c.limit != "" && strings.HasSuffix(fmt.Sprint(series[c.limit]), " 0]") {
			t.Errorf("%s needs %s, which is 0 by default", alert, c.limit)
		}
		for _, name := range metricName.FindAllString(rule, -1) {
			if series[name] == nil {
				t.Errorf("%s needs %s, which no server reports", alert, name)
			}
		}
	}
}

// Only one consumer and one source have series, and others lose messages.
func TestLossesAreCountedWithoutSeries(t *testing.T) {
	t.Parallel()
	s := start(t, "one", withStreams+"peregrine { metrics_limit: 1 }")
	js := connectStreams(t, s, "worker")
	js.stream(jetstream.StreamConfig{Name: "DEAD", Subjects: []string{"$DLQ.>"}, MaxMsgs: 1, Discard: jetstream.DiscardNew})
	js.stream(jetstream.StreamConfig{Name: "BULK", Sources: []*jetstream.StreamSource{{Name: "ABSENT"}}})
	js.consumer("BULK", jetstream.ConsumerConfig{Durable: "behind"})
	js.publish("BULK", 100, 1)

	js.stream(jetstream.StreamConfig{Name: "JOBS"})
	js.publish("JOBS", 2, 1)
	failing := js.consumer("JOBS", jetstream.ConsumerConfig{Durable: "failing", Metadata: map[string]string{"peregrine.dead_letters": "true"}})
	for refused := range 2 {
		m, err := failing.Next(jetstream.FetchMaxWait(harness.Patience))
		harness.Must(t, err)
		harness.Must(t, m.Term())
		awaitMetrics(t, s, map[string]float64{
			"peregrine_dead_letters_stored_total": 1, "peregrine_consumers_dead_letters_refused": float64(refused),
		})
	}
	jobs, err := js.Stream(t.Context(), "JOBS")
	harness.Must(t, err)
	harness.Must(t, jobs.Purge(t.Context()))
	awaitMetrics(t, s, map[string]float64{"peregrine_dead_letters_lost_total": 1})

	js.stream(jetstream.StreamConfig{Name: "ORIGIN"})
	js.publish("ORIGIN", 3, 1)
	origin, err := js.Stream(t.Context(), "ORIGIN")
	harness.Must(t, err)
	harness.Must(t, origin.DeleteMsg(t.Context(), 2))
	js.stream(jetstream.StreamConfig{Name: "COPY", Mirror: &jetstream.StreamSource{Name: "ORIGIN"}})
	awaitMetrics(t, s, map[string]float64{"peregrine_origins_missed_messages_total": 1})

	for _, name := range []string{"peregrine_consumer_dead_letters_lost_total", "peregrine_mirror_missed_messages_total"} {
		if _, n := scrape(t, s.Monitor).sum(name); n > 0 {
			t.Errorf("%s has a series, so the test proves nothing", name)
		}
	}
}

func TestOwnSeriesOutlastElectionsAndRestarts(t *testing.T) {
	t.Parallel()
	c := tagged(t)
	js := connectStreams(t, c.Servers[1], "maker")
	createStream(js, jetstream.StreamConfig{Name: "ORDERS", Replicas: 3})
	createStream(js, jetstream.StreamConfig{Name: "COPY", Mirror: &jetstream.StreamSource{Name: "ORDERS"},
		Placement: &jetstream.Placement{Tags: []string{"t0"}}})
	js.consumer("COPY", jetstream.ConsumerConfig{Durable: "reader"})
	series := func() (keys []string) {
		harness.Poll(t, "the consumer and the mirror have series", func() bool {
			keys = slices.DeleteFunc(slices.Sorted(maps.Keys(scrape(t, c.Servers[0].Monitor).series)), func(key string) bool {
				return !strings.HasPrefix(key, "peregrine_consumer_oldest") && !strings.HasPrefix(key, "peregrine_mirror_missed")
			})
			return len(keys) == 2
		})
		return keys
	}
	before := series()
	c.Stop(0)
	c.Start(0)
	if after := series(); !slices.Equal(before, after) || strings.Contains(fmt.Sprint(after), "leader") {
		t.Errorf("the series were\n%s\nand are\n%s", before, after)
	}
}
