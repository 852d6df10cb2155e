package manual

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

func TestRecipesForChangesOfACluster(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/clustering.md", "Scaling and moving", "Replacing and removing servers")
	cluster := harness.StartCluster(t, harness.ClusterOptions{Size: 5, JetStream: "max_file_store: 1GB",
		Config: "accounts { $SYS { users: [{user: admin, password: admin}] } }",
		Edit: func(i int, config string) string {
			return config + fmt.Sprintf("\nserver_tags: [n%d, %s]\n", i, []string{"hdd", "hdd, ssd", "ssd", "ssd", "hdd"}[i])
		}})
	nc := harness.Connect(t, cluster.Servers[1])
	p.Write("timeout", "10s")
	p.Replace("nats ", "nats --timeout $(cat timeout) -s "+cluster.URL(1)+" ")
	// rests waits until the stream has its message and no change is under way, and checks its servers.
	rests := func(on string, off ...string) {
		t.Helper()
		var info struct {
			State   struct{ Messages int }
			Cluster json.RawMessage
		}
		has := func(name string) bool { return bytes.Contains(info.Cluster, []byte(`"`+name+`"`)) }
		harness.Poll(t, fmt.Sprint("the stream on ", on, " and not on ", off), func() bool {
			m, err := nc.Request("$JS.API.STREAM.INFO.ORDERS", nil, 5*time.Second)
			info.Cluster = nil
			return err == nil && json.Unmarshal(m.Data, &info) == nil && !has("desired") && !slices.ContainsFunc(off, has) &&
				!slices.ContainsFunc(strings.Fields(on), func(name string) bool { return !has(name) })
		})
		if info.State.Messages != 1 {
			t.Fatalf("%d messages in %s", info.State.Messages, info.Cluster)
		}
	}
	// avoid moves the stream off some servers, and leaves it without a placement.
	avoid := func(a, b string) {
		t.Helper()
		for _, placement := range []string{fmt.Sprintf(`{"tags":["!%s","!%s"]}`, a, b), "{}"} {
			harness.Poll(t, "an update", func() bool {
				m, err := nc.Request("$JS.API.STREAM.UPDATE.ORDERS",
					[]byte(`{"name":"ORDERS","subjects":["orders.>"],"num_replicas":3,"placement":`+placement+"}"), 5*time.Second)
				return err == nil && !bytes.Contains(m.Data, []byte(`"error"`))
			})
			rests("n1", a, b)
		}
	}
	p.Shell("nats stream add ORDERS --subjects 'orders.>' --tag hdd --defaults && nats consumer add ORDERS C --pull --defaults " +
		"&& nats pub --jetstream orders.new first")

	p.Retry("--replicas 3")
	rests("n0 n1 n4")
	p.Retry("stream info")
	p.Retry("--tag ssd")
	rests("n1 n2 n3", "n0", "n4")
	p.Fails("cancel-move") // the move has ended
	avoid("n0", "n4")
	p.Run("ACCOUNT.STREAM.MOVE")
	rests("n1 n2", "n3")
	p.Retry("--retention interest")

	avoid("n3", "n4")
	p.Run("stream cluster evacuate")
	rests("n1 n2", "n0")
	avoid("n0", "n4")
	p.Retry("server cluster evacuate")
	rests("n1 n2", "n3")
	p.Retry("SERVER.CORDON")
	harness.Poll(t, "another meta leader than n3", func() bool {
		leader := harness.Page(t, cluster.Servers[1], "/jsz")["meta_cluster"].(map[string]any)["leader"]
		if leader == "n3" {
			_, _ = p.execute("nats --user admin --password admin server cluster step-down --force") // the next round sees the result
		}
		return leader != nil && leader != "n3"
	})
	p.Retry("server cluster peer-remove")
	cluster.Stop(3)
	avoid("n3", "n4")
	p.Retry("stream cluster peer-remove")
	rests("n1 n2 n4", "n0")

	p.Done()

	// The runbook also rescues a cluster with such a history. Its other requests refuse to touch intact data.
	cluster.Kill(0, 2, 4)
	p = Open(t, operations, "No meta leader", "A stream is offline", "Data is kept and not served")
	p.Replace("nats ", "nats --timeout 3s -s "+cluster.URL(1)+" ") // the commands wait this long for the lost servers
	p.Retry("META.RESCUE")
	cluster.Servers[1].Await("meta group is rescued")
	removeServers(p, cluster.Servers[1], "n0", "n2", "n4")
	rests("n1", "n2", "n4")
	p.Retry("STREAM.RESCUE", "sound or down")
	p.Retry("STREAM.RESCUE", "sound or down")
	p.Retry("UNASSIGNED.LIST", `"streams":[]`)
	p.Retry("UNASSIGNED.DELETE", "stream not found")
}
