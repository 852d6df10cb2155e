package moving

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"peregrine/conformance/harness"
)

// dropDiverged leaves out the scenarios on which the two running members of an older nats-server disagree for good. What the
// original delivers after its restart then depends on the election, so it cannot judge an import.
func (r *trial) dropDiverged(old *harness.Cluster) {
	var diverged []*scenario
	within(settleTime, func() bool {
		first := r.replicaCounts(old.Servers[0])
		second := r.replicaCounts(old.Servers[1])
		diverged = slices.DeleteFunc(slices.Clone(r.scenarios), func(s *scenario) bool {
			for name, count := range first[s.stream] {
				if other, replicated := second[s.stream][name]; replicated && other != count {
					return false
				}
			}
			return true
		})
		return len(diverged) == 0
	})
	for _, s := range diverged {
		r.t.Logf("WEAKENED: the replicas of nats-server disagree on %s, so it is not compared", s.stream)
	}
	if len(diverged) > len(r.scenarios)/4+1 {
		r.t.Error("too little is left to compare")
	}
	r.scenarios = slices.DeleteFunc(r.scenarios, func(s *scenario) bool { return slices.Contains(diverged, s) })
}

// replicaCounts returns, for each stream on a member, the pending messages of each consumer. The empty name has the stored messages.
func (r *trial) replicaCounts(member *harness.Server) map[string]map[string]int {
	var page struct {
		Accounts []struct {
			Streams []struct {
				Name      string
				State     struct{ Messages int }
				Consumers []struct {
					Name    string
					Pending int `json:"num_ack_pending"`
				} `json:"consumer_detail"`
			} `json:"stream_detail"`
		} `json:"account_details"`
	}
	client := http.Client{Timeout: harness.Patience}
	response, err := client.Get(fmt.Sprintf("http://%s/jsz?consumers=true", member.Monitor))
	must(r.t, err)
	defer response.Body.Close()
	must(r.t, json.NewDecoder(response.Body).Decode(&page))
	counts := map[string]map[string]int{}
	for _, account := range page.Accounts {
		for _, stream := range account.Streams {
			counts[stream.Name] = map[string]int{"": stream.State.Messages}
			for _, consumer := range stream.Consumers {
				counts[stream.Name][consumer.Name] = consumer.Pending
			}
		}
	}
	return counts
}
