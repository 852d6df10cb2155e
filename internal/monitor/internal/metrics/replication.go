package metrics

import (
	"slices"

	"peregrine/internal/seams/survey"
)

// This file has the metrics of a member of a JetStream cluster. A single server has none of them.

// countStreams counts the local replicas of streams that have a group, or should have one.
func countStreams(js *survey.JetStream, counts func(*survey.Stream) bool) (n float64) {
	for i := range js.Streams {
		if s := &js.Streams[i]; (s.Group != "" || s.WantedReplicas > 1) && counts(s) {
			n++
		}
	}
	return n
}

var memberMetrics = group[*survey.JetStream]{
	title: "A member of a JetStream cluster",
	rows: func(s *scrape, add func(*survey.JetStream, ...string)) {
		if js := s.js.Value; js != nil && js.Replication != nil {
			add(js)
		}
	},
	metrics: []metric[*survey.JetStream]{
		gauge("peregrine_meta_has_leader", "1 if the server knows a meta leader.",
			func(j *survey.JetStream) float64 { return truth(j.MetaLeader != "") }),
		gauge("peregrine_meta_term", "Term of the meta group. It grows with each election.",
			func(j *survey.JetStream) float64 { return float64(j.Replication.Meta.Term) }),
		gauge("peregrine_meta_servers", "Servers of the cluster with JetStream.",
			func(j *survey.JetStream) float64 { return float64(j.Replication.Meta.Size) }),
		gauge("peregrine_meta_servers_offline", "Servers of the cluster with JetStream that are down or cut off.",
			func(j *survey.JetStream) float64 {
				return float64(len(j.Replication.Meta.Offline()))
			}),
		gauge("peregrine_api_pending_requests", "Requests of the server's clients that wait for a leader's answer.",
			func(j *survey.JetStream) float64 {
				return float64(j.Replication.Meta.Pending)
			}),
		counter("peregrine_elections_won_total", "Elections that the server has won, in all groups.",
			func(j *survey.JetStream) float64 { return float64(j.Replication.Elections) }),
		counter("peregrine_repairs_total", "Times that the server has fetched damaged data of a stream from its peers.",
			func(j *survey.JetStream) float64 {
				return float64(j.Replication.Repairs)
			}),
		gauge("peregrine_streams_leaderless", "Streams of the whole cluster for which the server knows no leader.",
			func(j *survey.JetStream) float64 {
				return float64(len(j.Replication.Leaderless))
			}),
		gauge("peregrine_replicated_streams", "Replicated streams with a replica on the server.", func(j *survey.JetStream) float64 {
			return countStreams(j, func(*survey.Stream) bool { return true })
		}),
		gauge("peregrine_replicated_streams_led", "Replicated streams that the server leads.", func(j *survey.JetStream) float64 {
			return countStreams(j, func(s *survey.Stream) bool { return !s.Follows })
		}),
		gauge("peregrine_replicated_streams_degraded", "Streams that the server leads, and that lack a replica or have one which is not current.",
			func(j *survey.JetStream) float64 {
				return countStreams(j, (*survey.Stream).Degraded)
			}),
	},
}

var leaderlessMetrics = group[*survey.LeaderlessStream]{
	title: "Each stream of the cluster without a leader", labels: groupMetrics.labels,
	rows: func(s *scrape, add func(*survey.LeaderlessStream, ...string)) {
		for _, x := range s.leaderless {
			add(x, x.Account, x.Name)
		}
	},
	metrics: []metric[*survey.LeaderlessStream]{gauge("peregrine_stream_leaderless", "Always 1.", one[*survey.LeaderlessStream])},
}

var groupMetrics = group[*survey.Stream]{
	title: "Each replicated stream", labels: []string{"account", "stream_name"},
	rows: func(s *scrape, add func(*survey.Stream, ...string)) {
		for _, x := range s.streams {
			if x.Group != "" {
				add(x, x.Account, x.Name)
			}
		}
	},
	metrics: []metric[*survey.Stream]{
		gauge("peregrine_stream_is_leader", "1 if this server leads the stream.", func(s *survey.Stream) float64 { return truth(!s.Follows) }),
		gauge("peregrine_stream_term", "Term of its last leader. It grows with each election.",
			func(s *survey.Stream) float64 { return float64(s.Term) }),
	},
}

var replicaMetrics = group[*survey.Replica]{
	title: "Each follower of a stream that the server leads", labels: slices.Concat(groupMetrics.labels, []string{"replica"}),
	rows: func(s *scrape, add func(*survey.Replica, ...string)) {
		for _, x := range s.streams {
			for i := range x.Replicas {
				add(&x.Replicas[i], x.Account, x.Name, x.Replicas[i].Name)
			}
		}
	},
	metrics: []metric[*survey.Replica]{
		gauge("peregrine_replica_current", "1 if it votes and has caught up.", func(r *survey.Replica) float64 { return truth(r.Current) }),
		gauge("peregrine_replica_lag_entries", "Committed entries that it lacks. One entry has all changes of one turn.",
			func(r *survey.Replica) float64 { return float64(r.Lag) }),
	},
}
