package lifecycle

import (
	"peregrine/internal/base/memory"
	"peregrine/jetstream/internal/replication/failover"
	"peregrine/jetstream/internal/replication/freshness"
	"peregrine/jetstream/internal/replication/intake"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/assignment"
)

// shard adds the state of a cluster to a host.Shard, which owns it.
type shard struct {
	*host.Shard
	data      map[assignment.ID]*streamData
	freshness freshness.Shared
	failover  failover.Shared
	intake    intake.Shared
}

func (c *Cluster) newShard(s *host.Shard) *shard {
	copyBytes := new(memory.Counter)
	copyBytes.Attach(s.Config().Budget.Pool(memory.PullCopies))
	return &shard{
		Shard:     s,
		data:      map[assignment.ID]*streamData{},
		freshness: freshness.Shared{Writes: c.config.Writes, Peer: c.config.Peer},
		failover:  failover.Shared{Peer: c.config.Peer, Cut: c.isCut, CopyBytes: copyBytes},
		intake:    intake.Shared{Router: c.config.Numbered},
	}
}

// toController runs f on the controller. Any goroutine may call it.
func (s *shard) toController(f func()) { s.Config().Controller(f) }

func (s *shard) listPulls() {
	for _, st := range s.LedStreams() {
		if r := replicaOf(st); r != nil {
			r.successor.ListPulls()
		}
	}
}
