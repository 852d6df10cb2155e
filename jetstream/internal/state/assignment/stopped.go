package assignment

import (
	"cmp"
	"maps"

	"peregrine/internal/seams/peers"
)

// A replica is stopped while it has a consumer that its version cannot serve.

// SetStopped records the reason why the replica on a server is stopped, and reports whether that is news. An empty reason
// ends the stoppage.
func (v *View) SetStopped(id ID, server peers.ServerID, reason string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch reasons := v.stopped[server]; {
	case reasons[id] == reason:
		return false
	case reason == "":
		delete(reasons, id)
	case reasons == nil:
		v.stopped[server] = map[ID]string{id: reason}
	default:
		reasons[id] = reason
	}
	return true
}

// StoppedOn returns the reasons of all stopped replicas on a server.
func (v *View) StoppedOn(server peers.ServerID) map[ID]string {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return maps.Clone(v.stopped[server])
}

// Stopped returns the servers of a stream that are up and stopped, and the reason of the first one. all means that there
// are some, and that no other server of the stream is up.
func (v *View) Stopped(s *Stream) (servers []peers.ServerID, reason string, all bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if len(v.stopped) == 0 {
		return nil, "", false
	}
	all = true
	for _, server := range s.Servers() {
		if why := v.stopped[server][s.ID]; v.up[server] && why != "" {
			servers = append(servers, server)
			reason = cmp.Or(reason, why)
		} else if v.up[server] {
			all = false
		}
	}
	return servers, reason, all && len(servers) > 0
}
