package natsstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"github.com/klauspost/compress/s2"

	"peregrine/jetstream/store"
)

// The folder of a raft group has these files:
//
//	meta.* msgs/                     the log, as a stream: the message n is the record with the index n
//	snapshots/snap.<term>.<index>    term u64 | index u64 | size of peers u32 | peers | state | checksum
//	peers.idx                        size of the cluster u32 | number of peers u32 | their ids
//
// Shape of a record: leader's id | term u64 | commit u64 | previous term u64 | previous index u64 | number of entries u16,
// and for each entry: size u32 | type u8 | data. The data of a normal entry begins with its operation.

const (
	peerBytes       = 8
	recordHeadBytes = peerBytes + 4*8 + 2

	entryNormal   = 0
	entrySnapshot = 6
)

// Operations of normal entries.
const (
	opAssignStream      = 0
	opAssignConsumer    = 1
	opRemoveStream      = 2
	opRemoveConsumer    = 3
	opMessage           = 4
	opAssignCompressed  = 9 // a consumer
	opUpdateStream      = 11
	opCompressedMessage = 14
	opBatchMessage      = 16
	opBatchCommit       = 17
)

var errRecord = errors.New("its format is unknown")

// openLog opens the log of a group. Its findings go to found.
func (f *Folder) openLog(dir string, found func(Finding)) (log *Stream, ok bool, err error) {
	name := path.Base(dir)
	log = &Stream{Account: name, Name: name, Dir: dir, folder: &Folder{FS: f.FS, Secrets: f.Secrets, Found: found}}
	ok, err = log.Open(func(int64) error { return nil })
	return log, ok, err
}

// readLog calls visit for each entry of the records after an index. It returns the position of the last record, or 0.
// skipped is the first index that the log lacks although it has later ones, or 0.
func readLog(log *Stream, after uint64, visit func(kind byte, data []byte) error) (term, index, skipped uint64, err error) {
	err = log.Read(func(m *store.Message) error {
		if uint64(m.Seq) <= after {
			return nil
		}
		if next := max(index, after) + 1; uint64(m.Seq) != next {
			skipped = cmp.Or(skipped, next)
		}
		if err := eachEntry(m.Payload, visit); err != nil {
			return fmt.Errorf("record %d: %w", m.Seq, err)
		}
		term, index = little.Uint64(m.Payload[peerBytes:]), uint64(m.Seq)
		return nil
	}, func(int64) error { return nil })
	return term, index, skipped, err
}

func eachEntry(record []byte, visit func(kind byte, data []byte) error) error {
	if len(record) < recordHeadBytes {
		return errRecord
	}
	rest := record[recordHeadBytes:]
	for range little.Uint16(record[recordHeadBytes-2:]) {
		if len(rest) < 5 {
			return errRecord
		}
		size := int64(little.Uint32(rest))
		if rest = rest[4:]; size == 0 || size > int64(len(rest)) {
			return errRecord
		}
		if err := visit(rest[0], rest[1:size]); err != nil {
			return err
		}
		rest = rest[size:]
	}
	return nil
}

// readSnapshot returns the newest snapshot of a group. index is 0 without one.
func (f *Folder) readSnapshot(dir string) (term, index uint64, state []byte, err error) {
	newest := ""
	for _, e := range f.list(path.Join(dir, "snapshots")) {
		var t, i uint64
		if _, err := fmt.Sscanf(e.Name(), "snap.%d.%d", &t, &i); err == nil && e.Name() == fmt.Sprintf("snap.%d.%d", t, i) &&
			cmp.Or(cmp.Compare(t, term), cmp.Compare(i, index)) > 0 {
			term = t
			index = i
			newest = e.Name()
		}
	}
	if index == 0 {
		return 0, 0, nil, nil
	}
	const head = 20
	file, err := f.read(path.Join(dir, "snapshots", newest), stateMax, nil)
	end := len(file) - sumBytes
	if err == nil && (end < head || !bytes.Equal(checksum(path.Base(dir), file[:end]), file[end:]) ||
		int64(little.Uint32(file[16:])) > int64(end-head)) {
		err = errors.New("its checksum is wrong")
	}
	if err != nil {
		return 0, 0, nil, fmt.Errorf("%s: %w", newest, err)
	}
	return term, index, file[head+int(little.Uint32(file[16:])) : end], nil
}

// readPeers returns the ids of the servers of a group.
func (f *Folder) readPeers(dir string) (peers []string, err error) {
	file, err := f.read(path.Join(dir, "peers.idx"), metaMax, nil)
	if err == nil && (len(file) < 8 || int64(little.Uint32(file[4:])) > int64(len(file)-8)/peerBytes) {
		err = errRecord
	}
	if err != nil {
		return nil, fmt.Errorf("peers.idx: %w", err)
	}
	for i := range int(little.Uint32(file[4:])) {
		peers = append(peers, string(file[8+i*peerBytes:][:peerBytes]))
	}
	return peers, nil
}

// decompress decodes one block of S2 with at most limit bytes.
func decompress(block []byte, limit int) ([]byte, error) {
	if size, err := s2.DecodedLen(block); err != nil || size > limit {
		return nil, errRecord
	}
	return s2.Decode(nil, block)
}

// messageTime returns the time of the message in a normal entry of a stream's log, or 0 if the entry has no message.
//
// Shape: operation | last sequence u64 | time i64 | …, where all but the operation may be compressed. In a batch, this
// follows: operation | size of the id u16 | id | number uvarint.
func messageTime(data []byte) (int64, error) {
	if len(data) > 3 && (data[0] == opBatchMessage || data[0] == opBatchCommit) {
		rest := data[min(3+int(little.Uint16(data[1:])), len(data)):]
		_, n := binary.Uvarint(rest)
		if n <= 0 {
			return 0, errRecord
		}
		data = rest[n:]
	}
	if len(data) == 0 || (data[0] != opMessage && data[0] != opCompressedMessage) {
		return 0, nil
	}
	body := data[1:]
	err := error(nil)
	if data[0] == opCompressedMessage {
		body, err = decompress(body, store.RecordBytesMax)
	}
	if err != nil || len(body) < 16 {
		return 0, errRecord
	}
	return int64(little.Uint64(body[8:])), nil
}

// LogState describes the log of a stream's or consumer's group on one member.
type LogState struct {
	Index uint64 // of the last record; 0 without a log
	// Crashed means that the member has not stopped regularly since the last record. Only then can the files of the stream
	// or consumer lack changes that this member has acknowledged.
	Crashed bool

	log *Stream
}

// Log examines the log of a group. Errors: ErrNoKey.
func (c *Cluster) Log(group string) (LogState, error) {
	dir := path.Join(c.Dir, group)
	if _, err := fs.Stat(c.folder.FS, path.Join(dir, "msgs")); err != nil || path.Dir(dir) != c.Dir {
		return LogState{}, nil // a group of one server has no log
	}
	log, ok, err := c.folder.openLog(dir, func(Finding) {}) // a log that raft has cut looks like damage
	if !ok {
		return LogState{}, err
	}
	return LogState{Index: log.Last, Crashed: log.newer, log: log}, err
}

// Period returns the times at which the member created the log and wrote its last record. An unknown time is zero.
func (l LogState) Period() (begin, end time.Time) {
	if l.log == nil {
		return begin, end
	}
	if l.log.LastTime > 0 {
		end = time.Unix(0, l.log.LastTime).UTC()
	}
	return l.log.Created, end
}

// Committed returns the highest index that the member has known to be committed. It is lower if files are damaged.
func (l LogState) Committed() uint64 {
	if l.log == nil {
		return 0
	}
	_, index, _, _ := l.log.folder.readSnapshot(l.log.Dir)
	_ = l.log.Read(func(m *store.Message) error {
		if len(m.Payload) >= recordHeadBytes {
			index = max(index, little.Uint64(m.Payload[peerBytes+8:]))
		}
		return nil
	}, func(int64) error { return nil })
	return min(index, l.Index)
}

// MessagesAfter counts the messages in the log of a stream that are newer than a time in Unix nanoseconds.
func (l LogState) MessagesAfter(last int64) (n int, err error) {
	_, _, _, err = readLog(l.log, 0, func(kind byte, data []byte) error {
		if kind != entryNormal {
			return nil
		}
		at, err := messageTime(data)
		if at > last {
			n++
		}
		return err
	})
	return n, err
}
