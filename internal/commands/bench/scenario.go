package bench

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"
)

// Metric describes a figure.
type Metric struct {
	Name  string `json:"name"`
	Title string `json:"title"`
	Unit  string `json:"unit"`
	Short string `json:"-"` // for narrow charts; "": Title
	// Lower means that smaller values are better. Neutral figures are neither
	// good nor bad.
	Lower   bool `json:"lower_is_better,omitempty"`
	Neutral bool `json:"neutral,omitempty"`
	// Difference means that the figure is already relative to another one of
	// the same run. Reports then contain A-B instead of A/B.
	Difference bool `json:"difference,omitempty"`
}

// Metrics are all figures that runs can have, in the order of reports.
var Metrics = slices.Concat(failoverMetrics(), edgeMetrics(), backupMetrics(), []Metric{
	{Name: boundName, Title: "bound of the speed-up: all busy time by that of the busiest owner", Short: "bound", Unit: "×"},
	{Name: "of_plain", Title: "rate against the plain case", Short: "against the plain case", Unit: "×", Difference: true},
	{Name: "letters_of_plain", Title: "· until all messages have failed", Unit: "×", Difference: true},
	{Name: "redrive_of_plain", Title: "· from then until all are acknowledged", Unit: "×", Difference: true},
	{Name: "whole_of_plain", Title: "· both steps together", Unit: "×", Difference: true},
	{Name: "plain_per_s", Title: "· messages in the plain case", Unit: "msg/s", Neutral: true},
	{Name: "plain_cpu_us", Title: "· server CPU per message in the plain case", Unit: "µs", Neutral: true},
	{Name: "consumer_mb", Title: "further live heap of the consumer", Unit: "MiB", Lower: true, Difference: true},
	{Name: "resume_ms", Title: "fault until the next delivery", Short: "next delivery", Unit: "ms", Lower: true},
	{Name: "of_bare", Title: "requests against a bare handler", Short: "against a bare handler", Unit: "×", Difference: true},
	{Name: "bare_per_s", Title: "· requests of the bare handler", Unit: "req/s", Neutral: true},
	{Name: "rate_error_pct", Title: "deviation from the rate limit", Short: "error of the rate", Unit: "%", Lower: true, Difference: true},
	{Name: "beside_p50_factor", Title: "latency p50 beside the load, against none", Short: "p50 against calm", Unit: "×", Lower: true,
		Difference: true},
	{Name: "beside_p99_factor", Title: "latency p99 beside the load, against none", Short: "p99 against calm", Unit: "×", Lower: true,
		Difference: true},
	{Name: "password_p99_factor", Title: "· against as many logins with a password", Short: "p99 against passwords", Unit: "×", Lower: true,
		Difference: true},
	{Name: "watcher_factor", Title: "CPU of a put beside a watcher, against none", Unit: "×", Lower: true, Difference: true},
	{Name: "put_watched_us", Title: "· beside the watcher", Unit: "µs", Lower: true},
	{Name: "put_alone_us", Title: "· without a watcher", Unit: "µs", Lower: true},
	{Name: "wait_max_ms", Title: "longest wait of other streams", Short: "longest wait", Unit: "ms", Lower: true},
	{Name: "wait_consumers_ms", Title: "· beside new consumers", Unit: "ms", Lower: true},
	{Name: "wait_subjects_ms", Title: "· beside pages of subjects", Unit: "ms", Lower: true},
	{Name: "wait_last_ms", Title: "· beside searches for last messages", Unit: "ms", Lower: true},
	{Name: "wait_backup_ms", Title: "· beside a backup", Unit: "ms", Lower: true},
	{Name: "wait_purge_ms", Title: "· beside the purge of a tenth", Unit: "ms", Lower: true},
	{Name: "wait_limits_ms", Title: "· beside new limits", Unit: "ms", Lower: true},
	{Name: "wait_removal_ms", Title: "· beside the removal of the rest", Unit: "ms", Lower: true},
	{Name: "wait_calm_ms", Title: "longest wait beside no request", Unit: "ms", Lower: true},
	{Name: "beyond_live_mb", Title: "disk space beyond the live bytes", Unit: "MiB", Lower: true, Difference: true},
	{Name: "beyond_live12_mb", Title: "disk space beyond 1.2 × the live bytes", Unit: "MiB", Lower: true, Difference: true},
	{Name: "live_mb", Title: "live bytes", Unit: "MiB", Neutral: true},
	{Name: "refused", Title: "refused", Unit: "messages", Lower: true, Difference: true},
	{Name: "limit_pct", Title: "peak memory against the limit", Unit: "%", Lower: true},
	{Name: "time_s", Title: "time", Unit: "s", Lower: true},
	{Name: mosquittoPrefix + "time_s", Title: "· against mosquitto", Unit: "s", Lower: true},
	{Name: "cpu_ms", Title: "server CPU", Short: "CPU", Unit: "ms", Lower: true},
	{Name: "msgs_per_s", Title: "messages", Unit: "msg/s"},
	{Name: mosquittoPrefix + "msgs_per_s", Title: "· against mosquitto", Unit: "msg/s"},
	{Name: ofFaster, Title: "messages against the faster of nats-server and mosquitto", Short: "against the faster", Unit: "msg/s"},
	{Name: "mb_per_s", Title: "payload and frames", Unit: "MB/s"},
	{Name: "conns_per_s", Title: "connections", Unit: "conn/s"},
	{Name: "cpu_us_per_msg", Title: "server CPU per message", Short: "CPU per message", Unit: "µs", Lower: true},
	{Name: "machine_us_per_msg", Title: "CPU of the whole machine per message, with the clients", Short: "machine's CPU per message",
		Unit: "µs", Lower: true},
	{Name: "switches_per_msg", Title: "context switches per message", Short: "switches per message", Unit: "switches", Lower: true},
	{Name: "written_kib_per_msg", Title: "bytes written per message", Short: "written per message", Unit: "KiB", Lower: true},
	{Name: "own_all_mb", Title: "private memory of all servers", Short: "private memory", Unit: "MiB", Lower: true},
	{Name: "rss_all_mb", Title: "resident memory of all servers", Short: "memory of all servers", Unit: "MiB", Lower: true},
	{Name: "cpu_user_us_per_msg", Title: "· user", Unit: "µs", Lower: true},
	{Name: "cpu_sys_us_per_msg", Title: "· system", Unit: "µs", Lower: true},
	{Name: "msgs_per_cpu_s", Title: "messages per server CPU second", Short: "messages per CPU s", Unit: "msg/s"},
	{Name: "cpu_us_per_conn", Title: "server CPU per connection made", Unit: "µs", Lower: true},
	{Name: "lat_p50_us", Title: "latency p50", Unit: "µs", Lower: true},
	{Name: "lat_p90_us", Title: "latency p90", Unit: "µs", Lower: true},
	{Name: "lat_p99_us", Title: "latency p99", Unit: "µs", Lower: true},
	{Name: "lat_p999_us", Title: "latency p99.9", Unit: "µs", Lower: true},
	{Name: "lat_max_us", Title: "latency max", Unit: "µs", Lower: true},
	{Name: "loss_pct", Title: "steady traffic lost to the neighbour", Unit: "%", Lower: true, Difference: true},
	{Name: "churn_per_s", Title: "neighbour's requests", Unit: "req/s", Neutral: true},
	{Name: "own_kib_per_conn", Title: "private memory per connection", Short: "memory per connection", Unit: "KiB", Lower: true},
	{Name: mosquittoPrefix + "own_kib_per_conn", Title: "· against mosquitto", Unit: "KiB", Lower: true},
	{Name: "kib_per_conn", Title: "resident memory per connection", Short: "resident per connection", Unit: "KiB", Lower: true},
	{Name: mosquittoPrefix + "kib_per_conn", Title: "· against mosquitto", Unit: "KiB", Lower: true},
	{Name: "own_kib_per_asset", Title: "private memory of each", Short: "memory of each", Unit: "KiB", Lower: true},
	{Name: "kib_per_asset", Title: "resident memory of each", Short: "resident of each", Unit: "KiB", Lower: true},
	{Name: "made_per_s", Title: "streams or consumers created", Unit: "1/s"},
	{Name: "start_s", Title: "start until all messages are served", Short: "time to start", Unit: "s", Lower: true},
	{Name: "failover_s", Title: "fault until all streams acknowledge again", Short: "failover", Unit: "s", Lower: true},
	{Name: "publish_max_ms", Title: "longest wait of a publisher", Short: "longest wait", Unit: "ms", Lower: true},
	{Name: "p99_factor", Title: "latency p99 beside the catch-up, against none", Short: "p99 against calm", Unit: "×", Lower: true,
		Difference: true},
	{Name: "calm_p99_us", Title: "· latency p99 without a catch-up", Short: "p99 when calm", Unit: "µs", Lower: true},
	{Name: "own_receiver_mb", Title: "peak private memory of the receiver", Short: "memory of the receiver", Unit: "MiB", Lower: true},
	{Name: "own_sender_mb", Title: "peak private memory of the sender", Short: "memory of the sender", Unit: "MiB", Lower: true},
	{Name: "own_server_mb", Title: "private memory of the largest server", Short: "memory of a server", Unit: "MiB", Lower: true},
	{Name: "rss_server_mb", Title: "resident memory of the largest server", Short: "resident memory of a server", Unit: "MiB", Lower: true},
	{Name: "of_disk", Title: "of the disk's rate for new files", Short: "of the disk's rate", Unit: "×"},
	{Name: "idle_cpu_pct", Title: "idle CPU", Unit: "% of a core", Lower: true},
	{Name: "own_peak_mb", Title: "peak private memory", Unit: "MiB", Lower: true},
	{Name: "rss_peak_mb", Title: "peak resident memory", Unit: "MiB", Lower: true},
	{Name: "rss_after_mb", Title: "resident memory 2 s later", Unit: "MiB", Lower: true},
	{Name: "disk_mb", Title: "disk space", Unit: "MiB", Lower: true},
	{Name: "written_mb", Title: "bytes written", Unit: "MiB", Lower: true},
	{Name: "longest_turn_us", Title: "longest turn of a loop, CPU time", Short: "longest turn", Unit: "µs", Lower: true},
	{Name: "long_turns", Title: "long turns", Unit: "2 ms or more", Lower: true, Difference: true},
	{Name: "server_cores", Title: "server's share", Unit: "cores", Neutral: true},
	{Name: "generator_cores", Title: "generator's share", Unit: "cores", Neutral: true},
	{Name: othersCores, Title: "everybody else's share", Unit: "cores", Neutral: true, Difference: true},
	{Name: stolenPct, Title: "time taken by the host", Unit: "%", Neutral: true, Difference: true},
})

// othersCores is the metric for the CPU use of other processes.
const othersCores = "others_cores"

// Scenario is one kind of load with its description.
type Scenario struct {
	Name  string
	Title string
	Doc   string // purpose, in one or two sentences
	Main  string // the metric that matters most
	Group string // heading in reports

	Quick   bool          // part of the short set
	Wire    bool          // a run against the relay gives a useful ceiling
	Process bool          // measures the server's process, not only its answers
	TLS     bool          // the server is started with a certificate
	Loops   int           // number of cores for the server; 0: all
	AtLeast time.Duration // a shorter run would not show the effect
	Web     web           // clients speak WebSocket
	Linked  *linked       // there are two servers; nil: one
	Leafs   bool          // the server accepts leaf nodes
	Config  string        // content of the server's configuration file
	Sync    syncing       // whether the server has JetStream
	run     func(*run) error
	// again, when set, follows the run: it ends the server and starts it on the same data.
	again func(ctx context.Context, p *process, begin func() (*process, error), v Values) (*process, error)
	// before, when set, runs on an earlier server that leaves its data to the server of the run.
	before func(*run) error
	// backup takes the place of run for a scenario about backups with one server.
	backup func(*backedUp)

	fault       *fault        // of a failover scenario
	replicas    bool          // a scenario about queues, everyday rates, edges, MQTT or scaling has three servers
	coreOnly    bool          // a scenario about everyday rates stores no message
	memoryLimit int64         // bytes that the server is told to keep to; 0: no limit
	smallDisk   bool          // the streams are on a file system of smallDiskBytes
	pinned      bool          // Peregrine has one CPU, the generator another one
	takes       time.Duration // rough time of a run of fixed work, for the progress line

	// Scenarios with the same sharing run together when several of them are chosen.
	sharing *sharing
	parts   []*Scenario // the scenarios for which this one stands
}

// FindScenarios returns the scenarios of a comma-separated list. "quick" is the
// short set, "traffic" the scenarios of production traffic, "real" those of real work,
// "mqtt" those of MQTT, "replicated" those of three servers,
// "failover" those of stock clients beside a fault, "http-auth" those of HTTP, tokens and rate limits, "queues" those of
// order by key, dead letters and strong reads, "everyday" those with the rates of users, "edges" those of a hub with leaf nodes,
// "backup" those of the continuous backup, and "scaling" those with more and more cores. "full" is all but those of three servers and
// the last six sets.
// The error for an unknown name lists the known ones.
func FindScenarios(list string) ([]*Scenario, error) {
	switch list {
	case "quick":
		return selectScenarios(func(s *Scenario) bool { return s.Quick }), nil
	case "real":
		return selectScenarios(func(s *Scenario) bool { return s.Group == groupReal }), nil
	case "mqtt":
		return selectScenarios(func(s *Scenario) bool { return s.Group == groupMQTT }), nil
	case "replicated":
		return selectScenarios(func(s *Scenario) bool { return s.Group == groupReplicated && s.Name != replicatedMany }), nil
	case "failover":
		return selectScenarios(func(s *Scenario) bool { return s.Group == groupFailover }), nil
	case "http-auth":
		return selectScenarios(func(s *Scenario) bool { return s.Group == groupHTTPAuth }), nil
	case "traffic":
		return selectScenarios(func(s *Scenario) bool { return s.Group == groupTraffic }), nil
	case "queues":
		return selectScenarios(func(s *Scenario) bool { return s.Group == groupQueues }), nil
	case "everyday":
		return selectScenarios(func(s *Scenario) bool { return s.Group == groupEveryday }), nil
	case "edges":
		return selectScenarios(func(s *Scenario) bool { return s.Group == groupEdges }), nil
	case "backup":
		return selectScenarios(func(s *Scenario) bool { return s.Group == groupBackup }), nil
	case "scaling":
		return selectScenarios(func(s *Scenario) bool { return s.Group == groupCores }), nil
	case "full", "all":
		return selectScenarios(func(s *Scenario) bool {
			return s.Group != groupReplicated && s.Group != groupFailover && s.Group != groupHTTPAuth && s.Group != groupQueues &&
				s.Group != groupEveryday && s.Group != groupEdges && s.Group != groupBackup && s.Group != groupCores
		}), nil
	}
	var found []*Scenario
	for name := range strings.SplitSeq(list, ",") {
		s := scenarioNamed(strings.TrimSpace(name))
		if s == nil {
			return nil, fmt.Errorf("no scenario named %q; there are: %s", name, strings.Join(ScenarioNames(), " "))
		}
		found = append(found, s)
	}
	return found, nil
}

func selectScenarios(want func(*Scenario) bool) (out []*Scenario) {
	for _, s := range catalogue {
		if want(s) {
			out = append(out, s)
		}
	}
	return out
}

func scenarioNamed(name string) *Scenario {
	for _, s := range catalogue {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// ScenarioNames returns the names that FindScenarios accepts, sorted.
func ScenarioNames() []string {
	var names []string
	for _, s := range catalogue {
		names = append(names, s.Name)
	}
	sort.Strings(names)
	return names
}

// ownOnly reports whether the scenario needs a feature that only Peregrine has.
func (s *Scenario) ownOnly() bool {
	return s.Group == groupHTTPAuth || s.Group == groupBackup || s.Group == groupQueues && s.Name != queueSerial || s.Name == edgesBacklog ||
		s.Main == boundName
}
