package jetstream

import (
	"sync"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
)

// roomWatch follows the measurements of the disk.
type roomWatch struct {
	limit   sync.Mutex // held during a change of the directory's capacity; guards derived
	derived bool       // the limit for streams in files follows the free space

	full bool // the result of the last measurement; owned by the first shard
}

// watchRoom passes the state of the disks to the parts that act on it.
func (js *JetStream) watchRoom() {
	m := js.member
	if m != nil {
		m.node.WatchRoom(m.roomChanged)
	}
	js.engine.OnMeasured(func(free int64) {
		js.followFreeSpace(free)
		if full := js.engine.DiskFull(); m != nil && full != js.room.full {
			js.room.full = full
			m.tellShards(m.node.View().Self())
			m.node.StatusChanged()
		}
	})
}

// followFreeSpace raises a limit that was derived from the free space, if the disk has become much emptier. A server
// that has started on a full disk would otherwise refuse messages until its next start.
func (js *JetStream) followFreeSpace(free int64) {
	js.room.limit.Lock()
	defer js.room.limit.Unlock()
	c := *js.directory.Capacity()
	_, stored := js.directory.Usage()
	limit := (free + int64(stored)) / 4 * 3
	if !js.room.derived || limit <= c.MaxStorage+c.MaxStorage/8 {
		return
	}
	c.MaxStorage = limit
	js.directory.SetCapacity(c)
	js.engine.SetRoom(js.options.room(limit))
	js.env.Log.Noticef("JetStream raises its limit for streams in files to %s, because the disk has more room", port.FormatSize(limit))
}

// roomChanged runs on the controller when a server has another assignment.Room.
func (m *member) roomChanged(server peers.ServerID) {
	m.tellShards(server)
	m.host.Reconsider()
}

// tellShards makes raft know whether the followers on a server take messages.
func (m *member) tellShards(server peers.ServerID) {
	view := m.node.View()
	for i, s := range m.js.engine.Shards() {
		s.Do(func(s *engine.Shard) {
			m.fabric.Shard(i).Raft.SetDiskFull(server, view.Room(server) >= assignment.RoomNoMemory || (server == view.Self() && s.DiskFull()))
		})
	}
}

// checkVolume warns of a configured limit that the disk cannot hold.
func (js *JetStream) checkVolume(limit int64) {
	const fixed = 16 << 20
	if disk := js.options.diskBytes; disk > 0 && limit > 0 && float64(limit)*1.2+fixed > float64(disk) {
		js.env.Log.Warnf("JetStream max_file_store of %s does not fit the disk of %s, which is full before the streams reach their limits: "+
			"use at most %s (see docs/operations.md#sizing)",
			port.FormatSize(limit), port.FormatSize(disk), port.FormatSize(max(disk-fixed, 0)/13*10))
	}
}
