package metrics

import (
	"strconv"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// This file has the metrics that the exporter does not have.

var serverMetrics = group[*survey.Server]{
	title: "The server",
	rows:  func(s *scrape, add func(*survey.Server, ...string)) { add(s.server) },
	metrics: []metric[*survey.Server]{
		gauge("peregrine_healthy", "1 if /healthz answers with 200, otherwise 0.",
			func(s *survey.Server) float64 { return truth(len(s.Health.Errors) == 0) }),
		gauge("peregrine_start_time_seconds", "Unix time at which the server has started.",
			func(s *survey.Server) float64 { return float64(s.Start.Unix()) }),
		counter("peregrine_slow_consumers_total", "Clients and links that did not read their messages in time.",
			func(s *survey.Server) float64 { return float64(s.SlowConsumers) }),
		counter("peregrine_failed_logins_total", "Failed authentications.", func(s *survey.Server) float64 { return float64(s.FailedLogins) }),
		gauge("peregrine_outbound_bytes", "Memory of the messages that wait for clients.",
			func(s *survey.Server) float64 { return float64(s.Outbound) }),
		gauge("peregrine_outbound_limit_bytes", "Limit of that memory. Absent without a limit.", func(s *survey.Server) float64 {
			return when(s.OutboundLimit > 0, float64(s.OutboundLimit))
		}),
		gauge("peregrine_memory_limit_bytes", "Memory limit of the process. Absent without a limit.", func(s *survey.Server) float64 {
			return when(s.MemoryLimit > 0, float64(s.MemoryLimit))
		}),
		gauge("peregrine_memory_budget_bytes", "Size of the memory budget, without the class kernel.",
			func(s *survey.Server) float64 { return float64(s.Budget.Size) }),
		gauge("peregrine_memory_live_heap_bytes", "Live heap at the last garbage collection. The class unaccounted is a part of it.",
			func(s *survey.Server) float64 { return float64(s.Budget.LiveHeap) }),
		counter("peregrine_memory_emergency_pauses_total", "Pauses of all publishers because the container was nearly full.",
			func(s *survey.Server) float64 { return float64(s.Budget.Pauses) }),
		gauge("peregrine_mqtt_sessions", "MQTT sessions of this server, with or without a connection. Absent without MQTT.",
			func(s *survey.Server) float64 { return when(s.MQTT, float64(s.MQTTSessions)) }),
		gauge("peregrine_mqtt_longest_queue_messages", "Messages in the longest queue of an MQTT session, from 1,000 on. Absent without MQTT.",
			func(s *survey.Server) float64 { return when(s.MQTT, float64(s.MQTTQueues.Longest.Messages)) }),
		counter("peregrine_mqtt_dropped_messages_total", "Messages that the limits of a session's queue have dropped. Absent without MQTT.",
			func(s *survey.Server) float64 { return when(s.MQTT, float64(s.MQTTQueues.Dropped)) }),
		counter("peregrine_mqtt_unstored_messages_total",
			"Acknowledged MQTT messages that a stream or an importing account has not stored. Absent without MQTT.",
			func(s *survey.Server) float64 { return when(s.MQTT, float64(s.MQTTQueues.Unstored)) }),
		gauge("peregrine_cluster_peers", "Other servers of the cluster with a route. Absent without a cluster.", func(s *survey.Server) float64 {
			return when(s.Cluster != "", float64(len(peers(s))))
		}),
		gauge("peregrine_lost_gateways", "Configured clusters without an outbound gateway connection.",
			func(s *survey.Server) float64 { return float64(len(s.LostGateways)) }),
		gauge("peregrine_lost_hubs", "Remotes of this leaf node that are not connected.",
			func(s *survey.Server) float64 { return float64(len(s.LostHubs)) }),
	},
}

var memoryMetrics = group[memory.Usage]{
	title:  "Each use of memory",
	labels: []string{"class", "use"},
	rows: func(s *scrape, add func(memory.Usage, ...string)) {
		for _, u := range s.server.Budget.Uses {
			add(u, string(u.Class), u.Use)
		}
	},
	metrics: []metric[memory.Usage]{
		gauge("peregrine_memory_used_bytes", "Memory that is used or reserved.", func(u memory.Usage) float64 { return float64(u.Bytes) }),
	},
}

var infoMetrics = group[*survey.Server]{
	title:  "Names and versions",
	labels: []string{"server_id", "server_name", "cluster", "version", "nats_version", "engine"},
	rows: func(s *scrape, add func(*survey.Server, ...string)) {
		add(s.server, s.server.ID, s.server.Name, s.server.Cluster, s.server.Version, s.server.NATSVersion, s.server.Engine)
	},
	metrics: []metric[*survey.Server]{gauge("peregrine_server_info", "Always 1.", one[*survey.Server])},
}

var certificateMetrics = group[survey.Certificate]{
	title:  "Each listener with TLS",
	labels: []string{"listener"},
	rows: func(s *scrape, add func(survey.Certificate, ...string)) {
		for _, c := range s.server.Certificates {
			add(c, c.Listener)
		}
	},
	metrics: []metric[survey.Certificate]{
		gauge("peregrine_certificate_expiry_timestamp_seconds", "Unix time at which the certificate expires.",
			func(c survey.Certificate) float64 { return float64(c.NotAfter.Unix()) }),
	},
}

func addWorkers(workers []survey.Worker, add func(*survey.Worker, ...string)) {
	for i := range workers {
		add(&workers[i], strconv.Itoa(workers[i].ID))
	}
}

func busy(w *survey.Worker) float64            { return w.Busy.Seconds() }
func longestTurn(w *survey.Worker) float64     { return w.Longest.Seconds() }
func turns(w *survey.Worker) *survey.Histogram { return &w.Turns }

var loopMetrics = group[*survey.Worker]{
	title:  "Each event loop",
	labels: []string{"loop"},
	rows:   func(s *scrape, add func(*survey.Worker, ...string)) { addWorkers(s.server.Loops, add) },
	metrics: []metric[*survey.Worker]{
		counter("peregrine_loop_busy_seconds_total", "Elapsed time in turns. Its rate is the use of the loop, from 0 to 1.", busy),
		gauge("peregrine_loop_longest_turn_seconds", "CPU time of the longest turn since the start.", longestTurn),
		histogram("peregrine_loop_turn_seconds", "Turns by their CPU time.", turns),
		gauge("peregrine_loop_connections", "Connections of the loop.", func(w *survey.Worker) float64 { return float64(w.Connections) }),
		gauge("peregrine_loop_cpu", "The CPU that the loop is pinned to. Absent if the loop is not pinned.",
			func(w *survey.Worker) float64 { return when(w.CPU >= 0, float64(w.CPU)) }),
		counter("peregrine_loop_stalls_total", "Times that a publisher was not read because a receiver was slow.",
			func(w *survey.Worker) float64 { return float64(w.Stalls) }),
		counter("peregrine_loop_stalled_seconds_total", "Duration of these stalls.",
			func(w *survey.Worker) float64 { return w.Stalled.Seconds() }),
	},
}

var shardMetrics = group[*survey.Worker]{
	title:  "Each shard of JetStream",
	labels: []string{"shard"},
	rows:   func(s *scrape, add func(*survey.Worker, ...string)) { addWorkers(s.server.Shards, add) },
	metrics: []metric[*survey.Worker]{
		counter("peregrine_shard_busy_seconds_total", "Elapsed time in turns. Its rate is the use of the shard, from 0 to 1.", busy),
		gauge("peregrine_shard_longest_turn_seconds", "Elapsed time of the longest turn since the start.", longestTurn),
		histogram("peregrine_shard_turn_seconds", "Turns by their elapsed time.", turns),
	},
}

// peers returns one link for each other server of the cluster: the sum of its routes, with the
// longest round trip.
func peers(s *survey.Server) (sums []*survey.Link) {
	byName := make(map[string]*survey.Link)
	for _, l := range s.Links {
		if l.Kind != survey.Route {
			continue
		}
		name := sample.Text(l.Remote)
		sum := byName[name]
		if sum == nil {
			sum = &survey.Link{Remote: l.Remote}
			sums = append(sums, sum)
			byName[name] = sum
		}
		sum.RTT = max(sum.RTT, l.RTT)
		sum.Pending += l.Pending
		sum.Traffic.Add(l.Traffic)
	}
	return sums
}

var routeMetrics = group[*survey.Link]{
	title:  "Each other server of the cluster",
	labels: []string{"peer"},
	rows: func(s *scrape, add func(*survey.Link, ...string)) {
		for _, l := range peers(s.server) {
			add(l, l.Remote)
		}
	},
	metrics: []metric[*survey.Link]{
		gauge("peregrine_route_rtt_seconds", "Longest round trip of its routes.", linkRTT),
		gauge("peregrine_route_pending_bytes", "Bytes that wait for its routes.", linkPending),
		counter("peregrine_route_received_bytes_total", "Bytes of the messages from its open routes.", linkInBytes),
		counter("peregrine_route_sent_bytes_total", "Bytes of the messages to its open routes.", linkOutBytes),
	},
}

// storage is a survey of JetStream with its time.
type storage = sample.Result[*survey.JetStream]

// ofDisk returns a figure of the disk, which is absent if the file system does not tell.
func ofDisk(value func(*survey.Disk) float64) func(storage) float64 {
	return func(s storage) float64 {
		if s.Value.Disk == nil {
			return absent
		}
		return value(s.Value.Disk)
	}
}

// overConsumers combines a figure of all consumers, also of those without series.
func overConsumers(combine func(sum float64, c *survey.Consumer) float64) func(storage) float64 {
	return func(s storage) (sum float64) {
		for i := range s.Value.Streams {
			for k := range s.Value.Streams[i].Consumers {
				sum = combine(sum, &s.Value.Streams[i].Consumers[k])
			}
		}
		return sum
	}
}

var storageMetrics = group[storage]{
	title: "JetStream and its disk",
	rows: func(s *scrape, add func(storage, ...string)) {
		if s.js.Value != nil {
			add(s.js)
		}
	},
	metrics: []metric[storage]{
		gauge("peregrine_storage_used_bytes", "Size of all file-backed streams, as counted against max_file_store.",
			func(s storage) float64 { return float64(s.Value.Storage) }),
		gauge("peregrine_storage_limit_bytes", "max_file_store.", func(s storage) float64 { return float64(s.Value.StorageMax) }),
		gauge("peregrine_disk_size_bytes", "Size of the file system of the data directory.",
			ofDisk(func(d *survey.Disk) float64 { return float64(d.Size) })),
		gauge("peregrine_disk_free_bytes", "Free space of that file system.", ofDisk(func(d *survey.Disk) float64 { return float64(d.Free) })),
		gauge("peregrine_disk_full", "1 while JetStream refuses new messages for lack of space.",
			ofDisk(func(d *survey.Disk) float64 { return truth(d.Full) })),
		gauge("peregrine_state_bytes",
			"Memory of subjects, message ids, TTLs, schedules, consumers, pending messages, waiting pulls and MQTT sessions.",
			func(s storage) float64 { return float64(s.Value.State) }),
		gauge("peregrine_state_limit_bytes", "The part of the memory limit that these may take.",
			func(s storage) float64 { return float64(s.Value.StateMax) }),
		gauge("peregrine_state_full", "1 while JetStream refuses some of these for lack of memory.",
			func(s storage) float64 { return truth(s.Value.StateFull) }),
		counter("peregrine_store_damage_total", "Reports of damage on disk, by a read, the background check or the startup.",
			func(s storage) float64 { return float64(s.Value.DamagedFiles) }),
		counter("peregrine_store_read_errors_total", "Reads of stored messages that have failed with an I/O error, including retries.",
			func(s storage) float64 { return float64(s.Value.ReadErrors) }),
		counter("peregrine_messages_lost_total", "Stored messages that the server has given up, because they are damaged in all copies.",
			func(s storage) float64 { return float64(s.Value.LostMessages) }),
		counter("peregrine_rescues_total", "Times that a stream or the meta group has gone on without an unknown part of its data: "+
			"after a rescue, the loss of most replicas or of the only one, damage in the log, or a contradiction between replicas.",
			func(s storage) float64 { return float64(s.Value.Rescues) }),
		counter("peregrine_dead_letters_stored_total", "Dead letters of all consumers that their targets have stored.",
			func(s storage) float64 { return float64(s.Value.StoredDeadLetters) }),
		counter("peregrine_dead_letters_lost_total", "Failed messages of all consumers that have ended without their dead letter.",
			func(s storage) float64 { return float64(s.Value.LostDeadLetters) }),
		counter("peregrine_dead_letters_discarded_total", "Dead letters that a limit or a purge has removed from their target, "+
			"and dead letters and returned messages that were deleted with their consumer or stream.",
			func(s storage) float64 { return float64(s.Value.DiscardedDeadLetters) }),
		counter("peregrine_messages_dropped_total", "Messages that a stream has not stored or not republished, "+
			"and whose publisher has got no error.",
			func(s storage) float64 { return float64(s.Value.DroppedMessages) }),
		counter("peregrine_origins_missed_messages_total", "Sequences that origins have removed before a mirror or source had copied them.",
			func(s storage) float64 { return float64(s.Value.MissedCopies) }),
		gauge("peregrine_log_size_bytes", "Size of the segments of the commit log that are in use.",
			func(s storage) float64 { return float64(s.Value.Log.Size) }),
		counter("peregrine_log_written_bytes_total", "Bytes written to the commit log.",
			func(s storage) float64 { return float64(s.Value.Log.Written) }),
		gauge("peregrine_log_disk_wait_seconds", "Age of the commit log's write or fsync in progress, or 0.",
			func(s storage) float64 { return s.Value.Log.DiskWait.Seconds() }),
		histogram("peregrine_log_sync_seconds", "Time to write and sync a batch of the commit log.",
			func(s storage) *survey.Histogram { return &s.Value.Log.Syncs }),
		histogram("peregrine_log_commit_seconds", "Time from the first record of a batch until the batch is on disk. Empty with a sync interval.",
			func(s storage) *survey.Histogram { return &s.Value.Log.Commits }),
		gauge("peregrine_consumers_lag_messages", "Undelivered and unacknowledged messages of all consumers, also of those without series.",
			overConsumers(func(sum float64, c *survey.Consumer) float64 { return sum + float64(c.Lag()) })),
		gauge("peregrine_consumers_stalled",
			"Consumers that have work and have made no progress for 5 seconds or more, also those without series.",
			overConsumers(func(sum float64, c *survey.Consumer) float64 { return sum + truth(c.Stalled()) })),
		gauge("peregrine_consumers_longest_stall_seconds", "Longest time for which any consumer has had work and made no progress.",
			overConsumers(func(most float64, c *survey.Consumer) float64 { return max(most, c.Stuck.Seconds()) })),
		gauge("peregrine_consumers_longest_key_stuck_seconds", "Longest time for which a key of any consumer has kept messages deferred.",
			func(s storage) float64 {
				return overConsumers(func(most float64, c *survey.Consumer) float64 { return max(most, c.Queue.KeyWait(s.At).Seconds()) })(s)
			}),
		gauge("peregrine_consumers_dead_letters_refused", "Consumers whose target refuses dead letters or is gone, also those without series.",
			overConsumers(func(sum float64, c *survey.Consumer) float64 {
				return sum + truth(c.Queue != nil && c.Queue.Refusal != "")
			})),
	},
}

// surveyState tells how old a survey is.
type surveyState struct {
	at      time.Time
	overdue bool
}

var surveyMetrics = group[surveyState]{
	title:  "The surveys of `connections` and `streams`",
	labels: []string{"survey"},
	rows: func(s *scrape, add func(surveyState, ...string)) {
		add(surveyState{s.open.At, s.open.Overdue}, "connections")
		if s.server.JetStream {
			add(surveyState{s.js.At, s.js.Overdue}, "streams")
		}
	},
	metrics: []metric[surveyState]{
		gauge("peregrine_survey_age_seconds", "Age of the figures.", func(s surveyState) float64 {
			return when(!s.at.IsZero(), time.Since(s.at).Seconds())
		}),
		gauge("peregrine_survey_overdue", "1 if a loop or shard has not answered for 2 seconds. The figures are then the last known ones.",
			func(s surveyState) float64 { return truth(s.overdue) }),
	},
}

var leftOutMetrics = group[leftOut]{
	title:  "The limit of series",
	labels: []string{"kind"},
	rows: func(s *scrape, add func(leftOut, ...string)) {
		for _, l := range s.leftOut {
			add(l, l.kind)
		}
	},
	metrics: []metric[leftOut]{
		gauge("peregrine_metrics_left_out", "Streams, consumers and others that have no series because of metrics_limit.",
			func(l leftOut) float64 { return float64(l.rows) }),
	},
}
