package engine

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"path"
	"slices"

	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// A StreamAsset is a stream of an engine. It belongs to its shard's goroutine.
type StreamAsset struct {
	asset
	// Messages is the store of the stream. The engine runs its jobs and
	// checkpoints, so the application must not call Work, Finish, Checkpoint,
	// Trim, Expire or Close.
	Messages *store.Messages

	consumers map[ID]*ConsumerAsset
	home      store.Files // location of the files of consumers without keys; immutable
	expiry    int64       // time of the next Expire, Unix nanoseconds; 0: never
	counted   store.Seq   // the newest message that has counted for Shard.expireExtra
	heapIndex int         // in the shard's heap, if expiry is set
	rank      int         // in the shard's list
	compress  bool        // see SetCompression
	active    bool        // changed since its last trim
	cache     int
	memory    streamMemory
	expiring  bool // the last Expire has left messages that are due
	leaving   int  // deleted consumers whose files still exist
	space     streamSpace
	direct    directChoice
	load      streamLoad
	group     *Group   // nil for a stream without replicas
	growth    *growth  // nil unless it is becoming a group
	unfiled   *unfiled // nil if its folder is durable
}

// A ConsumerAsset is a consumer of a stream of an engine. It belongs to the goroutine
// of its stream's shard.
type ConsumerAsset struct {
	asset
	// State is the state of the consumer. The engine runs its jobs and
	// checkpoints.
	State *store.ConsumerState

	stream   *StreamAsset
	key      uint64    // names the consumer within its group; 0 without a group
	watcher  bool      // see Group.CreateWatcher
	activity *[2]int64 // see Group.KeepActivity; nil: none
}

// asset is the common part of streams and consumers. They write log records, and
// make checkpoints so that the log can drop these records. It implements
// store.Log.
type asset struct {
	id    ID
	meta  []byte // immutable
	shard *Shard
	owner *commitlog.Owner // nil for assets in memory
	store assetStore

	position commitlog.Position // the last checkpoint covers all records before it
	tail     commitlog.Position // position of the newest record in the tail file; 0: no tail
	before   commitlog.Position // the log wants to drop records before it
	marked   Mark               // mark of the newest record
	saved    Mark               // mark that the last checkpoint covers
	begun    Mark               // mark that the running checkpoint will cover
	bytes    int                // size of the records since the last check for jobs

	tailName   string
	unmeasured int // size of the records since the last StreamAsset.Measure

	want    bool // a checkpoint is due
	queued  bool // in one of the shard's lists of assets with work
	busy    bool // a job is running
	touched bool // changed in this step
	retimed bool // its next expiry must be computed again
	removed bool
	noting  bool         // its next checkpoint records damage of the log
	lacks   bool         // log records may have been lost before the opening
	stream  *StreamAsset // nil for a consumer
}

// assetStore is the part of store.Messages and store.ConsumerState that the engine drives.
type assetStore interface {
	commit() // logs changes of the application that are not logged yet
	begin()
	job() *store.Job
	finish(*store.Job)
	unfinished() bool // a checkpoint was requested or is running
	stopped() error
	stop(error)
	full() bool // its jobs wait for free disk space
	room()      // reports that there may be free space
	close()
	scrub(*store.Scrub) *store.Job
	stale() bool // the files should be written again
}

// ID returns the number of the stream or consumer.
func (a *asset) ID() ID { return a.id }

// Meta returns the bytes from the creation or the last update. They are
// immutable.
func (a *asset) Meta() []byte { return a.meta }

// Shard returns the shard that owns the asset.
func (a *asset) Shard() *Shard { return a.shard }

// Mark returns a mark that covers all records of the asset. A replicated stream has Group.Mark instead.
func (a *asset) Mark() Mark { return min(a.marked, a.shard.writer.mark) } // a replay sets marked without a record

// AppendDirect implements store.DirectLog.
func (a *asset) AppendDirect(kind uint8, head []byte, d *store.Direct, n int) {
	a.Append(kind, head, nil)
	a.bytes += n
	a.unmeasured += n
	a.stream.space.logged += n
	a.stream.load.bytes += n
	a.shard.writer.addDirect(a.stream, d, n)
}

// Append implements store.Log.
func (a *asset) Append(kind uint8, head, body []byte) {
	if kind != store.LogMessage && kind != store.LogReference {
		a.retimed = true
	}
	if !a.touched {
		a.touched = true
		a.shard.touched = append(a.shard.touched, a)
		if a.stream != nil && a.owner != nil && a.shard.failed == nil {
			a.shard.unsynced.add(a.stream)
		}
	}
	a.bytes += len(head) + len(body)
	a.unmeasured += len(head) + len(body)
	if a.stream != nil {
		a.stream.space.logged += len(head) + len(body)
		a.stream.load.bytes += len(head) + len(body)
		a.stream.direct.logged(len(body))
	}
	if a.owner != nil {
		a.shard.writer.add(a.owner, commitlog.Kind(kind), head, body)
		a.marked = a.shard.writer.mark
		if a.stream == nil {
			a.shard.writer.pace.lazyRecords++
		}
		if erases(kind) {
			a.shard.forgets.marked = a.marked
		}
	}
}

// wrote counts records of a group's stream, as asset.Append does without a group.
func (st *StreamAsset) wrote(bytes int, retimed bool) {
	if !st.touched {
		st.touched = true
		st.shard.touched = append(st.shard.touched, &st.asset)
	}
	st.retimed = st.retimed || retimed
	st.bytes += bytes
	st.unmeasured += bytes
	st.space.logged += bytes
	st.load.bytes += bytes
}

// End implements store.Log. A store calls it at the beginning of a checkpoint.
// At that time the log has all records of the asset.
func (a *asset) End() uint64 {
	if a.marked > a.shard.writer.handed {
		panic("engine: checkpoint before the log has the records")
	}
	a.begun = a.marked
	return uint64(max(a.shard.writer.end, a.floor()))
}

// floor returns the position that a checkpoint has while the log has no record, and so no end. An
// earlier position would let the next opening replay a tail that the checkpoint includes.
func (a *asset) floor() commitlog.Position {
	switch {
	case a.shard.writer.end != 0:
		return 0
	case a.tail != 0:
		return max(a.position, a.tail+1)
	}
	return a.position
}

// Committed implements store.Log. Data on which a checkpoint relies must be on
// disk, so it returns the synced position, even if the log commits earlier.
func (a *asset) Committed() uint64 { return uint64(max(a.shard.engine.log.Synced(), a.floor())) }

// Need implements store.Log. It is called after a checkpoint.
func (a *asset) Need(position uint64) {
	a.position = commitlog.Position(position)
	a.saved = a.begun
	if a.owner != nil {
		a.owner.Need(a.position)
	}
	if a.noting {
		a.noting = false
		a.shard.engine.noted()
	}
	if a.tail != 0 && a.position > a.tail {
		a.shard.removeTail(a)
	}
}

// Consumers calls visit for each consumer of the stream, in the order of their ids.
func (st *StreamAsset) Consumers(visit func(*ConsumerAsset)) {
	for c := range byID(st.consumers) {
		visit(c)
	}
}

// byID yields consumers in the order of their ids, so that records and jobs have the same
// order in each run. It skips consumers that are deleted meanwhile.
func byID(consumers map[ID]*ConsumerAsset) iter.Seq[*ConsumerAsset] {
	return func(yield func(*ConsumerAsset) bool) {
		for _, id := range slices.Sorted(maps.Keys(consumers)) {
			if c := consumers[id]; c != nil && !yield(c) {
				return
			}
		}
	}
}

// Stream returns the consumer's stream.
func (c *ConsumerAsset) Stream() *StreamAsset { return c.stream }

func (st *StreamAsset) commit() {}

func (st *StreamAsset) begin() {
	if st.group != nil {
		st.group.proposeAll()
	}
	if st.shard.closing {
		st.Messages.Checkpoints().RequestLast()
	} else {
		st.Messages.Checkpoints().Request()
	}
}

// SetCompression changes StreamOptions.Compress from the stream's next job on, also after a group has reloaded its store.
func (st *StreamAsset) SetCompression(on bool) {
	if st.compress == on {
		return
	}
	st.compress = on
	if st.owner != nil && !st.removed {
		st.shard.enqueue(&st.asset)
	}
}

func (st *StreamAsset) job() *store.Job {
	st.Messages.SetCompression(st.compress)
	return st.Messages.Work()
}

func (st *StreamAsset) finish(j *store.Job) { st.Messages.Finish(j) }
func (st *StreamAsset) unfinished() bool    { return st.Messages.Checkpoints().Pending() }
func (st *StreamAsset) stopped() error      { return st.Messages.Stopped() }
func (st *StreamAsset) stop(err error)      { st.Messages.Stop(err) }
func (st *StreamAsset) close()              { st.Messages.Close() }

func (st *StreamAsset) full() bool { return st.Messages.Full() }
func (st *StreamAsset) room()      { st.Messages.Room() }

func (st *StreamAsset) stale() bool { return st.Messages.Checkpoints().Stale() }

func (st *StreamAsset) scrub(sc *store.Scrub) *store.Job { return st.Messages.Repairer().Scrub(sc) }

func (c *ConsumerAsset) commit()             { c.State.Commit() } // an error means that it has stopped, which is known already
func (c *ConsumerAsset) begin()              { c.State.Checkpoint() }
func (c *ConsumerAsset) job() *store.Job     { return c.State.Work() }
func (c *ConsumerAsset) finish(j *store.Job) { c.State.Finish(j) }
func (c *ConsumerAsset) unfinished() bool    { return c.State.Checkpointing() }
func (c *ConsumerAsset) stopped() error      { return c.State.Stopped() }
func (c *ConsumerAsset) stop(err error)      { c.State.Stop(err) }
func (c *ConsumerAsset) close()              { c.State.Stop(ErrClosing) }

func (c *ConsumerAsset) full() bool { return c.State.Full() }
func (c *ConsumerAsset) room()      { c.State.Room() }

func (c *ConsumerAsset) stale() bool { return c.State.Stale() }

func (c *ConsumerAsset) scrub(sc *store.Scrub) *store.Job { return c.State.Scrub(sc) }

// These are the folders of the data directory.
const (
	streamsDir    = "streams"
	messagesDir   = "messages"
	consumersDir  = "consumers"
	quarantineDir = "quarantine"
	logDir        = "log"
	lockName      = "lock"
)

func streamDir(id ID) string { return path.Join(streamsDir, fmt.Sprintf("%016x", uint64(id))) }

func consumerName(id ID) string { return fmt.Sprintf("%016x", uint64(id)) }

// files returns the location of a stream's files.
func (s *Shard) files(id ID, o *StreamOptions) store.Files {
	e := s.engine
	return store.Files{FS: e.fs, Dir: path.Join(streamDir(id), messagesDir), Compress: o.Compress, Keys: o.Keys,
		Random: e.options.Random, FlushBytes: o.FlushBytes, DirectBytes: cmp.Or(o.DirectBytes, directLeast), CacheBytes: o.CacheBytes, Logf: e.options.Logf,
		PieceBytes: e.pieceBytes, Foreground: e.options.Scheduler != nil, ReadFailed: func(err error) { s.damage.readFailed(id, err) }}
}

// consumerFiles returns the location of a consumer's files. Consumers without keys share it.
func (e *Engine) consumerFiles(id ID, st *StreamAsset, meta []byte) *store.Files {
	keys := e.options.Consumer(id, st.id, meta)
	if len(keys) == 0 {
		return &st.home
	}
	f := st.home
	f.Keys = keys
	return &f
}
