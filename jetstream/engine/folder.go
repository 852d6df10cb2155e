package engine

import (
	"fmt"
	"path"
	"slices"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// A new stream is only a few records in the log, so it costs one fsync. Its folder is made in the background: when the
// stream or a consumer has to write a file, and at the latest before the catalog's files name the stream (I2).
//
//	CreateStream ─▶ log: entry, limits ─▶ folder with the first state ─▶ catalog's files
//	                  └─ crash: the replay of the entry creates the stream again
type folderMaker struct {
	shard *Shard

	list   []*StreamAsset // streams whose folders are not durable, oldest first
	asked  int            // number of those that were asked to make their folders
	oldest atomic.Uint64  // mark of the entry of the first one; 0: none

	askedAt   int64 // time of the last request
	askedMark Mark  // the shard's mark at that time
	took      int64 // time for the last folder
}

// unfiled describes a stream whose folder is not durable yet.
type unfiled struct {
	entry    Mark               // of its entry in the catalog; 1 after a replay
	created  Mark               // of the last record of its creation
	position commitlog.Position // none of its records is before it
	visible  bool               // an earlier process has made the folder, but perhaps not synced it
	due      bool
}

// newMessages returns the store of a stream without a folder. The identity follows from numbers
// that a replay knows.
func (s *Shard) newMessages(id ID, o *StreamOptions) (*store.Messages, error) {
	identity := xxhash.Sum64(little.AppendUint64(little.AppendUint64(nil, s.engine.catalog.identity), uint64(id)))
	return store.New(o.Options, s.files(id, o), identity)
}

// add records that the folder of a stream has to be made.
func (n *folderMaker) add(st *StreamAsset, u *unfiled) {
	st.unfiled = u
	if n.list = append(n.list, st); len(n.list) == 1 {
		n.oldest.Store(uint64(u.entry))
	}
}

// drop undoes add: the folder is durable, or the deletion of the stream is.
func (n *folderMaker) drop(st *StreamAsset) {
	st.unfiled = nil
	done := 0
	for done < len(n.list) && n.list[done].unfiled == nil {
		done++
	}
	clear(n.list[:done])
	n.list = n.list[done:]
	n.asked = max(n.asked-done, 0)
	if len(n.list) == 0 {
		n.list = nil
		n.oldest.Store(0)
	} else {
		n.oldest.Store(uint64(n.list[0].unfiled.entry))
	}
	s := n.shard
	if done > 0 && s.engine.snapshotWaits.Load() {
		s.engine.shards[0].bell.Ring() // the catalog may be waiting for this folder
	}
}

// filed reports whether every stream whose entry has a mark up to m has a durable folder. Any goroutine may call it.
func (n *folderMaker) filed(m Mark) bool {
	oldest := Mark(n.oldest.Load())
	return oldest == 0 || oldest > max(m, 1)
}

// A folder takes several fsyncs, and the log's fsyncs queue up behind those. So up to foldersInTurn folders are made one
// after the other. While the shard writes records, the folders of all shards get only a small part of the disk's time.
const (
	foldersInTurn                  = 128
	folderPart                     = 64
	folderPauseMin, folderPauseMax = int64(20e6), int64(1e9)
)

// pause returns the time between two folders under a load.
func (n *folderMaker) pause() int64 {
	e := n.shard.engine
	if e.catalogNeeded.Load() {
		return folderPauseMin
	}
	return min(max(n.took*folderPart*int64(len(e.shards)), folderPauseMin), folderPauseMax)
}

// ask makes the new streams create their folders if the catalog waits for them.
func (n *folderMaker) ask(now int64) {
	s := n.shard
	if n.asked == len(n.list) || !s.engine.snapshotWaits.Load() {
		return
	}
	end := len(n.list)
	if end <= foldersInTurn && !s.closing && !s.Full() && s.engine.options.Log.SyncInterval == 0 {
		if n.asked > 0 {
			return
		}
		if at := n.askedAt + n.pause(); s.writer.mark != n.askedMark && now > n.askedAt && now < at {
			s.Wake(at)
			return
		}
		end = 1
	}
	for _, st := range n.list[n.asked:end] {
		if st.unfiled != nil {
			st.unfiled.due = true
			s.enqueue(&st.asset)
		}
	}
	n.asked = end
	n.askedAt = now
	n.askedMark = s.writer.mark
	s.bell.Ring()
}

// awaits reports whether an asset cannot run a job because its stream has no folder. It starts making the folder if there is a reason.
func (n *folderMaker) awaits(a *asset) bool {
	st := a.stream
	s := n.shard
	if st == nil {
		st = s.consumers[a.id].stream
	}
	u := st.unfiled
	if u == nil {
		return false
	}
	u.due = u.due || a.want || s.memory.level > 0 || a.store.stale() || st.space.logged >= lookBytes
	switch {
	case !u.due:
	case a.stream == nil:
		s.enqueue(&st.asset)
		s.wait(a)
	case s.writer.synced < u.created: // a crash would leave a folder without an entry
		s.wait(a)
	default:
		n.makeFolder(st)
	}
	return true
}

// makeFolder starts the job that makes the folder of a stream.
func (n *folderMaker) makeFolder(st *StreamAsset) {
	s := n.shard
	e := s.engine
	u := st.unfiled
	a := &st.asset
	position := u.position
	unchanged := a.marked == u.created && u.entry > 1
	if unchanged {
		position = e.log.Synced() // the first state then is a checkpoint of all its records
	}
	job := e.folderJob(st, position)
	var err error
	begun := s.stepped
	a.busy = true
	s.submit(func() { err = job() }, func() {
		a.busy = false
		n.took = min(s.stepped-begun, folderPauseMax)
		switch {
		case a.removed:
			u.visible = true
		case vfs.NoRoom(err) && !s.closing:
			e.noRoom(err)
			s.starved = append(s.starved, a)
		case err != nil:
			e.log.Abort(err) // the catalog cannot be written without the folder
		default:
			if unchanged {
				a.begun = u.created
				a.Need(uint64(position))
				a.want = a.want && a.marked > a.saved
			}
			n.drop(st)
			s.enqueue(a)
			s.wake()
		}
	})
}

// folderJob returns a function that makes the folder of a stream durable, on any goroutine.
func (e *Engine) folderJob(st *StreamAsset, position commitlog.Position) func() error {
	dir := streamDir(st.id)
	visible := st.unfiled.visible
	create := func() error { return e.fs.SyncDir(dir) }
	if !visible {
		create = st.Messages.Checkpoints().FirstState(uint64(position))
	}
	return func() error {
		if err := e.verify(); err != nil {
			return err
		}
		err := e.fs.MkdirAll(path.Join(dir, consumersDir))
		if err == nil {
			err = create()
		}
		if err == nil {
			err = e.fs.SyncDir(streamsDir)
		}
		if err == nil {
			return nil
		}
		if !visible { // its names may never be durable, so they must not be found later
			vfs.RemoveAll(e.fs, dir)
		}
		return fmt.Errorf("engine: make %s: %w", dir, err)
	}
}

// removeEmpty reports whether it has removed an empty folder. A crash leaves one if it interrupts the removal after a failed folderJob.
func (e *Engine) removeEmpty(dir string) bool {
	entries, err := e.fs.List(dir)
	return err == nil && len(entries) == 0 && e.fs.Remove(dir) == nil
}

// makeFolders makes the folders of the streams that the replay has created.
func (p *opening) makeFolders() error {
	for _, s := range p.e.shards {
		for _, st := range slices.Clone(s.folders.list) {
			if st.unfiled == nil {
				continue
			}
			if err := p.e.folderJob(st, st.unfiled.position)(); err != nil {
				return err
			}
			s.folders.drop(st)
		}
	}
	return nil
}
