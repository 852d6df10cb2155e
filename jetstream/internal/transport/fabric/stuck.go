package fabric

import (
	"slices"
	"time"

	"peregrine/internal/seams/peers"
)

// nearlyStuck is below raft's limit for a server without progress, so HearsWhileStuck holds before the peers count as down.
const nearlyStuck = 4 * time.Second

// HearsWhileStuck reports whether a peer sends heartbeats while a shard or the disk of this server makes no progress. All peers are
// down for such a server, although its connections work. Any goroutine may call it.
func (f *Fabric) HearsWhileStuck(peer peers.ServerID) bool {
	now := f.options.Clock()
	c := f.contact(peer)
	if c == nil || !c.connected.Load() || now-time.Duration(c.heardAt.Load()) > 4*heartbeat {
		return false
	}
	return slices.ContainsFunc(f.shards, func(s *Shard) bool { return now-time.Duration(s.progressAt.Load()) >= nearlyStuck })
}
