package monitor

import (
	"strings"
	"testing"
)

// stuckServer has a stuck shard with a full queue.
type stuckServer struct{ fakeServer }

func (*stuckServer) Stuck() []string {
	return []string{"JetStream shard 1 has made no progress for 6s"}
}

func (*stuckServer) Queues() map[string]Queue {
	return map[string]Queue{"JetStream shard 0": {}, "JetStream shard 1": {Pending: 7}, "System recvQ pages": {InProgress: 1}}
}

func TestStuckPartFailsEveryProbe(t *testing.T) {
	m, _ := startMonitor(t, new(stuckServer))
	for _, query := range []string{"", "?js-enabled-only=true", "?js-server-only=true", "?details=true"} {
		if code, body, _ := get(t, m, "/healthz"+query); code != 503 || !strings.Contains(body, "shard 1 has made no progress") {
			t.Errorf("%s: %d %s", query, code, body)
		}
	}
}

func TestQueues(t *testing.T) {
	m, _ := startMonitor(t, new(stuckServer))
	check := func(query, want string) {
		t.Helper()
		if _, body, _ := get(t, m, "/ipqueuesz"+query); strings.Join(strings.Fields(body), " ") != want {
			t.Errorf("%s: %s", query, body)
		}
	}
	check("", `{ "JetStream shard 1": { "pending": 7 }, "System recvQ pages": { "pending": 0, "in_progress": 1 } }`)
	check("?all=1&queues=shard", `{ "JetStream shard 0": { "pending": 0 }, "JetStream shard 1": { "pending": 7 } }`)
	check("?queues=none", `{}`)
}
