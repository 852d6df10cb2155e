package moving

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// A member of nats-server that creates a consumer late skips the messages of an interest stream that came meanwhile. With 2.10, it also
// starts the consumer after them. The import must keep the messages and the consumer's state of the other members.
func TestImportWithALateReplica(t *testing.T) {
	const published = 5
	r := &trial{t: t, size: 3}
	old := r.servers(harness.Reference, *older)
	streams, late := streamsWithAFollower(t, old)
	running := slices.Delete(slices.Clone(old.Servers), late, late+1)
	c := connect(t, running[0], accounts[0])

	resume := old.Pause(late)
	var created sync.WaitGroup
	for _, stream := range streams {
		created.Go(func() { c.consumer(stream, "C", "") })
	}
	created.Wait()
	for _, stream := range streams {
		awaitReplicas(t, running, stream, func(r replica) bool { return len(r.Consumers) == 1 })
		for range published {
			c.send(stream+".x", "job")
		}
		c.take(stream, "C", 1) // with this entry missing from its log, the late member cannot lead the consumer
	}
	resume()
	for _, stream := range streams {
		replicas := awaitReplicas(t, old.Servers, stream, func(r replica) bool {
			return r.State.LastSeq == published && len(r.Consumers) == 1 && r.Consumers[0].Delivered.Count == 1
		})
		t.Logf("the replicas of nats-server: %+v", replicas)
	}
	var flags []string
	if lag := lagOfLastTimes(t, old.Servers[late], running[0]); lag > time.Second/2 {
		// nats-server dates skipped sequences by a clock that a goroutine advances, and that may still show the start of the pause.
		// Such a replica looks like the stream's predecessor, so the import leaves the decision to the operator.
		t.Logf("the late member has dated its sequences %v too early", lag)
		flags = []string{"--accept-loss"}
	}
	// The late member stops first, because an election could give it the longest raft log.
	old.Stop(late)
	old.Stop(old.All(late)...)

	ours, _ := r.importCluster(old, flags...)
	c = connect(t, ours.Servers[0], accounts[0])
	for _, stream := range streams {
		info := c.api("CONSUMER.INFO."+stream+".C", "")
		if number(info["num_ack_pending"]) != 1 || number(info["num_pending"]) != published-1 {
			t.Fatalf("%s: %v messages await an ack and %v a delivery, want 1 and %d", stream, info["num_ack_pending"], info["num_pending"],
				published-1)
		}
		c.take(stream, "C", published-1)
		c.await(stream, published)
	}
}

// lagOfLastTimes returns the longest time by which the last sequence of a stream is older on one member than on another.
func lagOfLastTimes(t *testing.T, late, other *harness.Server) (lag time.Duration) {
	lastTimes := func(s *harness.Server) map[any]time.Time {
		times := map[any]time.Time{}
		for _, account := range harness.Page(t, s, "/jsz?accounts=1&streams=1")["account_details"].([]any) {
			streams, _ := account.(object)["stream_detail"].([]any)
			for _, stream := range streams {
				text := stream.(object)["state"].(object)["last_ts"].(string)
				times[stream.(object)["name"]] = harness.Value(time.Parse(time.RFC3339Nano, text))
			}
		}
		return times
	}
	others := lastTimes(other)
	for name, at := range lastTimes(late) {
		lag = max(lag, others[name].Sub(at))
	}
	return lag
}

// streamsWithAFollower returns three new interest streams, and a member that leads neither them nor the meta group.
func streamsWithAFollower(t *testing.T, old *harness.Cluster) (streams []string, follower int) {
	c := connect(t, old.Servers[0], accounts[0])
	if harness.Page(t, old.Servers[0], "/jsz")["meta_cluster"].(object)["leader"] == "n0" {
		follower = 1
	}
	for i := 0; len(streams) < 3; i++ {
		stream := fmt.Sprint("JOBS", i)
		c.stream(stream, `,"retention":"interest","num_replicas":3`)
		if c.api("STREAM.INFO."+stream, "")["cluster"].(object)["leader"] != fmt.Sprint("n", follower) {
			streams = append(streams, stream)
		}
	}
	return streams, follower
}

// awaitReplicas waits until each member has a replica of the stream that is ready.
func awaitReplicas(t *testing.T, members []*harness.Server, stream string, ready func(replica) bool) (replicas []replica) {
	t.Helper()
	harness.Poll(t, "the replicas of "+stream, func() bool {
		replicas = slices.DeleteFunc(replicasOf(t, members)[stream], func(r replica) bool { return !ready(r) })
		return len(replicas) == len(members)
	})
	return replicas
}
