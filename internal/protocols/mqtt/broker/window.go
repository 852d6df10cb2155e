package broker

import (
	"slices"
	"time"

	"peregrine/codec/mqtt"
)

// phase is the progress of a delivery. Windows are stored with these numbers.
//
//	QoS 1   sent ─ PUBACK ─▶ finished
//	QoS 2   sent ─ PUBREC ─▶ received ─ on disk ─▶ released ─ PUBCOMP ─▶ completed ─ on disk ─▶ finished
type phase uint8

const (
	finished phase = iota
	sent
	received
	released
	completed
)

// delivery is a message in a window. The window keeps no message of the stream; it reads the message again to repeat it.
type delivery struct {
	seq     uint64 // 0: the entry is in memory
	entry   *entry // if it is in memory, until the client has it
	at      int64  // when its last packet was sent
	version uint32 // the write of the window that a received or completed delivery waits for
	id      uint16
	qos     uint8
	phase   phase
	repeat  bool // the PUBLISH has to be sent again
}

// inflight is the progress of a session in both directions.
type inflight struct {
	window  []delivery     // in the order of their first PUBLISH; the first one is not finished
	base    int            // the number of deliveries that have left the window
	byID    map[uint16]int // the index of each unfinished delivery, plus base
	open    int            // deliveries that count towards the client's limit
	repeats int            // deliveries with repeat set
	lastID  uint16         // of an entry in memory
	ackedAt int64          // when the client has last acknowledged a delivery

	memory       []entry // wait for the window; they are older than all stored entries
	memoryBytes  int     // of memory and window
	waitingBytes int64   // of the messages in memory

	// The stored entries: floor ≤ top, and read ≤ top.
	purged    uint64   // the entries up to here are removed
	floor     uint64   // the entries up to here are finished
	top       uint64   // the entries up to here have entered the window
	read      uint64   // the next read begins after this sequence
	pushed    uint64   // the last entry that has arrived on this connection
	maybeSent uint64   // the entries up to here may have been sent before a crash
	cut       uint64   // a limit has removed the entries before this one, and has not counted those in the window
	behind    bool     // the stream may have entries after read
	stuck     bool     // the next entry has to wait for an acknowledgement, a write or the socket
	leaving   bool     // those after read may belong to a shared subscription that the client has left
	reading   *reading // nil: no read is under way

	version     uint32 // of the last write of the window
	writing     bool
	urgent      bool // a delivery waits for the next write
	windowDirty bool // the window has changed since the last write
	parked      bool // the window was written after the disconnect
	purging     bool
	purgeAt     int64 // a write of the window causes no purge before this time
	unpurged    int   // entries between purged and floor

	claim uint64 // the sequence of the last claim; 0: there is none
	lost  bool   // the stream may have another progress, so nothing is written any more

	returning []string // filters whose entries have to return to the queue
	moving    int      // reads and writes of such entries, and of those that leave the queue
	returnAt  int64    // the next read waits until this time

	received      IDSet
	keys          Keys // stored with received
	receivedDirty bool
	unpublished   bool // the stream may have messages for ReadUnpublished
}

func (s *session) online() bool {
	return s.conn != nil && s.conn.ready && !s.conn.closed && s.conn.offlineSince == 0
}

// windowOf returns the number of deliveries that may be unfinished.
func (sd *sender) windowOf(c *Conn) int {
	if c.ReceiveMax > 0 {
		return min(int(c.ReceiveMax), sd.settings.MaxAckPending)
	}
	return sd.settings.MaxAckPending
}

// windowSlack is the number of finished deliveries that may wait behind an unfinished one, beyond the client's limit.
const windowSlack = 4096

// idOf returns the packet id of a stored entry (I4).
func idOf(seq uint64) uint16 { return uint16((seq-1)%0xffff) + 1 }

// find returns the unfinished delivery with that packet id, or nil.
func (f *inflight) find(id uint16) *delivery {
	if i, ok := f.byID[id]; ok {
		return &f.window[i-f.base]
	}
	return nil
}

func (f *inflight) add(d delivery) {
	if d.phase != finished {
		if f.byID == nil {
			f.byID = make(map[uint16]int)
		}
		f.byID[d.id] = f.base + len(f.window)
	}
	f.window = append(f.window, d)
}

// takeWaiting removes the first entry from memory.
func (f *inflight) takeWaiting() entry {
	e := f.memory[0]
	f.memory[0], f.memory, f.waitingBytes = entry{}, f.memory[1:], f.waitingBytes-int64(e.job.Message.Size())
	return e
}

// Acknowledge handles a PUBACK, PUBREC or PUBCOMP.
func (b *Broker) Acknowledge(c *Conn, t mqtt.Type, id uint16, code mqtt.Code) {
	s := c.session
	if s == nil {
		return
	}
	f := s.inflight
	d := f.find(id)
	if d != nil {
		f.ackedAt = b.now.Nanos
	}
	switch {
	case t == mqtt.PubAck && d != nil && d.qos == 1:
		b.sender.finishDelivery(s, d)
	case t == mqtt.PubComp && d != nil && d.phase == released:
		f.open--
		b.sender.record(s, d, completed)
	case t != mqtt.PubRec:
	case d == nil || d.qos != 2 || d.phase == completed:
		if code < mqtt.UnspecifiedError {
			b.sendAck(c, mqtt.PubRel, id, mqtt.PacketIDNotFound)
		}
	case d.phase == sent && code >= mqtt.UnspecifiedError:
		b.sender.finishDelivery(s, d)
	case d.phase == sent:
		if d.repeat {
			d.repeat = false
			f.repeats--
			f.open++
		}
		b.memory.dropEntry(f, d)
		b.sender.record(s, d, received)
	case d.phase == released:
		b.sendAck(c, mqtt.PubRel, id, mqtt.Success)
	}
	f.stuck = false
	b.scheduler.touch(s)
}

// record moves a delivery of QoS 2 to a phase that has to be on disk before the next one (I5).
func (sd *sender) record(s *session, d *delivery, p phase) {
	f := s.inflight
	d.phase = p
	if d.seq == 0 {
		sd.recorded(s, d)
		return
	}
	d.version = f.version + 1
	f.urgent = true
}

func (sd *sender) recorded(s *session, d *delivery) {
	if d.phase == completed {
		sd.finishDelivery(s, d)
		return
	}
	d.phase = released
	d.at = sd.now.Nanos
	if s.online() {
		sd.sendAck(s.conn, mqtt.PubRel, d.id, mqtt.Success)
	}
}

// finishDelivery ends a delivery. The caller touches or trims the session.
func (sd *sender) finishDelivery(s *session, d *delivery) {
	f := s.inflight
	switch {
	case d.repeat:
		f.repeats--
	case d.phase != completed:
		f.open--
	}
	sd.memory.dropEntry(f, d)
	delete(f.byID, d.id)
	d.phase = finished
	d.repeat = false
	f.windowDirty = f.windowDirty || d.seq != 0
}

// trim removes the finished deliveries from the front of the window.
func (f *inflight) trim() {
	n := 0
	for ; n < len(f.window) && f.window[n].phase == finished; n++ {
		if seq := f.window[n].seq; seq != 0 {
			f.floor = seq
			f.unpurged++
		}
	}
	f.base += n
	if 2*n >= len(f.window) { // a busy session reuses the memory, and tickWindow frees that of an idle one
		f.window = slices.Delete(f.window, 0, n)
	} else {
		f.window = f.window[n:]
	}
}

// resume repeats the last packet of each unfinished delivery on a new connection, and looks for new entries.
func (sd *sender) resume(s *session) {
	f := s.inflight
	sd.repeatUntil(s, sd.now.Nanos)
	f.reading = nil
	f.stuck = false
	f.parked = false
	f.pushed = 0
	f.behind = f.behind || s.conn.resumes || (sd.settings.Linked && s.stored)
	sd.scheduler.touch(s)
}

// repeatUntil repeats the packets that were sent up to that time. It returns the time of the oldest other packet, or 0.
func (sd *sender) repeatUntil(s *session, until int64) (oldest int64) {
	f := s.inflight
	for i := range f.window {
		switch d := &f.window[i]; {
		case d.phase != sent && d.phase != released, d.repeat:
		case d.at > until:
			oldest = earlier(oldest, d.at)
		case d.phase == released:
			d.at, oldest = sd.now.Nanos, earlier(oldest, sd.now.Nanos)
			sd.sendAck(s.conn, mqtt.PubRel, d.id, mqtt.Success)
		default:
			d.repeat = true
			f.repeats++
			f.open--
			if d.seq != 0 {
				f.read = min(f.read, d.seq-1)
				f.behind = true
				f.reading = nil
			}
		}
	}
	return oldest
}

// settleDelay is the time for which the progress of a session is collected before it is written.
const settleDelay = 250 * time.Millisecond

// tickWindow does the timed work of a window.
func (b *Broker) tickWindow(s *session) {
	f := s.inflight
	b.settle(s)
	if len(f.window) == 0 {
		f.byID = nil
		f.window = nil
	}
	if !s.online() {
		return
	}
	// Version 5 allows a repetition only on a new connection. A client may not have seen the packet yet if it has a backlog, or
	// if it still acknowledges earlier ones: the buffers of the kernels hold many.
	wait := int64(b.settings.AckWait)
	if s.conn.Version == mqtt.V311 && f.open > 0 {
		oldest := b.now.Nanos
		if f.ackedAt != 0 && f.ackedAt > b.now.Nanos-wait {
			oldest = f.ackedAt
		} else if s.conn.Peer.Backlog() == 0 {
			oldest = b.sender.repeatUntil(s, b.now.Nanos-wait)
		}
		if oldest != 0 {
			b.scheduler.wakeAt(s, oldest+wait)
		}
	}
	b.scanner.endWatch(s)
	if s.stopPushes != nil {
		if s.pollAt <= b.now.Nanos {
			s.pollAt = b.now.Nanos + int64(pollInterval)
			f.behind = true
		}
		b.scheduler.wakeAt(s, s.pollAt)
	}
	f.stuck = false
	b.scheduler.touch(s)
}
