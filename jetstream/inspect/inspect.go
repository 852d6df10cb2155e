package inspect

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/control/bootstrap"
	"peregrine/jetstream/store"
)

// ErrEmpty means that the directory has no data of an engine.
var ErrEmpty = errors.New("inspect: no catalog, commit log, stream or consumer here")

// Options select the parts to examine.
type Options struct {
	// Keys decrypt encrypted parts. Without the right key, only checksums are
	// checked.
	Keys []store.Key
	// KeysOf, if set, returns further keys for a stream or consumer, by what the catalog has of
	// it.
	KeysOf func(meta []byte) []store.Key
	// Title, if set, names a stream or consumer as its users know it. of is what the catalog has
	// of the consumer's stream, nil for a stream.
	Title func(meta, of []byte) string
	// Only, if set, restricts Check, Stats and Dump to parts for whose name it
	// returns true.
	Only func(part, title string) bool
	// Progress, if set, is called with the number of bytes read, the number of
	// all bytes, and the current place.
	Progress func(done, total int64, at string)
}

// A Directory is a locked data directory.
type Directory struct {
	fs    vfs.FS
	locks []io.Closer

	catalog     bool
	logs        []string
	streams     []string
	consumers   []consumer
	unknown     []string
	tails       []string // files with log records that were moved out of the log
	quarantines []string // quarantine folders
	total       int64    // size of all files
	member      bool     // it has the identity of a member of a cluster
}

// consumer locates the files of one consumer.
type consumer struct{ dir, name string }

func (c consumer) path() string { return path.Join(c.dir, c.name) }

// Open finds the parts below the root of fsys and locks them. fsys should be
// read-only. Errors: vfs.ErrLocked if a server has the directory open,
// ErrEmpty, and those of the file system.
func Open(fsys vfs.FS) (*Directory, error) {
	d := &Directory{fs: fsys}
	if err := d.walk("."); err != nil {
		d.Close()
		return nil, err
	}
	if !d.catalog && len(d.logs)+len(d.streams)+len(d.consumers) == 0 {
		d.Close()
		return nil, ErrEmpty
	}
	return d, nil
}

// Close releases the locks.
func (d *Directory) Close() {
	for _, l := range d.locks {
		l.Close() // the file is only a lock
	}
	d.locks = nil
}

const quarantineDir = "quarantine"

// walk finds the parts in a folder and in the folders below it.
func (d *Directory) walk(dir string) error {
	entries, err := d.fs.List(dir)
	if err != nil {
		return err
	}
	// The lock comes first, because the files below must not change during the
	// examination.
	for _, e := range entries {
		if !e.Dir && (e.Name == "lock" || e.Name == "LOCK") {
			if err := d.lock(path.Join(dir, e.Name)); err != nil {
				return err
			}
		}
	}
	f := &folder{names: map[string]bool{}}
	for _, e := range entries {
		full := path.Join(dir, e.Name)
		switch {
		case !e.Dir:
			d.total += e.Size
			f.take(e.Name)
		case e.Name == quarantineDir:
			d.quarantines = append(d.quarantines, full)
		default:
			if err := d.walk(full); err != nil {
				return err
			}
		}
	}
	d.note(dir, f)
	return nil
}

// lock locks an existing lock file. If there is none, no server has the
// directory open.
func (d *Directory) lock(name string) error {
	l, err := d.fs.Lock(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("inspect: %w", err)
	}
	d.locks = append(d.locks, l)
	return nil
}

// folder holds the files of a folder, by their kinds.
type folder struct {
	names     map[string]bool
	stream    bool
	log       bool
	catalog   bool
	identity  bool
	consumers []string // base names, in order
	others    []string
	tails     []string
}

func (f *folder) take(name string) {
	f.names[name] = true
	base, end := strings.TrimSuffix(name, path.Ext(name)), path.Ext(name)
	twin := end == ".a" || end == ".b"
	switch {
	case twin && base == "state" || end == ".blk":
		f.stream = true
	case twin && base == "catalog":
		f.catalog = true
	case twin && base == "identity":
		f.identity = true
	case name == "meta" || name == "staging" || strings.HasPrefix(name, "seg-") && (end == ".log" || end == ".new"):
		f.log = true
	case twin && len(f.consumers) > 0 && f.consumers[len(f.consumers)-1] == base:
	case twin:
		f.consumers = append(f.consumers, base)
	case name == "lock" || name == "LOCK" || name == "spare": // "spare" only reserves disk space
	case end == ".new" && (path.Ext(base) == ".a" || path.Ext(base) == ".b"): // left by a crash; the next write removes it
	case end == ".tail":
		f.tails = append(f.tails, name)
	default:
		f.others = append(f.others, name)
	}
}

// note adds the parts in a folder.
func (d *Directory) note(dir string, f *folder) {
	if f.log {
		d.logs = append(d.logs, dir)
	}
	for _, name := range f.tails {
		d.tails = append(d.tails, path.Join(dir, name))
	}
	if f.stream {
		d.streams = append(d.streams, dir)
		return // the check of that part knows its files
	}
	d.catalog = d.catalog || f.catalog && dir == "."
	d.member = d.member || f.identity && dir == "."
	for _, name := range f.consumers {
		d.consumers = append(d.consumers, consumer{dir, name})
	}
	for _, name := range f.others {
		d.unknown = append(d.unknown, path.Join(dir, name))
	}
}

// look is the state of one pass over a directory.
type look struct {
	*Directory
	Options
	report *Report
	done   int64
	goal   int64
	at     string

	entries map[engine.ID]engine.Entry // of the catalog, as far as it can be read
}

func (d *Directory) look(o Options) *look {
	return &look{Directory: d, Options: o, goal: d.total, report: &Report{Sound: true,
		Logs: []Log{}, Streams: []StreamPart{}, Consumers: []ConsumerPart{}, Findings: []Finding{}}}
}

func (l *look) wants(part string) bool { return l.Only == nil || l.Only(part, l.title(part)) }

// entry finds what the catalog has of a part, by the number in its path.
func (l *look) entry(part string) (e engine.Entry) {
	for _, name := range strings.Split(strings.TrimPrefix(part, "./"), "/") {
		name, _, _ = strings.Cut(name, ".")
		if id, err := strconv.ParseUint(name, 16, 64); err == nil && len(name) == 16 && l.entries[engine.ID(id)].ID != 0 {
			e = l.entries[engine.ID(id)]
		}
	}
	return e
}

// title names the part that a file or folder belongs to, empty if nothing tells.
func (l *look) title(part string) string {
	e := l.entry(part)
	if l.Title == nil || e.ID == 0 {
		return ""
	}
	var of []byte
	if e.Stream != 0 {
		of = l.entries[e.Stream].Meta
	}
	return l.Title(e.Meta, of)
}

// keys returns what may open a part.
func (l *look) keys(meta []byte) []store.Key {
	if l.KeysOf == nil || len(meta) == 0 {
		return l.Keys
	}
	return append(l.KeysOf(meta), l.Keys...)
}

// readCatalog takes note of what there is.
func (l *look) readCatalog() (*engine.Inspection, error) {
	in, err := engine.InspectCatalog(l.fs, l.Keys)
	if err != nil {
		return nil, err
	}
	l.entries = make(map[engine.ID]engine.Entry, len(in.Entries))
	for _, e := range in.Entries {
		l.entries[e.ID] = e
	}
	return in, nil
}

// read reports progress.
func (l *look) read(n int64) {
	l.done += n
	l.report.Bytes += n
	if l.Progress != nil {
		l.Progress(l.done, max(l.goal, l.done), l.at)
	}
}

// finish completes the report of a pass. Files that are free or belong to no
// part were not read.
func (l *look) finish() *Report {
	l.report.sort()
	for i := range l.report.Findings {
		f := &l.report.Findings[i]
		f.Of = l.title(f.File)
	}
	if whole := max(l.goal, l.done); l.Progress != nil {
		l.Progress(whole, whole, l.at)
	}
	return l.report
}

// Check reads all files. Then the engine opens the directory on an overlay.
func (d *Directory) Check(o Options) (*Report, error) {
	l := d.look(o)
	if err := l.parts(false); err != nil {
		return nil, err
	}
	for _, name := range d.quarantines {
		l.report.add(finding(store.Note, name, -1, "holds files that were set aside"))
	}
	for _, name := range d.tails {
		if err := l.tail(name); err != nil {
			return nil, err
		}
	}
	for _, name := range d.unknown {
		l.report.add(finding(store.Note, name, -1, "is not a file of the engine"))
	}
	if d.member && l.Only == nil {
		if _, err := bootstrap.Read(d.fs); err != nil { // each start writes both copies again, so one is enough
			l.report.add(finding(store.Damage, "identity.a", -1, err.Error()))
		}
	}
	if d.catalog && l.Only == nil {
		if err := l.rehearse(); err != nil {
			return nil, err
		}
	}
	return l.finish(), nil
}

// Stats reads only the descriptions of the parts, not the messages.
func (d *Directory) Stats(o Options) (*Report, error) {
	l := d.look(o)
	if err := l.parts(true); err != nil {
		return nil, err
	}
	return l.finish(), nil
}

// parts examines each part.
func (l *look) parts(shallow bool) error {
	if l.catalog {
		in, err := l.readCatalog()
		if err != nil {
			return err
		}
		if l.Only == nil {
			l.lookAtCatalog(in)
		}
	}
	for _, dir := range l.logs {
		if l.wants(dir) {
			if err := l.log(dir, nil); err != nil {
				return err
			}
		}
	}
	for _, dir := range l.streams {
		if l.wants(dir) {
			if err := l.stream(dir, store.Inspector{Shallow: shallow}); err != nil {
				return err
			}
		}
	}
	for _, c := range l.Directory.consumers {
		if l.wants(c.path()) {
			if err := l.consumer(c); err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *look) lookAtCatalog(in *engine.Inspection) {
	l.at = "catalog"
	l.read(in.Bytes)
	l.report.add(in.Findings...)
	c := &Catalog{Locked: in.Locked, Position: in.Position.String()}
	for _, e := range in.Entries {
		switch {
		case e.Doomed:
			c.Deleted++
		case e.Stream == 0:
			c.Streams++
		default:
			c.Consumers++
		}
	}
	l.report.Catalog = c
}

// stream examines one stream and passes the findings to tell.
func (l *look) stream(dir string, tell store.Inspector) error {
	l.at, tell.Read = dir, l.read
	in, err := store.Inspect(store.Files{FS: l.fs, Dir: dir, Keys: l.keys(l.entry(dir).Meta)}, tell)
	if err != nil {
		return fmt.Errorf("inspect: stream %s: %w", dir, err)
	}
	l.report.add(in.Findings...)
	l.report.Omitted += in.Omitted
	s := StreamPart{Title: l.title(dir), Dir: dir, Locked: in.Locked, Encrypted: in.Cipher != store.NoCipher, Messages: in.State.Msgs, Bytes: in.State.Bytes,
		First: uint64(in.State.First), Last: uint64(in.State.Last), Deleted: in.State.NumDeleted, Subjects: in.State.Subjects,
		Blocks: len(in.Blocks), Checkpoint: in.Generation, Position: position(in.Position)}
	for _, b := range in.Blocks {
		s.Held += int64(b.Bytes)
		s.Live += int64(b.Live)
		s.OnDisk += b.Stored
	}
	l.report.Streams = append(l.report.Streams, s)
	return nil
}

// tail examines log records that were moved out of the log, because their asset
// could not be opened.
func (l *look) tail(name string) error {
	l.at = name
	n, bytes, err := engine.InspectTail(l.fs, name)
	l.read(bytes)
	switch {
	case errors.Is(err, engine.ErrCorrupt):
		l.report.add(finding(store.Damage, name, bytes, fmt.Sprintf("log records that were set aside are not valid: %v", err)))
	case err != nil:
		return err
	default:
		l.report.add(finding(store.Note, name, -1, fmt.Sprintf("holds %d log records that are replayed when their owner can be opened", n)))
	}
	return nil
}

func (l *look) consumer(c consumer) error {
	l.at = c.path()
	in, err := store.InspectConsumer(store.Files{FS: l.fs, Dir: c.dir, Keys: l.keys(l.entry(c.path()).Meta)}, c.name)
	if err != nil {
		return fmt.Errorf("inspect: consumer %s: %w", c.path(), err)
	}
	l.read(in.Bytes)
	l.report.add(in.Findings...)
	l.report.Consumers = append(l.report.Consumers, ConsumerPart{Title: l.title(c.path()), Name: c.path(), Locked: in.Locked,
		Delivered: uint64(in.Delivered.Stream), Deliveries: uint64(in.Delivered.Delivery),
		AckFloor: uint64(in.AckFloor.Stream), Pending: len(in.Pending), Position: position(in.Position)})
	return nil
}
