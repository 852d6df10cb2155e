package moving

import (
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

// edit adds state that only the last operations before a move leave behind.
func (s *scenario) edit(nc *nats.Conn) {
	for _, name := range slices.Sorted(maps.Keys(s.consumers)) {
		if s.config["retention"] == "limits" && s.consumers[name]["deliver_policy"] == nil && s.oneIn(2) {
			s.refilter(nc, name, pick(s, s.subject(), s.subject(), ""))
		}
	}
	if s.config["retention"] == "limits" && s.oneIn(4) { // a name does not make a consumer durable
		config := object{"name": "d", "ack_policy": "explicit", "ack_wait": 10 * time.Hour, "inactive_threshold": 10 * time.Hour,
			"num_replicas": s.config["num_replicas"]}
		if s.putConsumer(nc, "d", config) {
			s.held["d"] = map[uint64]string{}
			s.work(nc, "d")
		}
	}
	if s.followerConfig["sources"] != nil && !s.restarts && s.oneIn(2) {
		s.dropDuplicate(nc)
	}
	if s.oneIn(8) { // a limit below what the stream has
		s.lowered = true
		maps.Copy(s.config, pick(s, object{"max_msg_size": 10}, object{"max_consumers": 1}))
		if s.minor < 15 { // older versions may check the id of a retry before its size
			delete(s.config, "max_msg_size")
		}
		s.try(nc, "STREAM.UPDATE."+s.stream, s.config)
	}
}

func (s *scenario) refilter(nc *nats.Conn, name, filter string) {
	config := maps.Clone(s.consumers[name])
	config["filter_subject"] = filter
	delete(config, "filter_subjects")
	if s.putConsumer(nc, name, config) {
		s.refiltered[name] = true
	}
}

// dropDuplicate makes the follower drop the stream's last message. Its duplicate window is shorter than the pause before the move.
func (s *scenario) dropDuplicate(nc *nats.Conn) {
	maps.Copy(s.followerConfig, object{"subjects": []string{s.follower + ".a"}, "duplicate_window": time.Second})
	s.duplicated = s.try(nc, "STREAM.UPDATE."+s.follower, s.followerConfig)
	for _, stream := range []string{s.follower, s.stream} {
		m := &nats.Msg{Subject: stream + ".a", Data: []byte("twice"), Header: nats.Header{"Nats-Msg-Id": {"twice"}}}
		s.tell("publish %s twice: %s", m.Subject, outcomeOf(nc, m))
	}
}
