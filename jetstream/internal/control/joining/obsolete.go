package joining

import (
	"slices"
	"time"

	"peregrine/internal/formats/storedir"
	"peregrine/jetstream/api"
)

// A server that was down while a stream or consumer was deleted and created again can hold the predecessor under the current identity:
//
//   - nats-server 2.10 and 2.11 reuse the identity and the raft group, if the meta leader has not yet applied the deletion.
//   - Up to 2.14, a returning server keeps its files, if it learns of the change from a snapshot of the meta group.
//
// No record says so, but three things show it:
//
//   - The times of its messages, or its mirror settings, contradict those of a majority.
//   - The copy has a message from before the stream's creation, where another copy has a later one.
//   - The other servers created their raft logs after the last entry of that server. This also covers consumers and empty streams,
//     but only while that server stays down.
//
// The last two compare the clocks of different servers. A copy that loses with a higher sequence stays on the disk.

// EndsBefore reports whether all sequences of a copy are known to be older than t.
func EndsBefore(c *storedir.Copy, t time.Time) bool {
	return c.LastTime > 0 && time.Unix(0, max(c.LastTime, c.NewestTime)).Before(t)
}

// withoutPredecessors removes the copies of a stream's predecessor, and keeps at least one copy. copies are ordered from the newest to
// the oldest, and size is the number of the stream's servers.
func withoutPredecessors(copies []*Inventory, size int) []*Inventory {
	copies = withoutOldMajority(copies, size)
	var replicas []replica
	for _, r := range copies {
		outdated := slices.ContainsFunc(copies, func(other *Inventory) bool { return lacksNewMessages(r, other) || hasOldMessages(r, other) })
		outvoted := 2*contradictions(r, copies) > size
		if !outdated && !outvoted {
			replicas = append(replicas, replica{r, r.Stream.Copy.Period})
		}
	}
	// Wrong times are more likely than any other majority of predecessors.
	if removed := len(copies) - len(replicas); len(replicas) == 0 || 2*removed > size {
		return copies
	}
	var current []*Inventory
	for _, r := range replicas {
		recreated := !r.server.Stream.Created.Equal(replicas[0].server.Stream.Created)
		replaced := 2*r.successors(replicas) > size
		if !recreated || !replaced {
			current = append(current, r.server)
		}
	}
	return current
}

// withoutOldMajority removes a majority of predecessors. They have only messages from before the stream's creation, and another copy
// begins at the same sequence with a later one. A restored backup can look like that too, so they are removed only if the meta group
// had a quorum without them.
func withoutOldMajority(copies []*Inventory, size int) []*Inventory {
	created := copies[0].Stream.Created
	beginsOld := func(r *Inventory) bool { return time.Unix(0, r.Stream.Copy.FirstTime).Before(created) }
	rest := slices.DeleteFunc(slices.Clone(copies), func(r *Inventory) bool {
		replaces := func(other *Inventory) bool {
			return other.Stream.Copy.First == r.Stream.Copy.First && !beginsOld(other)
		}
		return beginsOld(r) && r.Stream.Copy.FirstNew == 0 && slices.ContainsFunc(copies, replaces)
	})
	if old := len(copies) - len(rest); 2*old > size && 2*old < len(copies[0].Servers) {
		return rest
	}
	return copies
}

// contradictions counts the copies that cannot have the same history as r. The leader gives a message one time for all replicas.
func contradictions(r *Inventory, copies []*Inventory) (count int) {
	ours := r.Stream.Copy
	for _, other := range copies {
		theirs := other.Stream.Copy
		beginsDifferently := ours.First == theirs.First && ours.FirstTime != theirs.FirstTime
		endsEarlier := ours.Progress >= theirs.Progress && EndsBefore(ours, time.Unix(0, theirs.NewestTime))
		if beginsDifferently || endsEarlier || mirrorsDiffer(r.Config, other.Config) {
			count++
		}
	}
	return count
}

// mirrorsDiffer reports whether both streams are mirrors with different settings. An update can remove a mirror, but cannot change it.
func mirrorsDiffer(a, b *api.StreamConfig) bool {
	ours, theirs := api.StreamConfig{Mirror: a.Mirror}, api.StreamConfig{Mirror: b.Mirror}
	return a.Mirror != nil && b.Mirror != nil && !ours.Equal(&theirs)
}

// lacksNewMessages reports whether only the other copy has messages from after the stream's creation, although r does not lag.
func lacksNewMessages(r, other *Inventory) bool {
	ours, theirs := r.Stream.Copy, other.Stream.Copy
	created := other.Stream.Created
	return ours.Progress >= theirs.Progress && EndsBefore(ours, created) && time.Unix(0, theirs.NewestTime).After(created)
}

// hasOldMessages reports whether r has a message from before the stream's creation, at a sequence where the other copy has later ones.
// Such a server has returned to nats-server, and has appended new messages to the predecessor.
func hasOldMessages(r, other *Inventory) bool {
	ours, theirs := r.Stream.Copy, other.Stream.Copy
	if !r.Stream.Created.Equal(other.Stream.Created) || goesBackwards(ours) || goesBackwards(theirs) {
		return false
	}
	return theirs.FirstNew > 0 && ours.LastOld >= theirs.FirstNew
}

// goesBackwards reports whether an old message follows a new one. A mirror, or leaders with different clocks, can cause that.
func goesBackwards(c *storedir.Copy) bool {
	return c.FirstNew > 0 && c.LastOld > c.FirstNew
}

// consumerIsObsolete reports whether r has the state of a consumer's predecessor. servers is the number of the stream's servers.
//
// A server without a copy counts as a member that agrees with the successors. A wrong guess then repeats deliveries, but skips none.
func consumerIsObsolete(r *Inventory, name string, copies []*Inventory, servers int) bool {
	absent := servers - len(copies)
	size := absent
	var replicas []replica
	for _, other := range copies {
		log, isMember := other.Stream.Copy.Logs[name]
		if !isMember {
			continue
		}
		size++
		if other.hasState(name, r.Stream.Consumers[name]) {
			replicas = append(replicas, replica{other, log.Period})
		}
	}
	successors := replica{r, r.Stream.Copy.Logs[name].Period}.successors(replicas)
	return successors > 0 && 2*(successors+absent) > size
}

// A replica is one server's part of a raft group.
type replica struct {
	server *Inventory
	period storedir.Period
}

// successors counts the servers that ran longer than r, and began their raft logs after its last entry. A server that was wiped or added
// later does not count, because it has another reason for a new log.
func (r replica) successors(replicas []replica) (count int) {
	end := r.period.End
	for _, other := range replicas {
		wasMember := other.server.Joined.Before(end) && slices.Contains(r.server.Stream.Servers, other.server.Server)
		if wasMember && other.period.Begin.After(end) && compareMetaLogs(other.server, r.server) > 0 {
			count++
		}
	}
	return count
}
