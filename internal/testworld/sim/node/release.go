package node

import (
	"cmp"

	"peregrine/internal/seams/peers"
)

// FeatureLevel returns the level that the server announces.
func (p *process) FeatureLevel() peers.Level {
	if level := p.node.settings.Level; level != nil {
		return level(p.node.name)
	}
	return peers.LevelLatest
}

// CreditDivisor returns that setting.
func (p *process) CreditDivisor() int64 { return p.node.settings.CreditDivisor }

// AdjustStateLimits implements drive.StateLimiter.
func (p *process) AdjustStateLimits(pending, replicatedPending, definitions *int) {
	s := &p.node.settings
	*pending = cmp.Or(s.Pending, *pending)
	*replicatedPending = cmp.Or(s.ReplicatedPending, *replicatedPending)
	*definitions = cmp.Or(s.Definitions, *definitions)
}

// Levels returns the feature levels as the running server of a cluster sees them.
func (n *Node) Levels() *peers.Levels { return &n.process.cluster.Levels }
