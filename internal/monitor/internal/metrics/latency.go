package metrics

import "peregrine/internal/seams/survey"

var latencyMetrics = group[*survey.Latency]{
	title: "Latency of JetStream",
	rows: func(s *scrape, add func(*survey.Latency, ...string)) {
		if s.server.JetStream {
			add(&s.server.Latency)
		}
	},
	metrics: []metric[*survey.Latency]{
		histogram("peregrine_publish_duration_seconds", "Time from the arrival of a publish at the stream's leader to its acknowledgement.",
			func(l *survey.Latency) *survey.Histogram { return &l.Publish }),
		histogram("peregrine_api_duration_seconds", "Time from the arrival of an API request to its response, without message gets.",
			func(l *survey.Latency) *survey.Histogram { return &l.API }),
	},
}

var stageMetrics = group[*survey.Histogram]{
	title:  "The stages of a publish: queue, fsync and quorum",
	labels: []string{"stage"},
	rows: func(s *scrape, add func(*survey.Histogram, ...string)) {
		if s.server.JetStream {
			l := &s.server.Latency
			add(&l.Queue, "queue")
			add(&l.Fsync, "fsync")
			add(&l.Quorum, "quorum")
		}
	},
	metrics: []metric[*survey.Histogram]{
		histogram("peregrine_publish_stage_duration_seconds", "Time that a publish has spent in the stage.",
			func(h *survey.Histogram) *survey.Histogram { return h }),
	},
}

var delayMetrics = group[int64]{
	title:  "The causes of slow events: disk, quorum, shard, throttled and paused",
	labels: []string{"cause"},
	rows: func(s *scrape, add func(int64, ...string)) {
		for _, cause := range survey.Causes {
			add(s.server.Latency.Noticed[cause], string(cause))
		}
	},
	metrics: []metric[int64]{
		counter("peregrine_delays_total", "Stalls of the process, and slow publishes. A shard counts about one slow publish a second.",
			func(n int64) float64 { return float64(n) }),
	},
}
