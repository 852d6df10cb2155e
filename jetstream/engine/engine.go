package engine

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"sync/atomic"

	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
)

// An Engine manages one data directory: a commit log, and the streams and
// consumers whose records are in it, distributed over shards.
type Engine struct {
	fs      vfs.FS
	options Options
	lock    io.Closer
	ring    *keyring
	catalog *catalog
	log     *commitlog.Log
	shards  []*Shard

	catalogOwner *commitlog.Owner
	quiet        quietWatch

	snapshotWaits atomic.Bool   // writing the catalog's files waits until the log has its changes
	catalogNeeded atomic.Bool   // the log or a new group waits for that writing
	erased        atomic.Bool   // files contain erased messages, see erasures
	readErrors    atomic.Uint64 // reads of blocks that have failed with an I/O error
	jobsDone      atomic.Uint64 // tells a slow disk from one that hangs
	room          diskRoom
	memory        memoryTotals
	guard         *guard       // nil before Start, and on other file systems than vfs.Disk
	unnoted       atomic.Int64 // number of assets that still have to record damage of the log
	tasks         *queue
	join          func() // waits for the end of shards and workers; nil before Start
	closing       atomic.Bool
	failures      atomic.Bool // a shard or an asset has stopped, so the log may never become smaller
}

// Shards returns the engine's shards, by index.
func (e *Engine) Shards() []*Shard { return e.shards }

// Log returns the engine's commit log, for its figures and damages.
func (e *Engine) Log() *commitlog.Log { return e.log }

// Progress returns a number that grows whenever the disk completes a sync or a segment of the log, or a job of a stream or
// consumer. It tells a slow disk from one that hangs. Any goroutine may call it.
func (e *Engine) Progress() uint64 { return e.log.Progress() + e.jobsDone.Load() }

// Meta returns the catalog's bytes for a stream or consumer, or nil if it does not exist.
// stream is the stream of a consumer, else 0. Any goroutine may call it.
func (e *Engine) Meta(id ID) (meta []byte, stream ID) {
	if x := e.catalog.find(id); x != nil {
		return x.meta, x.stream
	}
	return nil, 0
}

// noted reduces the number of assets that still have to record damage of the
// log.
func (e *Engine) noted() {
	if e.unnoted.Add(-1) == 0 {
		e.log.DamageNoted()
	}
}

// Close makes everything durable, writes checkpoints, so that the next start has
// little to replay, and closes the files. If the log has stopped, it returns the
// log's error.
func (e *Engine) Close() error {
	if !e.closing.CompareAndSwap(false, true) {
		return ErrClosing
	}
	if e.join != nil {
		e.endGuard()
		for _, s := range e.shards {
			s.bell.Ring()
		}
		e.join()
		e.restoreLog()
	} else {
		e.drain()
	}
	return e.closeFiles()
}

// drain does the work of the engine's goroutines until every shard is closed.
func (e *Engine) drain() {
	for {
		idle := true
		for _, s := range e.shards {
			s.Step(0)
			idle = idle && s.idle
		}
		if idle {
			return
		}
		for e.turn() {
		}
	}
}

// turn does one piece of work of the log or the workers. It returns false if
// there is none. It is for an engine that was not started.
func (e *Engine) turn() bool {
	if t, ok := e.tasks.pop(false); ok {
		t.do()
		return true
	}
	return e.log.Step() || e.log.Prepare()
}

func (e *Engine) closeFiles() error {
	if e.log != nil && e.doubtful() {
		e.log.Doubt()
	}
	for _, s := range e.shards {
		for _, st := range s.list {
			st.close()
		}
	}
	var err error
	if e.log != nil {
		err = e.log.Close()
	}
	return errors.Join(err, e.lock.Close())
}

// doubtful reports whether files may differ on disk from the page cache, because a
// stream, a consumer or a shard has stopped.
func (e *Engine) doubtful() bool {
	for _, s := range e.shards {
		if s.failed != nil {
			return true
		}
		for _, st := range s.list {
			if st.stopped() != nil {
				return true
			}
		}
		for _, c := range s.consumers {
			if c.stopped() != nil {
				return true
			}
		}
	}
	return false
}

// goneSuffix marks the folder of a deleted stream while it is being removed,
// because an incomplete folder is no longer a stream.
const goneSuffix = ".gone"

// removeStream removes a stream's folder.
func (e *Engine) removeStream(id ID) error {
	dir := streamDir(id)
	return vfs.RemoveFolder(e.fs, dir, dir+goneSuffix)
}

// removeConsumer removes a consumer's files.
func (e *Engine) removeConsumer(id, stream ID) error {
	dir := path.Join(streamDir(stream), consumersDir)
	if _, err := e.fs.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil // deleted together with the stream
	} else if err != nil {
		return err
	}
	for _, end := range []string{".a", ".b", tailEnding, vfs.Unfinished(".a"), vfs.Unfinished(".b")} {
		if err := vfs.RemoveAll(e.fs, path.Join(dir, consumerName(id)+end)); err != nil {
			return err
		}
	}
	return e.fs.SyncDir(dir)
}
