package survey

import (
	"slices"
	"strings"
	"time"
)

// Member describes the part of a server in a JetStream cluster. Its methods wait for the shards.
type Member interface {
	// Meta describes the meta group.
	Meta() *Meta
	// MetaTrouble returns the reason why the server's part in the meta group is not healthy, or "".
	MetaTrouble() string
	// Led counts the streams that this server leads, and their consumers.
	Led() (streams, consumers int)
	// Groups describes the local replicas of an account's streams by the names of their groups. The empty account has
	// the meta group.
	Groups(account string) map[string]*Group
}

// Cordoned is a server that gets no new replicas.
type Cordoned struct {
	Name     string `json:"name"`
	Peer     string `json:"peer"`
	ServerID string `json:"server_id,omitempty"` // the process with which the cordon ends
}

// Meta is the meta group as /jsz and /varz show it.
type Meta struct {
	Name            string    `json:"name,omitempty"` // of the cluster
	Leader          string    `json:"leader,omitempty"`
	Peer            string    `json:"peer,omitempty"`     // of the leader
	Replicas        []Replica `json:"replicas,omitempty"` // without the leader
	Size            int       `json:"cluster_size"`
	Quorum          int       `json:"quorum_needed"`
	Rescue          bool      `json:"rescue,omitempty"` // a rescue is under way, or its lost servers are not removed yet
	Pending         int       `json:"pending"`          // the sum of the next two
	PendingRequests int       `json:"pending_requests"`
	PendingInfos    int       `json:"pending_infos"` // always 0: all requests wait in the same queues

	Cordoned []Cordoned `json:"cordoned,omitempty"`

	Leaving []string `json:"-"` // the other servers that are in lame duck mode or shut down

	Snapshot *Snapshot `json:"snapshot,omitempty"`

	// Unassigned lists the data on this server that belongs to no stream of the cluster.
	Unassigned []Unassigned `json:"unassigned,omitempty"`

	Term uint64 `json:"-"`
}

// Snapshot is the last checkpoint of the meta group on this server.
type Snapshot struct {
	Pending int           `json:"pending_entries"` // the records in the log since then
	Time    time.Time     `json:"last_time"`       // zero before the first one since the start
	Took    time.Duration `json:"last_duration,omitempty"`
}

// Unassigned is the data of a stream that a server keeps and does not serve.
type Unassigned struct {
	Account string `json:"account"`
	Stream  string `json:"stream"`
	Reason  string `json:"reason,omitempty"` // of a stream from before the server joined the cluster
}

// Replica is a member of a group beside its leader. Only the leader knows the lag of others, and whether they are current.
type Replica struct {
	Name    string        `json:"name"`
	Current bool          `json:"current"`
	Offline bool          `json:"offline,omitempty"`
	Active  time.Duration `json:"active"`        // since it was last heard of
	Lag     uint64        `json:"lag,omitempty"` // committed entries that it lacks
	Peer    string        `json:"peer"`
	Pending bool          `json:"pending,omitempty"` // it does not vote yet
}

// Group is the local replica of a raft group as /raftz shows it.
type Group struct {
	ID             string               `json:"id"`
	State          string               `json:"state"`
	Size           int                  `json:"size"`
	Quorum         int                  `json:"quorum_needed"`
	Observer       bool                 `json:"observer,omitempty"` // the replica does not vote
	Committed      uint64               `json:"committed"`
	Applied        uint64               `json:"applied"`
	CatchingUp     bool                 `json:"catching_up,omitempty"`
	Leader         string               `json:"leader,omitempty"`
	LeaderSince    *time.Time           `json:"leader_since,omitempty"`
	EverHadLeader  bool                 `json:"ever_had_leader"`
	Term           uint64               `json:"term"`
	LastIndex      uint64               `json:"pindex"`
	SystemAccount  bool                 `json:"system_account"`
	TrafficAccount string               `json:"traffic_account,omitempty"`
	Window         Window               `json:"wal"`
	Error          string               `json:"wal_error,omitempty"`
	Peers          map[string]GroupPeer `json:"peers"` // by id, without the local replica
}

// Window describes the entries of a group that are in memory.
type Window struct {
	Entries uint64 `json:"messages"`
	First   uint64 `json:"first_seq"`
	Last    uint64 `json:"last_seq"`
}

// GroupPeer is another member of a Group.
type GroupPeer struct {
	Name       string `json:"name"`
	Known      bool   `json:"known"`
	Replicated uint64 `json:"last_replicated_index,omitempty"` // only the leader knows it
	LastSeen   string `json:"last_seen,omitempty"`
}

// Replication has the figures of a member for the metrics and the dashboard.
type Replication struct {
	Meta *Meta
	// Leaderless has the streams of the whole cluster for which this server knows no leader, ordered by account and name.
	Leaderless []LeaderlessStream
	// Elections counts the elections that this server has won since its start.
	Elections uint64
	// Repairs counts the times since the start that this server has fetched damaged or lost data from its peers.
	Repairs uint64
	// Led counts the streams of the whole cluster by the name of their leader.
	Led map[string]int
}

// LeaderlessStream is a stream that takes no messages.
type LeaderlessStream struct {
	Account, Name string
	Subjects      []string // shared with the configuration
	Absent        []string // the names of its servers that are down
}

// Offline returns the names of the servers that are down or cut off.
func (m *Meta) Offline() (names []string) {
	for _, r := range m.Replicas {
		if r.Offline {
			names = append(names, r.Name)
		}
	}
	return names
}

// MissingReplicas returns how many replicas the stream lacks to its configured number. Only the leader tells.
func (s *Stream) MissingReplicas() int {
	if s.Follows {
		return 0
	}
	return max(s.WantedReplicas-1-len(s.Replicas), 0)
}

// Behind names the followers that are not current, or returns "". Only the leader tells.
func (s *Stream) Behind() string {
	var names []string
	for _, r := range s.Replicas {
		if r.Offline {
			names = append(names, r.Name+" (offline)")
		} else if !r.Current {
			names = append(names, r.Name)
		}
	}
	return strings.Join(names, ", ")
}

// Degraded reports whether this server leads the stream, and a follower is missing or not current.
func (s *Stream) Degraded() bool {
	return s.MissingReplicas() > 0 || slices.ContainsFunc(s.Replicas, func(r Replica) bool { return !r.Current })
}
