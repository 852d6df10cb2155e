package replica

import (
	"errors"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// Log is the commit log as one shard sees it. It implements output.Log.
type Log struct{ Shard *engine.Shard }

// Mark implements output.Log.
func (l Log) Mark() output.Mark { return output.Mark(l.Shard.Mark()) }

// Safe implements output.Log.
func (l Log) Safe() output.Mark { return output.Mark(l.Shard.Durable()) }

// Overtakes tells the barrier whether streams should have batches of their own.
func (l Log) Overtakes() bool { return l.Shard.Overtakes() }

// Journal is the journal of an unreplicated stream. The records of a file-backed stream go to the commit log of its shard.
// An in-memory stream has no log. Journal implements leader.Journal, which describes the methods.
type Journal struct {
	engine  *engine.Engine
	asset   *engine.StreamAsset
	barrier *output.Barrier // nil for an in-memory stream

	lastSeq  store.Seq   // at the last call of DeliveryMark
	lastMark output.Mark // covers the record of lastSeq
}

// NewJournal returns the journal of a stream of the engine. barrier holds the output that waits for the
// log of the stream's shard.
func NewJournal(e *engine.Engine, asset *engine.StreamAsset, cfg *api.StreamConfig, barrier *output.Barrier) *Journal {
	if cfg.Storage == api.StorageMemory {
		barrier = nil
	}
	return &Journal{engine: e, asset: asset, barrier: barrier}
}

// Create creates a stream on a shard. done runs on the shard, perhaps before Create returns.
func Create(shard *engine.Shard, entry *StreamEntry, keys []store.Key, done func(*engine.StreamAsset, error)) {
	shard.CreateStream(encode(entry), entry.Options(keys), done)
}

// AlignLimits gives the store the limits of the stream's configuration. They can differ if an earlier version has
// written the store, or if a crash has kept the limits of an update without its configuration. After a failed read,
// the stream tries again by itself.
func (j *Journal) AlignLimits(cfg *api.StreamConfig) error {
	limits := stream.Limits(cfg)
	if m := j.Messages(); m.Stopped() == nil && m.Limits() != limits {
		if err := m.SetLimits(limits); !errors.Is(err, store.ErrUnavailable) {
			return err
		}
	}
	return nil
}

// Messages implements leader.Journal.
func (j *Journal) Messages() *store.Messages { return j.asset.Messages }

// Configure implements leader.Journal.
func (j *Journal) Configure(entry *StreamEntry) {
	j.asset.Shard().UpdateStream(j.asset, encode(entry))
	j.AlignCompression(&entry.Config)
}

// AlignCompression gives the store the compression of a configuration. Unlike limits, it is no part of the log: each replica sets its own.
func (j *Journal) AlignCompression(cfg *api.StreamConfig) {
	j.asset.SetCompression(cfg.Compression == api.CompressionS2)
}

// DefineConsumer implements leader.Journal.
func (j *Journal) DefineConsumer(entry *ConsumerEntry) (*engine.ConsumerAsset, error) {
	if entry.Config.MemoryStorage {
		return j.asset.Shard().CreateMemoryConsumer(j.asset, encode(entry))
	}
	return j.asset.Shard().CreateConsumer(j.asset, encode(entry))
}

// DefineWatcher is DefineConsumer for a watcher of a replicated stream, see engine.Group.CreateWatcher.
func (j *Journal) DefineWatcher(entry *ConsumerEntry) (*engine.ConsumerAsset, error) {
	return j.asset.Group().CreateWatcher(encode(entry))
}

// RedefineConsumer implements leader.Journal.
func (j *Journal) RedefineConsumer(c *engine.ConsumerAsset, entry *ConsumerEntry) {
	j.asset.Shard().UpdateConsumer(c, encode(entry))
}

// DeleteConsumer implements leader.Journal.
func (j *Journal) DeleteConsumer(id engine.ID) {
	if c := j.asset.Shard().Consumer(id); c != nil {
		j.asset.Shard().DeleteConsumer(c)
	} else {
		j.asset.Shard().Forget(id) // the engine could not open the consumer
	}
}

// Admit implements leader.Journal.
func (j *Journal) Admit() *api.Error {
	if j.barrier != nil && j.engine.DiskFull() {
		return api.ErrInsufficientResources.Err()
	}
	return nil
}

// ExpireSome implements leader.Journal.
func (j *Journal) ExpireSome(now int64) (more bool) { return j.asset.ExpireSome(now) }

// Barrier implements leader.Journal.
func (j *Journal) Barrier() *output.Barrier { return j.barrier }

// ReadMark implements leader.Journal. A get shows only the store of messages, so the records of
// consumers and of other streams do not matter.
func (j *Journal) ReadMark() output.Mark { return output.Mark(j.asset.Mark()) }

// DeliveryMark implements leader.Journal. A delivery waits for the newest message, and for nothing after that message. If a crash loses the
// record of a delivery or of a removal, a message is delivered again, which at-least-once delivery allows. So a pull costs no fsync.
func (j *Journal) DeliveryMark(bool) output.Mark {
	if _, last := j.asset.Messages.Bounds(); last != j.lastSeq {
		j.lastSeq, j.lastMark = last, j.ReadMark()
	}
	return j.lastMark
}
