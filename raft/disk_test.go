package raft

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/commitlog"
)

// A disk has one log for all replicas of a server, and their checkpoints. Only the log can lose writes.
type disk struct {
	server *server
	id     ServerID
	starts uint64
	known  map[ServerID]Known

	replicas map[GroupID]*stored
	owners   uint64
	records  []record // those that no checkpoint has freed
	last     Mark
	synced   Mark
	syncs    int
	syncing  bool
	real     *realLog // nil: records is the only copy

	latency       time.Duration
	stalled, full bool
	damage        Mark // the end of a range of records that was destroyed; 0: none
	damaged       bool // at any time
	restored      bool // it comes from a backup
}

type record struct {
	mark     Mark
	owner    uint64
	data     []byte
	position commitlog.Position
}

// stored is the catalog entry and the newest checkpoint of a replica.
type stored struct {
	id     ReplicaID
	owner  uint64
	values []uint64
	data   []byte // Checkpoint.Data
	covers Mark   // the end of the log at the time of the checkpoint
}

func (w *world) newDisk() *disk {
	w.lastID++
	d := &disk{id: w.lastID, known: map[ServerID]Known{}, replicas: map[GroupID]*stored{}, latency: 2 * ms}
	if w.realLog {
		d.real = &realLog{disk: d, files: simfs.NewMem()}
	}
	return d
}

func (d *disk) open(s *server) {
	d.server = s
	d.starts++
	if d.real != nil {
		d.real.open()
	}
}

func (d *disk) append(owner uint64, head, body []byte) Mark {
	d.last++
	d.records = append(d.records, record{mark: d.last, owner: owner, data: slices.Concat(head, body)})
	if !d.syncing {
		d.syncing = true
		d.server.after(0, d.beginSync)
	}
	return d.last
}

func (d *disk) beginSync() {
	s, upTo := d.server, d.last
	if s.trap == trapEarlyAnswer {
		d.tell(upTo)
	}
	var end func()
	end = func() {
		if d.stalled {
			s.after(50*ms, end)
			return
		}
		if d.real != nil {
			d.real.write(upTo)
		}
		d.synced, d.syncs = upTo, d.syncs+1
		d.tell(upTo)
		if d.syncing = d.last > upTo; d.syncing {
			d.beginSync()
		}
	}
	s.after(between(s.diskRandom, d.latency/2, d.latency), end)
}

func (d *disk) tell(m Mark) {
	for _, shard := range d.server.shards {
		shard.Synced(m)
	}
}

// free drops an owner's records up to a mark.
func (d *disk) free(owner uint64, upTo Mark) {
	d.records = slices.DeleteFunc(d.records, func(r record) bool {
		freed := r.owner == owner && r.mark <= upTo
		if freed && r.position != 0 {
			d.real.writer.Owner(commitlog.OwnerID(owner)).Need(r.position + 1)
		}
		return freed
	})
}

// powerCut keeps a random beginning of the unsynced records.
func (d *disk) powerCut() {
	random := d.server.diskRandom
	if random.IntN(2) == 0 {
		d.synced += Mark(random.Uint64N(uint64(d.last-d.synced) + 1))
	}
	if d.real != nil {
		d.real.write(d.synced)
		d.real.files = d.real.files.Crash(random, simfs.CrashOptions{Survive: 0.5})
	}
	d.records = slices.DeleteFunc(d.records, func(r record) bool { return r.mark > d.synced })
	d.last, d.syncing, d.stalled = d.synced, false, false
	for _, st := range d.replicas {
		st.covers = min(st.covers, d.last)
	}
}

// destroy damages up to n neighbouring records of a server that is down.
func (d *disk) destroy(n int) {
	if len(d.records) > 0 {
		from := d.server.diskRandom.IntN(len(d.records))
		to := min(from+n, len(d.records))
		d.damage, d.damaged = d.records[to-1].mark, true
		d.records = slices.Delete(d.records, from, to)
	}
}

// backup returns a copy as a snapshot of the volume would make it.
func (d *disk) backup() *disk {
	b := *d
	b.known, b.records, b.replicas, b.restored = maps.Clone(d.known), slices.Clone(d.records), map[GroupID]*stored{}, true
	for g, st := range d.replicas {
		b.replicas[g] = new(*st)
	}
	b.powerCut()
	return &b
}

// replay passes the synced records of a replica to rec.
func (d *disk) replay(st *stored, rec *Recovery) {
	damage := d.damage > st.covers
	for _, r := range d.records {
		if damage && r.mark > d.damage {
			damage = false
			rec.Damage()
		}
		if r.owner == st.owner && r.mark <= d.synced {
			rec.Record(r.data)
		}
	}
	if damage {
		rec.Damage()
	}
}

// realLog keeps the records of a disk in the commit log. After a crash, they come from its replay.
type realLog struct {
	disk    *disk
	files   *simfs.Mem
	log     *commitlog.Log
	writer  *commitlog.Writer
	written Mark
}

func (l *realLog) open() {
	d := l.disk
	d.records = nil
	options := commitlog.Options{Identity: uint64(d.id), SegmentBytesMin: 64 << 10, SegmentBytesMax: 64 << 10, QueueBytes: 64 << 10,
		PressureBytes: 512 << 10}
	var err error
	l.log, _, err = commitlog.Open(l.files, "log", options, commitlog.Replay{Record: func(r commitlog.Record) error {
		d.records = append(d.records, record{Mark(binary.LittleEndian.Uint64(r.Data)), uint64(r.Owner), slices.Clone(r.Data[8:]), r.Position})
		return nil
	}})
	if err != nil {
		panic(err)
	}
	l.writer, l.written = l.log.NewWriter(l), d.synced
	for _, id := range l.log.Unclaimed() {
		l.writer.Owner(id)
	}
}

// write appends the records up to a mark as one batch, and syncs it.
func (l *realLog) write(upTo Mark) {
	var batch commitlog.Batch
	var added []*record
	for i := range l.disk.records {
		if r := &l.disk.records[i]; r.mark > l.written && r.mark <= upTo {
			batch.AddParts(l.writer.Owner(commitlog.OwnerID(r.owner)), 1, binary.LittleEndian.AppendUint64(nil, uint64(r.mark)), r.data)
			added = append(added, r)
		}
	}
	l.written = upTo
	if len(added) == 0 {
		return
	}
	err := l.writer.Append(&batch)
	for errors.Is(err, commitlog.ErrFull) && (l.log.Prepare() || l.log.Step()) {
		err = l.writer.Append(&batch)
	}
	for err == nil && l.log.Synced() < batch.End() && (l.log.Step() || l.log.Prepare()) {
	}
	if err != nil || l.log.Synced() < batch.End() {
		l.disk.server.violate("the commit log has not synced a batch: %v", err)
	}
	for i, r := range added {
		r.position = batch.Position(i)
	}
}

func (l *realLog) Committed(commitlog.Position) {}
func (l *realLog) Room()                        {}
func (l *realLog) Stopped(err error)            { l.disk.server.must(err) }

// Checkpoint passes on the log's request to free old segments.
func (l *realLog) Checkpoint(owner *commitlog.Owner, before commitlog.Position) {
	s := l.disk.server
	s.after(0, func() {
		s.seen["checkpoint for the log"]++
		need := before
		for _, r := range l.disk.records {
			if r.owner == uint64(owner.ID()) && r.position != 0 {
				need = min(need, r.position)
			}
		}
		owner.Need(need)
		s.each(func(m *register) {
			if m.stored.owner == uint64(owner.ID()) {
				m.freeLog()
			}
		})
	})
}
