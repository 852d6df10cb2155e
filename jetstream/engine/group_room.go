package engine

import (
	"errors"
	"fmt"

	"peregrine/internal/base/fields"
	"peregrine/jetstream/store"
)

// A follower on a full disk takes no more messages, see raft.Shard.SetDiskFull. Removals reach it as entries while it
// is current, and in a snapshot when it lags. A snapshot frees space only at its end, so its new messages have to fit
// beside the old ones:
//
//	the snapshot has no new messages                        it is taken
//	they fit, and the stream shrinks or needs this replica  it is taken from the reserve
//	the stream would fit without the old replica            that is given up, and a new one copies the stream
//	anything else                                           the replica waits for space

// ErrNoRoom means that the disk or the memory has no space for the messages of a snapshot.
var ErrNoRoom = errors.New("the disk has no room for the messages")

// snapshotRoom is what a lagging follower knows about the space for its snapshots.
type snapshotRoom struct {
	last      store.Seq // of the leader, when it announced the current snapshot
	allowance uint64    // bytes that the current snapshot may bring to a full disk
	free      int64     // bytes of the disk at its beginning
	outgrown  int64     // value of free for the last snapshot that has filled the disk; 0: there was none

	refusedSince int64 // time of the first consecutive refusal, Unix nanoseconds; 0: none

	memory snapshotMemory
}

const (
	// giveUpTimeout is the time for which a replica refuses snapshots before it makes room by discarding its own data.
	giveUpTimeout = int64(5e9)
	// installTimeout is the same for a snapshot whose last write finds no space.
	installTimeout = int64(30e9)
	// handOverEvery is the time between two attempts to transfer leaderships while the log has no space.
	handOverEvery = int64(2e9)
)

// usesReserve is a GroupApp whose changes are small, and are needed to free space.
type usesReserve interface{ UsesReserve() }

// limitedOnFullDisk reports whether the group takes no messages on a full disk.
func (g *Group) limitedOnFullDisk() bool {
	_, exempt := g.app.(usesReserve)
	return !exempt && !g.options.Memory
}

// Grows tells raft whether an entry adds messages. A piece of a run cannot be read alone, and is large in any case.
func (m *groupMachine) Grows(data []byte) bool {
	const head = pieceHead + 8
	switch {
	case !(*Group)(m).limitedOnFullDisk() && !(*Group)(m).lacksMemory():
		return false
	case hasFlag(data, entryMore|entryContinues):
		return true
	}
	for f := (fields.Reader{Rest: data[min(head, len(data)):]}); len(f.Rest) > 0; {
		if owner, kind, _ := readRecord(&f); owner == 0 && kind == store.LogMessage {
			return true
		}
	}
	return false
}

// AdmitSnapshot decides whether there is space for a snapshot. The leader has messages up to last, with total bytes.
// About incoming bytes of them are new to this replica. Errors: ErrNoRoom.
func (g *Group) AdmitSnapshot(last store.Seq, incoming, total uint64) error {
	if g.raft == nil {
		return nil
	}
	if g.room == nil {
		g.room = &snapshotRoom{}
	}
	if err := g.admitToMemory(last, incoming, total); err != nil || !g.limitedOnFullDisk() {
		return err
	}
	if g.snapshotInstall == nil && g.host.diskFull() {
		g.partialInvalid = true
		g.reviewPartial()
	}
	r := g.room
	free, reserve := g.host.diskSpace()
	_, held := g.stream.Messages.Held()
	allowance := uint64(max(free, reserve/4) / 2)
	switch hasRoom := !g.host.diskFull() && !g.host.raft().DiskFull(g.spec.Replica.Server()); {
	case g.stream.Messages.Full() && g.host.diskFull(): // a snapshot install begins with a checkpoint of the old state
		g.refuseSnapshot(total, held)
		return ErrNoRoom
	case incoming == 0, incoming <= allowance && (total < held-held/16 || g.raft.Needed()):
	case hasRoom && (r.outgrown == 0 || free > r.outgrown+r.outgrown/4 || incoming+incoming/8 < uint64(max(free-reserve, 0))):
		allowance = 0 // incoming is only an estimate, so the first attempt is free
	default:
		g.refuseSnapshot(total, held)
		return ErrNoRoom
	}
	r.last = last
	r.allowance = allowance
	r.free = free
	r.refusedSince = 0
	return nil
}

// refuseSnapshot discards the replica if only its own outdated messages keep it from catching up.
func (g *Group) refuseSnapshot(total, held uint64) {
	r := g.room
	if r.refusedSince == 0 {
		g.host.logf("engine: group %d lags until its disk has room", g.spec.Group)
	}
	if r.refusedSince == 0 || r.refusedSince > g.host.now() {
		r.refusedSince = g.host.now()
	}
	if g.host.now()-r.refusedSince < giveUpTimeout || !g.Committed() || g.stream.paused() || !g.raft.Superseded() {
		return
	}
	free, reserve := g.host.diskSpace()
	usage := g.stream.Messages.Compactor().Usage()
	needed := float64(total) * 1.125 * float64(usage.Live) / float64(max(held, 1)) // its files may be compressed
	outdated := needed+1.5*float64(reserve) <= float64(free+usage.Live+usage.Dead)
	if outdated && uint64(free) < 2*held && (g.host.diskFull() || r.outgrown != 0) {
		g.Stop(lostState(fmt.Errorf("%w that it lacks, beside those that the stream has removed", ErrNoRoom)))
	}
}

// SnapshotFits reports whether an admitted snapshot may continue after written bytes. Errors: ErrNoRoom.
func (g *Group) SnapshotFits(written uint64) error {
	r := g.room
	if r != nil && !g.fitsMemory() {
		return ErrNoRoom
	}
	if r == nil || !g.host.diskFull() || written <= r.allowance || !g.limitedOnFullDisk() {
		return nil
	}
	if _, last := g.stream.Messages.Bounds(); last == r.last { // the rest has the consumers
		return nil
	}
	if r.allowance == 0 {
		r.outgrown = max(r.free, 1)
	}
	return ErrNoRoom
}

// starveInstall runs when a write of the store has found no space. It ends an install, and AdmitSnapshot decides on the
// next one. A snapshot that raft has taken cannot be undone, and keeps the replica out of its group. So the replica is
// given up if that lasts.
func (g *Group) starveInstall() {
	in := g.snapshotInstall
	r := g.room
	now := g.host.now()
	switch {
	case in == nil || r == nil || !g.limitedOnFullDisk():
	case in.state < installStoring && !in.complete:
		in.fail(ErrNoRoom)
	case r.refusedSince == 0 || r.refusedSince > now:
		r.refusedSince = now
	case now-r.refusedSince >= installTimeout && g.raft.Superseded():
		g.Stop(lostState(fmt.Errorf("%w of a snapshot", ErrNoRoom)))
	}
}
