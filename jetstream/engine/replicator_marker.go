package engine

// Damage in the log after the last record of a group costs that group its state. One group of a shard can avoid that with end
// markers: records without content, which prove that none of its records is missing before them (raft.Replica.Vouch).
// The shard writes one in a step if the log has grown.
type endMarker struct {
	group *Group
	at    int64 // of the last look
	marks Mark  // the sum of the marks of all shards after the last record
}

const endMarkerEvery = int64(1e9)

// Vouch makes the shard write end markers for this group, and for no other. Damage of the log before a marker then costs
// the group no state. It is for a group that is mostly idle, and that cannot be recovered if all servers lose it.
func (g *Group) Vouch() { g.stream.shard.groups.endMarker = endMarker{group: g} }

func (r *replicator) writeEndMarker(now int64) {
	v := &r.endMarker
	g := v.group
	s := r.shard
	if (now >= v.at && now < v.at+endMarkerEvery) || g.raft == nil || !g.content.live || g.snapshotInstall != nil || g.stream.removed ||
		s.closing || g.host.logWaits(g.stream) {
		return
	}
	others := Mark(0)
	for _, other := range s.engine.shards {
		if other != s {
			others += Mark(other.writer.safe.Load())
		}
	}
	v.at = now
	if others+s.writer.mark != v.marks {
		before := s.writer.mark
		g.raft.Vouch()
		s.writer.pace.lazyRecords += int(s.writer.mark - before)
		v.marks = others + s.writer.mark
	}
}
