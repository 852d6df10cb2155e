package joining

import (
	"peregrine/internal/formats/storedir"
)

// If the meta leader of nats-server 2.10 or 2.11 has not yet applied a deletion, a new stream or consumer of the same name gets the
// identity and the raft group of its predecessor. A server that was down then still has the predecessor, and no record says so.
// Only the raft logs show it: the other servers created theirs after that server had written its last entry.
//
// That compares the clocks of different servers. To limit the harm of a wrong clock, a replica yields only to a majority that has
// newer meta logs. A majority has each committed change in its raft logs.

// A replica is one server's part of a raft group.
type replica struct {
	server *Inventory
	period storedir.Period
}

// isObsolete reports whether a majority of a group of this size has begun after r had ended.
func (r replica) isObsolete(others []replica, size int) bool {
	if r.period.End.IsZero() {
		return false
	}
	successors := 0
	for _, other := range others {
		if compareMetaLogs(other.server, r.server) > 0 && other.period.Begin.After(r.period.End) {
			successors++
		}
	}
	return 2*successors > size
}

// withoutPredecessors removes the obsolete copies of a stream that was created again while their servers were down. copies are ordered
// from the newest to the oldest, and size is the number of the stream's servers.
func withoutPredecessors(copies []*Inventory, size int) []*Inventory {
	var replicas []replica
	for _, r := range copies {
		replicas = append(replicas, replica{r, r.Stream.Copy.Period})
	}
	var current []*Inventory
	for _, r := range replicas {
		recreated := !r.server.Stream.Created.Equal(copies[0].Stream.Created)
		if !recreated || !r.isObsolete(replicas, size) {
			current = append(current, r.server)
		}
	}
	return current
}

// consumerIsObsolete reports whether r has the state of a consumer's predecessor. servers is the number of the stream's servers.
func consumerIsObsolete(r *Inventory, name string, copies []*Inventory, servers int) bool {
	size := servers - len(copies) // a server without a copy may have been a member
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
	return replica{r, r.Stream.Copy.Logs[name].Period}.isObsolete(replicas, size)
}
