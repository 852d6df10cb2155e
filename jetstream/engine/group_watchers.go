package engine

import (
	"peregrine/internal/base/fields"
	"peregrine/raft"
)

// Clients create and delete a consumer for each watch, key list and object get, and replace it if it is gone. Such a watcher has no
// state that is worth an fsync. Its changes are replicated, so that it usually survives a change of the leader, but they do not advance
// Group.Mark. So no output waits for them. No get depends on them either, so followers need no frame to announce their commit.

// watcherEntryMax bounds such an entry in bytes. Followers examine entries of twice that size, which covers the figures.
const watcherEntryMax = 2 << 10

// CreateWatcher is Shard.CreateMemoryConsumer for a watcher. If the leader fails, its last changes may be lost although output has
// shown them, including its creation and its deletion. Shard.UpdateConsumer makes it an ordinary consumer.
func (g *Group) CreateWatcher(meta []byte) (*ConsumerAsset, error) {
	return g.createConsumer(meta, true)
}

// captureOf captures a record of a consumer.
func (g *Group) captureOf(x *ConsumerAsset, kind uint8, head, body []byte) {
	mark, notable := g.mark, g.notable
	g.content.capture(x.key, kind, head, body)
	if x.watcher && g.content.live {
		g.mark, g.notable = mark, notable
	}
}

func (l *leadership) changesOnlyWatchers() bool {
	return l.mark == l.opened && l.flags == 0 && len(l.open) <= watcherEntryMax
}

// HasMessagesAt reports whether the messages of a follower have all changes up to an entry.
func (g *Group) HasMessagesAt(index raft.Index) bool {
	return g.raft.Tip() >= index || g.raft.LacksOnly(index, changesOnlyConsumers)
}

// changesOnlyConsumers reports whether an entry is a small, whole change set without a change of the stream.
func changesOnlyConsumers(entry []byte) bool {
	if len(entry) < pieceHead || len(entry) > 2*watcherEntryMax || entry[0] != entryVersion || entry[1] != 0 {
		return false
	}
	f := fields.Reader{Rest: entry[pieceHead:]}
	f.Take(8) // the identity
	for len(f.Rest) > 0 {
		if owner, kind, _ := readRecord(&f); kind != recordFigures && owner == 0 {
			return false
		}
	}
	return f.Done()
}
