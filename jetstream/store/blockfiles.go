package store

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
)

// blockFiles owns the files of a stream's blocks: it names and opens them, hands out places in them, and knows which of them
// are planned, have to be overwritten, or are garbage. It knows nothing of messages. It belongs to the stream's owner;
// other goroutines get source or folder.
//
//	planned (reserved.go) ─▶ in use ─ retire, compaction ─▶ garbage ─ checkpoint, no pin ─▶ removed
//	                           └─ erased ─ Wipe ─▶ erasing ─ compaction ─▶ garbage to overwrite
type blockFiles struct {
	source blockSource // for reading
	folder blockFolder // for everything else

	garbage      []garbage       // files that the next checkpoint no longer needs
	garbageBytes int64           // their size
	pins         []*Pin          // the garbage that they still have to read stays
	erased       map[*block]bool // blocks with erased messages that wait for Wipe
	erasing      map[*block]bool // blocks with erased messages that are to be rewritten
	fresh        bool            // the folder has names that are not synced
	reserved     reservations

	durable extents // of the last checkpoint of this process; only in builds tagged invariants
}

// garbage is a file that is no longer needed once the next checkpoint is durable.
type garbage struct {
	file     format.File
	wipe     bool  // it contains erased messages, so it must be overwritten first
	evidence bool  // it is evidence of damage, so it goes to quarantine
	size     int64 // its part of garbageBytes; 0 for a file that an earlier run has left
}

func newBlockFiles(f *Files) *blockFiles {
	folder := blockFolder{f, new(atomic.Pointer[failedSync]), new(atomic.Pointer[format.File])}
	return &blockFiles{source: folder, folder: folder, erased: map[*block]bool{}, erasing: map[*block]bool{}}
}

// path returns the full name of a block's present file.
func (bf *blockFiles) path(b *block) string { return bf.folder.path(b.key()) }

// openFile opens the file of a block for reading, unless it is open. The caller ends with closeBlock or release.
func (bf *blockFiles) openFile(b *block) error {
	if b.file != nil {
		return nil
	}
	f, err := bf.source.open(b.key(), 0)
	if err != nil {
		return fmt.Errorf("store: open block %d: %w", b.id, err)
	}
	b.file = f
	return nil
}

// release ends a use of a block's file. The file stays open until Trim, unless the process has too many such files.
func (bf *blockFiles) release(b *block) {
	if file, local := b.file.(localFile); local && !vfs.Keep(file.File) {
		b.closeFile()
	}
}

// bareBytes is the size of files from which a start reads without the page cache.
const bareBytes = 64 << 10

// openBare opens the file of a large block without the page cache, which rarely has it after
// a start: blocks are written past the cache, too. Small blocks are read through the cache, because
// columns would otherwise keep whole pages of memory. An error comes again with the first read.
func (bf *blockFiles) openBare(b *block) {
	if b.size < bareBytes {
		return
	}
	if f, err := bf.source.open(b.key(), vfs.Direct); err == nil {
		b.file = f
		b.bare = true
	}
}

// mapFile maps the file of a sealed block, and reports whether that was possible.
func (bf *blockFiles) mapFile(b *block) bool {
	if bf.openFile(b) != nil {
		return false
	}
	defer bf.release(b) // a mapping needs no descriptor
	f, local := b.file.(localFile)
	if !local {
		return false
	}
	m, err := f.Map(b.size)
	if err == nil {
		b.mapping = m
	}
	return err == nil
}

// watch opens the file of a block for readCached, if it may stay open. The reader of the block reports an error.
func (bf *blockFiles) watch(b *block) {
	if bf.openFile(b) != nil {
		return
	}
	bf.release(b)
	if file, local := b.file.(localFile); local {
		vfs.Watch(file.File)
	}
}

// readCached fills p from the page cache, if the file is watched and that needs no wait.
func (f *blockFile) readCached(p []byte, off int64) bool {
	file, local := f.file.(localFile)
	return local && vfs.ReadResident(file.File, p, off)
}

// closeBlock closes the open files of a block. They are only for reading, so errors do not matter.
func (bf *blockFiles) closeBlock(b *block) {
	b.unmap()
	b.cold = nil
	b.closeFile()
}

func (f *blockFile) closeFile() {
	if f.file != nil {
		f.file.Close()
		f.file = nil
		f.bare = false
	}
}

func (f *blockFile) unmap() {
	if f.mapping != nil {
		f.mapping.Close()
		f.mapping = nil
	}
}

// nextOffset returns the offset for the next write to the file of a block.
func (bf *blockFiles) nextOffset(b *block) int64 {
	bf.checkWrite(b.key(), b.size)
	return b.size
}

// takeUpTo keeps later writes behind an offset of a block's file.
func (bf *blockFiles) takeUpTo(b *block, end int64) { b.size = max(b.size, end) }

// giveBack frees a range that a failed write had taken, unless another write has got a place behind it.
func (bf *blockFiles) giveBack(b *block, from, end int64) {
	if b.size == end {
		b.size = from
	}
	b.size = max(b.size, vfs.BlockSize) // a file may exist from now on
}

// nextGeneration returns a generation for a new file of a block.
func (bf *blockFiles) nextGeneration(b *block) uint32 {
	b.tried = max(b.tried, b.generation) + 1
	// A crash may have left a later generation, which the next checkpoint removes (I6).
	for bf.findGarbage(format.File{Block: b.id, Generation: b.tried}) >= 0 {
		b.tried++
	}
	bf.checkWrite(format.File{Block: b.id, Generation: b.tried}, 0)
	return b.tried
}

// markErased records that the file of a block contains erased messages. The next Wipe has it rewritten.
func (bf *blockFiles) markErased(b *block) {
	if !bf.erasing[b] {
		bf.erased[b] = true
	}
}

// markErasing records that a block has to be rewritten now, and its file overwritten.
func (bf *blockFiles) markErasing(b *block) { bf.erasing[b] = true }

// beginWipe makes all blocks with erased messages due for rewriting.
func (bf *blockFiles) beginWipe() {
	for b := range bf.erased {
		bf.erasing[b] = true
	}
	clear(bf.erased)
}

// tainted reports whether the file of a block contains erased messages.
func (bf *blockFiles) tainted(b *block) bool { return bf.erasing[b] || bf.erased[b] }

func (bf *blockFiles) untaint(b *block) {
	delete(bf.erasing, b)
	delete(bf.erased, b)
}

// retire ends the use of a block. If it may have a file, that becomes garbage.
func (bf *blockFiles) retire(b *block, mayHaveFile bool) {
	b.gone = true
	bf.closeBlock(b)
	if mayHaveFile {
		bf.addGarbage(garbage{b.key(), bf.tainted(b), b.heal, b.size})
	}
	bf.untaint(b)
}

func (bf *blockFiles) addGarbage(g garbage) {
	bf.garbage = append(bf.garbage, g)
	bf.garbageBytes += g.size
}

// findGarbage returns the index of a file in the garbage, or -1.
func (bf *blockFiles) findGarbage(file format.File) int {
	return slices.IndexFunc(bf.garbage, func(g garbage) bool { return g.file == file })
}

// revive takes a file out of the garbage, because the log refers to it (I7).
func (bf *blockFiles) revive(file format.File) {
	bf.garbage = slices.DeleteFunc(bf.garbage, func(g garbage) bool { return g.file == file })
}

// unneeded returns the files that a checkpoint lists as garbage. A replay takes back those of planned blocks.
func (bf *blockFiles) unneeded() (list []garbage) {
	for _, b := range bf.reserved.planned {
		list = append(list, garbage{file: b.key(), wipe: true})
	}
	return append(list, bf.garbage...)
}

// removable moves the garbage that no pin has to read to the front. It returns the number of these files, and their size.
func (bf *blockFiles) removable() (n int, bytes int64) {
	pinned, pinnedBytes := bf.pinnedGarbage()
	if len(pinned) > 0 {
		bf.garbage = append(slices.DeleteFunc(bf.garbage, func(g garbage) bool { return slices.Contains(pinned, g) }), pinned...)
	}
	return len(bf.garbage) - len(pinned), bf.garbageBytes - pinnedBytes
}

// removed forgets the first n files of the garbage, which have so many bytes.
func (bf *blockFiles) removed(n int, bytes int64) {
	bf.garbage = append([]garbage{}, bf.garbage[n:]...)
	bf.garbageBytes -= bytes
}

func (bf *blockFiles) addPin(p *Pin) { bf.pins = append(bf.pins, p) }

func (bf *blockFiles) removePin(p *Pin) {
	bf.pins = slices.DeleteFunc(bf.pins, func(other *Pin) bool { return other == p })
}

// pinnedGarbage returns the garbage that pins still have to read, and its size.
func (bf *blockFiles) pinnedGarbage() (list []garbage, bytes int64) {
	if len(bf.pins) == 0 {
		return nil, 0
	}
	for _, g := range bf.garbage {
		if slices.ContainsFunc(bf.pins, func(p *Pin) bool { return p.needs(g.file) }) {
			list = append(list, g)
			bytes += g.size
		}
	}
	return list, bytes
}

// A listing sorts the names in a stream's folder by what a checkpoint knows about them.
type listing struct {
	known   map[string]bool
	blocks  map[uint32]*block
	garbage []garbage // of the checkpoint
	begun   uint32    // the first id of a block that was begun after the checkpoint
	next    uint32    // the first id that neither a block nor a sorted file has
}

// newListing returns a listing for the blocks of a checkpoint. next is the first id that the checkpoint has not used.
func (bf *blockFiles) newListing(blocks []*block, next uint32) *listing {
	l := &listing{known: map[string]bool{}, blocks: map[uint32]*block{}, garbage: slices.Clone(bf.garbage), begun: next, next: next}
	for _, name := range append(stateNames[:], lossesName) {
		l.known[name], l.known[vfs.Unfinished(name)] = true, true // a crash left them; the next checkpoint removes them
	}
	for _, b := range blocks {
		l.known[b.key().Name()] = true
		l.blocks[b.id] = b
	}
	for _, g := range bf.garbage {
		l.known[g.file.Name()] = true
	}
	return l
}

// avoid keeps new files from getting the name of a file (I6). It reports whether the file was begun after the checkpoint.
func (l *listing) avoid(file format.File) (later bool) {
	older := func(g garbage) bool { return g.file.Block == file.Block && g.file.Generation < file.Generation }
	switch b := l.blocks[file.Block]; {
	case file.Block >= l.begun && file.Block < math.MaxUint32:
		l.next = max(l.next, file.Block+1)
	case b != nil && file.Generation > b.generation:
		b.tried = max(b.tried, file.Generation)
	case b == nil && slices.ContainsFunc(l.garbage, older): // the log has revived that block; nextGeneration avoids garbage
	default:
		return false
	}
	return true
}

// unfinished reports whether name is the file of a block or generation that was
// begun after the last checkpoint. Its messages are also in the log or in the
// previous generation, so the file is not needed. The next checkpoint removes it,
// and until then no new file gets this name.
func (bf *blockFiles) unfinished(l *listing, name string) bool {
	file, ok := format.ParseFile(name)
	if !ok || !l.avoid(file) {
		return false
	}
	bf.addGarbage(garbage{file: file, wipe: true})
	return true
}

// tidy moves files that the state does not mention to quarantine. Files that the
// last checkpoint stopped using stay until the next checkpoint, because after a power
// cut the state before the last one may be the one that is read; see readState.
// toWipe means that the checkpoint has left files that are still to be overwritten.
func (bf *blockFiles) tidy(l *listing, r *Report) (toWipe bool, err error) {
	f := bf.folder.files
	entries, err := f.FS.List(f.Dir)
	if err != nil {
		return false, fmt.Errorf("store: list %s: %w", f.Dir, err)
	}
	there := map[string]bool{}
	sizes := map[string]int64{}
	for _, e := range entries {
		there[e.Name] = true
		sizes[e.Name] = e.Size
	}
	bf.garbage = slices.DeleteFunc(bf.garbage, func(g garbage) bool { return !there[g.file.Name()] })
	toWipe = slices.ContainsFunc(bf.garbage, func(g garbage) bool { return g.wipe })
	for _, e := range entries {
		if l.known[e.Name] || e.Name == quarantineDir || bf.unfinished(l, e.Name) {
			continue
		}
		to, err := f.setAside(e.Name)
		if err != nil {
			return false, fmt.Errorf("store: quarantine %s: %w", e.Name, err)
		}
		f.Logf("store: %s: nobody knows %s: moved to %s", f.Dir, e.Name, to)
		r.Quarantined = append(r.Quarantined, e.Name)
	}
	for _, g := range bf.garbage {
		bf.garbageBytes += sizes[g.file.Name()]
	}
	return toWipe, nil
}

// claimStrays makes each file of a block that the stream does not use garbage, and keeps new files from getting its name.
// The old and the partial state share a folder, and neither knows all files of the other.
func (bf *blockFiles) claimStrays(l *listing) error {
	f := bf.folder.files
	entries, err := f.FS.List(f.Dir)
	if err != nil {
		return fmt.Errorf("store: list %s: %w", f.Dir, err)
	}
	for _, e := range entries {
		file, ok := format.ParseFile(e.Name)
		if !ok || file.Block == math.MaxUint32 {
			continue
		}
		l.avoid(file)
		if !l.known[e.Name] {
			bf.addGarbage(garbage{file: file, wipe: true})
		}
	}
	return nil
}
