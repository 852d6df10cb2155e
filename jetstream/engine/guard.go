package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"time"

	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// guard notices when another program removes, moves or replaces files of a running engine. It has a goroutine of its own,
// so idle shards stay asleep. Only a real disk has a guard.
//
//	missing or replaced          reaction
//	the directory                the log stops; nothing is written to the directory at that path
//	a file of the log            the log stops; missing files are written again from the open ones
//	catalog, lock, a state       written again from memory; the engine goes on
//	a block with messages        the stream stops
type guard struct {
	disk *vfs.Disk
	stop chan struct{} // closed by Close
	done chan struct{}

	// Owned by the goroutine.
	top        [3]vfs.Stamp // of the directory, the log's folder and that of the streams
	committed  commitlog.Position
	alert      int    // number of rounds that still look closely
	generation uint64 // of the catalog's files when streams was listed
	streams    []watched
	next       int  // index in streams
	lacking    bool // the last round has missed a file at the top of the directory
	failed     int  // number of rounds since the log was stopped
}

// watched is a stream with the stamps of its folders at its last check.
type watched struct {
	id     ID
	stamps [2]vfs.Stamp
	seen   bool
	rest   int64 // rounds to skip, because checking many files is costly
}

const (
	guardEvery   = 2 * time.Second
	guardStreams = 64       // streams that one round looks at
	guardIdle    = 2        // the same while nothing is written and no folder at the top changes
	guardBytes   = 64 << 10 // size of a folder for which a check leaves out one round
)

// verify stops the log and returns an error if the directory or the log is not in its place. Any
// goroutine may call it.
func (e *Engine) verify() error {
	if e.guard == nil {
		return nil
	}
	err := e.guard.disk.Verify()
	if err == nil {
		err = e.log.Verify(e.guard.disk)
	}
	if err != nil {
		err = fmt.Errorf("%w; restart the server", err)
		e.log.Abort(err)
	}
	return err
}

// round looks at the top of the directory, and at some streams. It repairs only what was missing in the round before too,
// because a removal of the whole directory may be in progress.
func (g *guard) round(e *Engine) {
	top := [3]vfs.Stamp{g.disk.Stamp("."), g.disk.Stamp(logDir), g.disk.Stamp(streamsDir)}
	if top != g.top {
		g.top, g.alert = top, 3+len(g.streams)/guardStreams // enough for a repair, and to reach every stream
	}
	if committed := e.log.Committed(); committed != g.committed {
		g.committed = committed
		g.alert = max(g.alert, 1)
	}
	if g.alert == 0 && g.failed == 0 && !g.lacking {
		g.visit(e, guardIdle)
		return
	}
	g.alert = max(g.alert-1, 0)
	if g.failed > 0 || e.verify() != nil {
		if g.failed++; g.failed == 2 {
			e.restoreLog()
		}
		return
	}
	before := g.lacking
	if g.lacking = g.lacks(e); g.lacking && before {
		g.restore(e)
	}
	if e.log.Err() == nil {
		g.visit(e, guardStreams)
	}
}

// missing reports whether the named file does not exist.
func (e *Engine) missing(name string) bool {
	_, err := e.fs.Stat(name)
	return errors.Is(err, fs.ErrNotExist)
}

// lacks reports whether restore has something to do.
func (g *guard) lacks(e *Engine) bool {
	return e.missing(catalogNames[0]) || e.missing(catalogNames[1]) || e.missing(streamsDir) || g.disk.Displaced(e.lock, lockName)
}

// restore recreates the lock, the folder of the streams and the catalog's files.
func (g *guard) restore(e *Engine) {
	e.options.Logf("engine: another program has removed files of %s, which are written again", g.disk.Root())
	if g.disk.Displaced(e.lock, lockName) {
		lock, err := e.fs.Lock(lockName)
		if err != nil {
			e.log.Abort(err)
			return
		}
		e.lock.Close()
		e.lock = lock
	}
	if err := vfs.MakeDirs(e.fs, streamsDir); err != nil {
		e.log.Abort(err)
	}
	e.catalog.mu.Lock()
	e.catalog.proven, e.catalog.dirty = false, true
	e.catalog.mu.Unlock()
	e.shards[0].bell.Ring()
}

// visit asks for a check of those of the next n streams whose folders have changed.
func (g *guard) visit(e *Engine, n int) {
	if generation := e.catalog.written(); g.generation != generation && (g.next == 0 || n == guardIdle) {
		g.generation = generation
		g.list(e)
		g.next = 0
	}
	end := min(g.next+n, len(g.streams))
	changed := map[*Shard][]ID{}
	for i := g.next; i < end; i++ {
		w := &g.streams[i]
		if w.rest > 0 {
			w.rest--
			continue
		}
		id := w.id
		dir := streamDir(w.id)
		stamps := [2]vfs.Stamp{g.disk.Stamp(path.Join(dir, messagesDir)), g.disk.Stamp(path.Join(dir, consumersDir))}
		if w.seen && stamps == w.stamps {
			continue
		}
		w.stamps = stamps
		w.seen = true
		w.rest = (stamps[0].Size + stamps[1].Size) / guardBytes
		s := e.shards[uint64(id)%uint64(len(e.shards))]
		if x := e.catalog.find(id); x != nil && x.group != nil && e.shardOfGroup(x.group.Group) != s {
			changed[s] = append(changed[s], id) // it is there if it has grown in this run
			s = e.shardOfGroup(x.group.Group)
		}
		changed[s] = append(changed[s], id)
	}
	for s, ids := range changed {
		s.Do(func(s *Shard) { s.checkFiles(ids...) })
	}
	g.next = end
	if end == len(g.streams) {
		g.next = 0
	}
}

// list takes the streams from the catalog.
func (g *guard) list(e *Engine) {
	old := g.streams
	g.streams = nil
	for _, x := range e.catalog.all() {
		if x.stream != 0 || x.doomed {
			continue
		}
		for len(old) > 0 && old[0].id < x.id {
			old = old[1:]
		}
		if len(old) > 0 && old[0].id == x.id {
			g.streams = append(g.streams, old[0])
		} else {
			g.streams = append(g.streams, watched{id: x.id})
		}
	}
}

// fileCheck compares the files of a stream and its consumers with those that should exist.
type fileCheck struct {
	stream    *StreamAsset
	messages  *store.Messages // a group may replace them meanwhile
	own       *store.Census
	consumers map[ID]*store.Census
	err       error // of making a missing folder
}

// checkFiles looks for the files of streams and their consumers. It is a single job, so that a
// shard without other work still counts as resting.
func (s *Shard) checkFiles(ids ...ID) {
	var counts []*fileCheck
	for _, id := range ids {
		switch st := s.streams[id]; {
		case st == nil || st.owner == nil || st.unfiled != nil || st.stopped() != nil || s.closing:
		case st.paused():
			s.postpone(st, func() { s.checkFiles(id) })
		default:
			st.leaving++ // keeps a deletion from removing the folder meanwhile
			counts = append(counts, newFileCheck(st))
		}
	}
	if len(counts) == 0 {
		return
	}
	s.submit(func() {
		for _, c := range counts {
			c.run(s.engine)
		}
	}, func() {
		for _, c := range counts {
			c.stream.leaving--
			s.filesChecked(c)
		}
	})
}

func newFileCheck(st *StreamAsset) *fileCheck {
	n := &fileCheck{stream: st, messages: st.Messages, own: st.Messages.Census(), consumers: map[ID]*store.Census{}}
	for id, c := range st.consumers {
		if census := c.State.Census(); census != nil {
			n.consumers[id] = census
		}
	}
	return n
}

// run looks for the files, and recreates missing folders. A worker calls it.
func (n *fileCheck) run(e *Engine) {
	n.own.Run()
	for _, c := range n.consumers {
		c.Run()
	}
	for _, name := range []string{messagesDir, consumersDir} {
		if dir := path.Join(streamDir(n.stream.id), name); n.err == nil && e.missing(dir) {
			if n.err = e.verify(); n.err == nil {
				n.err = vfs.MakeDirs(e.fs, dir)
			}
		}
	}
}

// filesChecked handles the result of a check.
func (s *Shard) filesChecked(n *fileCheck) {
	st := n.stream
	own := n.own
	consumers := n.consumers
	if st.removed || s.failed != nil || st.Messages != n.messages {
		return
	}
	if st.paused() {
		s.postpone(st, func() { s.filesChecked(n) })
		return
	}
	if err := errors.Join(n.err, st.Messages.Compare(own)); err != nil {
		st.stop(err)
		s.assetFailed(&st.asset, err)
		return
	}
	again := func(a *asset) {
		s.engine.options.Logf("engine: another program has removed the state of %016x, which is written again", uint64(a.id))
		a.want = true
		s.enqueue(a)
	}
	if own.Stateless {
		st.Messages.Checkpoints().RecreateState()
		again(&st.asset)
	}
	for _, id := range slices.Sorted(maps.Keys(consumers)) {
		if c := st.consumers[id]; c != nil && c.owner != nil && consumers[id].Stateless {
			c.State.RecreateState()
			again(&c.asset)
		}
	}
}

// restoreLog completes a directory that has lost files of the log, so that the next start can open
// it. A directory that was emptied or replaced stays as it is.
func (e *Engine) restoreLog() {
	if g := e.guard; g == nil || g.disk.Verify() != nil || e.log.Verify(g.disk) == nil {
		return
	}
	noCatalog := e.missing(catalogNames[0]) && e.missing(catalogNames[1])
	streams, _ := e.fs.List(streamsDir)
	log, _ := e.fs.List(logDir)
	if noCatalog && len(streams)+len(log) == 0 {
		return
	}
	err := e.log.Restore()
	if err == nil && noCatalog {
		err = e.restoreCatalog()
	}
	if err != nil {
		e.options.Logf("engine: cannot write the missing files again: %v", err)
	}
}

// restoreCatalog writes the catalog's files with the streams that have a folder. The replay of
// the log adds new streams.
func (e *Engine) restoreCatalog() error {
	c := newCatalog()
	e.catalog.mu.Lock()
	c.identity = e.catalog.identity
	c.next = e.catalog.next
	c.position = e.catalog.position
	c.generation = e.catalog.generation
	c.version = e.catalog.version
	e.catalog.mu.Unlock()
	for _, x := range e.catalog.all() {
		if (x.stream == 0 && !e.missing(path.Join(streamDir(x.id), messagesDir))) || c.find(x.stream) != nil {
			c.put(x)
		}
	}
	content, err := c.encode(c.generation+1, c.position, e.ring)
	if err != nil {
		return err
	}
	return writeCatalog(e.fs, content, false)
}
