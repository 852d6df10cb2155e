package manual

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Only a follower has little memory, so the leader has to refuse for it.
func fullMemory(d *drill) {
	d.startCluster()
	leader := strings.TrimSpace(d.RetryShell("nats stream info ORDERS --json | jq -r .cluster.leader", "n"))
	small := int(leader[1]-'0')%3 + 1
	d.kill(small)
	d.Shell("echo 'peregrine { memory_limit: 32MiB }' >> " + numbered("peregrine.conf", small))
	d.start(small)
	d.awaitHealth(1, 2, 3)
	d.Shell("nats stream edit ORDERS --subjects 'orders,orders.>' --force")

	nc := harness.Connect(d.t, d.servers[1])
	subject := func(i int) string { return fmt.Sprintf("orders.%d-%s", i, strings.Repeat("x", 3900)) }
	// publish returns the answer, or "error" if an election has lost it.
	publish := func(i int) string {
		m, err := nc.Request(subject(i), nil, 10*time.Second)
		if err != nil {
			return "error"
		}
		return string(m.Data)
	}
	refusal, n := fmt.Sprintf(`server \"n%d\" has no memory for more subjects`, small), 0
	harness.Poll(d.t, "new subjects are refused", func() bool {
		for range 100 {
			n++
			if err := nc.Publish(subject(n), nil); err != nil {
				d.t.Fatal(err)
			}
		}
		return strings.Contains(publish(-n), refusal)
	})
	d.awaitLogged("memory-is-full")
	d.awaitFinding("has no memory for more")
	d.RetryShell("nats pub --jetstream orders 'a known subject'")
	d.Retry("metrics", "peregrine_state_limit_bytes")
	expectText(d.t, d.Run("stream ls"), "ORDERS")
	d.Run("stream purge")
	harness.Poll(d.t, "a new subject is accepted", func() bool { return !strings.Contains(publish(-1), "error") })

	subscriber := harness.Connect(d.t, d.servers[small], nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	for i := range 800 {
		if _, err := subscriber.Subscribe(subject(i), func(*nats.Msg) {}); err != nil {
			d.t.Fatal(err)
		}
	}
	if err := subscriber.Flush(); err != nil || !errors.Is(subscriber.LastError(), nats.ErrMaxSubscriptionsExceeded) {
		d.t.Errorf("too many subscriptions: %v, %v", err, subscriber.LastError())
	}
}
