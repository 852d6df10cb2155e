package moving

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"peregrine/conformance/harness"
)

// startOlder starts a new cluster of an older nats-server. With 2.10, one member sometimes never joins the others, and the
// cluster then starts again from scratch.
func (r *trial) startOlder(c *harness.Cluster, program string) {
	c.Seat = harness.Reference
	c.Command = func(int) []string { return []string{program} }
	for range 4 {
		c.Start(c.All()...)
		err := r.placeStream(c)
		if err == nil {
			c.AwaitHealth(c.All()...)
			c.AwaitRoutes()
			return
		}
		r.t.Logf("RETRY: nats-server cannot create a stream in its new cluster: %v", err)
		c.Kill(c.All()...)
		for _, i := range c.All() {
			c.Wipe(i)
		}
	}
	r.t.Fatal("nats-server cannot create a stream")
}

// placeStream creates and deletes a stream that needs all members.
func (r *trial) placeStream(c *harness.Cluster) (err error) {
	probe := connect(r.t, c.Servers[0], accounts[0])
	defer probe.Close() // a cutover waits until the source has no clients
	within(settleTime, func() bool {
		err = callAPI(probe.Conn, "STREAM.CREATE.PROBE", object{"name": "PROBE", "num_replicas": r.size}, nil)
		return err == nil
	})
	if err != nil {
		return err
	}
	return callAPI(probe.Conn, "STREAM.DELETE.PROBE", nil, nil)
}

// awaitRestart waits for the leaders of the original. With the data of 2.10, two members of three elect no leader for some
// consumers. Those scenarios are left out.
func (r *trial) awaitRestart(original *party) {
	var mu sync.Mutex
	var leaderless []*scenario
	r.each(func(s *scenario) error {
		err := s.awaitLeaders(original.Conn, "n2")
		if err == nil || s.minor > 10 || s.replicas == 1 {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		leaderless = append(leaderless, s)
		return nil
	})
	r.drop(leaderless, "nats-server elects no leader after its restart")
}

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
	r.drop(diverged, "the replicas of nats-server disagree")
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
