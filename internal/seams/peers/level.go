package peers

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
)

// A Level is a feature level: it says which frames and records a release understands. A release understands its own level
// and all lower ones. docs/decisions/0023-feature-levels.md has the rules.
type Level uint32

// The feature levels. Their numbers are part of the protocol and of the stored state.
const (
	// LevelUnknown stands for a server that has not announced its level.
	LevelUnknown Level = 0
	// LevelQueues is stored with each consumer that has attributes, for order by key or dead letters.
	LevelQueues Level = 2
	// LevelOldest is that of version 0.4. A server that announces less is refused, so no code has to ask for this level. The record of a
	// server may have a lower one, after all servers were stopped for an upgrade.
	LevelOldest Level = 9
	// LevelVersion05 has the frames and records that version 0.5 adds.
	LevelVersion05 Level = 10

	// LevelLatest is the level of this program.
	LevelLatest = LevelVersion05
)

// Outdated returns the reason for refusing a server below LevelOldest.
func Outdated(server string) string {
	return fmt.Sprintf("server %q runs a Peregrine before 0.4.0: upgrade all servers to 0.4.0 first, "+
		"or stop all of them before the upgrade", server)
}

// Levels tells which frames and records a server may use now. The meta group writes it, and any goroutine may read it. A nil
// Levels belongs to a single server, which may use everything.
type Levels struct {
	lowest  atomic.Uint32
	members atomic.Pointer[[]MemberLevel]
	peers   atomic.Pointer[map[ServerID]Level] // replaced under mu
	mu      sync.Mutex
}

// AllHave reports whether all members have a level, also those that are down. It is false until this server knows the members.
// It becomes false again when a member returns with an older release.
func (l *Levels) AllHave(level Level) bool { return l == nil || Level(l.lowest.Load()) >= level }

// MaySend reports whether a frame that needs a level may go to a peer: all members have the level, and the peer has announced it
// on its present connection.
func (l *Levels) MaySend(to ServerID, level Level) bool {
	return l == nil || (l.AllHave(level) && l.PeerHas(to, level))
}

// Greeted reports whether a peer has announced its level on its present connection.
func (l *Levels) Greeted(peer ServerID) bool { return l == nil || l.PeerHas(peer, LevelOldest) }

// PeerHas reports whether a peer has announced a level on its present connection.
func (l *Levels) PeerHas(to ServerID, level Level) bool {
	peers := l.peers.Load()
	return peers != nil && (*peers)[to] >= level
}

// Require returns nil if all members have a level. Otherwise the error names the servers that lack it. It is the answer to a
// request that needs the level, and feature says what the request has asked for.
func (l *Levels) Require(level Level, feature string) error {
	if l.AllHave(level) {
		return nil
	}
	var old []string
	if members := l.members.Load(); members != nil {
		for _, m := range *members {
			if m.Level < level {
				old = append(old, m.Name)
			}
		}
	}
	if len(old) == 0 {
		return fmt.Errorf("%s needs feature level %d on all servers, and this server does not know their levels yet", feature, level)
	}
	return fmt.Errorf("%s needs feature level %d on all servers: update or remove %s", feature, level, strings.Join(old, ", "))
}

// A MemberLevel is the level of one member.
type MemberLevel struct {
	Name  string
	Level Level
}

// Members returns the number of members, or 0 until this server knows them.
func (l *Levels) Members() int {
	if l == nil {
		return 1
	}
	if members := l.members.Load(); members != nil {
		return len(*members)
	}
	return 0
}

// SetMembers sets the levels of all members, this server included. The caller must not change the list afterwards.
func (l *Levels) SetMembers(members []MemberLevel) {
	if l == nil || len(members) == 0 {
		return
	}
	lowest := members[0].Level
	for _, m := range members {
		lowest = min(lowest, m.Level)
	}
	l.members.Store(&members)
	l.lowest.Store(uint32(lowest))
}

// Reset forgets all levels, for a new start of JetStream.
func (l *Levels) Reset() {
	if l != nil {
		l.lowest.Store(uint32(LevelUnknown))
		l.members.Store(nil)
		l.peers.Store(nil)
	}
}

// SetPeer sets the level that a peer has announced. The end of its connection sets LevelUnknown.
func (l *Levels) SetPeer(peer ServerID, level Level) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	peers := map[ServerID]Level{}
	if old := l.peers.Load(); old != nil {
		if (*old)[peer] == level {
			return
		}
		maps.Copy(peers, *old)
	}
	peers[peer] = level
	if level == LevelUnknown {
		delete(peers, peer)
	}
	l.peers.Store(&peers)
}
