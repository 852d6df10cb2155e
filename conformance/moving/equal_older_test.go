package moving

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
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
	poll.WithBackoff(settleTime, pauseMax, func() bool {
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

// lostFollower reports whether err comes from a mirror that the restarted original has disabled. The reference can fail to replay the
// raft log that an older version wrote for a filtered mirror.
func (r *trial) lostFollower(s *scenario, err error) bool {
	if *older == "" || !strings.HasPrefix(err.Error(), "the original: "+s.follower+" ") {
		return false
	}
	line := fmt.Sprintf("%s' critical write error: expected sequence does not match store", s.follower)
	return slices.ContainsFunc(r.restarted, func(member *harness.Server) bool { return member.Log.Count(line) > 0 })
}
