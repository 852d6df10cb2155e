package assignment

import (
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
)

// obstacles are the lasting reasons why servers cannot take part in groups, as those servers have told them.
type obstacles map[peers.ServerID]*serverObstacles

type serverObstacles struct {
	diskFull bool
	slow     bool
	room     Room
	refused  budget.Kinds
	failures map[ID]string

	lackedMemoryUntil int64 // Env.Now; 0: never
}

// changeObstacles calls f with the obstacles of a server, under the lock.
func (v *View) changeObstacles(server peers.ServerID, f func(*serverObstacles)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.obstacles == nil {
		v.obstacles = obstacles{}
	}
	if v.obstacles[server] == nil {
		v.obstacles[server] = &serverObstacles{failures: map[ID]string{}}
	}
	f(v.obstacles[server])
}

// SetDiskFull records whether a server has only the reserve of its disk left.
func (v *View) SetDiskFull(server peers.ServerID, full bool) {
	v.changeObstacles(server, func(o *serverObstacles) { o.diskFull = full })
}

// SetSlow records whether balancing must avoid a server: it is slow, has been slow recently, or is cut from another one.
func (v *View) SetSlow(server peers.ServerID, slow bool) (changed bool) {
	if v.Slow(server) == slow {
		return false
	}
	v.changeObstacles(server, func(o *serverObstacles) { o.slow = slow })
	return true
}

// Slow returns the last value of SetSlow.
func (v *View) Slow(server peers.ServerID) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	o := v.obstacles[server]
	return o != nil && o.slow
}

// SetFailure records why a server does not serve its replica of a stream. An empty text ends the failure.
func (v *View) SetFailure(id ID, server peers.ServerID, text string) {
	v.changeObstacles(server, func(o *serverObstacles) {
		o.failures[id] = text
		if text == "" {
			delete(o.failures, id)
		}
	})
}

// ForgetFailures ends all failures of a server.
func (v *View) ForgetFailures(server peers.ServerID) {
	v.changeObstacles(server, func(o *serverObstacles) { clear(o.failures) })
}

// Obstacle returns the reason why a server cannot take the data of a stream, or "".
func (v *View) Obstacle(s *Stream, server peers.ServerID) string {
	v.mu.RLock()
	defer v.mu.RUnlock()
	switch o := v.obstacles[server]; {
	case o == nil:
	case o.failures[s.ID] != "":
		return o.failures[s.ID]
	case o.diskFull && s.Config.Storage != api.StorageMemory:
		return "the disk is full"
	}
	return ""
}
