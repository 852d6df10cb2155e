package metagroup

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/control/bootstrap"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

const (
	frameVersion = 1
	// itemsMax bounds the leaderships, accounts or reports in one frame, so that heartbeats wait only briefly.
	itemsMax = 256
	// backlogMax bounds the bytes of the frames that wait for the controller. At the limit, the sender is disconnected.
	backlogMax = 64 << 20
)

// message is the content of a frame. Everything but Statement is only for members.
type message struct {
	Statement *bootstrap.Statement `json:"statement,omitempty"`
	// Greeting says that all leaderships, stoppages and usage of the sender follow.
	Greeting bool             `json:"greeting,omitempty"`
	Status   *nodeStatus      `json:"facts,omitempty"`
	Usage    map[string]Usage `json:"usage,omitempty"`
	Leads    []leadership     `json:"leads,omitempty"`
	Follows  assignment.ID    `json:"follows,omitempty"`
	Stopped  []stoppedReplica `json:"stopped,omitempty"`
	// Transferred says that a leader transfer has ended the leadership of Follows.
	Transferred bool `json:"transferred,omitempty"`
	// Consumers has the numbers of consumers of streams.
	Consumers []streamConsumers `json:"consumers,omitempty"`
	// Advised has the numbers of advisories that are dealt with.
	Advised []uint64 `json:"advised,omitempty"`
	// Failures tell the other replicas of streams why the sender does not serve them. An empty text ends a failure.
	Failures map[assignment.ID]string `json:"failures,omitempty"`
	// Linked is an account in which the sender has a new leaf link.
	Linked string `json:"linked,omitempty"`

	Reports []report `json:"reports,omitempty"` // for the meta leader
	Sync    uint64   `json:"sync,omitempty"`    // for the meta leader: the number of a round
	Synced  *synced  `json:"synced,omitempty"`
	Ask     *ask     `json:"ask,omitempty"` // for the replicas of a stream
	Answer  *answer  `json:"answer,omitempty"`

	Clock *clockMessage `json:"clock,omitempty"`

	Offer        *offer          `json:"offer,omitempty"` // for the meta leader
	Refusal      *refusal        `json:"refusal,omitempty"`
	AskInventory *inventoryChunk `json:"ask_report,omitempty"`
	Inventory    *inventoryChunk `json:"report,omitempty"`
}

// nodeStatus describes the sender.
type nodeStatus struct {
	Replica  raft.ReplicaID `json:"replica"` // in the meta group
	Start    uint64         `json:"start"`
	ServerID string         `json:"server_id,omitempty"` // of this process, as clients see it
	Level    peers.Level    `json:"level,omitempty"`
	Leads    raft.Term      `json:"leads,omitempty"` // the term in which it is the meta leader
	Draining bool           `json:"draining,omitempty"`
	Avoids   []string       `json:"avoids,omitempty"`  // accounts whose streams it should not lead
	Slow     bool           `json:"slow,omitempty"`    // it lacks CPU time, or has lacked it recently
	Memory   int64          `json:"memory,omitempty"`  // used bytes
	Storage  int64          `json:"storage,omitempty"` // used bytes
	DiskFull bool           `json:"disk_full,omitempty"`
	Refused  budget.Kinds   `json:"refused_state,omitempty"` // it has no memory for more of these
	Overfull bool           `json:"memory_full,omitempty"`   // its followers take no messages
	Joining  joiningStatus  `json:"joining,omitzero"`
	Stall    stall          `json:"stall,omitzero"`
	// Hears has the sender and the members of its cluster that are up, in order. Cut says that it misses one, see reach.go.
	Hears []peers.ServerID `json:"hears,omitempty"`
	Cut   bool             `json:"cut,omitempty"`
	// Former is that of the sender's identity.
	Former []peers.ServerID `json:"former,omitempty"`
	// Fsync is the rough time that its disk needs.
	Fsync time.Duration `json:"fsync,omitempty"`
	// Rescue is that of the sender's view.
	Rescue *assignment.Rescue `json:"rescue,omitempty"`
	assignment.Resources
}

// Capacity has the limits and the usage of a server, in reported bytes.
type Capacity struct{ MaxMemory, MaxStorage, Memory, Storage int64 }

// Usage is the part of an account's usage that one or more servers have.
type Usage = directory.Usage

type leadership struct {
	ID                  assignment.ID `json:"id"`
	BootstrapGeneration uint32        `json:"founding,omitempty"`
	Term                raft.Term     `json:"term,omitempty"`
	// Generation is that of the only replica of a stream without a group. Such a stream has no terms to order its leaders.
	Generation uint32 `json:"generation,omitempty"`
}

// record notes in a view that a server has announced l.
func (l leadership) record(view *assignment.View, server peers.ServerID) {
	view.SetLeader(l.ID, server, max(l.BootstrapGeneration, l.Generation), l.Term)
}

// report is about the sender's replica of one stream.
type report struct {
	ID      assignment.ID        `json:"id"`
	Deleted bool                 `json:"deleted,omitempty"`
	Lost    raft.ReplicaID       `json:"lost,omitempty"`
	Empty   assignment.Emptiness `json:"empty,omitzero"`
	// Settled is a revision whose assigned replicas are the voters of the group.
	Settled uint64 `json:"settled,omitempty"`
	// Restored and Abandoned end a restore.
	Restored  bool `json:"restored,omitempty"`
	Abandoned bool `json:"abandoned,omitempty"`
	// Refused is a revision that the stream's leader cannot apply. It keeps the configuration Kept.
	Refused uint64            `json:"refused,omitempty"`
	Kept    *api.StreamConfig `json:"kept,omitempty"`
}

type synced struct {
	Round    uint64 `json:"round"`
	Revision uint64 `json:"revision"`
	// Up has the servers of the receiver's cluster that the meta leader hears.
	Up []peers.ServerID `json:"up,omitempty"`
}

// ask asks for the info of a stream, as soon as the receiver leads it with that revision.
type ask struct {
	Number   uint64        `json:"number"`
	ID       assignment.ID `json:"id"`
	Revision uint64        `json:"revision"`
	// Restore asks for the subject of an archive instead.
	Restore *restoreRequest `json:"restore,omitempty"`
}

type restoreRequest struct {
	Client json.RawMessage `json:"client,omitempty"`
}

// answer has Info, Subject or Error.
type answer struct {
	Number  uint64          `json:"number"`
	Info    *api.StreamInfo `json:"info,omitempty"`
	Subject string          `json:"subject,omitempty"`
	Error   *api.Error      `json:"error,omitempty"`
	// Empty says that the stream could not be created, so it has no data anywhere.
	Empty bool `json:"empty,omitempty"`
}

func (m *message) frame() ([]byte, error) {
	text, err := json.Marshal(m)
	return append([]byte{byte(peers.PartMeta), frameVersion}, text...), err
}

func readFrame(from peers.ServerID, frame []byte) (*message, error) {
	if len(frame) < 2 || frame[1] != frameVersion {
		return nil, errors.New("a message of the meta group has an unknown version")
	}
	m := new(message)
	if err := json.Unmarshal(frame[2:], m); err != nil {
		return nil, fmt.Errorf("message of the meta group: %w", err)
	}
	if (m.Statement != nil && !m.Statement.Valid()) || (m.Status != nil && m.Status.Replica.Server() != from) ||
		slices.ContainsFunc(m.Consumers, streamConsumers.invalid) ||
		max(len(m.Consumers), len(m.Usage), len(m.Leads), len(m.Reports), len(m.Stopped), len(m.Advised), len(m.Failures)) > itemsMax {
		return nil, errors.New("a message of the meta group is invalid")
	}
	return m, nil
}
