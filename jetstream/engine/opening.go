package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// Open opens the data directory at the root of fsys. If that is empty, Open creates a new
// one. It reads the catalog, opens streams and consumers, several at a time, and replays
// the log. A stream that cannot be opened is in the report, and its files stay unchanged.
// Errors: ErrCorrupt (for the catalog), ErrVersion, ErrLogLost, ErrKey, vfs.ErrLocked, and
// those of the disk. The caller then calls Start, or Close.
func Open(fsys vfs.FS, o Options) (*Engine, *Report, error) {
	o = o.withDefaults()
	e := &Engine{fs: fsys, options: o, ring: newKeyring(o), tasks: newQueue()}
	e.memory.attach(o.Budget)
	e.options.Log = e.room.begin(&o)
	for i := range o.Shards {
		e.shards = append(e.shards, newShard(e, i))
	}
	p := &opening{e: e, report: &Report{Stores: map[ID]*store.Report{}, Broken: map[ID]error{}}, files: map[ID]map[string]bool{},
		window: &replayWindow{}, busy: &replayWindow{}}
	p.opener.ring = e.ring
	if err := p.run(); err != nil {
		if e.lock != nil {
			e.closeFiles()
		}
		return nil, p.report, err
	}
	return e, p.report, nil
}

// opening is the state of Open.
type opening struct {
	e      *Engine
	report *Report
	opener recordOpener
	window *replayWindow // collects records of the log
	busy   *replayWindow // is being replayed

	mu      sync.Mutex                // guards report while streams are opened in parallel
	found   bool                      // there was a catalog
	unknown map[commitlog.OwnerID]int // number of records of each unknown owner
	tails   map[ID]*tailWriter        // tails of assets that are broken or unknown
	gone    map[ID]bool               // deleted assets
	files   map[ID]map[string]bool    // files in the folder of each open stream's consumers
	largest ID
}

func (p *opening) run() error {
	e := p.e
	var err error
	if e.lock, err = e.fs.Lock(lockName); err != nil {
		return fmt.Errorf("engine: %w", err)
	}
	if err := e.fs.MkdirAll(streamsDir); err != nil {
		return fmt.Errorf("engine: make %s: %w", streamsDir, err)
	}
	if e.catalog, p.found, err = readCatalog(e.fs, e.ring, e.options.Logf); err != nil {
		return err
	}
	if !p.found {
		e.catalog = newCatalog()
		if err := p.vacant(); err != nil {
			return err
		}
	}
	p.report.Fresh = !p.found
	if err := e.openSpare(); err != nil {
		return fmt.Errorf("engine: remove %s: %w", spareName, err)
	}
	if err := p.openAll(); err != nil {
		return err
	}
	p.unknown, p.gone = map[commitlog.OwnerID]int{}, map[ID]bool{}
	if p.found {
		e.options.Log.Expect = e.catalog.identity
		e.options.Log.Proof = p.proof()
	}
	e.options.Log.ReadAhead = e.options.parallel() > 1
	if err := e.drawIdentity(); err != nil {
		return err
	}
	e.log, p.report.Log, err = commitlog.Open(e.fs, logDir, staged(e.options.Log), commitlog.Replay{Record: p.record, Damaged: p.damage})
	p.busy.group.Wait()
	if errors.Is(err, commitlog.ErrForeign) {
		err = fmt.Errorf("%w: %w", ErrLogLost, err)
	}
	if err != nil {
		return fmt.Errorf("engine: %w", err)
	}
	p.flush()
	p.doomTakenConsumers()
	p.completeDeletions()
	if e.options.Salvage {
		if err := p.revive(); err != nil {
			return err
		}
	}
	for _, n := range p.unknown {
		p.report.Unknown += n
	}
	if err := p.checkLog(); err != nil {
		return err
	}
	for _, id := range slices.Sorted(maps.Keys(p.report.Broken)) {
		e.options.Logf("engine: %d is not opened: %v", id, p.report.Broken[id])
	}
	if err := p.spill(); err != nil {
		return err
	}
	// The log may name a group although the files lack its version: an earlier run has read them after their sync had failed.
	if p.report.Clustered = e.catalog.raised || slices.ContainsFunc(e.catalog.all(), func(x *entry) bool { return x.group != nil }); p.report.Clustered {
		e.catalog.raise()
	}
	if err := p.noteLost(p.finishGroups()); err != nil {
		return err
	}
	if err := p.tidy(); err != nil {
		return err
	}
	return p.claim()
}

// proof returns the position up to which the log was on disk, according to
// checkpoints and catalog.
func (p *opening) proof() commitlog.Position {
	most := p.e.catalog.position
	for _, s := range p.e.shards {
		for _, st := range s.list {
			most = max(most, st.position)
		}
		for _, c := range s.consumers {
			most = max(most, c.position)
		}
	}
	return most
}

// vacant returns an error if a directory without a catalog contains streams.
func (p *opening) vacant() error {
	entries, err := p.e.fs.List(streamsDir)
	if err != nil {
		return fmt.Errorf("engine: list %s: %w", streamsDir, err)
	}
	if len(entries) > 0 {
		return fmt.Errorf("engine: no catalog beside %s: %w", path.Join(streamsDir, entries[0].Name), ErrCorrupt)
	}
	return nil
}

// checkLog returns an error if there is a log but no catalog for it.
func (p *opening) checkLog() error {
	log := p.report.Log
	if p.found {
		return nil // Expect checks the identity of the log
	}
	if log.Records > 0 {
		return fmt.Errorf("engine: no catalog beside a log with %d records: %w", log.Records, ErrCorrupt)
	}
	p.e.catalog.identity = log.Identity
	return nil
}

// noteLost is renewCatalog after finishGroups. Each start loses the replicas in memory, and must work on a full disk.
// Only damage of the log is forgotten, so the next start would notice any other loss again.
func (p *opening) noteLost(lost bool) error {
	if err := p.renewCatalog(false); err != nil || !lost {
		return err
	}
	err := p.renewCatalog(true)
	if log := p.report.Log; vfs.NoRoom(err) && len(log.Damages)+len(log.Quarantined) == 0 {
		p.e.catalog.touch()
		return nil
	}
	return err
}

// renewCatalog writes the catalog's files if they are new or if the key has
// changed, and if it is forced to.
func (p *opening) renewCatalog(forced bool) error {
	e := p.e
	fresh, err := e.ring.fill()
	if err != nil {
		return err
	}
	if p.found && !fresh && !forced && !e.ring.stale {
		return nil
	}
	if err := p.makeFolders(); err != nil {
		return err
	}
	content, err := e.catalog.encode(e.catalog.generation+1, e.catalog.position, e.ring)
	if err != nil {
		return err
	}
	if err := writeCatalog(e.fs, content, false); err != nil {
		if !p.found { // their names may never be durable, so they must not be found later
			for _, name := range catalogNames {
				e.fs.Remove(name)
			}
		}
		return err
	}
	e.catalog.generation++
	e.catalog.proven = true
	return nil
}

// openAll opens the streams and consumers in the catalog.
func (p *opening) openAll() error {
	var streams, consumers []*entry
	for _, x := range p.e.catalog.all() {
		switch {
		case x.doomed:
		case x.stream == 0:
			streams = append(streams, x)
		default:
			consumers = append(consumers, x)
		}
	}
	p.each(streams, func(x *entry) { p.openStream(x, 0) })
	p.each(consumers, p.openConsumer)
	for _, err := range p.report.Broken {
		if errors.Is(err, vfs.ErrCrashed) {
			return err
		}
	}
	return nil
}

// each calls open for all entries, on several goroutines.
func (p *opening) each(list []*entry, open func(*entry)) {
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1)) - 1; i < len(list); i = int(next.Add(1)) - 1 {
			open(list[i])
		}
	}
	var group sync.WaitGroup
	spawn(&group, min(p.e.options.parallel(), len(list))-1, work)
	work()
	group.Wait()
}

// openStream opens a stream of the catalog. logged is the position of its entry if only the log
// has the entry, else 0.
func (p *opening) openStream(x *entry, logged commitlog.Position) {
	if x.group != nil {
		p.openGroup(x, logged)
		return
	}
	e := p.e
	s := e.shards[uint64(x.id)%uint64(len(e.shards))]
	o := e.options.Stream(x.id, x.meta)
	st := s.newStream(x.id, x.meta, o)
	o.Options.Log = &st.asset
	files := s.files(x.id, &o)
	var report *store.Report
	there, err := store.Exists(files)
	switch {
	case err != nil:
	case there:
		st.Messages, report, err = store.Open(o.Options, files)
	case logged != 0 && (e.missing(files.Dir) || e.removeEmpty(files.Dir)):
		st.Messages, err = s.newMessages(x.id, &o)
		report = &store.Report{Position: uint64(logged)}
	default: // see I2
		err = fmt.Errorf("engine: nothing in %s: %w", files.Dir, ErrCorrupt)
	}
	_, none := e.fs.Stat(tailFile(x.id, 0))
	names, _ := p.consumerFiles(x.id) // after an error, openConsumer looks for each file
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		p.broken(x.id, err)
		return
	}
	if len(report.Damage)+len(report.Lost)+len(report.Quarantined) > 0 {
		p.report.Stores[x.id] = report
	}
	st.position = commitlog.Position(report.Position)
	st.marked, st.saved = 0, 0
	s.join(st)
	if logged != 0 {
		s.folders.add(st, &unfiled{entry: 1, created: 1, position: logged, visible: there})
	}
	p.report.Streams++
	p.files[x.id] = names
	if !errors.Is(none, fs.ErrNotExist) {
		p.replayTail(&st.asset, 0)
	}
}

// consumerFiles returns the names of the files of a stream's consumers. Most consumers have no
// files before their first checkpoint, and looking for each of them separately takes much longer.
func (p *opening) consumerFiles(stream ID) (map[string]bool, error) {
	dir := path.Join(streamDir(stream), consumersDir)
	entries, err := p.e.fs.List(dir)
	if err != nil {
		return nil, fmt.Errorf("engine: list %s: %w", dir, err)
	}
	names := make(map[string]bool, len(entries))
	for _, f := range entries {
		names[f.Name] = true
	}
	return names, nil
}

// openConsumer opens a consumer of the catalog.
func (p *opening) openConsumer(x *entry) {
	e := p.e
	if parent := e.catalog.find(x.stream); parent != nil && parent.group != nil {
		return // see claimGroups
	}
	p.mu.Lock()
	st := e.shards[uint64(x.stream)%uint64(len(e.shards))].streams[x.stream]
	names := p.files[x.stream]
	if st == nil {
		p.broken(x.id, fmt.Errorf("engine: consumer of stream %d, which is not open: %w", x.stream, ErrCorrupt))
	}
	p.mu.Unlock()
	if st == nil {
		return
	}
	c := &ConsumerAsset{stream: st}
	c.asset = asset{id: x.id, meta: x.meta, shard: st.shard, store: c}
	name, files := consumerName(x.id), e.consumerFiles(x.id, st, x.meta)
	var position uint64
	var err error
	if names == nil || names[name+".a"] || names[name+".b"] {
		c.State, position, err = store.OpenConsumer(&c.asset, files, name)
	} else {
		c.State = store.NewConsumer(&c.asset, files, name)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		p.broken(x.id, err)
		return
	}
	c.position = commitlog.Position(position)
	st.consumers[x.id] = c
	st.shard.consumers[x.id] = c
	p.report.Consumers++
	if names == nil || names[name+tailEnding] {
		p.replayTail(&c.asset, x.stream)
	}
}

func (p *opening) broken(id ID, err error) {
	p.report.Broken[id] = err
}

// completeDeletions deletes the consumers that a crash has left of a deleted stream.
func (p *opening) completeDeletions() {
	c := p.e.catalog
	for _, x := range c.all() {
		if parent := c.find(x.stream); parent != nil && parent.doomed && !x.doomed {
			c.doom(x.id)
			delete(p.report.Broken, x.id)
		}
	}
}

// mend removes a broken asset from the report after its deletion was replayed,
// because its files may be deleted.
func (p *opening) mend(id ID) {
	delete(p.report.Broken, id)
	delete(p.report.Stores, id)
	for other := range p.report.Broken {
		if x := p.e.catalog.find(other); x != nil && x.stream == id {
			delete(p.report.Broken, other)
		}
	}
}

// find returns the open asset of an owner, or nil.
func (e *Engine) find(id ID) *asset {
	for _, s := range e.shards {
		if st := s.streams[id]; st != nil {
			return &st.asset
		}
		if c := s.consumers[id]; c != nil {
			return &c.asset
		}
	}
	return nil
}

// tidy removes deleted assets and moves unknown files to quarantine.
func (p *opening) tidy() error {
	e := p.e
	for _, x := range e.catalog.all() {
		p.largest = max(p.largest, x.id)
		if !x.doomed {
			continue
		}
		remove := func() error { return e.removeStream(x.id) }
		if x.stream != 0 {
			remove = func() error { return e.removeConsumer(x.id, x.stream) }
			delete(p.files, x.stream)
		}
		p.gone[x.id] = true
		if err := remove(); err != nil {
			e.options.Logf("engine: files of %d are left until the next start: %v", x.id, err)
			continue
		}
		e.catalog.gone(x.id)
	}
	return p.orphans()
}

// orphans moves folders without an entry to quarantine. A crash during a creation
// may have left them, or their origin is unknown.
func (p *opening) orphans() error {
	e := p.e
	entries, err := e.fs.List(streamsDir)
	if err != nil {
		return fmt.Errorf("engine: list %s: %w", streamsDir, err)
	}
	for _, f := range entries {
		if base, gone := strings.CutSuffix(f.Name, goneSuffix); gone {
			if _, ok := idOfName(base); ok {
				if err := vfs.RemoveAll(e.fs, path.Join(streamsDir, f.Name)); err != nil {
					e.options.Logf("engine: %s is left until the next start: %v", path.Join(streamsDir, f.Name), err)
				}
				continue
			}
		}
		id, known := idOfName(f.Name)
		p.largest = max(p.largest, id)
		if x := e.catalog.find(id); known && x != nil && x.stream == 0 {
			if x.doomed {
				continue
			}
			if err := p.orphanConsumers(id); err != nil {
				return err
			}
			continue
		}
		if err := p.quarantine(streamsDir, f.Name); err != nil {
			return fmt.Errorf("engine: quarantine %s: %w", path.Join(streamsDir, f.Name), err)
		}
	}
	return nil
}

// orphanConsumers is like orphans for the consumers of a stream.
func (p *opening) orphanConsumers(stream ID) error {
	names := p.files[stream]
	if names == nil {
		var err error
		if names, err = p.consumerFiles(stream); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	dir := path.Join(streamDir(stream), consumersDir)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		base, _, _ := strings.Cut(name, ".")
		id, known := idOfName(base)
		if x := p.e.catalog.find(id); known && x != nil && x.stream == stream {
			continue
		}
		if err := p.quarantine(dir, name); err != nil {
			return fmt.Errorf("engine: quarantine %s: %w", path.Join(dir, name), err)
		}
	}
	return nil
}

// idOfName parses the id in the name of a file or folder.
func idOfName(name string) (ID, bool) {
	id, err := strconv.ParseUint(name, 16, 63)
	if err != nil || consumerName(ID(id)) != name {
		return 0, false
	}
	return ID(id), true
}

// quarantine moves a file or folder that the catalog does not know, and reports that.
func (p *opening) quarantine(dir, name string) error {
	to, err := p.e.quarantine(dir, name)
	if to != "" {
		p.e.options.Logf("engine: the catalog does not know %s: moved to %s", path.Join(dir, name), to)
		p.report.Quarantined = append(p.report.Quarantined, to)
	}
	return err
}

// quarantine moves a file or folder to quarantine, and returns its new name. It keeps its relative path.
func (e *Engine) quarantine(dir, name string) (to string, err error) {
	fsys := e.fs
	target := quarantineDir
	if dir != streamsDir {
		target = path.Join(quarantineDir, dir)
	}
	if err := fsys.MkdirAll(target); err != nil {
		return "", err
	}
	to = path.Join(target, name)
	for i := 1; ; i++ {
		if _, err := fsys.Stat(to); errors.Is(err, fs.ErrNotExist) {
			break
		} else if err != nil {
			return "", err
		}
		to = path.Join(target, fmt.Sprintf("%s.%d", name, i))
	}
	// The folders are synced first, because the target must be durable before
	// the move.
	for d := target; d != "."; d = path.Dir(d) {
		if err := fsys.SyncDir(path.Dir(d)); err != nil {
			return to, err
		}
	}
	if err := vfs.Move(fsys, path.Join(dir, name), to); err != nil {
		return to, err
	}
	return to, fsys.SyncDir(target)
}

// claim registers all assets as owners in the log, and releases the records
// that they no longer need.
func (p *opening) claim() error {
	e := p.e
	for _, s := range e.shards {
		var err error
		if s.writer.sealer, err = e.ring.newSealer(); err != nil {
			return err
		}
		s.writer.open(e.log, logEvents{s}, p.report.Log.End)
		for _, st := range s.list {
			p.own(&st.asset)
			s.schedule(st, 0)
			if st.lacks {
				p.report.Lacking = append(p.report.Lacking, st.id)
			}
		}
		for _, id := range slices.Sorted(maps.Keys(s.consumers)) {
			p.own(&s.consumers[id].asset)
		}
	}
	for _, s := range e.shards {
		for _, st := range s.list {
			if st.group != nil {
				continue
			}
			if err := st.Messages.Recovered(); err != nil {
				return fmt.Errorf("engine: recover %d: %w", st.id, err)
			}
		}
	}
	slices.Sort(p.report.Lacking)
	for _, id := range p.report.Lacking {
		e.options.Logf("engine: stream %d may lack messages that were in a damaged range of the log", id)
	}
	first := e.shards[0]
	e.catalogOwner = first.writer.out.Owner(catalogOwner)
	if p.report.Log.Clean {
		e.catalogOwner.Need(e.catalog.position)
	}
	e.catalog.used(p.largest)
	p.claimGroups()
	p.dropUnknown(first)
	if e.log.Forgetting() {
		e.erased.Store(true)
	}
	p.note()
	return nil
}

// note makes the streams that damage of the log concerns write checkpoints. Then the
// log need not report the damage again. Broken streams have the damage in their
// tails, if these could be written.
func (p *opening) note() {
	e := p.e
	if len(p.report.Log.Damages) == 0 {
		return
	}
	e.unnoted.Add(1) // until all are counted
	if p.tails == nil {
		e.unnoted.Add(1)
	}
	for _, s := range e.shards {
		for _, st := range s.list {
			if st.noting {
				e.unnoted.Add(1)
				st.want = true
				s.enqueue(&st.asset)
			}
		}
		for _, id := range slices.Sorted(maps.Keys(s.consumers)) {
			c := s.consumers[id]
			c.want = true // so that the rest of the segment is no longer needed
			s.enqueue(&c.asset)
		}
	}
	e.catalog.touch()
	e.noted()
}

// own registers an asset as an owner in the log. After a clean end its checkpoint is
// on disk. Otherwise the checkpoint may be only in the page cache, so the log keeps
// the records that an older checkpoint needs until this process has written a new one.
func (p *opening) own(a *asset) {
	a.own()
	if p.report.Log.Clean {
		a.owner.Need(a.position)
	}
	a.want = a.want || a.tail != 0 // so that its tail can be removed
	if a.want || a.store.stale() {
		a.shard.enqueue(a)
	}
}

// dropUnknown removes owners from the log that are not in the catalog. Owners of
// broken assets stay, but need no records, because these are in tails.
func (p *opening) dropUnknown(s *Shard) {
	for _, id := range p.e.log.Unclaimed() {
		if p.e.catalog.find(ID(id)) != nil {
			if p.tails[ID(id)] != nil {
				s.writer.out.Owner(id).Need(p.report.Log.End)
			}
			continue
		}
		if p.tails[ID(id)] == nil && !p.gone[ID(id)] {
			continue
		}
		a := &asset{id: ID(id), shard: s, removed: true, store: nothing{}}
		a.own()
		s.writer.drop(a.owner)
		s.removals = append(s.removals, removal{a: a, mark: s.writer.mark, files: func() error { return nil }})
	}
}

// nothing is the store of an unknown owner.
type nothing struct{}

func (nothing) commit()           {}
func (nothing) begin()            {}
func (nothing) job() *store.Job   { return nil }
func (nothing) finish(*store.Job) {}
func (nothing) unfinished() bool  { return false }
func (nothing) stopped() error    { return nil }
func (nothing) stop(error)        {}
func (nothing) full() bool        { return false }
func (nothing) room()             {}
func (nothing) close()            {}

func (nothing) scrub(sc *store.Scrub) *store.Job { return nil }

func (nothing) stale() bool { return false }
