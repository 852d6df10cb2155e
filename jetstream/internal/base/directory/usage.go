package directory

import (
	"math"

	"peregrine/jetstream/api"
)

// Usage is the part of an account's usage that one or more servers have. Its JSON travels between the servers of a cluster.
type Usage struct {
	Tiers  [api.MaxReplicas]Tier `json:"tiers"`           // by the number of replicas
	Calls  uint64                `json:"calls,omitempty"` // answered requests
	Errors uint64                `json:"errors,omitempty"`
}

// Tier is the usage of the streams with one number of replicas. Each replica counts its reported bytes, and the leader
// counts the consumers.
type Tier struct {
	Memory    int64 `json:"memory,omitempty"`
	Storage   int64 `json:"storage,omitempty"`
	Consumers int   `json:"consumers,omitempty"`
}

// TierNames are the keys of Limits.Tiers, by the index of the tier.
var TierNames = [api.MaxReplicas]string{"R1", "R2", "R3", "R4", "R5"}

// TierOf returns the index of the tier for a number of replicas.
func TierOf(replicas int) int { return min(max(replicas, 1), api.MaxReplicas) - 1 }

// Add adds another part.
func (u *Usage) Add(other Usage) {
	u.Calls, u.Errors = u.Calls+other.Calls, u.Errors+other.Errors
	for i, t := range other.Tiers {
		own := &u.Tiers[i]
		own.Memory += t.Memory
		own.Storage += t.Storage
		own.Consumers += t.Consumers
	}
}

// LocalUsage returns the usage of the account on this server, without its consumers.
func (a *Account) LocalUsage() Usage {
	u := Usage{Calls: a.calls.Load(), Errors: a.errors.Load()}
	rest := Tier{Memory: a.memory.exact(), Storage: a.storage.exact()}
	for i := range a.replicated {
		t := Tier{Memory: a.replicated[i].memory.exact(), Storage: a.replicated[i].storage.exact()}
		u.Tiers[i+1] = t
		rest.Memory = max(rest.Memory-t.Memory, 0)
		rest.Storage = max(rest.Storage-t.Storage, 0)
	}
	u.Tiers[0] = rest
	return u
}

// SetRemoteUsage replaces the usage on all other servers of the cluster. From the first call on, the limits of the
// account apply to the whole cluster.
func (a *Account) SetRemoteUsage(u Usage) { a.remote.Store(&u) }

// tierPart returns a shard's part of the total for replicated streams with this configuration, or nil for a single replica.
func (a *Account) tierPart(cfg *api.StreamConfig, shard int) *part {
	if cfg.Replicas <= 1 {
		return nil
	}
	tier := &a.replicated[TierOf(cfg.Replicas)-1]
	if cfg.Storage == api.StorageMemory {
		return tier.memory.partOf(shard)
	}
	return tier.storage.partOf(shard)
}

// inCluster returns the bytes that count against a limit on all servers, and the size of a message on all replicas. The
// limit of a tier is for one replica, so inCluster multiplies it, too.
func inCluster(local Usage, remote *Usage, cfg *api.StreamConfig, tiered bool, size, limit int64) (used, allSizes, allLimits int64) {
	all := local
	own := TierOf(cfg.Replicas)
	all.Add(*remote)
	for i, t := range all.Tiers {
		switch {
		case tiered && i != own:
		case cfg.Storage == api.StorageMemory:
			used += t.Memory
		default:
			used += t.Storage
		}
	}
	replicas := int64(own + 1)
	if tiered {
		limit = min(limit, math.MaxInt64/replicas) * replicas
	}
	return used, size * replicas, limit
}
