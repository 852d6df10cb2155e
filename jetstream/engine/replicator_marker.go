package engine

// Damage in the log after the last record of a group costs that group its state. One group of a shard can avoid that, see
// raft.Replica.Vouch. It writes a record in a step of its shard, if the log has grown.
type vouching struct {
	group *Group
	at    int64 // of the last look
	marks Mark  // the sum of the marks of all shards after the last record
}

const vouchEvery = int64(1e9)

// Vouch makes the group that one. It is for a group that is mostly idle, and whose loss on all servers cannot be made up for.
func (g *Group) Vouch() { g.stream.shard.groups.vouching = vouching{group: g} }

func (s *Shard) vouch(now int64) {
	v := &s.groups.vouching
	g := v.group
	if now >= v.at && now < v.at+vouchEvery || g.raft == nil || !g.content.live || g.snapshotInstall != nil || g.stream.removed || s.closing || g.logWaits() {
		return
	}
	others := Mark(0)
	for _, other := range s.engine.shards {
		if other != s {
			others += Mark(other.safe.Load())
		}
	}
	if v.at = now; others+s.mark != v.marks {
		g.raft.Vouch()
		v.marks = others + s.mark
	}
}
