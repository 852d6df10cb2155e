package route

import (
	"bytes"
	"encoding/json"

	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
)

// leafNotice is an INFO line for servers that announce RouteInfo.Reports, see link.Registry.LeafMoved.
type leafNotice struct {
	Source string `json:"peregrine_leaf"`
}

var leafNoticePrefix = []byte(`{"peregrine_leaf":`)

// LeafJoined implements link.Cluster.
func (c clusterView) LeafJoined(source string) {
	line := wire.InfoLine(leafNotice{source})
	c.r.step(nil, func(m *Mesh, out []Effect) []Effect {
		for _, p := range m.peers {
			if p.info.Reports {
				out = append(out, Effect{Do: Send, Link: p.routes()[0].id, Bytes: line})
			}
		}
		return out
	})
}

// takeLeafNotice returns false for any other INFO line.
func takeLeafNotice(l *link.Link, arg []byte) bool {
	var notice leafNotice
	if !l.IsReady() || !bytes.HasPrefix(arg, leafNoticePrefix) || json.Unmarshal(arg, &notice) != nil {
		return false
	}
	l.Registry.LeafMoved(notice.Source)
	return true
}
