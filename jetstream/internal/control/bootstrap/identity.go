package bootstrap

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"peregrine/internal/seams/peers"
	"peregrine/internal/vfs"
	"peregrine/raft"
)

// Identity tells a data directory from all others, and names its cluster.
type Identity struct {
	Serial uint64         `json:"serial"` // counts the writes
	Server peers.ServerID `json:"server"`
	Start  uint64         `json:"start"` // counts the starts with this data directory
	// Former has the last server ids under which the directory has stored its present streams, oldest first. It is immutable.
	Former []peers.ServerID `json:"former,omitempty"`

	Cluster       peers.ClusterID  `json:"cluster,omitempty"`
	InitialVoters []peers.ServerID `json:"founders,omitempty"` // the initiator first
	Promise       Promise          `json:"promise,omitzero"`
	// Left is the last cluster that the directory has left, and Outside means that it has joined none since. The file then
	// still names Left as its cluster, and so does Read, because a directory with a replica and without a cluster is refused.
	Left    peers.ClusterID `json:"left,omitempty"`
	Outside bool            `json:"outside,omitempty"`
	// Generation is the generation of this server's replica of the meta group.
	Generation uint32 `json:"generation,omitempty"`
	// Gathered means that all members of an imported cluster have brought their streams, or were left out.
	Gathered bool `json:"gathered,omitempty"`
	// Outdated means that a peer has seen a later state of the directory, see CheckOutdated.
	Outdated bool `json:"outdated,omitempty"`
	// Unchecked is the end of the commit log at the first of the starts that no peer has accepted, or 0.
	Unchecked uint64 `json:"unchecked,omitempty"`

	// Rescue is an operator's request that the meta group has not committed yet, or nil. It is immutable.
	Rescue *Rescue `json:"rescue,omitempty"`

	Known map[peers.ServerID]raft.Known `json:"known,omitempty"`
}

// A Rescue names the replicas with which the meta group is to go on, and those that it gives up.
type Rescue struct {
	After  uint64           `json:"after"` // identifies the last rescue before this one; 0: there was none
	Living []raft.ReplicaID `json:"living"`
	Lost   []raft.ReplicaID `json:"lost"`
}

// A Promise binds a server to an attempt. The zero value is no promise.
type Promise struct {
	Attempt   peers.ClusterID `json:"attempt"`
	Initiator peers.ServerID  `json:"founder"`
	Name      string          `json:"name"` // of the initiator
}

// Replica returns the id of this server's replica of the meta group.
func (id *Identity) Replica() raft.ReplicaID { return raft.NewReplicaID(id.Server, id.Generation) }

// InitialReplicas returns the first voters of the meta group.
func (id *Identity) InitialReplicas() (list []raft.ReplicaID) {
	for _, server := range id.InitialVoters {
		list = append(list, raft.NewReplicaID(server, 0))
	}
	return list
}

// Callers test for these errors with errors.Is.
var (
	// ErrDamaged means that neither copy of the identity can be read.
	ErrDamaged = errors.New("the files identity.a and identity.b are damaged. Give this server an empty store_dir: " +
		"it then copies its replicas from the other servers")
	// ErrMissing means that a directory has replicas, but no identity.
	ErrMissing = errors.New("this folder has replicas of a JetStream cluster, but its files identity.a and identity.b are missing. " +
		"Give this server an empty store_dir: it then copies its replicas from the other servers")
	// ErrVersion means that a later program has written the identity.
	ErrVersion = errors.New("the file identity.a is from a later version of Peregrine")
	// ErrMember means that the directory of a member of a cluster was opened by a single server.
	ErrMember = peers.ErrMember
)

const (
	magic       = "PGID"
	fileVersion = 1
	headBytes   = len(magic) + 2 + 4
	fileMax     = 1 << 20
	formerMax   = 16
)

var (
	fileNames  = [2]string{"identity.a", "identity.b"}
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// Read returns the identity of a data directory, or the zero value if it has none. It changes nothing.
// Errors: ErrDamaged, ErrVersion, and those of the disk.
func Read(disk vfs.FS) (best Identity, err error) {
	var failure error
	for _, name := range fileNames {
		b, err := vfs.ReadFile(disk, name, fileMax)
		var id Identity
		if err == nil {
			id, err = decode(b)
		}
		switch {
		case errors.Is(err, ErrVersion):
			return Identity{}, err
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			failure = err
		case id.Serial > best.Serial:
			best = id
		}
	}
	if best.Serial == 0 {
		return best, failure
	}
	return best, nil
}

func decode(b []byte) (id Identity, err error) {
	if len(b) < headBytes || string(b[:len(magic)]) != magic ||
		binary.LittleEndian.Uint32(b[6:]) != crc32.Checksum(b[headBytes:], castagnoli) {
		return id, ErrDamaged
	}
	if binary.LittleEndian.Uint16(b[4:]) > fileVersion {
		return id, ErrVersion
	}
	if json.Unmarshal(b[headBytes:], &id) != nil || id.Serial == 0 || id.Replica() == 0 ||
		(id.Cluster != 0 && !validVoters(id.InitialVoters)) {
		return Identity{}, ErrDamaged
	}
	return id, nil
}

func validVoters(list []peers.ServerID) bool {
	for i, id := range list {
		if i >= raft.VotersMax || !id.Valid() || slices.Contains(list[:i], id) {
			return false
		}
	}
	return len(list) > 0
}

func encode(id *Identity) []byte {
	stored := *id
	if id.Outside {
		stored.Cluster = id.Left
	}
	text, err := json.Marshal(&stored)
	if err != nil {
		panic("bootstrap: an identity is no JSON: " + err.Error())
	}
	b := binary.LittleEndian.AppendUint16([]byte(magic), fileVersion)
	return append(binary.LittleEndian.AppendUint32(b, crc32.Checksum(text, castagnoli)), text...)
}

// File is the stored identity. Any goroutine may use it, but its methods wait for the disk.
type File struct {
	disk vfs.FS

	mu     sync.Mutex // guards the rest, and the files
	id     Identity
	closed bool
}

// Open counts a start of the directory, and returns when that is durable. The caller holds the lock of the directory.
// fresh says that the directory had no catalog. An identity that it still has belongs to lost state then, and is
// replaced. The directory must have passed CheckOutdated. Errors: those of Read.
func Open(disk vfs.FS, fresh bool, random func() uint64) (*File, error) {
	id, err := Read(disk)
	if err != nil {
		return nil, err
	}
	if id.Outside {
		id.Cluster = 0
	}
	f := &File{disk: disk, id: id}
	_, err = f.Update(func(id *Identity) {
		if fresh || id.Server == 0 {
			id.Renew(random)
			id.Former = nil
		}
		id.Start++
		id.Outdated = false
	})
	return f, err
}

// Renew gives the directory a new server id, because it has lost state. It stays in its cluster.
func (id *Identity) Renew(random func() uint64) {
	id.Former = append(slices.Clone(id.Former[max(len(id.Former)-formerMax+1, 0):]), id.Server)
	id.Server = peers.ServerID(1 + random()%peers.ServerIDMax)
	id.Generation = 0
	id.Rescue = nil
}

// Identity returns the last identity that is known to be durable. The caller must not change its content.
func (f *File) Identity() Identity {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.id
}

// Close waits for a running Update. Later ones return fs.ErrClosed, because another process may own the directory then.
func (f *File) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
}

// Update stores a changed identity and returns it. After an error, a crash may leave the old or the new one.
func (f *File) Update(change func(*Identity)) (Identity, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return f.id, fs.ErrClosed
	}
	f.id.Serial++
	id := f.id
	id.InitialVoters = slices.Clone(id.InitialVoters)
	id.Known = maps.Clone(id.Known)
	change(&id)
	if err := f.write(encode(&id)); err != nil {
		return f.id, fmt.Errorf("store the identity of the server: %w", err)
	}
	f.id = id
	return id, nil
}
