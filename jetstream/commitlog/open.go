package commitlog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"peregrine/internal/vfs"
)

// Open opens the log in dir and replays it. If there is none, it creates one.
// Append is possible only after Open has returned. After an error, the
// directory is as after a crash.
func Open(fsys vfs.FS, dir string, options Options, replay Replay) (*Log, *Report, error) {
	options = options.withDefaults()
	o := &opening{
		files:   &files{fs: fsys, dir: dir, block: vfs.Buffer(2 * vfs.BlockSize)},
		options: options,
		report:  &Report{},
	}
	log, err := o.run(replay)
	if err != nil {
		o.close()
		return nil, nil, fmt.Errorf("commitlog: open %s: %w", dir, err)
	}
	o.tell()
	return log, o.report, nil
}

// opening is the state of Open.
type opening struct {
	files    *files
	options  Options
	report   *Report
	lock     interface{ Close() error }
	hasMeta  bool
	segments []*segment // identified, by number
	repairs  []repair
	slot     uint64 // largest number in a file name
	number   uint64 // largest segment number
	missing  uint64 // first missing segment at the beginning of the log

	// Of two copies, only the one that was written last may be missing on disk. That is the second one if it is as new as the first.
	secondMetaIsLast bool       // also set if only the first copy is valid
	equalHeaders     []*segment // their two headers are valid and equally new
}

// repair is an invalid copy of a segment's header.
type repair struct {
	segment *segment
	copy    int
}

func (o *opening) run(replay Replay) (*Log, error) {
	if err := o.directory(); err != nil {
		return nil, err
	}
	if err := o.readMeta(); err != nil {
		return nil, err
	}
	if err := o.expected(); err != nil {
		return nil, err
	}
	if err := o.readSegments(); err != nil {
		return nil, err
	}
	if !o.hasMeta && o.options.Expect != 0 {
		// Without metadata, only the segments show the identity of the log.
		o.hasMeta = true
		err := o.expected()
		if o.hasMeta = false; err != nil {
			return nil, err
		}
	}
	if !o.hasMeta && len(o.segments) == 0 {
		if err := o.create(); err != nil {
			return nil, err
		}
	}
	r := &recovery{
		clean:      o.files.meta.clean,
		cleanChain: o.files.meta.chain,
		replay:     replay,
		owners:     map[OwnerID]*ownerSeen{},
		used:       map[*segment]bool{},
	}
	r.window.fence = o.options.IsolateUnreadable
	if o.options.ReadAhead {
		r.window.ahead = &ahead{}
	}
	err := o.recover(r)
	r.window.ahead.wait()
	r.window.ahead = nil
	if err != nil {
		return nil, err
	}
	if err := o.restore(r); err != nil {
		return nil, err
	}
	if err := o.secure(r); err != nil {
		return nil, err
	}
	if err := o.secureCopies(r); err != nil {
		return nil, err
	}
	if err := o.files.removeStaging(); err != nil {
		return nil, err
	}
	return o.finish(r)
}

// proofMax bounds the segment number in a Proof; no disk has that many
// segments.
const proofMax = 1 << 31

// expected returns an error if the metadata belong to another log than the one
// in Options.Expect.
func (o *opening) expected() error {
	if p := o.options.Proof; p.Segment() >= proofMax {
		return fmt.Errorf("proof %v: %w", p, ErrCorrupt)
	}
	if want := o.options.Expect; want != 0 && o.hasMeta && o.files.meta.log != want {
		return fmt.Errorf("it is %016x, want %016x: %w", o.files.meta.log, want, ErrForeign)
	}
	return nil
}

// directory creates and locks the directory.
func (o *opening) directory() error {
	f := o.files
	if err := f.fs.MkdirAll(f.dir); err != nil {
		return err
	}
	for dir := f.dir; dir != "."; dir = path.Dir(dir) {
		if err := f.fs.SyncDir(path.Dir(dir)); err != nil {
			return err
		}
	}
	lock, err := f.fs.Lock(f.path(lockName))
	if err != nil {
		return err
	}
	o.lock = lock
	return nil
}

// readMeta reads the newer one of the two copies. If there is no file, it
// creates one; its name is synced together with those of the segments.
func (o *opening) readMeta() error {
	f := o.files
	file, err := f.fs.Open(f.path(metaName), fileFlags)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = f.fs.Open(f.path(metaName), fileFlags|vfs.Create)
	}
	if err != nil {
		return err
	}
	f.metaFile = file
	if err := f.readBlocks(f.metaFile); err != nil {
		return err
	}
	var bad []string
	var copies [2]metadata
	var valid [2]bool
	for i := range 2 {
		m, ok := metaOf(f.block[i*vfs.BlockSize:], i)
		if !ok {
			bad = append(bad, fmt.Sprintf("%s, copy %d", metaName, i+1))
		} else if !o.hasMeta || m.generation > f.meta.generation {
			f.meta = m
			o.hasMeta = true
		}
		copies[i], valid[i] = m, ok
	}
	o.secondMetaIsLast = valid[0] && (!valid[1] || copies[1].generation == copies[0].generation)
	if o.hasMeta {
		o.report.Repaired = bad
	}
	return nil
}

// readSegments opens and identifies the segment files.
func (o *opening) readSegments() error {
	entries, err := o.files.fs.List(o.files.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if fresh, ok := strings.CutSuffix(e.Name, freshSuffix); ok {
			if _, ok := slotOf(fresh); ok {
				if err := o.files.fs.Remove(o.files.path(e.Name)); err != nil {
					return err
				}
			}
			continue
		}
		slot, ok := slotOf(e.Name)
		if !ok || e.Dir {
			continue // not a file of the log
		}
		o.slot = max(o.slot, slot)
		if err := o.readSegment(e.Name, slot); err != nil {
			return err
		}
	}
	if err := o.identify(); err != nil {
		return err
	}
	// A process that ended early may have left names that are not durable yet.
	if err := o.files.fs.SyncDir(o.files.dir); err != nil {
		return err
	}
	slices.SortFunc(o.segments, func(a, b *segment) int { return cmp.Compare(a.number, b.number) })
	for i := 1; i < len(o.segments); i++ {
		if o.segments[i].number == o.segments[i-1].number {
			return fmt.Errorf("%s and %s are both segment %d: %w",
				o.segments[i-1].name, o.segments[i].name, o.segments[i].number, ErrCorrupt)
		}
	}
	return nil
}

// readSegment reads the headers of one file.
func (o *opening) readSegment(name string, slot uint64) error {
	f := o.files
	file, err := f.fs.Open(f.path(name), fileFlags)
	if err != nil {
		return err
	}
	s := &segment{slot: slot, name: name, file: file}
	o.segments = append(o.segments, s)
	if err := f.readBlocks(file); err != nil {
		return err
	}
	for i := range 2 {
		h, ok := segmentHeadOf(f.block[i*vfs.BlockSize:], i)
		if !ok || h.slot != slot || f.meta.log != 0 && h.log != f.meta.log {
			o.repairs = append(o.repairs, repair{s, i})
			continue
		}
		f.meta.log = h.log // the metadata may be lost
		if i == 1 && h.number == s.number {
			o.equalHeaders = append(o.equalHeaders, s)
		}
		if h.number > s.number {
			s.number, s.size, s.made = h.number, h.size, h.made
		}
	}
	return nil
}

// identify finds the segment numbers of files with an invalid header copy. The
// other copy may be from an earlier use of the file. Files that stay unknown
// move to quarantine.
func (o *opening) identify() error {
	f := o.files
	taken := map[uint64]bool{}
	for _, s := range o.segments {
		taken[s.number] = true
		o.number = max(o.number, s.number)
	}
	known := o.segments[:0]
	for _, s := range o.segments {
		if slices.ContainsFunc(o.repairs, func(r repair) bool { return r.segment == s }) {
			if err := o.identifyByContent(s, taken); err != nil {
				return err
			}
		}
		if s.number != 0 {
			s.bind = binding(f.meta.log, s.number)
			known = append(known, s)
			continue
		}
		o.repairs = slices.DeleteFunc(o.repairs, func(r repair) bool { return r.segment == s })
		o.report.Quarantined = append(o.report.Quarantined, s.name)
		if err := f.quarantine(s.name, s.file, 0); err != nil {
			return err
		}
	}
	o.segments = known
	return nil
}

// identifyMax bounds the segment numbers that are tried for one file.
const identifyMax = 1 << 16

// identifyByContent checks whether the first batch of a file fits one of the
// missing segment numbers.
func (o *opening) identifyByContent(s *segment, taken map[uint64]bool) error {
	m := o.files.meta
	size, err := s.file.Size()
	if err != nil || size < segmentHead+vfs.BlockSize {
		return err
	}
	var w window
	w.reset(s, segmentHead+vfs.BlockSize)
	b, err := w.view(segmentHead, batchHead)
	if b == nil || err != nil {
		return err
	}
	fits := func(number uint64) bool {
		_, ok := batchHeadOf(b, binding(m.log, number), segmentHead, segmentMax)
		return ok
	}
	if s.number != 0 && fits(s.number) {
		return nil
	}
	last := max(m.last, o.number+uint64(len(o.segments)))
	for number := max(m.first, 1); number <= last && number < m.first+identifyMax; number++ {
		if !taken[number] && fits(number) {
			taken[number] = true
			s.number, s.size, s.made = number, vfs.AlignDown(size), made{}
			o.number = max(o.number, number)
			for i := range 2 {
				if !slices.Contains(o.repairs, repair{s, i}) {
					o.repairs = append(o.repairs, repair{s, i})
				}
			}
			return nil
		}
	}
	return nil
}

// create creates the metadata of a new log.
func (o *opening) create() error {
	id := o.options.Identity
	if id == 0 {
		id = randomIdentity()
	}
	o.report.Fresh = len(o.report.Quarantined) == 0
	o.hasMeta = true
	return o.files.writeMeta(metadata{log: id, first: 1})
}

// recover replays the log. If all segments are missing, it reports the whole
// log as damaged.
func (o *opening) recover(r *recovery) error {
	m := &o.files.meta
	if !o.hasMeta && len(o.report.Quarantined) > 0 {
		// Any of the lost files may have been the first or the last segment.
		m.first, m.last = 1, o.number+uint64(len(o.report.Quarantined))
	}
	for _, s := range o.segments {
		if s.number >= m.first {
			r.live = append(r.live, s)
		}
	}
	if m.last >= m.first && m.last > 0 && (len(r.live) == 0 || r.live[0].number > m.first) {
		to := at(m.last+1, 0)
		if len(r.live) > 0 {
			to = at(r.live[0].number, segmentHead)
		}
		o.missing = m.first
		if err := o.lost(r, at(m.first, segmentHead), to); err != nil {
			return err
		}
		r.tail.end = 0
	}
	if len(r.live) == 0 {
		return nil
	}
	r.evidence = o.evidence(r)
	if err := r.run(); err != nil {
		return err
	}
	if last := r.live[len(r.live)-1]; m.last > last.number {
		last.damaged = true // the segment proves that later data existed
		r.used[last] = true
		return o.lost(r, max(r.tail.end, at(last.number+1, 0)), at(m.last+1, 0))
	}
	return nil
}

// evidence returns the largest position that the log must have reached:
// everything below it was synced, or is in a missing segment to which data had
// been written. The latter counts only for this epoch, because an opening may cut
// off written data.
func (o *opening) evidence(r *recovery) Position {
	m := &o.files.meta
	most := max(o.options.Proof, m.base)
	for _, s := range r.live {
		most = max(most, s.made.synced)
	}
	for _, s := range r.live {
		if p := at(s.made.active, segmentHead); o.hasMeta && s.made.epoch == m.epoch && p > most && !r.has(p) {
			most = p
		}
	}
	if most < at(r.live[0].number, segmentHead) {
		return 0 // damage of records that no owner needs any more
	}
	if !r.has(most) {
		return at(most.Segment()+1, 0)
	}
	return most
}

// lost reports missing segment files as damage.
func (o *opening) lost(r *recovery, from, to Position) error {
	d := Damage{From: from, To: to, Reason: "segment file is missing"}
	r.damages = append(r.damages, d)
	r.tail.end, r.tail.chain = to, 0
	o.number = max(o.number, to.Segment())
	return r.replay.damaged(d)
}

// secure makes the replayed records durable, so that they count as committed.
// After a failed sync or a crash of the process some of them may be only in the
// page cache. Then it repairs headers.
func (o *opening) secure(r *recovery) error {
	if end := r.tail.end; end != r.clean && len(r.live) > 0 {
		s := r.live[r.indexOf(end)]
		if s.number == end.Segment() {
			if err := o.rewrite(r, s, end); err != nil {
				return err
			}
		}
	}
	for _, repair := range o.repairs {
		s := repair.segment
		if err := o.files.rewriteHeader(s, repair.copy); err != nil {
			return err
		}
		o.report.Repaired = append(o.report.Repaired, fmt.Sprintf("%s, copy %d", s.name, repair.copy+1))
	}
	return nil
}

// secureCopies prepares the metadata and the headers of free segments for their next change (I5).
// A crash or a failed sync during the last change can leave one copy torn, outdated or only in the page cache.
func (o *opening) secureCopies(r *recovery) error {
	for _, s := range o.equalHeaders {
		if r.used[s] {
			continue
		}
		if err := s.file.SyncData(); err != nil { // a kill can have interrupted the repair of the first header
			return err
		}
		if err := o.files.rewriteHeader(s, 1); err != nil {
			return err
		}
	}
	if !o.hasMeta {
		return nil
	}
	f := o.files
	if !o.secondMetaIsLast {
		return f.writeMeta(f.meta)
	}
	putMeta(f.block, f.meta, 1)
	return f.writeBlock(f.metaFile, 1)
}

// rewrite writes the blocks again that no later batch proves to be on disk, and
// syncs them.
func (o *opening) rewrite(r *recovery, s *segment, end Position) error {
	from := int64(segmentHead)
	if synced := max(r.tail.synced, r.clean); synced.Segment() == s.number {
		from = synced.block().Offset()
	}
	r.window.reset(s, s.size)
	for to := end.block().Offset(); from < to && !s.damaged; {
		n := min(to-from, windowBytes)
		b, err := r.window.view(from, int(n))
		if err != nil {
			return err
		}
		if _, err := s.file.WriteAt(b, from); err != nil {
			return err
		}
		from += n
	}
	return s.file.SyncData()
}

// finish creates the Log, and the first segment if there is none.
func (o *opening) finish(r *recovery) (*Log, error) {
	f := o.files
	c := &core{
		options: o.options,
		id:      f.meta.log,
		epoch:   max(f.meta.epoch, r.tail.epoch) + 1,
		base:    r.tail.end.block(),
		end:     r.tail.end,
		chain:   r.tail.chain,
		owners:  map[OwnerID]*Owner{},
	}
	c.recordEnd, c.written, c.synced, c.committed, c.evidence = c.end, c.end, c.end, c.end, c.end
	c.prepare.number = max(o.number, f.meta.last, c.end.Segment())
	c.prepare.slot = o.slot
	c.hold, c.missing = len(r.damages) > 0, o.missing
	c.wipe, c.noted = f.meta.wipe, f.meta.wipe
	for _, s := range o.segments {
		s.filled, s.sector = filledOf(s), s.file.Sector()
		if r.used[s] {
			s.next = s.size // full
			c.live = append(c.live, s)
		} else {
			c.free = append(c.free, s)
		}
	}
	if err := o.activate(c); err != nil {
		return nil, err
	}
	m := f.meta
	m.epoch, m.base, m.clean, m.chain, m.first = c.epoch, c.end, 0, 0, c.first()
	m.last = max(m.last, c.active().number) // the largest number that was seen may belong to a header that is not durable
	if err := f.writeMeta(m); err != nil {
		return nil, err
	}
	l := newLog(c, f, o.lock)
	o.owners(l, r)
	o.fill(c, r)
	l.damages = r.damages
	l.startStaging()
	return l, nil
}

// activate chooses the place where the log continues: after its end if that
// segment is valid, otherwise in another one.
func (o *opening) activate(c *core) error {
	f := o.files
	if n := len(c.live); n > 0 {
		s := c.live[n-1]
		size, err := s.file.Size()
		if err != nil {
			return err
		}
		if !s.damaged && size >= s.size && s.number == c.end.Segment() {
			s.next = c.end.block().Offset()
		}
		return nil
	}
	t := task{kind: taskMake, atOnce: true, size: o.options.SegmentBytesMin, first: f.meta.first, wipe: c.wipe, made: made{synced: c.synced, epoch: c.epoch}}
	t.segment = c.takeFree(c.findFree(t.size))
	c.prepare.number++
	t.number = c.prepare.number
	if t.segment == nil {
		c.prepare.slot++
		t.slot = c.prepare.slot
	}
	if t.first = t.number; c.hold && c.missing != 0 {
		t.first = c.missing
	}
	s, err := f.run(t, c.id)
	if err != nil {
		return err
	}
	c.live = append(c.live, s)
	return nil
}

// owners registers all owners of records. Each keeps all its segments for now.
func (o *opening) owners(l *Log, r *recovery) {
	for _, id := range slices.Sorted(maps.Keys(r.owners)) { // the order of pins is the order of requests for checkpoints
		seen := r.owners[id]
		owner := l.core.claim(l, id)
		owner.last = seen.last
		l.core.pin(owner, seen.first)
		o.report.Owners = append(o.report.Owners, OwnerReport{id, seen.first, seen.last, seen.records})
	}
	l.core.released()
}

// fill completes the report.
func (o *opening) fill(c *core, r *recovery) {
	p := o.report
	p.Identity = c.id
	p.Epoch = c.epoch
	p.Clean = r.clean != 0 && len(r.damages) == 0
	p.First = at(c.live[0].number, segmentHead)
	p.End = c.end
	p.Records = r.records
	p.Torn = r.torn
	p.MetadataLost = !o.hasMeta
	p.Damages = r.damages
	for _, s := range c.live {
		p.Segments = append(p.Segments, SegmentReport{File: s.name, Segment: s.number, Size: s.size, Used: s.next})
	}
	for _, s := range c.free {
		p.Segments = append(p.Segments, SegmentReport{File: s.name, Segment: s.number, Size: s.size, Free: true})
	}
}

// tell logs the results that operators should know.
func (o *opening) tell() {
	p := o.report
	for _, d := range p.Damages {
		o.options.Logf("%s", d)
	}
	for _, name := range p.Quarantined {
		o.options.Logf("Commit log does not know segment file %s, moved it to %s", name, quarantineDir)
	}
	for _, what := range p.Repaired {
		o.options.Logf("Commit log repaired %s from the other copy", what)
	}
	if p.MetadataLost {
		o.options.Logf("Commit log has lost its metadata, made them from its segments")
	}
	if p.Torn {
		o.options.Logf("Commit log was cut at %v: its last batch had not been written whole", p.End)
	}
}

// close releases the files and locks of a failed opening.
func (o *opening) close() {
	for _, s := range o.segments {
		s.file.Close()
	}
	if o.files.metaFile != nil {
		o.files.metaFile.Close()
	}
	if o.lock != nil {
		o.lock.Close()
	}
}
