package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// counts waits until n messages have come to all subscriptions together, and returns how many each has.
func counts(t *testing.T, n int, subs []*nats.Subscription) []int {
	t.Helper()
	got := make([]int, len(subs))
	harness.Poll(t, fmt.Sprint(n, " messages"), func() bool {
		all := 0
		for i, sub := range subs {
			got[i], _, _ = sub.Pending()
			all += got[i]
		}
		if all > n {
			t.Fatalf("%d messages, %d were sent", all, n)
		}
		return all == n
	})
	return got
}

// Each member of a queue group gets its share of the messages, in whatever order and on whatever server members have joined. Each of
// many groups gets all messages, however long their names are together.
func TestFairGroups(t *testing.T) {
	t.Parallel()
	compare(t, settings{top: accounts}, func(t *testing.T, a, b *node) string {
		near, far := connect(t, a, as("exp")), connect(t, b, as("exp"))
		// The first message in an account is not lost. Nothing but monitoring tells when the interest has crossed.
		first := harness.Subscribe(t, far, "first", "")
		harness.Flush(t, far)
		harness.Poll(t, "the other server knows the interest", func() bool {
			return strings.Contains(fmt.Sprint(harness.Page(t, a.Server, "/routez?subs=1")["routes"]), "first")
		})
		if err := near.Publish("first", []byte("end")); err != nil {
			t.Fatal(err)
		}
		harness.Take(t, first)

		publish := func(nc *nats.Conn, subject string, n int) {
			for range n {
				if err := nc.Publish(subject, nil); err != nil {
					t.Fatal(err)
				}
			}
			harness.Flush(t, nc)
		}
		for subject, members := range map[string][3]int{"mixed": {2, 6, 4}, "equal": {100, 100, 0}} {
			var subs []*nats.Subscription
			for i, n := range members {
				for range n {
					subs = append(subs, harness.Subscribe(t, []*nats.Conn{near, far, near}[i], subject, "group"))
				}
			}
			harness.Heard(t, near, far)
			harness.Heard(t, far, near)
			publish(near, subject, 5000)
			publish(far, subject, 5000)
			got := counts(t, 10000, subs)
			if subject == "equal" { // single members have too few messages to compare them
				near := 0
				for _, n := range got[:100] {
					near += n
				}
				got = []int{near, 10000 - near}
			}
			for i, n := range got {
				if share := 10000 / len(got); n < share*7/10 || n > share*13/10 {
					t.Errorf("%s: member %d of %d has %d messages", subject, i, len(got), n)
				}
			}
		}
		var subs []*nats.Subscription
		subject, long := "all."+strings.Repeat("long", 900), strings.Repeat("x", 400) // a line for a client has 4096 bytes at most
		for i := range 200 {
			subs = append(subs, harness.Subscribe(t, []*nats.Conn{near, far}[i%2], subject, fmt.Sprint(long, i/2)))
		}
		harness.Heard(t, near, far)
		publish(near, subject, 10)
		got := counts(t, 1000, subs)
		for i := 0; i < len(got); i += 2 {
			if got[i]+got[i+1] != 10 {
				t.Errorf("group %d has %d messages", i/2, got[i]+got[i+1])
			}
		}
		return ""
	})
}
