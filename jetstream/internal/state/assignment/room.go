package assignment

import "peregrine/internal/seams/peers"

// Room tells whether a server can store more messages in files. A server with RoomNone or a larger value should not lead.
type Room uint8

// These are the values of Room.
const (
	RoomEnough   Room = iota
	RoomLittle        // the streams have nearly reached max_file_store, so the server takes no leadership from one without room
	RoomNone          // they have exceeded it, so its leaders refuse messages
	RoomNoMemory      // only the memory is full, so its followers take no messages, but its leaders do
	RoomFull          // its followers take none either: the disk is full, or the streams are far beyond the limit
)

// SetRoom records the room of a server, and reports whether that is a change.
func (v *View) SetRoom(server peers.ServerID, room Room) (changed bool) {
	if v.Room(server) == room {
		return false
	}
	v.changeObstacles(server, func(o *serverObstacles) { o.room = room })
	return true
}

// Room returns the last known room of a server.
func (v *View) Room(server peers.ServerID) Room {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if o := v.obstacles[server]; o != nil {
		return o.room
	}
	return RoomEnough
}
