package assignment

import (
	"fmt"
	"slices"
	"strings"
)

// HasStreams reports whether the cluster has any stream.
func (v *View) HasStreams() bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return len(v.streams) > 0
}

// Absent returns the sorted names of the servers of a stream that are down.
func (v *View) Absent(s *Stream) (names []string) {
	for _, p := range v.Peers(slices.DeleteFunc(s.Servers(), v.Up)) {
		names = append(names, p.Name)
	}
	return names
}

// Awaited says what a stream without a leader waits for.
func (v *View) Awaited(s *Stream) string {
	if reason := v.Stuck(); reason != "" {
		return reason
	}
	if id := s.Servers()[0]; s.HasOneCopy() && v.Server(id) == nil {
		for _, server := range v.Servers() {
			if slices.Contains(server.Former, id) {
				return MissingVolume(server.Name)
			}
		}
	}
	if absent := v.Absent(s); len(absent) > 0 {
		return fmt.Sprintf("it has no leader, and waits for servers that are down or cut off: %s", strings.Join(absent, ", "))
	}
	for _, id := range s.Servers() {
		if obstacle := v.Obstacle(s, id); obstacle != "" {
			return fmt.Sprintf("it has no leader, and waits for server %s: %s", v.Peer(id).Name, obstacle)
		}
	}
	const election = "all its servers are up, and it waits for an election"
	if s.AllReplaced() {
		return election + ". If that lasts, none of them has its files. " + MissingVolumes
	}
	return election
}
