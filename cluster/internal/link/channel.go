package link

import (
	"bytes"
	"encoding/binary"
	"sync/atomic"

	"peregrine/loop"
)

// ReportsLang marks the CONNECT of a channel of package detector. Frames follow, and the accepting server sends the first one:
//
//	'%' | length u16 | report
const ReportsLang = "peregrine-reports"

const (
	reportMark      = '%'
	reportHeadBytes = 3
	// reportBacklog is the output of a channel, in bytes, at which it drops reports.
	reportBacklog = 64 << 10
)

var channelLimits = &loop.Limits{NeverStalled: true, Bounded: true}

// Channel implements detector.Channel and loop.SecureHandler.
type Channel struct {
	// OnLine gets each line before the first report, and OnClosed the end. They run on the channel's loop, and may be nil.
	OnLine   func(line []byte)
	OnClosed func()

	registry *Registry
	conn     *loop.Conn
	process  string
	connect  []byte
	resent   uint32 // the segments that the socket has retransmitted

	open   atomic.Bool  // the other server reads reports
	posted atomic.Int64 // bytes on their way to the loop
	frame  [1][]byte    // guarded by the lock of the detector
}

// NewChannel returns the handler of a connection to a peer of the detector. Secured sends connect, which is nil on the accepting server.
func (s *Registry) NewChannel(conn *loop.Conn, process string, connect []byte) *Channel {
	conn.SetLimits(channelLimits)
	c := &Channel{registry: s, conn: conn, process: process, connect: connect}
	c.open.Store(connect == nil)
	return c
}

// Attach is detector.Detector.Attach.
func (c *Channel) Attach(prunes bool) bool { return c.registry.Detector.Attach(c.process, c, prunes) }

// Send implements detector.Channel.
func (c *Channel) Send(report []byte) {
	waiting := c.posted.Load() + c.conn.Pending()
	if !c.open.Load() || waiting > reportBacklog {
		return
	}
	frame := append(binary.LittleEndian.AppendUint16(append(c.frame[0][:0], reportMark), uint16(len(report))), report...)
	c.frame[0] = frame
	if waiting == 0 {
		frame = frame[c.conn.TryWrite(c.frame[:]):]
	}
	if len(frame) == 0 {
		return
	}
	rest := bytes.Clone(frame)
	c.posted.Add(int64(len(rest)))
	c.conn.Loop().Post(func() {
		c.write(rest)
		c.conn.Loop().AfterFlush(func() { c.posted.Add(-int64(len(rest))) })
	})
}

func (c *Channel) write(b []byte) {
	if q := c.conn.Loop().Queue(c.conn, len(b)); q != nil {
		c.conn.Loop().Append(q, b)
	}
}

// Close implements detector.Channel.
func (c *Channel) Close() { c.conn.Loop().Post(func() { c.conn.Abort(StaleConnection) }) }

// Secured implements loop.SecureHandler.
func (c *Channel) Secured(conn *loop.Conn, err error) {
	if err != nil {
		conn.Close(err)
		return
	}
	c.write(c.connect)
	c.connect = nil
}

// Data implements loop.Handler.
func (c *Channel) Data(conn *loop.Conn, b []byte, _ *loop.Shared) (consumed, need int) {
	for len(b)-consumed >= reportHeadBytes {
		rest := b[consumed:]
		if rest[0] != reportMark && !c.open.Load() { // the INFO, or an error before the end; the loop bounds the line
			end := bytes.IndexByte(rest, '\n')
			if end < 0 {
				break
			}
			if c.OnLine != nil {
				c.OnLine(rest[:end+1])
			}
			consumed += end + 1
			continue
		}
		size := reportHeadBytes + int(binary.LittleEndian.Uint16(rest[1:]))
		if rest[0] == reportMark && size > len(rest) {
			return consumed, size
		}
		c.open.Store(true)
		if resent := conn.Retransmissions(); resent != c.resent {
			c.resent = resent
			c.registry.Detector.NotePacketLoss(c.process)
		}
		if rest[0] != reportMark || c.registry.Detector.Receive(c.process, c, rest[reportHeadBytes:size]) != nil {
			conn.Abort(ProtocolViolation)
			return len(b), 0
		}
		consumed += size
	}
	return consumed, 0
}

// Closed implements loop.Handler.
func (c *Channel) Closed(*loop.Conn, error) {
	c.registry.Detector.Detach(c.process, c)
	if c.OnClosed != nil {
		c.OnClosed()
	}
}
