package commitlog

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/vfs"
)

// Sizes and limits of the format, in bytes. See doc.go for the pictures.
const (
	version = 1

	segmentHead  = 2 * vfs.BlockSize // two copies of the segment's header
	batchHead    = 64
	recordHead   = 32
	recordAlign  = 8
	segmentMax   = 1 << 32
	blockSumAt   = vfs.BlockSize - 8
	magicBatch   = 0x42434750 // "PGCB"
	magicSegment = 0x53434750 // "PGCS"
	magicMeta    = 0x4d434750 // "PGCM"

	flagForwarded = 1
	flagDropped   = 2
	flagsKnown    = flagForwarded | flagDropped

	// RecordBytesMax is the longest payload of one record.
	RecordBytesMax = 256 << 20
	// BatchBytesMax bounds the records of one Append, headers included.
	BatchBytesMax = 512 << 20
)

var little = binary.LittleEndian

// recordSize returns the size in the log of a record with a payload of n bytes.
func recordSize(n int) int { return recordHead + (n+recordAlign-1)&^(recordAlign-1) }

// binding returns the number with which the checksums of a segment begin. It
// binds them to the log and the segment number.
func binding(log, segment uint64) uint64 {
	var b [16]byte
	little.PutUint64(b[0:], log)
	little.PutUint64(b[8:], segment)
	return xxhash.Sum64(b[:])
}

// recordHeader is the fixed part of a record.
//
// Shape, little-endian: len u32 | kind u8 | flags u8 | zero u16 | owner u64 |
// chain u64 | sum u64. len is the payload's; chain is the sum of the record
// before, or the batch's seed; sum covers binding, offset, the 24 bytes before
// it and the xxh64 of the payload.
type recordHeader struct {
	length int
	kind   Kind
	flags  uint8
	owner  OwnerID
	chain  uint64
	sum    uint64
}

// putRecordHead writes a header to b[:recordHead] and returns its checksum.
// payload is the xxh64 of the payload.
func putRecordHead(b []byte, h recordHeader, bind uint64, off int64, payload uint64) uint64 {
	b = b[:recordHead:recordHead]
	little.PutUint32(b[0:], uint32(h.length))
	b[4], b[5], b[6], b[7] = byte(h.kind), h.flags, 0, 0
	little.PutUint64(b[8:], uint64(h.owner))
	little.PutUint64(b[16:], h.chain)
	sum := recordSum(b, bind, off, payload)
	little.PutUint64(b[24:], sum)
	return sum
}

func recordSum(b []byte, bind uint64, off int64, payload uint64) uint64 {
	var s [48]byte
	little.PutUint64(s[0:], bind)
	little.PutUint64(s[8:], uint64(off))
	copy(s[16:40], b[:24])
	little.PutUint64(s[40:], payload)
	return xxhash.Sum64(s[:])
}

// recordHeadOf decodes a header without checking it.
func recordHeadOf(b []byte) recordHeader {
	b = b[:recordHead]
	return recordHeader{
		length: int(min(little.Uint32(b), 1<<30)), // a damaged length must not overflow an int of 32 bits
		kind:   Kind(b[4]),
		flags:  b[5],
		owner:  OwnerID(little.Uint64(b[8:])),
		chain:  little.Uint64(b[16:]),
		sum:    little.Uint64(b[24:]),
	}
}

// checkRecord reports whether b, a header with its payload at off, is what was
// written there.
func checkRecord(b []byte, bind uint64, off int64) bool {
	h := recordHeadOf(b)
	payload := xxhash.Sum64(b[recordHead : recordHead+h.length])
	return b[6]|b[7] == 0 && h.flags&^flagsKnown == 0 && recordSum(b, bind, off, payload) == h.sum
}

// batchHeader begins each batch, at a block boundary.
//
// Shape, little-endian: magic u32 | version u16 | zero u16 | bytes u32 | count
// u32 | epoch u64 | base u64 | prev u64 | chain u64 | synced u64 | sum u64.
type batchHeader struct {
	bytes  int64    // of header and records, without the padding to a block
	count  int      // records
	epoch  uint64   // number of openings before this batch
	base   Position // start of this epoch; batches of older epochs from here on are invalid
	prev   Position // end of the log before this batch
	chain  uint64   // checksum of the record, or the seed, before this batch
	synced Position // all data below it were on disk when this batch was written
}

func putBatchHead(b []byte, h batchHeader, bind uint64, off int64) {
	b = b[:batchHead:batchHead]
	little.PutUint32(b[0:], magicBatch)
	little.PutUint16(b[4:], version)
	little.PutUint16(b[6:], 0)
	little.PutUint32(b[8:], uint32(h.bytes))
	little.PutUint32(b[12:], uint32(h.count))
	little.PutUint64(b[16:], h.epoch)
	little.PutUint64(b[24:], uint64(h.base))
	little.PutUint64(b[32:], uint64(h.prev))
	little.PutUint64(b[40:], h.chain)
	little.PutUint64(b[48:], uint64(h.synced))
	little.PutUint64(b[56:], batchSum(b, bind, off))
}

func batchSum(b []byte, bind uint64, off int64) uint64 {
	var s [16 + 56]byte
	little.PutUint64(s[0:], bind)
	little.PutUint64(s[8:], uint64(off))
	copy(s[16:], b[:56])
	return xxhash.Sum64(s[:])
}

// seed returns the chain value of the first record. It depends only on values
// that are known when the batch begins.
func (h *batchHeader) seed(bind uint64, off int64) uint64 {
	var s [48]byte
	little.PutUint64(s[0:], bind)
	little.PutUint64(s[8:], uint64(off))
	little.PutUint64(s[16:], h.epoch)
	little.PutUint64(s[24:], uint64(h.base))
	little.PutUint64(s[32:], uint64(h.prev))
	little.PutUint64(s[40:], h.chain)
	return xxhash.Sum64(s[:])
}

// batchHeadOf decodes the header at off in a segment of size bytes. It returns
// false if there is no valid header for this place.
func batchHeadOf(b []byte, bind uint64, off, size int64) (batchHeader, bool) {
	b = b[:batchHead]
	if little.Uint32(b) != magicBatch || little.Uint32(b[4:]) != version ||
		little.Uint64(b[56:]) != batchSum(b, bind, off) {
		return batchHeader{}, false
	}
	h := batchHeader{
		bytes:  int64(little.Uint32(b[8:])),
		count:  int(little.Uint32(b[12:])),
		epoch:  little.Uint64(b[16:]),
		base:   Position(little.Uint64(b[24:])),
		prev:   Position(little.Uint64(b[32:])),
		chain:  little.Uint64(b[40:]),
		synced: Position(little.Uint64(b[48:])),
	}
	return h, h.bytes >= batchHead && h.bytes <= size-off
}

// segmentHeader identifies a segment file. It fills a block. Each file has two
// copies.
//
// Shape, little-endian: magic u32 | version u16 | zero u16 | log u64 | number u64 |
// slot u64 | size u64 | copy u64 | synced u64 | active u64 | epoch u64 | zeros | sum
// u64 of all earlier bytes.
type segmentHeader struct {
	log    uint64
	number uint64
	slot   uint64 // number in the file's name, so that a copied file is noticed
	size   int64
	// made is the state of the log when the segment was prepared: everything below
	// synced was on disk, and the segment active was being written. Both are 0 for
	// the first segment.
	made made
}

// made is the state of the log when a segment was prepared. It proves how far the
// log had been written.
type made struct {
	synced Position
	active uint64
	epoch  uint64
}

func putSegmentHead(b []byte, h segmentHeader, copy int) {
	b = startBlock(b, magicSegment)
	little.PutUint64(b[8:], h.log)
	little.PutUint64(b[16:], h.number)
	little.PutUint64(b[24:], h.slot)
	little.PutUint64(b[32:], uint64(h.size))
	little.PutUint64(b[40:], uint64(copy))
	little.PutUint64(b[48:], uint64(h.made.synced))
	little.PutUint64(b[56:], h.made.active)
	little.PutUint64(b[64:], h.made.epoch)
	endBlock(b)
}

func segmentHeadOf(b []byte, copy int) (segmentHeader, bool) {
	if !blockValid(b, magicSegment) || little.Uint64(b[40:]) != uint64(copy) {
		return segmentHeader{}, false
	}
	h := segmentHeader{
		log:    little.Uint64(b[8:]),
		number: little.Uint64(b[16:]),
		slot:   little.Uint64(b[24:]),
		size:   int64(little.Uint64(b[32:])),
		made:   made{Position(little.Uint64(b[48:])), little.Uint64(b[56:]), little.Uint64(b[64:])},
	}
	ok := h.size > segmentHead && h.size <= segmentMax && h.size%vfs.BlockSize == 0 &&
		h.number > 0 && h.number < 1<<32
	return h, ok
}

// metadata describes the log. It fills a block of the file "meta", which has two
// copies.
//
// Shape, little-endian: magic u32 | version u16 | zero u16 | generation u64 |
// log u64 | epoch u64 | first u64 | last u64 | clean u64 | chain u64 | copy u64 |
// base u64 | wipe u64 | zeros | sum u64 of all earlier bytes.
type metadata struct {
	generation uint64   // the newer copy has the larger one
	log        uint64   // random identity of this log
	epoch      uint64   // number of openings
	first      uint64   // oldest segment with records
	last       uint64   // newest prepared segment
	clean      Position // end of the log when it was closed; 0 while it is open
	chain      uint64   // checksum at that end
	base       Position // end of the log when this epoch began; everything before was on disk
	wipe       uint64   // segments up to this number contain erased records, see Log.Forget
}

func putMeta(b []byte, m metadata, copy int) {
	b = startBlock(b, magicMeta)
	for i, v := range []uint64{m.generation, m.log, m.epoch, m.first, m.last, uint64(m.clean), m.chain, uint64(copy)} {
		little.PutUint64(b[8+8*i:], v)
	}
	little.PutUint64(b[72:], uint64(m.base))
	little.PutUint64(b[80:], m.wipe)
	endBlock(b)
}

func metaOf(b []byte, copy int) (metadata, bool) {
	if !blockValid(b, magicMeta) || little.Uint64(b[64:]) != uint64(copy) {
		return metadata{}, false
	}
	return metadata{
		generation: little.Uint64(b[8:]),
		log:        little.Uint64(b[16:]),
		epoch:      little.Uint64(b[24:]),
		first:      little.Uint64(b[32:]),
		last:       little.Uint64(b[40:]),
		clean:      Position(little.Uint64(b[48:])),
		chain:      little.Uint64(b[56:]),
		base:       Position(little.Uint64(b[72:])),
		wipe:       little.Uint64(b[80:]),
	}, true
}

// startBlock clears a block and begins it with magic and version.
func startBlock(b []byte, magic uint32) []byte {
	b = b[:vfs.BlockSize]
	clear(b)
	little.PutUint32(b, magic)
	little.PutUint16(b[4:], version)
	return b
}

func endBlock(b []byte) {
	little.PutUint64(b[blockSumAt:], xxhash.Sum64(b[:blockSumAt]))
}

func blockValid(b []byte, magic uint32) bool {
	return len(b) >= vfs.BlockSize && little.Uint32(b) == magic && little.Uint32(b[4:]) == version &&
		little.Uint64(b[blockSumAt:]) == xxhash.Sum64(b[:blockSumAt])
}
