package metagroup

import (
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/state/assignment"
)

// limitTimeout is the time for which a server stays beyond max_file_store before its leaders give way. Its followers
// usually reach their limits at the same time, and their status has arrived by then.
const limitTimeout = 3 * tickInterval

// Followers go on to a sixteenth beyond max_file_store. They would otherwise decline the last messages that a leader with the
// same limit has accepted.
const (
	limitSlackPart  = 16
	limitSlackLeast = 4 << 20
)

// roomWatch derives the room of all servers from their status. It belongs to the controller.
type roomWatch struct {
	node        *Node
	changed     func(peers.ServerID)
	starts      map[peers.ServerID]uint64 // nodeStatus.Start at the last review
	beyondLimit time.Duration             // since then this server has exceeded its limit; 0: it has not
}

// WatchRoom makes the controller keep assignment.View.Room up to date, and call changed after each change. Any
// goroutine may call it, once.
func (n *Node) WatchRoom(changed func(peers.ServerID)) {
	w := &roomWatch{node: n, changed: changed, starts: map[peers.ServerID]uint64{}}
	n.do(func() {
		n.watchers = append(n.watchers, w.review)
		w.review()
	})
}

// StatusChanged tells the other servers at once that Config.DiskFull, Refused or Overfull has changed. Any goroutine may call it.
func (n *Node) StatusChanged() { n.do(n.shareStatus) }

func (w *roomWatch) review() {
	n := w.node
	for _, id := range sortedKeys(n.peers) {
		room := n.peers[id].status.room()
		if id == n.self {
			room = w.own(room)
		}
		w.noteLackOfMemory(id)
		if n.view.SetRoom(id, room) {
			w.changed(id)
		}
	}
}

// noteLackOfMemory runs before the room of a server changes. A new process begins without a record, because it may have more memory.
func (w *roomWatch) noteLackOfMemory(id peers.ServerID) {
	n := w.node
	if start := n.peers[id].status.Start; start != w.starts[id] {
		w.starts[id] = start
		n.view.SetLackedMemory(id, 0)
	} else if n.view.Room(id) == assignment.RoomNoMemory {
		n.view.SetLackedMemory(id, n.env.Now())
	}
}

// own applies limitTimeout to the room of this server.
func (w *roomWatch) own(room assignment.Room) assignment.Room {
	n := w.node
	now := w.node.config.Clock()
	switch {
	case room < assignment.RoomNone:
		w.beyondLimit = 0
	case w.beyondLimit == 0:
		w.beyondLimit = max(now, 1)
		n.env.After(limitTimeout+time.Millisecond, func() { n.do(w.review) })
	}
	if room == assignment.RoomNone && now-w.beyondLimit < limitTimeout {
		return assignment.RoomLittle
	}
	return room
}

func (f *nodeStatus) room() assignment.Room {
	switch {
	case f.DiskFull, f.MaxStorage >= 0 && f.Storage-f.MaxStorage > max(f.MaxStorage/limitSlackPart, limitSlackLeast):
		return assignment.RoomFull
	case f.Overfull && f.MaxStorage > 0 && f.Storage > f.MaxStorage:
		return assignment.RoomFull
	case f.Overfull:
		return assignment.RoomNoMemory
	case f.MaxStorage <= 0:
		return assignment.RoomEnough
	case f.Storage > f.MaxStorage:
		return assignment.RoomNone
	case f.Storage > f.MaxStorage-f.MaxStorage/16:
		return assignment.RoomLittle
	}
	return assignment.RoomEnough
}
