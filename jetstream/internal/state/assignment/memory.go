package assignment

import (
	"maps"
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/budget"
)

// SetRefused records the kinds of state for which another server has no memory.
func (v *View) SetRefused(server peers.ServerID, kinds budget.Kinds) {
	v.changeObstacles(server, func(changed *serverObstacles) {
		changed.refused = kinds
		var all budget.Kinds
		for _, o := range v.obstacles {
			all |= o.refused
		}
		v.refused.Store(uint32(all))
	})
}

// Refused returns the kinds of state that any other server refuses. It takes no lock.
func (v *View) Refused() budget.Kinds { return budget.Kinds(v.refused.Load()) }

// Refusing returns the name of a server with a replica of the stream that refuses some of the kinds, and those kinds. A
// server that is down does not count, because it could not report that it has memory again.
func (v *View) Refusing(stream uint64, kinds budget.Kinds) (server string, refused budget.Kinds) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	s := v.streams[ID(stream)]
	if s == nil {
		return "", 0
	}
	for _, r := range s.Assigned {
		id := r.Replica.Server()
		if o, known := v.obstacles[id], v.servers[id]; o != nil && known != nil && v.up[id] && o.refused&kinds != 0 {
			return known.Name, o.refused & kinds
		}
	}
	return "", 0
}

// WithoutMemory returns the name of a running server that refuses state or has RoomNoMemory, or "".
func (v *View) WithoutMemory() (server string) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, id := range slices.Sorted(maps.Keys(v.obstacles)) {
		o := v.obstacles[id]
		full := o.refused&^budget.Messages != 0 || o.room == RoomNoMemory
		if known := v.servers[id]; known != nil && v.up[id] && full {
			return known.Name
		}
	}
	return ""
}

// SetLackedMemory records a time, from Env.Now, at which a server has had RoomNoMemory. 0 forgets it.
func (v *View) SetLackedMemory(server peers.ServerID, at int64) {
	v.changeObstacles(server, func(o *serverObstacles) { o.lackedMemoryUntil = at })
}

// LackedMemory returns the last value of SetLackedMemory, or 0.
func (v *View) LackedMemory(server peers.ServerID) (at int64) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if o := v.obstacles[server]; o != nil {
		return o.lackedMemoryUntil
	}
	return 0
}

// Generation returns the BootstrapGeneration of a stream, or 0 if there is no such stream.
func (v *View) Generation(stream uint64) uint32 {
	if s := v.ByID(ID(stream)); s != nil {
		return s.BootstrapGeneration()
	}
	return 0
}
