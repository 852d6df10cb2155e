package monitoring

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// overviewTables are the requests that the dashboard's first page makes every two seconds. No other
// page makes as many.
var overviewTables = []string{"connections?sort=-in_rate&limit=5", "connections?sort=-pending&limit=5", "consumers?sort=-lag&limit=5",
	"streams?sort=-bytes&limit=5"}

// usage is what a server has used so far.
type usage struct {
	CPU           time.Duration `json:"cpu_time"`
	Memory        int64
	Loops, Shards []struct {
		Turns struct {
			Bounds []time.Duration
			Counts []int64
		}
	}
}

func usageOf(t *testing.T, s *harness.Server) usage {
	var status struct{ Server usage }
	harness.Must(t, json.Unmarshal(get(t, dashboardOf(s)+"api/status"), &status))
	return status.Server
}

// longTurns counts the turns of loops, and of shards, that took a millisecond or more.
func (u usage) longTurns() (n [2]int64) {
	for i, w := range append(u.Loops, u.Shards...) {
		for class, bound := range w.Turns.Bounds {
			if bound >= time.Millisecond {
				n[min(i/len(u.Loops), 1)] += w.Turns.Counts[class+1]
			}
		}
	}
	return n
}

// TestCost measures a server without traffic while Prometheus scrapes it every second and a dashboard is open.
// Only the full size has a limit, because a short measurement is not exact.
func TestCost(t *testing.T) {
	conns, streamCount, seconds := 450, 50, 1
	full := os.Getenv("SOAK") != ""
	if full {
		conns, streamCount, seconds = 9000, 1000, 30
	}
	s := start(t, "large", withStreams)
	js := connectStreams(t, s, "maker")
	var makers sync.WaitGroup
	for maker := range 10 {
		makers.Go(func() {
			for i := maker; i < streamCount; i += 10 {
				name := fmt.Sprint("STREAM_", i)
				_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name})
				for k := 0; k < 10 && err == nil; k++ {
					_, err = js.CreateConsumer(t.Context(), name, jetstream.ConsumerConfig{Durable: fmt.Sprint("consumer-", k)})
				}
				if err == nil {
					_, err = js.Publish(t.Context(), name, nil)
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	makers.Wait()
	for i := range conns - 1 {
		c, err := net.Dial("tcp", s.Addr)
		harness.Must(t, err)
		peer := harness.NewPeer(t, c)
		peer.Connect(fmt.Sprintf(`"name":"client-%d","lang":"go"`, i))
		peer.Send("SUB inbox.%d 1\r\n", i)
		peer.Flush()
	}
	eventually(t, func() []string {
		got := scrape(t, s.Monitor)
		open, _ := got.sum("gnatsd_connz_total")
		lag, _ := got.sum("peregrine_consumers_lag_messages")
		if _, series := got.sum("jetstream_consumer_num_pending"); int(open) != conns || int(lag) != 10*streamCount || series != 200 {
			return []string{fmt.Sprintf("%v connections, a lag of %v, series for %d consumers", open, lag, series)}
		}
		return nil
	})

	measure := func(what string, each func(second int)) float64 {
		before, begun, ticker := usageOf(t, s), time.Now(), time.NewTicker(time.Second)
		defer ticker.Stop()
		for second := range seconds {
			each(second)
			<-ticker.C
		}
		after := usageOf(t, s)
		share := 100 * float64(after.CPU-before.CPU) / float64(time.Since(begun))
		t.Logf("%s: %.2f %% of a core, %d MiB resident; turns of 1 ms or more: %d of loops, %d of shards",
			what, share, after.Memory>>20, after.longTurns()[0]-before.longTurns()[0], after.longTurns()[1]-before.longTurns()[1])
		return share
	}
	if full {
		measure("after the setup", func(int) {}) // checkpoints follow the setup
	}
	idle := measure("unobserved", func(int) {})
	observed := measure("observed", func(second int) {
		get(t, "http://"+s.Monitor+"/metrics")
		get(t, dashboardOf(s)+"api/status")
		for i := 0; second%2 == 0 && i < len(overviewTables); i++ {
			get(t, dashboardOf(s)+"api/table/"+overviewTables[i])
		}
	})
	if full && observed-idle >= 3 {
		t.Errorf("observing takes %.2f %% of a core, want less than 3 %%", observed-idle)
	}
}
