package raft

import "slices"

// SetVotersByMajority is like SetVoters, but does not wait for new replicas whose servers are down. They become voters without any state,
// as soon as the others have caught up and are a majority. That happens only if each voter that leaves is lost. The caller must not use it
// for the first step of a move, because the next step would remove a copy that has not been replaced.
func (r *Replica) SetVotersByMajority(voters []ReplicaID) error {
	err := r.SetVoters(voters)
	if err == nil {
		r.lead.byMajority = true
	}
	return err
}

// votersWithoutAbsent returns the next voters of a change that waits only for servers that are down, or nil. Voters that have
// their state stay, so the group keeps all its copies.
func (r *Replica) votersWithoutAbsent(wanted []ReplicaID) []ReplicaID {
	present := r.members.Voters
	promoted := without(wanted, present)
	ready := slices.DeleteFunc(slices.Clone(promoted), func(id ReplicaID) bool { return !r.caughtUp(id) })
	up := func(id ReplicaID) bool { return r.shard.peers[id.Server()] != nil }
	if r.lead.rescue == rescueRunning || slices.ContainsFunc(without(promoted, ready), up) {
		return nil
	}
	sound := slices.DeleteFunc(slices.Clone(present), r.isLost)
	replaces := len(ready) > 0 && len(sound) < len(present)
	switch next := slices.Concat(sound, ready); {
	case r.lead.byMajority && len(without(sound, wanted)) == 0 && (replaces || len(sound) == len(present)):
		return wanted
	case replaces && checkVoters(next) == nil: // the successor of a lost voter does not wait for the end of a move
		return next
	}
	return nil
}
