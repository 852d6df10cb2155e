package wire

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
)

const (
	version     = 1
	frameHead   = 3
	lengthBytes = 4
	frameBytes  = 512 << 10
	channelsMax = 16
)

// A Handler takes a record, which is borrowed. It must not block.
type Handler func(from peers.ServerID, r Record)

// An Exchange carries records over the connections for entries. It is the peers.Handler for peers.PartPublish. Its exported fields
// are set before the first use.
type Exchange struct {
	Self    peers.ServerID
	Network peers.Sender
	Levels  *peers.Levels
	// Channels is the number of connections to a peer over which the streams should be spread.
	Channels int
	// Limit returns the bytes that may wait for one full connection. Further records are dropped.
	Limit              func() int64
	Leaders, Producers Handler
	Memory             *memory.Pool // counts the buffers that wait for a connection; may be nil

	sessions sync.Map                   // *session by peers.ServerID
	used     atomic.Pointer[[]*channel] // those that have sent a record; replaced under mu
	mu       sync.Mutex
}

// session lasts as long as the lanes to a peer.
type session [channelsMax]channel

// channel is a byte stream in each direction.
type channel struct {
	to      peers.ServerID
	index   int
	partial Buffer // the beginning of a received record; calls of Receive for one channel do not overlap
	reading sync.Mutex

	dirty atomic.Bool // Flush has work

	partialSize, outSize memory.Counter

	mu     sync.Mutex // guards the rest
	out    Buffer     // room for the head of a frame, and the unsent bytes
	listed bool       // in Exchange.used
	closed bool
}

func (x *Exchange) session(peer peers.ServerID) *session {
	value, _ := x.sessions.Load(peer)
	s, _ := value.(*session)
	return s
}

// Reaches reports whether a server is connected.
func (x *Exchange) Reaches(server peers.ServerID) bool {
	return server == x.Self || x.Levels.Greeted(server)
}

// Send queues a record until the next Flush. A record for this server goes to its handler at once.
func (x *Exchange) Send(to peers.ServerID, r Record) {
	if to == x.Self {
		x.dispatch(to, r)
		return
	}
	s := x.session(to)
	if s == nil || !x.Reaches(to) {
		return
	}
	c := &s[uint64(r.Stream)%uint64(min(max(x.Channels, 1), channelsMax))]
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || (len(c.out.Bytes) > frameBytes && int64(len(c.out.Bytes)) > x.Limit()) {
		return
	}
	if !c.listed {
		c.listed = true
		x.changeUsed(func(all []*channel) []*channel { return append(all, c) })
	}
	c.out.Grow(frameHead + lengthBytes + HeadBytesMax + len(r.Body))
	at := max(len(c.out.Bytes), frameHead)
	b := append(r.AppendHead(c.out.Bytes[:at+lengthBytes]), r.Body...)
	binary.LittleEndian.PutUint32(b[at:], uint32(len(b)-at-lengthBytes))
	c.out.Bytes = b
	c.dirty.Store(true)
	if len(b) >= frameBytes/2 {
		x.write(c)
	}
}

func (x *Exchange) channels() []*channel {
	if all := x.used.Load(); all != nil {
		return *all
	}
	return nil
}

func (x *Exchange) changeUsed(change func([]*channel) []*channel) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.used.Store(new(change(slices.Clone(x.channels()))))
}

// Flush sends the queued records.
func (x *Exchange) Flush() {
	for _, c := range x.channels() {
		if c.dirty.Load() {
			c.mu.Lock()
			x.write(c)
			c.mu.Unlock()
		}
	}
}

// write sends frames until the lane is full. The caller holds c.mu.
func (x *Exchange) write(c *channel) {
	for len(c.out.Bytes) > frameHead {
		frame := c.out.Bytes[:min(len(c.out.Bytes), frameBytes)]
		frame[0] = byte(peers.PartPublish)
		frame[1] = version
		frame[2] = byte(c.index)
		if !x.sendFrame(c, frame) {
			c.outSize.Set(c.out.Size())
			return
		}
		c.out.Bytes = c.out.Bytes[len(frame)-frameHead:]
	}
	c.out.Free()
	c.outSize.Set(0)
	c.dirty.Store(false)
}

func (x *Exchange) sendFrame(c *channel, frame []byte) bool {
	if spreader, ok := x.Network.(peers.Spreader); ok {
		return spreader.SendEntries(c.to, c.index, frame)
	}
	return x.Network.Send(c.to, peers.LaneEntries, frame)
}

// Receive implements peers.Handler.
func (x *Exchange) Receive(from peers.ServerID, _ peers.Lane, frame []byte) error {
	s := x.session(from)
	if s == nil || len(frame) < frameHead || frame[1] != version || frame[2] >= channelsMax {
		return ErrFormat
	}
	defer x.Flush() // results free credit
	c := &s[frame[2]]
	c.reading.Lock() // guards against a peer that uses one channel on two connections
	defer c.reading.Unlock()
	all := frame[frameHead:]
	continues := len(c.partial.Bytes) > 0
	if continues {
		c.partial.Append(all)
		all = c.partial.Bytes
	}
	rest, err := x.dispatchAll(from, all)
	switch {
	case len(rest) == 0:
		c.partial.Free()
	case continues:
		c.partial.Bytes = rest
	default:
		c.partial.Append(rest)
	}
	c.partialSize.Set(c.partial.Size())
	return err
}

// dispatchAll handles the complete records in b.
func (x *Exchange) dispatchAll(from peers.ServerID, b []byte) (rest []byte, _ error) {
	for len(b) >= lengthBytes {
		size := binary.LittleEndian.Uint32(b)
		if size > recordBytesMax {
			return nil, ErrFormat
		}
		end := lengthBytes + int(size)
		if end > len(b) {
			break
		}
		r, err := Parse(b[lengthBytes:end])
		if err != nil {
			return nil, err
		}
		x.dispatch(from, r)
		b = b[end:]
	}
	return b, nil
}

func (x *Exchange) dispatch(from peers.ServerID, r Record) {
	if r.Kind < Welcome {
		x.Leaders(from, r)
	} else {
		x.Producers(from, r)
	}
}

// Connected implements peers.Handler.
func (x *Exchange) Connected(p peers.Peer) {
	s := new(session)
	for i := range s {
		s[i].to = p.Server
		s[i].index = i
		s[i].partialSize.Attach(x.Memory)
		s[i].outSize.Attach(x.Memory)
	}
	x.sessions.LoadOrStore(p.Server, s)
}

// Room implements peers.Handler.
func (x *Exchange) Room(peers.ServerID, peers.Lane) { x.Flush() }

// Closed implements peers.Handler. No byte of this session reaches the next one.
func (x *Exchange) Closed(peer peers.ServerID) {
	s := x.session(peer)
	if s == nil {
		return
	}
	x.sessions.Delete(peer)
	for i := range s {
		c := &s[i]
		c.mu.Lock()
		c.closed = true
		c.out.Free()
		c.outSize.Set(0)
		c.partialSize.Set(0)
		c.mu.Unlock()
	}
	x.changeUsed(func(all []*channel) []*channel {
		return slices.DeleteFunc(all, func(c *channel) bool { return c.to == peer })
	})
}
