package moving

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"testing"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// replica is the state of a stream on one member of a cluster.
type replica struct {
	Name  string
	State struct {
		Messages int
		LastSeq  uint64 `json:"last_seq"`
	}
	Consumers []struct {
		Name      string
		Pending   int `json:"num_ack_pending"`
		Delivered struct {
			Count int `json:"consumer_seq"`
		}
	} `json:"consumer_detail"`
}

// replicasOf returns the replicas on the members, by stream.
func replicasOf(t *testing.T, members []*harness.Server) map[string][]replica {
	replicas := map[string][]replica{}
	client := http.Client{Timeout: harness.Patience}
	for _, member := range members {
		var page struct {
			Accounts []struct {
				Streams []replica `json:"stream_detail"`
			} `json:"account_details"`
		}
		response, err := client.Get(fmt.Sprintf("http://%s/jsz?consumers=true", member.Monitor))
		harness.Must(t, err)
		err = json.NewDecoder(response.Body).Decode(&page)
		response.Body.Close()
		harness.Must(t, err)
		for _, account := range page.Accounts {
			for _, stream := range account.Streams {
				replicas[stream.Name] = append(replicas[stream.Name], stream)
			}
		}
	}
	return replicas
}

func haveSameSize(replicas []replica) bool {
	return !slices.ContainsFunc(replicas, func(r replica) bool { return r.State.Messages != replicas[0].State.Messages })
}

// haveSameCounts compares the stored messages, and the pending messages of each consumer.
func haveSameCounts(replicas []replica) bool {
	pending := map[string]int{}
	for _, r := range replicas {
		for _, consumer := range r.Consumers {
			if other, seen := pending[consumer.Name]; seen && other != consumer.Pending {
				return false
			}
			pending[consumer.Name] = consumer.Pending
		}
	}
	return haveSameSize(replicas)
}

// findDiverged records the scenarios on which the running members of nats-server keep disagreeing. On a busy machine, a replica of
// an interest stream can lose messages that a consumer still needs. What the original delivers then depends on its leaders.
//
// The scenarios of an older nats-server are left out at once, because it diverges often and each difference takes minutes to confirm.
func (r *trial) findDiverged(members []*harness.Server, agree func([]replica) bool) {
	poll.WithBackoff(settleTime, pauseMax, func() bool {
		replicas := replicasOf(r.t, members)
		r.diverged = slices.DeleteFunc(slices.Clone(r.scenarios), func(s *scenario) bool { return agree(replicas[s.stream]) })
		return len(r.diverged) == 0
	})
	if *older != "" {
		r.drop(r.diverged, "the replicas of nats-server disagree")
		return
	}
	for _, s := range r.diverged {
		r.t.Logf("the replicas of %s disagree in the original", s.stream)
	}
}

// findDivergedAtShutdown adds the scenarios in which a message may have reached max_deliver, and two members have stopped with different
// numbers of messages. nats-server can remove such a message from one replica while the cluster shuts down.
func (r *trial) findDivergedAtShutdown(report, otherReport string) {
	for _, s := range r.scenarios {
		mayHaveFailed := false
		for name := range s.consumers {
			mayHaveFailed = mayHaveFailed || len(s.lastAttempts(name)) > 0
		}
		if mayHaveFailed && r.importedMessages(report, s) != r.importedMessages(otherReport, s) {
			r.t.Logf("the replicas of %s disagree after the shutdown", s.stream)
			r.diverged = append(r.diverged, s)
		}
	}
}

// importedMessages returns the column MESSAGES of a stream in the output of an import.
func (r *trial) importedMessages(report string, s *scenario) string {
	row := regexp.MustCompile(`(?m)^\S+ +` + s.stream + ` +(\S+) `).FindStringSubmatch(report)
	if row == nil {
		r.t.Fatalf("the import does not list %s:\n%s", s.stream, report)
	}
	return row[1]
}

// awaitCatchUp waits until all replicas have the restored messages. nats-server can report a replica as current before that, and
// lead a consumer there. A message that is refused meanwhile comes again only after ack_wait.
func awaitCatchUp(t *testing.T, members []*harness.Server) {
	var lagging []replica
	caughtUp := poll.WithBackoff(linkTime, pauseMax, func() bool {
		for _, replicas := range replicasOf(t, members) {
			end := replicas[0].State.LastSeq
			uneven := slices.ContainsFunc(replicas, func(r replica) bool { return r.State.LastSeq != end })
			hasMessages := slices.ContainsFunc(replicas, func(r replica) bool { return r.State.Messages > 0 })
			if uneven && hasMessages {
				lagging = replicas
				return false
			}
		}
		return true
	})
	if !caughtUp {
		t.Fatalf("the replicas of nats-server do not catch up: %+v", lagging)
	}
}
