package monitoring

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// freeze is the time for which these tests stop a process. It is shorter than an election timeout.
const freeze = 450 * time.Millisecond

type slowEvent struct {
	Start, End  time.Time
	Longest     time.Duration
	Cause, Text string
}

func slowEvents(t *testing.T, s *harness.Server) []slowEvent {
	var latency struct{ Events []slowEvent }
	harness.Must(t, json.Unmarshal(get(t, dashboardOf(s)+"api/latency"), &latency))
	return latency.Events
}

// hasSlowEvent reports whether a server lists an event with that cause and text.
func hasSlowEvent(t *testing.T, s *harness.Server, cause, text string) bool {
	return slices.ContainsFunc(slowEvents(t, s), func(e slowEvent) bool { return e.Cause == cause && strings.Contains(e.Text, text) })
}

func TestFrozenLeaderAndSlowFollowerAreNamed(t *testing.T) {
	t.Parallel()
	c := &trio{Cluster: harness.StartCluster(t, harness.ClusterOptions{Size: 3})}
	c.js = connectStreams(t, c.Servers[0], "checkout")
	harness.Poll(t, "the stream exists", func() bool {
		_, err := c.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Replicas: 3})
		return err == nil
	})
	leader := c.Servers[0]
	publishWhileFrozen := func(server int) {
		resume := c.Pause(server)
		resumed := make(chan struct{})
		time.AfterFunc(freeze, func() {
			resume()
			close(resumed)
		})
		_, _ = c.js.Conn().Request("ORDERS", nil, 5*time.Second) // the caller tries again
		<-resumed
	}
	harness.Poll(t, "the frozen leader is named", func() bool {
		if c.leads("ORDERS", "n0") {
			publishWhileFrozen(0)
		}
		return hasSlowEvent(t, leader, "paused", "stood still")
	})

	c.Kill(2) // so that the quorum needs n1
	harness.Poll(t, "the slow follower is named", func() bool {
		if c.leads("ORDERS", "n0") {
			publishWhileFrozen(1)
		}
		return hasSlowEvent(t, leader, "quorum", "followers: n1, n2")
	})

	metrics := scrape(t, leader.Monitor)
	for _, series := range [][2]string{
		{"peregrine_delays_total", "paused"}, {"peregrine_delays_total", "quorum"}, {"peregrine_publish_duration_seconds"},
		{"peregrine_api_duration_seconds"}, {"peregrine_publish_stage_duration_seconds", "quorum"},
	} {
		if n, _ := metrics.sum(series[0], series[1]); n == 0 {
			t.Errorf("%v is missing or 0", series)
		}
	}
}

// testLatencyPage finds a freeze that has ended before the page is opened.
func testLatencyPage(t *testing.T, b *browser, _ *region) {
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 3})
	js := connectStreams(t, c.Servers[0], "checkout")
	harness.Poll(t, "the freeze is listed", func() bool {
		resume := c.Pause(0)
		time.Sleep(freeze)
		resume()
		_, err := js.AccountInfo(t.Context())
		return err == nil && hasSlowEvent(t, c.Servers[0], "paused", "stood still")
	})
	b.open(dashboardOf(c.Servers[0]))
	b.show("#/latency")
	b.awaitText("tbody tr", "Process paused", "stood still")
	b.await("document.querySelector('.plot .line') !== null")
	b.awaitText(".legend", "Queue", "Fsync", "Quorum")
	b.awaitText(".legend", "p50–") // nobody has published
	b.resize(320, 700)
	defer b.resize(1280, 800)
	b.await("document.querySelector('.sentence').getBoundingClientRect().right <= 320")
	b.call("Page.navigate", object{"url": "about:blank"}, nil) // before the servers end
}
