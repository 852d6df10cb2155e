package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/base/fields"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
	"peregrine/jetstream/store/seqset"
	"peregrine/jetstream/store/timewheel"
)

const (
	magicState   = 0x54534750 // "PGST"
	stateVersion = 1
	stateHead    = 128
	stateSum     = 8
	stateMax     = 1 << 30

	stateVersionLosses = 2 // of a state with a section for losses
)

// stateNames are the two files that a checkpoint writes, one after the other.
var stateNames = [2]string{"state.a", "state.b"}

// appendState encodes the content of a checkpoint.
// Shape: uvarints, signed ones zigzag: identity, log position, limits (see appendLimits),
// first, last, started, last time, messages, bytes, next block; the set of removed messages;
// the timer wheel; the set of lost messages; garbage: count, and for each file the length of
// its name, its name, wipe + 2 keep; blocks: count, and each as in appendBlock.
func (cp *Checkpointer) appendState(dst []byte, position uint64) []byte {
	dst = cp.freeze(position).append(dst)
	s := cp.stream
	dst = binary.AppendUvarint(dst, uint64(len(s.blocks)))
	for _, b := range s.blocks {
		dst = cp.appendBlock(dst, b, s.blockFiles.tainted(b))
	}
	return dst
}

// frozenState is the content of a checkpoint up to its blocks. The parts that grow with the number
// of messages are not encoded yet, so that a job can do this on its own goroutine.
type frozenState struct {
	front, back   []byte
	deleted, lost seqset.Set
	deadlines     frozenDeadlines
}

func (f *frozenState) append(dst []byte) []byte {
	dst = f.deleted.Append(append(dst, f.front...))
	dst = f.deadlines.merged().Append(dst)
	return append(f.lost.Append(dst), f.back...)
}

func (cp *Checkpointer) freeze(position uint64) *frozenState {
	s := cp.stream
	dst := binary.AppendUvarint(nil, s.identity)
	dst = binary.AppendUvarint(dst, position)
	dst = appendLimits(dst, &s.options.Limits)
	dst = fields.Append(dst, uint64(s.first), uint64(s.last), fields.Bit(s.started))
	dst = binary.AppendVarint(dst, s.lastTime)
	dst = fields.Append(dst, s.msgs, s.bytes, uint64(s.nextBlock))
	f := &frozenState{front: dst, deleted: s.deleted.Clone(), lost: s.lost.Clone(), deadlines: s.expiry.freeze()}
	unneeded := s.blockFiles.unneeded()
	dst = binary.AppendUvarint(nil, uint64(len(unneeded)))
	for _, g := range unneeded {
		name := g.file.Name()
		dst = append(binary.AppendUvarint(dst, uint64(len(name))), name...)
		dst = binary.AppendUvarint(dst, fields.Bit(g.wipe)+2*fields.Bit(g.evidence))
	}
	f.back = dst
	return f
}

// appendBlock encodes a block: id, generation, first, slots, live, bytes, end, sealed,
// ordered, erase, minTime, maxTime, file size, parts of the columns: count, and for each
// the number of chunks covered so far and its place; chunks: count, and for each its
// size and place (format.AppendPlace).
func (cp *Checkpointer) appendBlock(dst []byte, b *block, erase bool) []byte {
	dst = fields.Append(dst, uint64(b.id), uint64(b.generation), uint64(b.first), uint64(b.slots), uint64(b.live),
		uint64(b.bytes), uint64(b.end), fields.Bit(b.sealed), fields.Bit(b.ordered), fields.Bit(erase))
	dst = binary.AppendVarint(dst, b.minTime)
	dst = binary.AppendVarint(dst, b.maxTime)
	dst = binary.AppendUvarint(dst, uint64(b.size))
	dst = binary.AppendUvarint(dst, uint64(len(b.parts)))
	for i := range b.parts {
		dst = binary.AppendUvarint(dst, uint64(b.parts[i].chunks))
		dst = format.AppendPlace(dst, b.parts[i].place)
	}
	dst = binary.AppendUvarint(dst, uint64(len(b.chunks)))
	for _, c := range b.chunks {
		dst = binary.AppendUvarint(dst, uint64(c.size))
		dst = format.AppendPlace(dst, c.place)
	}
	return dst
}

// decodeState is the inverse of appendState. The stream must be new. It checks
// all values that memory use depends on. Errors: ErrCorrupt.
func (cp *Checkpointer) decodeState(b []byte) error {
	r := &fields.Reader{Rest: b}
	s := cp.stream
	s.identity = r.Number()
	cp.position = r.Number()
	limits, ok := limitsOf(r.Take(34))
	s.options.Limits = limits
	s.first, s.last = Seq(r.UpTo(uint64(firstStale))), Seq(r.UpTo(uint64(firstStale)-1))
	s.started = r.Flag()
	s.lastTime = r.Signed()
	s.msgs, s.bytes = r.UpTo(1<<62), r.UpTo(1<<62)
	s.nextBlock = uint32(r.UpTo(math.MaxUint32))
	if r.Failed() || !ok {
		return ErrCorrupt
	}
	var err error
	if s.deleted, r.Rest, err = seqset.Decode(r.Rest); err != nil {
		return ErrCorrupt
	}
	if s.expiry.wheel, r.Rest, err = timewheel.Decode(r.Rest); err != nil {
		return ErrCorrupt
	}
	if s.lost, r.Rest, err = seqset.Decode(r.Rest); err != nil {
		return ErrCorrupt
	}
	for range r.Count(2) {
		file, ok := format.ParseFile(string(r.Bytes()))
		flags := r.UpTo(3)
		if !ok {
			return ErrCorrupt // not a block's file, so it must not be removed
		}
		s.blockFiles.addGarbage(garbage{file: file, wipe: flags&1 != 0, evidence: flags&2 != 0})
	}
	for range r.Count(16) {
		cp.decodeBlock(r)
	}
	cp.takeLosses(r)
	if cp.takeAttachment(r); !r.Done() || s.first > s.last+1 {
		return ErrCorrupt
	}
	return cp.checkBlocks()
}

func (cp *Checkpointer) decodeBlock(r *fields.Reader) {
	b := &block{id: uint32(r.UpTo(math.MaxUint32))}
	b.generation = uint32(r.UpTo(math.MaxUint32))
	b.first = Seq(r.UpTo(uint64(firstStale)))
	b.slots, b.live = int(r.UpTo(math.MaxInt32)), int(r.UpTo(math.MaxInt32))
	b.bytes, b.end = int(r.UpTo(math.MaxInt32)), uint32(r.UpTo(math.MaxUint32))
	b.sealed, b.ordered = r.Flag(), r.Flag()
	s := cp.stream
	if r.Flag() {
		s.blockFiles.markErasing(b)
	}
	b.minTime, b.maxTime = r.Signed(), r.Signed()
	b.size = int64(r.UpTo(1 << 50))
	for range r.Count(11) {
		p := indexPart{chunks: int(r.UpTo(math.MaxInt32))}
		if p.place = format.ReadPlace(r); p.chunks < b.indexed() || !p.place.Written() || p.place.Off+p.place.Room() > b.size {
			r.Fail()
		}
		b.parts = append(b.parts, p)
	}
	end := uint64(0)
	for range r.Count(11) {
		c := &chunk{start: uint32(end), size: uint32(r.UpTo(format.ChunkBytesMax)), done: true}
		c.place = format.ReadPlace(r)
		end += uint64(c.size)
		if end > uint64(b.end) || !c.place.Written() || c.place.Off+c.place.Room() > b.size {
			r.Fail()
		}
		b.chunks = append(b.chunks, c)
	}
	if end != uint64(b.end) || b.indexed() > len(b.chunks) || b.live > b.slots || b.first == 0 ||
		b.slots > slotsMax {
		r.Fail()
	}
	s.blocks = append(s.blocks, b)
}

// checkBlocks reports whether the blocks are consistent with each other and
// with the totals.
func (cp *Checkpointer) checkBlocks() error {
	next, live := Seq(1), uint64(0)
	s := cp.stream
	for _, b := range s.blocks {
		if b.first < next || b.next() > s.last+1 || b.id >= s.nextBlock {
			return ErrCorrupt
		}
		next = b.next()
		live += uint64(b.live)
	}
	if live != s.msgs || (s.msgs > 0 && uint64(s.last-s.first)+1-s.deleted.CountIn(uint64(s.first), uint64(s.last)) != s.msgs) {
		return ErrCorrupt
	}
	return nil
}

// encodeState returns the content of a state file.
// Shape, little-endian: magic u32 | version u16 | cipher u8 | wrapped u8 |
// generation u64 | body u32 | zeros to 32 | the stream's key, encrypted with the
// operator's key, wrapped bytes, zeros to 128 | body, encrypted with the stream's
// key | sum u64, the xxh64 of everything before it | zeros to a multiple of 4 KiB.
// The fixed length matters: a file that keeps its length can be synced without the
// file system's journal.
func (d *disk) encodeState(body []byte, generation uint64) ([]byte, error) {
	return d.encodeStateAs(stateVersion, body, generation)
}

func (d *disk) encodeStateAs(version uint16, body []byte, generation uint64) ([]byte, error) {
	if len(body) > stateMax-vfs.BlockSize { // no opening could read it
		return nil, fmt.Errorf("store: a checkpoint of %d bytes is too large", len(body))
	}
	out := make([]byte, stateHead, stateHead+len(body)+64)
	little.PutUint32(out, magicState)
	little.PutUint16(out[4:], version)
	little.PutUint64(out[8:], generation)
	if d.key.Cipher != NoCipher {
		outer, err := newEncrypter(d.files.Keys[0], d.files.Random)
		if err != nil {
			return nil, err
		}
		out[6] = uint8(d.files.Keys[0].Cipher)
		wrapped, err := outer.Encrypt(nil, append([]byte{uint8(d.key.Cipher)}, d.key.Secret[:]...), out[:8:8])
		if err != nil {
			return nil, err
		}
		out[7] = uint8(copy(out[32:stateHead], wrapped))
		if out, err = d.codec.Encrypter.Encrypt(out, body, out[8:16:16]); err != nil {
			return nil, err
		}
	} else {
		out = append(out, body...)
	}
	little.PutUint32(out[16:], uint32(len(out)-stateHead))
	out = little.AppendUint64(out, xxhash.Sum64(out))
	return append(out, make([]byte, vfs.AlignUp(int64(len(out)))-int64(len(out)))...), nil
}

// openState checks a state file and returns its generation and body. It also
// sets key and codec. Errors: ErrCorrupt, ErrKey, ErrVersion.
func (d *disk) openState(b []byte) (body []byte, generation uint64, err error) {
	if len(b) < stateHead+stateSum || little.Uint32(b) != magicState {
		return nil, 0, ErrCorrupt
	}
	end := stateHead + uint64(little.Uint32(b[16:]))
	if vfs.AlignUp(int64(end)+stateSum) != int64(len(b)) || xxhash.Sum64(b[:end]) != little.Uint64(b[end:]) || !allZero(b[end+stateSum:]) {
		return nil, 0, ErrCorrupt
	}
	if version := little.Uint16(b[4:]); version != stateVersion && version != stateVersionLosses {
		return nil, 0, fmt.Errorf("%w: format %d", ErrVersion, version)
	}
	generation, body = little.Uint64(b[8:]), b[stateHead:end]
	if b[6] == uint8(NoCipher) {
		d.key = Key{}
		return body, generation, nil
	}
	if err := d.unwrap(b); err != nil {
		return nil, 0, err
	}
	inner, err := newEncrypter(d.key, d.files.Random)
	if err != nil {
		return nil, 0, err
	}
	body, ok := inner.Decrypt(nil, body, b[8:16])
	if !ok {
		err = ErrCorrupt
	}
	return body, generation, err
}

func allZero(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }

// unwrap decrypts the stream's key in the head of a state file with the
// operator's keys.
func (d *disk) unwrap(b []byte) error {
	wrapped := min(int(b[7]), stateHead-32)
	for i, k := range d.files.Keys {
		for _, c := range []Cipher{k.Cipher, ChaCha + AES - k.Cipher} {
			if uint8(c) != b[6] {
				continue
			}
			outer, err := newEncrypter(Key{c, k.Secret}, nil)
			if err != nil {
				continue
			}
			bound := append([]byte{}, b[:8]...)
			bound[7] = 0
			if key, ok := outer.Decrypt(nil, b[32:32+wrapped], bound); ok && len(key) == 33 {
				d.key.Cipher = Cipher(key[0])
				copy(d.key.Secret[:], key[1:])
				d.stale = i > 0 || c != k.Cipher
				return nil
			}
		}
	}
	return fmt.Errorf("store: %s: %w", d.files.Dir, ErrKey)
}

// readState reads the newer intact state file. That state may be only in the page
// cache, if the process that wrote it failed to sync it. Until this process has written
// a state itself, all files that an older state needs must therefore stay. found
// reports whether a state file exists. If both copies are damaged, the error tells why.
func (d *disk) readState() (body []byte, found bool, err error) {
	var failed error
	var best *disk
	var raw [2][]byte
	from := 0
	for i, name := range stateNames {
		b, err := vfs.ReadFile(d.files.FS, d.path(name), stateMax)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		found = true
		try := &disk{files: d.files}
		var text []byte
		if err == nil {
			raw[i] = b
			text, try.generation, err = try.openState(b)
		} else if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, vfs.ErrTooLong) {
			err = fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
		if errors.Is(err, ErrVersion) { // the other file may be older
			return nil, true, fmt.Errorf("store: %s: %w", d.path(name), err)
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("store: %s: %w", d.path(name), err))
			continue
		}
		if best == nil || try.generation > best.generation {
			best, body, from = try, text, i
		}
	}
	if best == nil {
		if !found {
			failed = d.vacant()
		}
		return nil, found, failed
	}
	d.generation, d.key, d.stale = best.generation, best.key, best.stale
	if !bytes.Equal(raw[0], raw[1]) {
		d.files.Logf("store: %s: using %s: %v", d.files.Dir, stateNames[from], cmp.Or(failed, errOtherCopy))
		d.stale, d.onlyCopy = true, stateNames[from]
	}
	return body, true, nil
}

// errOtherCopy explains two copies that differ although neither is damaged.
var errOtherCopy = errors.New("the other copy is older or missing, which is harmless after a crash")

// syncOnlyCopy syncs a state whose checkpoint was interrupted. A replica's next records continue that state, and do not fit the
// older one that a power cut would bring back. On a full disk, the next checkpoint may be far away.
func (d *disk) syncOnlyCopy() error {
	f, err := d.files.FS.Open(d.path(d.onlyCopy), vfs.Write)
	if err != nil {
		return err
	}
	return errors.Join(f.SyncData(), f.Close())
}

// Exists reports whether there is a state file, intact or damaged, in a
// stream's folder.
func Exists(f Files) (bool, error) {
	for _, name := range stateNames {
		if _, err := f.FS.Stat(path.Join(f.Dir, name)); err == nil {
			return true, nil
		} else if !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
	}
	return false, nil
}

// vacant returns an error if the folder exists and is not empty.
func (d *disk) vacant() error {
	entries, err := d.files.FS.List(d.files.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && len(entries) > 0 {
		err = fmt.Errorf("store: %s: no state beside %s: %w", d.files.Dir, entries[0].Name, ErrCorrupt)
	}
	return err
}
