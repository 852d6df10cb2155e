package readers

import (
	"slices"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// The old reader's server knows the interest of the new one when the last messages arrive. It must report those that only it
// has got, and the consumer must not repeat those that both servers have got.
func TestPushReaderMovesToAThirdServer(t *testing.T) {
	cluster := harness.StartCluster(t, harness.ClusterOptions{Size: 3, Config: accounts, Cuttable: true})
	s := &site{servers: cluster.Servers}
	for _, user := range []string{"own", "importer"} {
		for _, late := range []string{"messages", "unsubscribe"} {
			t.Run(user+"/late "+late, func(t *testing.T) {
				q := s.newQueue(t, "interest", true, policies["explicit"])
				second, third := (q.leader+1)%3, (q.leader+2)%3
				if late == "messages" {
					cluster.Delay(q.leader, second, "push."+q.name, 50*time.Millisecond)
				} else {
					cluster.Delay(second, q.leader, "push."+q.name, 50*time.Millisecond)
				}
				var received []delivery
				old := connectWorker(t, s.servers[second], user, true, &received)
				successor := connectWorker(t, s.servers[third], user, true, &received)
				old.Send("SUB push.%s 1\r\n", q.name)
				old.awaitMessage("1")
				old.Send("UNSUB 1\r\n")
				old.flush()
				successor.Send("SUB push.%s 1\r\n", q.name)
				for n := 0; n < 300 || (n < 5000 && missing(received) > 0); n++ {
					successor.awaitMessage("1")
				}
				slices.SortFunc(received, func(a, b delivery) int { return a.stream - b.stream })
				wantAllInOrder(t, received)
			})
		}
	}
}
