package assignment

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
)

// Peers describes servers for the API, ordered by name. The view knows only their names, and whether they are up.
func (v *View) Peers(servers []peers.ServerID) []*api.PeerInfo {
	list := make([]*api.PeerInfo, len(servers))
	for i, id := range servers {
		list[i] = v.Peer(id)
	}
	slices.SortFunc(list, func(a, b *api.PeerInfo) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// Peer is Peers for one server.
func (v *View) Peer(id peers.ServerID) *api.PeerInfo {
	if s := v.Server(id); s != nil {
		return &api.PeerInfo{Name: s.Name, Peer: s.Peer(), Offline: !v.Up(id)}
	}
	peer := api.Hash(strconv.FormatUint(uint64(id), 16))
	return &api.PeerInfo{Name: fmt.Sprintf("Server name unknown at this time (peerID: %s)", peer), Peer: peer, Offline: !v.Up(id)}
}
