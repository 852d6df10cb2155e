package admission

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/backpressure"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/transport/fabric"
)

const (
	version            = 1
	kindFull, kindRoom = 1, 2
	kindWaiting        = 3
	frameHead          = 3

	// repeatEvery is the time between two reports of a stream that stays full.
	repeatEvery = 250 * time.Millisecond
	// lease is the time after the last report at which publishers are read again.
	lease = 8 * repeatEvery
)

// Network is the part of fabric.Fabric that this package uses.
type Network interface {
	peers.Sender
	Peer(peers.ServerID) (fabric.PeerStatus, bool)
	Peers() []fabric.PeerStatus
}

// Streams is the part of assignment.View that this package uses.
type Streams interface {
	Stream(account string, name []byte) *assignment.Stream
	ByID(assignment.ID) *assignment.Stream
}

// Config has the parts of a server that an Announcer and a Throttle need.
type Config struct {
	Env     *port.Env
	Clock   func() time.Duration // monotonic
	Network Network
	Streams Streams
	// NearlyFull is machine.NearlyFull, or nil.
	NearlyFull *atomic.Bool
}

// A Stream is a stream that this server leads, or is about to lead.
type Stream interface {
	// Names returns the names of the account and of the stream.
	Names() (account, stream string)
	// Cause tells whether its publishers have to wait. Announcer.Room must follow when that has ended.
	backpressure.Cause
}

// reported is a stream with the distance in its last report.
type reported struct {
	Stream
	distance backpressure.Distance
}

// An Announcer tells the peers which streams of this server are full.
type Announcer struct {
	config Config
	some   atomic.Bool // full may have entries

	mu    sync.Mutex // guards the rest, and the order of the frames
	full  map[assignment.ID]reported
	armed bool // repeat will run
}

// NewAnnouncer returns an announcer without full streams.
func NewAnnouncer(c Config) *Announcer {
	return &Announcer{config: c, full: map[assignment.ID]reported{}}
}

// Note reports that a route has brought a message for a full stream.
func (a *Announcer) Note(st Stream) {
	account, name := st.Names()
	assigned := a.config.Streams.Stream(account, []byte(name))
	if assigned == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.some.Store(true) // before Pressure, so that no call of Room is missed
	if _, known := a.full[assigned.ID]; known {
		return
	}
	distance := a.distanceOf(st)
	if distance == backpressure.None {
		return
	}
	a.full[assigned.ID] = reported{st, distance}
	a.send(distance, []assignment.ID{assigned.ID})
	if !a.armed {
		a.armed = true
		a.config.Env.After(repeatEvery, a.repeat)
	}
}

// Room reports that streams may have room again. a may be nil.
func (a *Announcer) Room() {
	if a != nil && a.some.Load() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.review(false)
	}
}

// distanceOf returns the distance to report for a stream.
func (a *Announcer) distanceOf(st Stream) backpressure.Distance {
	d := st.Pressure()
	if d > backpressure.DistanceMax {
		return backpressure.None
	}
	return d
}

// review reports the streams whose distance has changed, or all streams. It forgets those that have room.
func (a *Announcer) review(all bool) {
	var byDistance [backpressure.DistanceMax + 1][]assignment.ID
	for _, id := range slices.Sorted(maps.Keys(a.full)) {
		last := a.full[id]
		d := a.distanceOf(last.Stream)
		if all || d != last.distance {
			byDistance[d] = append(byDistance[d], id)
		}
		if d == backpressure.None {
			delete(a.full, id)
		} else {
			a.full[id] = reported{last.Stream, d}
		}
	}
	a.some.Store(len(a.full) > 0)
	for d, ids := range byDistance {
		a.send(backpressure.Distance(d), ids)
	}
}

func (a *Announcer) repeat() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.review(true)
	if a.armed = len(a.full) > 0; a.armed {
		a.config.Env.After(repeatEvery, a.repeat)
	}
}

func (a *Announcer) send(d backpressure.Distance, ids []assignment.ID) {
	if len(ids) == 0 {
		return
	}
	frame := []byte{byte(peers.PartAdmission), version}
	switch d {
	case backpressure.None:
		frame = append(frame, kindRoom)
	case backpressure.Local:
		frame = append(frame, kindFull)
	default:
		frame = append(frame, kindWaiting, byte(d))
	}
	for _, id := range ids {
		frame = binary.AppendUvarint(frame, uint64(id))
	}
	for _, p := range a.config.Network.Peers() {
		if a.config.Env.Levels.Greeted(p.Server) {
			a.config.Network.Send(p.Server, peers.LaneControl, frame)
		}
	}
}
