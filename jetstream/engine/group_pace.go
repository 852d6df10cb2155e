package engine

import "peregrine/raft"

// A round of replication costs as much as a few hundred messages, whatever its size: a frame and an fsync for each replica. So a shard
// minimizes the number of rounds. It adds the turns of a burst to one entry, and entries that cannot speed up any output linger, in raft's
// frames and in the shard's batch for the log. They are sent with the next entry that does not linger, or after a millisecond.
// On slow disks, they may also wait for callers, see group_gather.go.

const (
	// A step runs up to burstTurns turns, until its entries have burstBytes.
	burstTurns = 4
	burstBytes = 256 << 10
	// roundsMax is the number of uncommitted rounds at which a group's further entries linger.
	roundsMax = 2
)

// mayLinger reports whether the records after the last round may wait.
func (g *Group) mayLinger() bool {
	app, ok := g.app.(awaiter)
	if !ok || g.host.closing() {
		return false
	}
	if g.gathersUntil() != 0 {
		return true
	}
	rounds := 0
	sent := g.safe
	for _, f := range g.inFlight {
		if f.round {
			rounds++
			sent = f.mark
			if rounds >= roundsMax {
				return true
			}
		}
	}
	return g.stored <= sent && app.Awaited() <= sent
}

// proposePiece proposes one entry of a change set.
func (g *Group) proposePiece(piece []byte, lazy bool) (raft.Index, error) {
	g.direct.proposing = true
	defer func() { g.direct.proposing = false }()
	if !lazy {
		return g.raft.Propose(piece)
	}
	return g.host.proposeLazily(g.raft, piece)
}

// watchLingering ends the wait of entries when a round has ended, or when output needs them.
func (g *Group) watchLingering() {
	n := len(g.inFlight)
	if n == 0 || g.inFlight[n-1].round {
		return
	}
	if g.mayLinger() {
		if until := g.gathersUntil(); until != 0 {
			g.host.holdEntries(until)
		}
		g.touch()
		return
	}
	g.inFlight[n-1].round = true
	g.host.raft().Hurry()
}

// leaderReader is a GroupApp that knows where its messages are read.
type leaderReader interface {
	// ReadsOnlyAtLeader reports that followers answer no request for messages.
	ReadsOnlyAtLeader() bool
}

// markUnread lets followers apply the newest entry late, if it has only messages and followers serve none.
func (g *Group) markUnread() {
	if app, ok := g.app.(leaderReader); ok && g.notable <= g.safe && app.ReadsOnlyAtLeader() {
		g.raft.MarkUnread()
	}
}
