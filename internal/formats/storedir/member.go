package storedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"peregrine/internal/vfs"
)

// MemberName is the file with the Member in the folder Imported.
const MemberName = "member.json"

// A Member records what a member of a nats-server cluster knew about that cluster when its folder was imported. It has
// no configurations, because the file is not encrypted. Servers are named by their peer ids, see api.Hash.
type Member struct {
	// Term and Index are the position of the last entry in the member's meta log.
	Term    uint64   `json:"term"`
	Index   uint64   `json:"index"`
	Servers []string `json:"servers"`
	// Joined is the time at which the member created its meta log. A wiped member creates it again.
	Joined time.Time `json:"joined,omitzero"`
	// Without has the servers for which the operator does not want to wait.
	Without []string `json:"without,omitempty"`
	// AcceptLoss lets the cluster choose between replicas that disagree.
	AcceptLoss bool `json:"accept_loss,omitempty"`
	// Streams has all streams in files that the cluster had, also those of other servers.
	Streams []*Placed `json:"streams"`
}

// Placed is a stream of a nats-server cluster.
type Placed struct {
	Account string `json:"account"`
	Name    string `json:"name"`
	// Origin tells the stream from earlier and later streams of its name.
	Origin string `json:"origin"`
	// Created is the time of the last request that created the stream. nats-server 2.10 and 2.11 also change it if the stream
	// exists already.
	Created time.Time `json:"created,omitzero"`
	Servers []string  `json:"servers"`
	// Consumers has the time at which the cluster has created each consumer.
	Consumers map[string]time.Time `json:"consumers,omitempty"`
	// Converted marks a stream of MQTT sessions, which the import makes only if there are any.
	Converted bool `json:"converted,omitempty"`
	// Copy is nil if the member has no replica.
	Copy *Copy `json:"copy,omitempty"`
}

// Copy describes an imported replica.
type Copy struct {
	Progress uint64 `json:"progress"` // the last sequence
	Index    uint64 `json:"index"`    // of the last entry in the replica's raft log
	Messages uint64 `json:"messages"`
	// LastTime is the time of the last sequence, whose message may be gone. NewestTime is that of the newest message that exists.
	// Both are in Unix nanoseconds, or 0.
	LastTime   int64 `json:"last_time,omitempty"`
	NewestTime int64 `json:"newest_time,omitempty"`
	// First is the sequence of the first message, and FirstTime its time. Both are 0 without a message.
	First     uint64 `json:"first,omitempty"`
	FirstTime int64  `json:"first_time,omitempty"`
	// LastOld is the sequence of the last message from before Placed.Created, and FirstNew that of the first later one. 0 means none.
	LastOld  uint64 `json:"last_old,omitempty"`
	FirstNew uint64 `json:"first_new,omitempty"`
	// Period is that of the replica's raft log.
	Period Period `json:"period,omitzero"`
	// Intact means that the import has found no damage, so nats-server has removed each missing message.
	Intact bool `json:"intact,omitempty"`
	// Unplaced has the consumers whose position the member does not have.
	Unplaced []string `json:"unplaced,omitempty"`
	// Logs describes the raft logs of the replicated consumers.
	Logs map[string]ConsumerLog `json:"logs,omitempty"`
}

// ConsumerLog bounds the age of a consumer's state: it has the changes up to the index Committed, and none after Last.
type ConsumerLog struct {
	Committed uint64 `json:"committed"`
	Last      uint64 `json:"last"`
	Period    Period `json:"period,omitzero"`
}

// Period has the times at which a member created a raft log and wrote its last entry, by that member's clock. Unknown times are zero.
type Period struct {
	Begin time.Time `json:"begin,omitzero"`
	End   time.Time `json:"end,omitzero"`
}

// ReadMember returns the Member of a data directory, or nil if the directory does not come from a member.
func ReadMember(data vfs.FS) (*Member, error) {
	text, err := vfs.ReadFile(data, MemberName, 1<<30)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	m := new(Member)
	if err == nil {
		err = json.Unmarshal(text, m)
	}
	if err == nil && slices.Contains(m.Streams, nil) {
		err = errors.New("a stream is null")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", MemberName, err)
	}
	return m, nil
}
