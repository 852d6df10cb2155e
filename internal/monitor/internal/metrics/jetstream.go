package metrics

import (
	"slices"
	"strconv"
	"time"

	"peregrine/internal/seams/survey"
)

// This file has the exporter's metrics about JetStream. Each kind of row has the labels of the
// kinds that contain it.

var (
	jetStreamLabels = []string{"server_id", "server_name", "cluster", "domain", "meta_leader", "is_meta_leader"}
	accountLabels   = slices.Concat(jetStreamLabels, []string{"account", "account_name", "account_id"})
	streamLabels    = slices.Concat(accountLabels, []string{"stream_name", "stream_leader", "is_stream_leader", "stream_raft_group"})
	consumerLabels  = slices.Concat(streamLabels, []string{"consumer_name", "consumer_leader", "is_consumer_leader", "consumer_desc"})
)

// leads returns the value of a label is_…_leader. Without a leader, the server is on its own.
func (s *scrape) leads(leader string) string {
	return strconv.FormatBool(leader == "" || leader == s.server.Name)
}

func (s *scrape) ofJetStream(js *survey.JetStream) []string {
	leads := strconv.FormatBool(js.Replication == nil || js.MetaLeader == s.server.Name)
	return append(make([]string, 0, len(consumerLabels)), s.server.ID, s.server.Name, js.Cluster, js.Domain, js.MetaLeader, leads)
}

func (s *scrape) ofAccount(id, name string) []string {
	return append(s.ofJetStream(s.js.Value), name, name, id)
}

func (s *scrape) ofStream(x *survey.Stream) []string {
	return append(s.ofAccount(x.Account, x.AccountName), x.Name, x.Leader, strconv.FormatBool(!x.Follows), x.Group)
}

// disabled stands for JetStream on a server that has none.
var disabled = new(survey.JetStream)

var jetStreamMetrics = group[*survey.JetStream]{
	title: "JetStream", labels: jetStreamLabels,
	rows: func(s *scrape, add func(*survey.JetStream, ...string)) {
		switch js := s.js.Value; {
		case js != nil:
			add(js, s.ofJetStream(js)...)
		case !s.server.JetStream:
			add(disabled, s.ofJetStream(disabled)...)
		}
	},
	metrics: []metric[*survey.JetStream]{
		gauge("jetstream_server_jetstream_disabled", "1 if JetStream is off.", func(j *survey.JetStream) float64 { return truth(j == disabled) }),
		gauge("jetstream_server_max_memory", "max_memory_store.", func(j *survey.JetStream) float64 { return float64(j.MemoryMax) }),
		gauge("jetstream_server_max_storage", "max_file_store.", func(j *survey.JetStream) float64 { return float64(j.StorageMax) }),
		gauge("jetstream_server_total_streams", "Streams.", func(j *survey.JetStream) float64 { return float64(len(j.Streams)) }),
		gauge("jetstream_server_total_consumers", "Consumers.", func(j *survey.JetStream) float64 { return float64(j.NumConsumers()) }),
		gauge("jetstream_server_total_messages", "Messages of all streams.",
			func(j *survey.JetStream) float64 { msgs, _ := j.Stored(); return float64(msgs) }),
		gauge("jetstream_server_total_message_bytes", "Bytes of all streams.",
			func(j *survey.JetStream) float64 { _, bytes := j.Stored(); return float64(bytes) }),
	},
}

// accountLimit returns a limit as /jsz shows it: as an unsigned number, so that -1 is very large.
func accountLimit(limit int64) float64 { return float64(uint64(limit)) }

var jetStreamAccountMetrics = group[*survey.JetStreamAccount]{
	title: "Each account with JetStream", labels: accountLabels,
	rows: func(s *scrape, add func(*survey.JetStreamAccount, ...string)) {
		for _, a := range s.jsAccounts {
			add(a, s.ofAccount(a.ID, a.Name)...)
		}
	},
	metrics: []metric[*survey.JetStreamAccount]{
		gauge("jetstream_account_memory_used", "Bytes of its streams in memory.",
			func(a *survey.JetStreamAccount) float64 { return float64(a.Memory) }),
		gauge("jetstream_account_storage_used", "Bytes of its streams in files.",
			func(a *survey.JetStreamAccount) float64 { return float64(a.Storage) }),
		gauge("jetstream_account_max_memory", "Its limit for streams in memory; 2^64 is none.",
			func(a *survey.JetStreamAccount) float64 { return accountLimit(a.MemoryMax) }),
		gauge("jetstream_account_max_storage", "Its limit for file-backed streams; 2^64 is none.",
			func(a *survey.JetStreamAccount) float64 { return accountLimit(a.StorageMax) }),
	},
}

var streamMetrics = group[*survey.Stream]{
	title: "Each stream", labels: streamLabels,
	rows: func(s *scrape, add func(*survey.Stream, ...string)) {
		for _, x := range s.streams {
			add(x, s.ofStream(x)...)
		}
	},
	metrics: []metric[*survey.Stream]{
		gauge("jetstream_stream_total_messages", "Messages.", func(s *survey.Stream) float64 { return float64(s.Msgs) }),
		gauge("jetstream_stream_total_bytes", "Bytes.", func(s *survey.Stream) float64 { return float64(s.Bytes) }),
		gauge("jetstream_stream_limit_messages", "max_msgs; -1 is no limit.", func(s *survey.Stream) float64 { return float64(s.MaxMsgs) }),
		gauge("jetstream_stream_limit_bytes", "max_bytes; -1 is no limit.", func(s *survey.Stream) float64 { return float64(s.MaxBytes) }),
		gauge("jetstream_stream_first_seq", "First sequence.", func(s *survey.Stream) float64 { return float64(s.FirstSeq) }),
		gauge("jetstream_stream_last_seq", "Last sequence.", func(s *survey.Stream) float64 { return float64(s.LastSeq) }),
		untyped("jetstream_stream_consumer_count", "Consumers.", func(s *survey.Stream) float64 { return float64(len(s.Consumers)) }),
		untyped("jetstream_stream_subject_count", "Subjects with messages.", func(s *survey.Stream) float64 { return float64(s.NumSubjects) }),
	},
}

// originMetrics returns the group for the kind "mirror" or "source".
func originMetrics(kind string) section {
	return &group[originRow]{
		title: "Each " + kind, labels: slices.Concat(streamLabels, []string{kind + "_name", kind + "_api", kind + "_deliver"}),
		rows: func(s *scrape, add func(originRow, ...string)) {
			for _, o := range s.origins {
				if o.Mirror == (kind == "mirror") {
					add(o, append(s.ofStream(o.stream), o.Name, o.API, o.Deliver)...)
				}
			}
		},
		metrics: []metric[originRow]{
			gauge("jetstream_stream_"+kind+"_lag", "Messages of the origin that are not copied yet.",
				func(o originRow) float64 { return float64(o.Lag) }),
			gauge("jetstream_stream_"+kind+"_active_duration_ns", "Nanoseconds since the origin was last heard; -1 is never.",
				func(o originRow) float64 { return float64(o.Silent) }),
		},
	}
}

// since returns the seconds from the Unix nanoseconds at to the survey. It is absent if at is 0.
func (c consumerRow) since(at int64) float64 {
	return when(at != 0, max(time.Duration(c.at.UnixNano()-at), 0).Seconds())
}

var consumerMetrics = group[consumerRow]{
	title: "Each consumer", labels: consumerLabels,
	rows: func(s *scrape, add func(consumerRow, ...string)) {
		for _, c := range s.consumers {
			leader := c.stream.Leader
			if c.stream.Group == "" {
				leader = "" // as in /jsz, which names the leader of a consumer only if it has replicas
			}
			add(c, append(s.ofStream(c.stream), c.Name, leader, s.leads(leader), c.Description)...)
		}
	},
	metrics: []metric[consumerRow]{
		gauge("jetstream_consumer_num_pending", "Messages that wait for their first delivery.",
			func(c consumerRow) float64 { return float64(c.Pending) }),
		gauge("jetstream_consumer_num_ack_pending", "Messages that wait for their acknowledgement.",
			func(c consumerRow) float64 { return float64(c.AckPending) }),
		gauge("jetstream_consumer_num_redelivered", "Messages that were delivered more than once and are not acknowledged.",
			func(c consumerRow) float64 { return float64(c.Redelivered) }),
		gauge("jetstream_consumer_num_waiting", "Pull requests that wait for messages.",
			func(c consumerRow) float64 { return float64(c.Waiting) }),
		gauge("jetstream_consumer_delivered_consumer_seq", "Number of the last delivery.",
			func(c consumerRow) float64 { return float64(c.Delivered.Consumer) }),
		gauge("jetstream_consumer_delivered_stream_seq", "Sequence of the newest delivered message.",
			func(c consumerRow) float64 { return float64(c.Delivered.Stream) }),
		gauge("jetstream_consumer_ack_floor_consumer_seq", "Delivery up to which all are acknowledged.",
			func(c consumerRow) float64 { return float64(c.AckFloor.Consumer) }),
		gauge("jetstream_consumer_ack_floor_stream_seq", "Sequence up to which all messages are acknowledged.",
			func(c consumerRow) float64 { return float64(c.AckFloor.Stream) }),
		gauge("jetstream_consumer_last_delivery_seconds", "Time since the last delivery. Absent before the first one.",
			func(c consumerRow) float64 { return c.since(c.LastDelivery) }),
		gauge("jetstream_consumer_last_ack_seconds", "Time since the last acknowledgement. Absent before the first one.",
			func(c consumerRow) float64 { return c.since(c.LastAck) }),
	},
}
