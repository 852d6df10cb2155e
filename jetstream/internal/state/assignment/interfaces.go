package assignment

import (
	"peregrine/jetstream/api"
	"peregrine/raft"
)

// The controller calls all methods of Group, Host and Replica, and none of them may block. The host calls all methods of
// GroupEvents and ReplicaEvents, and all callbacks, on the controller and in the order of their causes.

// A Change puts or deletes one key of the meta state. The key is a valid subject.
type Change struct {
	Key   string
	Value []byte // shared; nil deletes the key
}

// Group is the local replica of the meta group.
type Group interface {
	// Open starts the replica self. If self has stored state, Open recovers it. Otherwise it bootstraps the group if self is
	// among initialVoters, and joins the group if not. others are the members as far as the caller knows them. Stored state of
	// another replica id is set aside. After GroupEvents.Lost, Open is called again with a new id.
	Open(self raft.ReplicaID, initialVoters, others []raft.ReplicaID, events GroupEvents)
	// Propose appends a batch, which is committed whole or not at all. It is dropped if the leadership of that term has
	// ended. Otherwise it must not be dropped, so it waits while the group is busy; the caller bounds its batches in flight.
	Propose(term raft.Term, batch []Change)
	// SetMembers makes the leader work towards these members. It has no effect on a follower.
	SetMembers(voters, learners []raft.ReplicaID)
	// SetLiving is raft.Replica.SetLiving. It also applies to the replicas of later calls of Open.
	SetLiving(living, lost []raft.ReplicaID)
	// Confirm calls done when a quorum has confirmed that this replica still leads, and never if the leadership ends first.
	Confirm(done func())
	// Transfer is raft.Replica.Transfer.
	Transfer(to raft.ReplicaID, done func(error))
}

// GroupEvents gets the events of the local replica of the meta group.
type GroupEvents interface {
	// Loaded gives the whole committed content, after Open and after each snapshot. It may be repeated after a reload.
	Loaded(all []Change)
	// Committed gives each later batch once and in order, also the batches of the local leader. Batches may be joined.
	Committed(batch []Change)
	// Changed reports another leader or other members, and each start and end of the local leadership. leading is true
	// between raft.Machine.Lead and raft.Machine.Follow. All earlier batches are reported before a leadership starts.
	Changed(status raft.Status, leading bool)
	// Lost reports that the replica has lost state, and has stopped.
	Lost(err error)
}

// Stored describes a stream that has data on this server.
type Stored struct {
	ID      ID     `json:"id"`
	Account string `json:"account"`
	Name    string `json:"name"`
	// Reason tells why a stream from before the server joined the cluster is not served. Its ID is local then.
	Reason string `json:"reason,omitempty"`
}

// Host runs the local replicas of streams, with and without a group.
type Host interface {
	// Stored lists the streams that the data directory had when it was opened, without the meta group.
	Stored() []Stored
	// Open starts the local replica of a. It uses the stored data with the id of a, and otherwise creates the stream,
	// with a.Created as its time. The account of a is in the directory and has JetStream.
	Open(a *Stream, events ReplicaEvents) Replica
	// Delete deletes the data of a stream, and ends its Replica if one is open. done runs when the deletion is durable,
	// or soon if there is no such data.
	Delete(id ID, done func())
	// Release is Delete for a closed replica that has left its group. Data that the group may not have got moves to
	// quarantine instead. removal is Stream.Removal.
	Release(id ID, removal uint32, done func())
	// Retire makes a closed replica leave its group for good, unless its generation is higher. Its data stays.
	Retire(id ID, generation uint32)
}

// Replica is the local replica of a stream.
type Replica interface {
	// Assign gives a later assignment with the same id. A leader passes the voters to raft, and turns a configuration
	// with a higher revision than the stream's own into an entry. A replica that starts to lead does the same with
	// the last assignment that it has got.
	Assign(a *Stream)
	// Describe returns the info for the answer to a create or update, or nil if the replica does not lead.
	Describe(done func(*api.StreamInfo))
	// Close stops serving the stream and keeps its data. Host.Open may follow at once.
	Close()
}

// ReplicaEvents gets the events of the local replica of a stream.
type ReplicaEvents interface {
	// Leads reports that the replica leads, and that its configuration with this revision is committed. The replica has
	// subscribed to its subjects. The call is repeated for each later revision. term is 0 without a group.
	Leads(term raft.Term, revision uint64)
	// Settled reports that the replica leads, and that the voters and the configuration of this revision are committed.
	Settled(revision uint64)
	// Follows reports the end of a leadership, and whether a leader transfer has ended it.
	Follows(transferred bool)
	// Refused reports that the leader cannot apply a revision, for example because a consumer exceeds new limits. The
	// stream keeps the configuration kept, and the meta group returns to it with a further revision.
	Refused(revision uint64, kept *api.StreamConfig, err *api.Error)
	// Failed reports that the stream could not be created or opened on this server. Its data stays.
	Failed(err *api.Error)
	// Lost reports that the replica with this id has lost state. The meta group replaces it by a new generation on the
	// same server, and Replica.Assign brings the new id.
	Lost(replica raft.ReplicaID, err error)
	// Empty reports that the replica has joined its group and has no state yet. It is repeated for each later generation
	// of the stream. If all replicas are empty, the meta group bootstraps the group again with new generations.
	Empty(Emptiness)
}

// Emptiness describes an empty replica, and the remains of the replicas that its server had before.
type Emptiness struct {
	Generation uint32 `json:"generation"`      // of the assignment that the replica knew; never 0
	Files      bool   `json:"files,omitempty"` // the server keeps files that may have messages
	// LastSeq and Messages describe the best of these files. Some of the messages may be unreadable.
	LastSeq  uint64 `json:"last_seq,omitempty"`
	Messages uint64 `json:"messages,omitempty"`
	// Donor means that the server supplies these messages to a salvage. Only then are the next fields set: the last entry
	// that the files have, and whether earlier ones are missing.
	Donor bool   `json:"donor,omitempty"`
	Term  uint64 `json:"term,omitempty"`
	Index uint64 `json:"index,omitempty"`
	Gaps  bool   `json:"gaps,omitempty"`
	// A server remembers the consumers of a stream in memory. Newest is the time of the last creation, in Unix nanoseconds.
	Consumers int   `json:"consumers,omitempty"`
	Newest    int64 `json:"newest,omitempty"`
}
