package engine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/base/fields"
	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
)

var little = binary.LittleEndian

const (
	catalogOwner = commitlog.OwnerID(1)
	firstID      = ID(16) // the engine itself uses smaller owner numbers

	magicCatalog   = 0x54434750 // "PGCT"
	catalogVersion = 2          // version of the whole directory; every change of a format raises it
	catalogAlone   = 1          // version of a directory that has never had a group
	catalogHead    = 32
	catalogMax     = 1 << 30
	catalogFull    = catalogMax / 4 * 3 // from this size on, no entry is added
	metaMax        = 16 << 20
)

var errCatalogFull = fmt.Errorf("the configurations of the streams and consumers on this server have reached their limit of %d MiB", catalogFull>>20)

var catalogNames = [2]string{"catalog.a", "catalog.b"}

// These are the kinds of the catalog's log records; see appendEntry.
const (
	catalogPut  = commitlog.Kind(1) + iota // an entry, new or changed
	catalogDoom                            // uvarint id: deleted, but its files may still exist
	catalogGone                            // uvarint id: its files are deleted too
)

// catalog is the list of streams and consumers, each with bytes for the
// application. Every change is a log record. From time to time the whole
// catalog is written to two files. Changes are idempotent, so a replay may
// begin before the state of the files.
type catalog struct {
	mu       sync.Mutex // guards all fields below; every shard changes the catalog
	entries  map[ID]*entry
	bytes    int    // about the size of the encoded entries
	next     ID     // smallest number that was never used
	identity uint64 // identity of the log to which positions refer

	version    uint16 // of the next files
	raised     bool   // the files have catalogVersion
	generation uint64 // of the files
	position   commitlog.Position
	proven     bool   // this process has written the files, so they are on disk
	dirty      bool   // changed since the files were written
	marks      []Mark // by shard: mark of its newest change; 0: none
}

// entry is one stream or consumer.
type entry struct {
	id     ID
	stream ID // stream of a consumer; 0 for a stream
	doomed bool
	meta   []byte      // immutable
	group  *groupEntry // nil for a stream without replicas; immutable
	lost   bool        // the replica has lost state
}

func newCatalog() *catalog {
	return &catalog{entries: map[ID]*entry{}, next: firstID, version: catalogAlone}
}

// raise makes the next files have catalogVersion. It returns false if that is known already.
func (c *catalog) raise() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.version
	c.version, c.dirty = catalogVersion, c.dirty || !c.raised
	return was != catalogVersion
}

// raising reports whether groups wait for the next version of the files.
func (c *catalog) raising() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.version == catalogVersion && !c.raised
}

// clustered reports whether the files have the version that allows groups.
func (c *catalog) clustered() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.raised
}

// newID returns a new number. After a restart with the same number of shards, the
// same shard will own it.
func (c *catalog) newID(shard, shards int) ID {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := ID(shards)
	id := c.next + (ID(shard)+n-c.next%n)%n
	c.next = id + 1
	return id
}

// used makes sure that no new entry receives a number up to id.
func (c *catalog) used(id ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next = max(c.next, id+1)
}

// len returns the number of streams and consumers.
func (c *catalog) len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.entries)
}

// put adds or replaces an entry.
func (c *catalog) put(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.entries[e.id]
	if old != nil && old.group != nil && e.group == nil {
		return // a replay brings an entry from before a growth
	}
	if old != nil && old.lost && e.group != nil && e.group.Replica == old.group.Replica {
		e.lost = true // a replay may bring an older entry
	}
	c.entries[e.id] = e
	c.bytes += e.size() - old.size()
	c.next = max(c.next, e.id+1)
	c.dirty = true
}

// size returns about the size of the encoded entry. e may be nil.
func (e *entry) size() int {
	if e == nil {
		return 0
	}
	return entryHead + len(e.meta)
}

// CheckCatalog returns an error if the list of streams and consumers is so large that it must not grow: an opening reads at
// most 1 GiB of it. Any goroutine may call it.
func (e *Engine) CheckCatalog() error {
	c := e.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes >= catalogFull {
		return errCatalogFull
	}
	return nil
}

// logged records the mark of a change by a shard. It is called before the
// change is made.
func (c *catalog) logged(shard int, mark Mark) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.marks) <= shard {
		c.marks = append(c.marks, 0)
	}
	c.marks[shard] = mark
}

// doom marks an entry as deleted.
func (c *catalog) doom(id ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[id]; e != nil {
		d := *e
		d.doomed = true
		c.entries[id] = &d
		c.dirty = true
	}
}

// gone removes an entry.
func (c *catalog) gone(id ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytes -= c.entries[id].size()
	delete(c.entries, id)
	c.dirty = true
}

// changed reports whether the catalog has changes that are not in its files.
func (c *catalog) changed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dirty
}

// touch makes the files be written again.
func (c *catalog) touch() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dirty = true
}

// snapshot holds new content for the catalog's files.
type snapshot struct {
	version    uint16
	generation uint64
	proven     bool // see writeCatalog
	position   commitlog.Position
	content    []byte
	err        error
	marks      []Mark // by shard: mark of the newest change in it
}

// snapshot starts the writing of files. position must be on disk. The snapshot
// includes all changes that were logged before it.
func (c *catalog) snapshot(position commitlog.Position, shards int, keys *keyring) *snapshot {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dirty = false
	k := &snapshot{version: c.version, generation: c.generation + 1, proven: c.proven, position: position, marks: make([]Mark, shards)}
	copy(k.marks, c.marks)
	k.content, k.err = c.encode(k.generation, position, keys)
	return k
}

// saved records that the files are written.
func (c *catalog) saved(k *snapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.generation, c.position, c.proven = k.generation, k.position, true
	c.raised = k.version == catalogVersion
}

// written returns the generation of the files.
func (c *catalog) written() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.generation
}

// find returns an entry, or nil. The entry is immutable.
func (c *catalog) find(id ID) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[id]
}

// all returns all entries, ordered by number.
func (c *catalog) all() []*entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sorted()
}

func (c *catalog) sorted() []*entry {
	list := make([]*entry, 0, len(c.entries))
	for _, e := range c.entries {
		list = append(list, e)
	}
	slices.SortFunc(list, func(a, b *entry) int {
		if a.id < b.id {
			return -1
		}
		return 1
	})
	return list
}

// entryHead is what most entries need in a file beside their meta.
const entryHead = 16

// These are the flags of an entry.
const (
	entryDoomed = 1 << iota
	entryGroup
	entryLost
)

// appendEntry encodes an entry: uvarints id, stream, flags and length of meta,
// then meta, then the group if there is one (groupEntry.append).
func appendEntry(dst []byte, e *entry) []byte {
	flags := uint64(0)
	if e.doomed {
		flags |= entryDoomed
	}
	if e.group != nil {
		flags |= entryGroup
	}
	if e.lost {
		flags |= entryLost
	}
	for _, v := range []uint64{uint64(e.id), uint64(e.stream), flags, uint64(len(e.meta))} {
		dst = binary.AppendUvarint(dst, v)
	}
	if dst = append(dst, e.meta...); e.group != nil {
		dst = e.group.append(dst)
	}
	return dst
}

// entryOf decodes the entry at the beginning of b and returns the rest. It
// returns nil if there is no complete entry.
func entryOf(b []byte) (*entry, []byte) {
	f := fields.Reader{Rest: b}
	v := [...]uint64{f.Number(), f.Number(), f.Number()}
	meta := f.Take(f.UpTo(metaMax))
	group := v[2]&entryGroup != 0
	if v[2] >= 2*entryLost || !group && v[2] > entryDoomed || group && v[1] != 0 || ID(v[0]) < firstID || v[0] >= 1<<63 {
		return nil, nil
	}
	e := &entry{id: ID(v[0]), stream: ID(v[1]), doomed: v[2]&entryDoomed != 0, lost: v[2]&entryLost != 0, meta: slices.Clone(meta)}
	if group {
		e.group = readGroupEntry(&f)
	}
	if f.Failed() {
		return nil, nil
	}
	return e, f.Rest
}

// replay applies a log record. ok is false if the record is invalid. fresh is
// the entry if the record has added one.
func (c *catalog) replay(kind commitlog.Kind, b []byte) (fresh *entry, ok bool) {
	if kind == catalogPut {
		e, rest := entryOf(b)
		if e == nil || len(rest) > 0 {
			return nil, false
		}
		old := c.find(e.id)
		c.put(e)
		if old != nil {
			e = nil
		}
		return e, true
	}
	v, n := binary.Uvarint(b)
	if n <= 0 || n != len(b) {
		return nil, false
	}
	switch kind {
	case catalogDoom:
		c.doom(ID(v))
	case catalogGone:
		c.gone(ID(v))
	default:
		return nil, false
	}
	return nil, true
}

// encode returns the content of a catalog file. It includes every change before
// position. The caller holds the lock.
//
// Shape, little-endian: magic u32 | version u16 | cipher u8 | zero u8 | generation
// u64 | zeros to 32 | body, sealed if there is a key: log identity u64, position
// u64, next id u64, log key (see secret), entries | sum u64, the xxh64 of all
// before it.
func (c *catalog) encode(generation uint64, position commitlog.Position, keys *keyring) ([]byte, error) {
	all := c.sorted()
	size := catalogHead + 256
	for _, e := range all {
		size += len(e.meta) + entryHead
	}
	out := make([]byte, catalogHead, size) // at once: a catalog can have many megabytes
	little.PutUint32(out, magicCatalog)
	little.PutUint16(out[4:], c.version)
	little.PutUint64(out[8:], generation)
	body := little.AppendUint64(out, c.identity)
	body = little.AppendUint64(body, uint64(position))
	body = little.AppendUint64(body, uint64(c.next))
	body = keys.appendSecret(body)
	for _, e := range all {
		body = appendEntry(body, e)
	}
	if len(body) > catalogMax-vfs.BlockSize { // no opening could read it
		return nil, fmt.Errorf("engine: the catalog has %d bytes, and the limit is %d", len(body), catalogMax)
	}
	out, err := keys.sealCatalog(body)
	if err != nil {
		return nil, err
	}
	return little.AppendUint64(out, xxhash.Sum64(out)), nil
}

// decode decodes b into an empty catalog. Errors: ErrCorrupt, ErrKey, ErrVersion.
func (c *catalog) decode(b []byte, keys *keyring) error {
	end := len(b) - 8
	if end < catalogHead || little.Uint32(b) != magicCatalog || xxhash.Sum64(b[:end]) != little.Uint64(b[end:]) {
		return ErrCorrupt
	}
	if c.version = little.Uint16(b[4:]); c.version > catalogVersion {
		return fmt.Errorf("%w: format %d, this one knows %d", ErrVersion, c.version, catalogVersion)
	} else if c.version < catalogAlone {
		return ErrCorrupt
	}
	c.raised = c.version == catalogVersion
	c.generation = little.Uint64(b[8:])
	body, err := keys.openCatalog(b[:catalogHead], b[catalogHead:end])
	if err != nil {
		return err
	}
	if len(body) < 24 {
		return ErrCorrupt
	}
	c.identity = little.Uint64(body)
	c.position = commitlog.Position(little.Uint64(body[8:]))
	c.next = max(firstID, ID(little.Uint64(body[16:])))
	if body, err = keys.takeSecret(body[24:]); err != nil {
		return err
	}
	for len(body) > 0 {
		var e *entry
		if e, body = entryOf(body); e == nil || c.entries[e.id] != nil {
			return ErrCorrupt
		}
		c.entries[e.id] = e
		c.bytes += e.size()
		c.next = max(c.next, e.id+1)
	}
	return nil
}

// readCatalog reads the newer one of the valid files. Its content may be only in the
// page cache, not on disk, like the state of a stream. found is false if there are no
// files.
func readCatalog(fsys vfs.FS, keys *keyring, logf func(string, ...any)) (best *catalog, found bool, err error) {
	var raw [2][]byte
	var failed error
	from := 0
	for i, name := range catalogNames {
		b, err := vfs.ReadFile(fsys, name, catalogMax)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		found = true
		try, ring := newCatalog(), *keys
		if err == nil {
			raw[i] = b
			err = try.decode(b, &ring)
		}
		if errors.Is(err, ErrVersion) {
			return nil, true, fmt.Errorf("%s: %w", name, err)
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("engine: %s: %w", name, err))
		} else if best == nil || try.generation > best.generation {
			best, from, *keys = try, i, ring
		}
	}
	if best == nil {
		return nil, found, failed
	}
	if !slices.Equal(raw[0], raw[1]) {
		if failed == nil {
			failed = errors.New("the other copy is older or missing, which is harmless after a crash")
		}
		logf("engine: using %s: %v", catalogNames[from], failed)
		best.dirty = true
	}
	return best, true, nil
}

// writeCatalog writes both files such that one of them is valid at any time. proven
// means that this process has written them before.
func writeCatalog(fsys vfs.FS, content []byte, proven bool) error {
	if err := vfs.WriteTwice(fsys, catalogNames, content, proven); err != nil {
		return fmt.Errorf("engine: write the catalog: %w", err)
	}
	return nil
}
