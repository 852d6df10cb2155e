package metrics

import (
	"slices"

	"peregrine/internal/seams/survey"
)

// This file has Peregrine's own metrics about consumers, mirrors and sources. They lack the exporter's labels that change (I5).

var lastingLabels = []string{"server_name", "cluster", "domain", "account", "account_name", "account_id", "stream_name"}

// lasting returns the values of lastingLabels, followed by more.
func (s *scrape) lasting(x *survey.Stream, more ...string) []string {
	name := s.server.Name
	if name == s.server.ID { // a server without a name gets a new one at each start
		name = ""
	}
	js := s.js.Value
	return append([]string{name, js.Cluster, js.Domain, x.AccountName, x.AccountName, x.Account, x.Name}, more...)
}

// copyMetrics returns the group for the kind "mirror" or "source".
func copyMetrics(kind string) section {
	return &group[originRow]{
		title: "The state of each " + kind, labels: slices.Concat(lastingLabels, []string{kind + "_name", kind + "_api", kind + "_deliver"}),
		rows: func(s *scrape, add func(originRow, ...string)) {
			for _, o := range s.origins {
				if o.Mirror == (kind == "mirror") {
					add(o, s.lasting(o.stream, o.Name, o.API, o.Deliver)...)
				}
			}
		},
		metrics: []metric[originRow]{
			gauge("peregrine_"+kind+"_connected", "1 while the stream hears from the origin.",
				func(o originRow) float64 { return truth(o.Connected) }),
			gauge("peregrine_"+kind+"_error_code", "JetStream error that stops the copy, or 0. The info, the log and the dashboard have its text.",
				func(o originRow) float64 { return float64(o.ErrorCode) }),
			gauge("peregrine_"+kind+"_newest_message_age_seconds", "Age of the newest copy, by the origin's clock. Absent before the first one.",
				func(o originRow) float64 { return when(o.Age >= 0, o.Age.Seconds()) }),
			counter("peregrine_"+kind+"_missed_messages_total", "Sequences that the origin has removed before they were copied.",
				func(o originRow) float64 { return float64(o.Missed) }),
		},
	}
}

var progressMetrics = group[consumerRow]{
	title: "The progress of each consumer", labels: slices.Concat(lastingLabels, []string{"consumer_name"}),
	rows: func(s *scrape, add func(consumerRow, ...string)) {
		for _, c := range s.consumers {
			add(c, s.lasting(c.stream, c.Name)...)
		}
	},
	metrics: []metric[consumerRow]{
		gauge("peregrine_consumer_stalled_seconds", "Time for which the consumer has had work and made no progress. Absent below 5 seconds.",
			func(c consumerRow) float64 { return when(c.Stalled(), c.Stuck.Seconds()) }),
		gauge("peregrine_consumer_oldest_unacked_seconds", "Time since the first delivery of the oldest unacknowledged message, or 0.",
			func(c consumerRow) float64 { return c.OldestUnacked.Seconds() }),
		gauge("peregrine_consumer_deferred_messages", "Messages that wait for an earlier message of their key. Absent without order by key.",
			ofKeys(func(c consumerRow) float64 { return float64(c.Queue.Deferred) })),
		gauge("peregrine_consumer_key_stuck_seconds", "Longest time for which a key at its limit has kept messages deferred.",
			ofKeys(func(c consumerRow) float64 { return c.Queue.KeyWait(*c.at).Seconds() })),
		gauge("peregrine_consumer_dead_letters_waiting", "Failed messages whose dead letters are not stored yet. Absent without dead letters.",
			ofDeadLetters(func(q *survey.Queue) float64 { return float64(q.DeadLettersWaiting) })),
		gauge("peregrine_consumer_dead_letters_refused", "1 while the target refuses dead letters or is gone. The log and the dashboard say why.",
			ofDeadLetters(func(q *survey.Queue) float64 { return truth(q.Refusal != "") })),
		counter("peregrine_consumer_dead_letters_stored_total", "Dead letters that the target has stored.",
			ofDeadLetters(func(q *survey.Queue) float64 { return float64(q.DeadLettersStored) })),
		counter("peregrine_consumer_dead_letters_lost_total",
			"Failed messages without a dead letter: their stream has removed them, or a reset or the setting false has given them up.",
			ofDeadLetters(func(q *survey.Queue) float64 { return float64(q.DeadLettersLost) })),
	},
}

// ofKeys makes a figure absent for a consumer without order by key.
func ofKeys(value func(consumerRow) float64) func(consumerRow) float64 {
	return func(c consumerRow) float64 {
		if c.Queue == nil || !c.Queue.Ordered {
			return when(false, 0)
		}
		return value(c)
	}
}

// ofDeadLetters makes a figure absent for a consumer without dead letters.
func ofDeadLetters(value func(*survey.Queue) float64) func(consumerRow) float64 {
	return func(c consumerRow) float64 {
		if c.Queue == nil || !c.Queue.DeadLetters {
			return when(false, 0)
		}
		return value(c.Queue)
	}
}
