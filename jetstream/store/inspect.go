package store

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"sort"

	"peregrine/internal/base/machine"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
	"peregrine/jetstream/store/seqset"
)

// Severity tells how bad a Finding is.
type Severity uint8

const (
	// Note is a leftover of a crash or of a running server, and not a fault.
	Note Severity = iota
	// Repairable is damage that the server repairs without loss when it opens
	// the stream.
	Repairable
	// Damage means that stored data cannot be read.
	Damage
)

// String returns the word for reports.
func (s Severity) String() string { return [...]string{"note", "repairable", "damage"}[s] }

// A Finding is a fact about a file that an operator should know.
type Finding struct {
	Severity Severity
	File     string // name in the file system
	Offset   int64  // in bytes from the beginning of the file, -1 for the whole file
	Text     string
	Lost     seqset.Range // messages that cannot be read, {0, 0} if there are none
}

// An Inspection is what Inspect found in a stream's folder.
type Inspection struct {
	Identity   uint64
	Generation uint64 // generation of the newer intact state
	Position   uint64 // log position up to which the files contain all changes
	Cipher     Cipher // cipher of the stream's own key
	// Locked is true if no key opens the state. In that case only sums were
	// checked, and the fields below are empty.
	Locked bool
	State  State // state at the checkpoint; FirstTime and Subjects need the columns of all blocks
	Limits Limits
	Lost   []seqset.Range // messages that were already marked as lost
	Blocks []BlockInfo

	Bytes    int64 // bytes read
	Findings []Finding
	Omitted  int // number of findings beyond findingsMax
}

// findingsMax limits how many findings of one stream are kept.
const findingsMax = 1000

// A BlockInfo describes one block at the time of the checkpoint.
type BlockInfo struct {
	File        string // base name
	First, Next Seq    // sequences [First, Next)
	Msgs        int    // existing messages
	Bytes       int    // size of all records
	Live        int    // size of the records of existing messages
	Chunks      int
	Stored      int64 // size of all chunks on disk
	Packed      int   // number of compressed or encrypted chunks
	Sealed      bool
}

// An Inspector gets what Inspect reads. Functions that are nil are not called.
type Inspector struct {
	// Shallow limits the inspection to the state files.
	Shallow bool
	// Record is called for each record of a block, including records of removed
	// messages. m is borrowed. offset is the place of the record in the file, or
	// that of its chunk if the chunk is compressed or encrypted.
	Record func(file string, offset int64, m *Message, live bool) error
	// Read is called with the number of bytes read since the last call.
	Read func(bytes int64)
}

// inspection is a running Inspect.
type inspection struct {
	*Messages
	*Inspection
	tell     Inspector
	subjects map[string]struct{}
	stored   *columns // columns of the current block, nil if there are none
	vague    []int    // findings whose range of messages has no known end yet
}

// Inspect reads all files in a stream's folder without changing anything. It
// checks every sum, and whether the state, the columns and the records agree.
// Damage is returned as Findings and not as an error. Errors: errors of the file
// system that are not damage, and errors returned by the functions in tell.
func Inspect(f Files, tell Inspector) (*Inspection, error) {
	in := &inspection{Messages: newOnDisk(Options{}, f), Inspection: &Inspection{}, tell: tell, subjects: map[string]struct{}{}}
	defer in.closeAll()
	good, err := in.states()
	if err != nil {
		return nil, err
	}
	if !good {
		return in.Inspection, in.lockedBlocks()
	}
	if err := in.folder(); err != nil {
		return nil, err
	}
	for _, b := range in.blocks {
		if err := in.block(b); err != nil {
			return nil, err
		}
	}
	in.Inspection.State.Subjects = len(in.subjects)
	return in.Inspection, nil
}

func (in *inspection) closeAll() {
	for _, b := range in.blocks {
		in.blockFiles.closeBlock(b)
	}
}

func (in *inspection) find(severity Severity, file string, offset int64, format string, args ...any) *Finding {
	if len(in.Findings) == findingsMax {
		in.Omitted++
		return &Finding{}
	}
	in.Findings = append(in.Findings, Finding{Severity: severity, File: file, Offset: offset, Text: fmt.Sprintf(format, args...)})
	return &in.Findings[len(in.Findings)-1]
}

func (in *inspection) read(n int64) {
	in.Inspection.Bytes += n
	if in.tell.Read != nil {
		in.tell.Read(n)
	}
}

// states reads both copies of the state and decodes the newer intact one. It
// returns false if neither can be opened.
func (in *inspection) states() (bool, error) {
	type version struct {
		name string
		body []byte
		disk *disk
	}
	var all []version
	for _, name := range stateNames {
		full := in.path(name)
		b, err := vfs.ReadFile(in.files.FS, full, stateMax)
		if errors.Is(err, fs.ErrNotExist) {
			in.find(Repairable, full, -1, "is missing")
			continue
		}
		if err != nil && !errors.Is(err, vfs.ErrTooLong) && !errors.Is(err, io.ErrUnexpectedEOF) && !unreadable(err) {
			return false, err
		}
		in.read(int64(len(b)))
		d := &disk{files: in.files}
		body, generation, err := d.openState(b)
		d.generation = generation
		switch {
		case errors.Is(err, ErrKey):
			in.Locked = true
			in.find(Note, full, -1, "cannot be opened with the keys given: only sums are checked")
		case errors.Is(err, ErrVersion):
			return false, fmt.Errorf("%s: %w", full, err)
		case err != nil:
			in.find(Repairable, full, 0, "this copy of the state is not valid")
		default:
			all = append(all, version{name, body, d})
		}
	}
	slices.SortStableFunc(all, func(a, b version) int { return cmp.Compare(b.disk.generation, a.disk.generation) })
	if len(all) == 2 && all[0].disk.generation != all[1].disk.generation {
		in.find(Note, in.path(all[1].name), 0, "holds checkpoint %d, the other copy %d: the last one was interrupted",
			all[1].disk.generation, all[0].disk.generation)
	}
	for _, v := range all {
		in.generation, in.key = v.disk.generation, v.disk.key
		err := in.checkpoints.decodeState(v.body)
		if err == nil {
			return true, in.summary()
		}
		in.find(Damage, in.path(v.name), stateHead, "the state contradicts itself: %v", err)
		in.Messages = newOnDisk(Options{}, in.files)
	}
	if !in.Locked {
		in.find(Damage, in.files.Dir, -1, "no copy of the state can be used: the stream cannot be opened")
	}
	return false, nil
}

// unreadable reports whether an error means damaged data or a damaged disk.
func unreadable(err error) bool { return isBroken(err) || machine.IsIOFailure(err) }

// summary copies the figures of the state into the result.
func (in *inspection) summary() error {
	in.disk.bind = in.identity
	var err error
	if in.codec, err = in.newCodec(); err != nil {
		return err
	}
	i := in.Inspection
	i.Identity, i.Generation, i.Position, i.Cipher = in.identity, in.generation, in.checkpoints.position, in.key.Cipher
	i.Limits = in.options.Limits
	i.State = State{Msgs: in.msgs, Bytes: in.Messages.bytes, First: in.first, Last: in.last, LastTime: in.lastTime, NumDeleted: in.deleted.Len()}
	in.lost.Each(0, uint64(in.last), func(r seqset.Range) bool {
		i.Lost = append(i.Lost, r)
		in.find(Damage, in.files.Dir, -1, "messages were found lost earlier").Lost = r
		return true
	})
	return nil
}

// folder looks for files that the state does not mention.
func (in *inspection) folder() error {
	entries, err := in.files.FS.List(in.files.Dir)
	if err != nil {
		return err
	}
	l := in.blockFiles.newListing(in.blocks, in.nextBlock)
	for _, e := range entries {
		full := in.path(e.Name)
		switch {
		case l.known[e.Name]:
		case e.Name == quarantineDir && e.Dir:
			in.find(Note, full, -1, "holds files that an earlier opening did not know")
		case in.blockFiles.unfinished(l, e.Name):
			in.find(Note, full, -1, "was begun after the last checkpoint: the log has what is in it")
		default:
			in.find(Repairable, full, -1, "nothing refers to it: it will be moved to %s", path.Join(in.files.Dir, quarantineDir))
		}
	}
	return nil
}

// block checks one block: its file, chunks, records and columns.
func (in *inspection) block(b *block) error {
	info := BlockInfo{File: b.key().Name(), First: b.first, Next: b.next(), Msgs: b.live, Live: b.bytes,
		Bytes: int(b.end), Chunks: len(b.chunks), Sealed: b.sealed}
	full := in.path(info.File)
	if in.tell.Shallow {
		for _, c := range b.chunks {
			info.Stored += c.place.Room()
		}
	} else if b.size > 0 {
		size, err := in.fileSize(b, full)
		if err != nil {
			return err
		}
		if in.stored, err = in.columnsAt(b, full, size); err != nil {
			return err
		}
		found := &columns{ids: map[string]uint32{}}
		for _, c := range b.chunks {
			info.Stored += c.place.Room()
			if err := in.chunk(b, c, full, size, found, &info); err != nil {
				return err
			}
		}
		in.sharpen(b.next())
		in.compare(b, full, found)
		in.blockFiles.closeBlock(b)
	}
	in.Blocks = append(in.Blocks, info)
	return nil
}

// fileSize returns the size of a block's file, or 0 if the file is missing.
func (in *inspection) fileSize(b *block, full string) (int64, error) {
	e, err := in.files.FS.Stat(full)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		in.find(Damage, full, -1, "is missing").Lost = in.liveRange(b.first, b.next())
		return 0, nil
	case err != nil:
		return 0, err
	case e.Dir:
		in.find(Damage, full, -1, "is a folder").Lost = in.liveRange(b.first, b.next())
		return 0, nil
	case e.Size < b.size:
		in.find(Damage, full, e.Size, "ends here, %d bytes early", b.size-e.Size)
	}
	return e.Size, nil
}

// columnsAt reads the columns of a block. It returns nil if there are none or if
// they are damaged.
func (in *inspection) columnsAt(b *block, full string, size int64) (*columns, error) {
	if len(b.parts) == 0 || size == 0 {
		return nil, nil
	}
	at := int64(0)
	ix, err := b.readColumns(func(p format.Place) ([]byte, error) {
		if at = p.Off; at+p.Room() > size {
			return nil, ErrCorrupt
		}
		in.read(p.Room())
		return in.readChunk(nil, b, format.KindColumns, p)
	})
	if err == nil {
		return ix, nil
	}
	if !unreadable(err) {
		return nil, err
	}
	in.find(Repairable, full, at, "the index is not valid: it is made again from the records")
	return nil, nil
}

// chunk checks a chunk and adds its records to found.
func (in *inspection) chunk(b *block, c *chunk, full string, size int64, found *columns, info *BlockInfo) error {
	p := c.place
	if p.Off+p.Room() > size {
		if size > 0 {
			in.lostBetween(b, full, p.Off, b.first+Seq(len(found.Offset)), c.start, c.start+c.size, "chunk is beyond the end of the file")
		}
		return nil
	}
	records, err := in.readChunk(nil, b, format.KindRecords, p)
	in.read(p.Room())
	packed := in.packed(b, p)
	if packed {
		info.Packed++
	}
	if err != nil {
		if !unreadable(err) {
			return err
		}
		return in.badChunk(b, c, full, found, packed, err)
	}
	good := 0
	return in.records(b, c, records, full, found, packed, &good, func(offset int64, from, to uint32, text string) {
		in.lostBetween(b, full, offset, b.first+Seq(len(found.Offset)), from, to, text)
	})
}

// packed reports whether the chunk at p is compressed or encrypted, so that an
// offset in the block is not an offset in the file.
func (in *inspection) packed(b *block, p format.Place) bool {
	var head [format.ChunkHead]byte
	if b.file == nil {
		return false
	}
	n, _ := b.file.ReadAt(head[:], p.Off) // readChunk has already reported errors
	return n == format.ChunkHead && format.Packed(head[:])
}

// badChunk reports a damaged chunk. If the chunk is neither compressed nor
// encrypted, its records have sums of their own. badChunk then still passes good
// records to the Inspector, although the server would not deliver them, and
// reports the place of the first bad record.
func (in *inspection) badChunk(b *block, c *chunk, full string, found *columns, packed bool, cause error) error {
	p, from := c.place, len(found.Offset)
	text, offset := cause.Error(), p.Off
	raw := make([]byte, p.Stored)
	if !packed && b.file != nil && p.Stored == c.size {
		if _, err := b.file.ReadAt(raw, p.Off+format.ChunkHead); err == nil {
			good, bad := 0, 0
			if err := in.records(b, c, raw, full, found, false, &good, func(at int64, _, _ uint32, _ string) {
				if bad++; bad == 1 {
					offset = at
				}
			}); err != nil {
				return err
			}
			text += fmt.Sprintf("; %d of its records are good, %d places are not", good, bad)
		}
	}
	in.lostBetween(b, full, offset, b.first+Seq(from), c.start, c.start+c.size, text)
	found.pad(in.slotsBelow(b, c.start+c.size, len(found.Offset)), c.start+c.size)
	return nil
}

// records checks the records of a chunk and adds them to found. It calls bad
// for bytes that are not a record, with their offset in the file and their
// range in the block.
func (in *inspection) records(b *block, c *chunk, records []byte, full string, found *columns, packed bool,
	good *int, bad func(offset int64, from, to uint32, text string)) error {
	var m Message
	for at := uint32(0); at < c.size; {
		offset := c.place.Off
		if !packed {
			offset += format.ChunkHead + int64(at)
		}
		n := uint32(format.RecordLen(records[min(int(at), len(records)):]))
		if n == 0 || at+n > c.size {
			bad(offset, c.start+at, c.start+c.size, "record's head is not valid")
			return nil
		}
		record := records[at : at+n]
		seq, gone := format.ErasedRecord(record, in.identity)
		err := error(nil)
		if !gone {
			err = format.RecordOf(record, &m, in.identity)
			seq = m.Seq
		}
		slot := int64(seq) - int64(b.first)
		switch {
		case err != nil || slot < int64(len(found.Offset)) || slot >= int64(b.slots):
			bad(offset, c.start+at, c.start+at+n, "record is not valid")
		case gone:
			*good++
			found.pad(int(slot), c.start+at)
			found.push(c.start+at, format.SlotAbsent|format.SlotErased, format.ChainNone)
		default:
			*good++
			found.pad(int(slot), c.start+at)
			if err := in.record(found, c.start+at, &m, full, offset); err != nil {
				return err
			}
		}
		at += n
	}
	return nil
}

// record handles one good record.
func (in *inspection) record(found *columns, at uint32, m *Message, full string, offset int64) error {
	in.sharpen(m.Seq)
	found.push(at, found.word(m), format.ChainFar)
	live := in.live(m.Seq)
	if live {
		in.subjects[string(m.Subject)] = struct{}{}
		if in.Inspection.State.FirstTime == 0 {
			in.Inspection.State.FirstTime = m.Time
		}
	}
	if in.tell.Record == nil {
		return nil
	}
	return in.tell.Record(full, offset, m, live)
}

// live reports whether a message exists according to the state.
func (in *inspection) live(seq Seq) bool {
	return seq >= in.first && seq <= in.last && !in.deleted.Contains(uint64(seq))
}

// lostBetween reports damaged records in [from, to) of a block. first is the
// first message that may be affected. The columns, if they exist, tell which
// messages have their records there.
func (in *inspection) lostBetween(b *block, full string, offset int64, first Seq, from, to uint32, text string) {
	end := b.next()
	switch ix := in.stored; {
	case ix != nil && len(ix.Offset) > 0 && to <= ix.Offset[len(ix.Offset)-1]:
		first = b.first + Seq(in.slotsBelow(b, from, 0))
		end = b.first + Seq(in.slotsBelow(b, to, 0))
	default:
		in.vague = append(in.vague, len(in.Findings)) // sharpen sets the end when the next good record is found
	}
	f := in.find(Damage, full, offset, "%s", text)
	f.Lost = in.liveRange(first, end)
}

// sharpen ends the open ranges of findings before seq.
func (in *inspection) sharpen(seq Seq) {
	for _, i := range in.vague {
		if i < len(in.Findings) {
			f := &in.Findings[i]
			f.Lost = in.liveRange(Seq(f.Lost.First), min(Seq(f.Lost.Last)+1, seq))
		}
	}
	in.vague = in.vague[:0]
}

// slotsBelow returns the number of slots whose records begin before offset,
// according to the columns. Without columns it returns otherwise.
func (in *inspection) slotsBelow(b *block, offset uint32, otherwise int) int {
	if in.stored == nil {
		return otherwise
	}
	n := sort.Search(len(in.stored.Offset), func(i int) bool { return in.stored.Offset[i] >= offset })
	return min(n, b.slots)
}

// liveRange shortens [first, end) so that it begins and ends with an existing
// message. It returns {0, 0} if there is none.
func (in *inspection) liveRange(first, end Seq) seqset.Range {
	first = max(first, in.first)
	first = Seq(in.deleted.NextAbsent(uint64(first)))
	end = min(end, in.last+1)
	for end > first && !in.live(end-1) {
		end = Seq(in.deleted.PrevAbsent(uint64(end-1))) + 1
	}
	if first >= end {
		return seqset.Range{}
	}
	return seqset.Range{First: uint64(first), Last: uint64(end - 1)}
}

// compare checks that the columns agree with the records.
func (in *inspection) compare(b *block, full string, found *columns) {
	stored := in.stored
	if stored == nil {
		return
	}
	n := min(len(stored.Offset), len(found.Offset))
	for slot := range n {
		seq := b.first + Seq(slot)
		if !in.live(seq) || found.Subject[slot]&format.SlotAbsent != 0 {
			continue
		}
		s, f := stored.Subject[slot], found.Subject[slot]
		const flags = format.SlotHeader | format.SlotTTL | format.SlotFlag
		if s&format.SlotAbsent != 0 || stored.Offset[slot] != found.Offset[slot] || s&flags != f&flags ||
			stored.Names.At(s&format.SlotName) != found.Names.At(f&format.SlotName) {
			in.find(Damage, full, b.parts[0].place.Off, "the index contradicts the record of message %d", seq).Lost =
				seqset.Range{First: uint64(seq), Last: uint64(seq)}
			return
		}
	}
}

// lockedBlocks checks the sums of the chunks in a folder whose state cannot be
// read.
func (in *inspection) lockedBlocks() error {
	entries, err := in.files.FS.List(in.files.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !e.Dir && path.Ext(e.Name) == ".blk" {
			if err := in.lockedBlock(in.path(e.Name), e.Size); err != nil {
				return err
			}
		}
	}
	return nil
}
