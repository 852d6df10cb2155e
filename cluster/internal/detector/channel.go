package detector

import (
	"slices"
	"time"
)

// A Channel carries reports to and from one peer. Its methods must not block or call the Detector.
type Channel interface {
	// Send borrows a report. It may drop it.
	Send(report []byte)
	Close()
}

type channel struct {
	Channel
	silent int  // ticks since its last report
	prunes bool // this end closes the older channels once this one works
}

// Silence is counted in ticks, so a pause of this process adds none.
const (
	dialTicks      = 3  // of a peer, until another channel is dialled
	channelTicks   = 16 // of a channel, until it is closed
	dialPauseTicks = 60 // bounds the time between two attempts
	channelsMax    = 16
)

// SetDialer names the function that opens a channel to a tracked process, and then calls Attach. dial must not block or call the
// Detector.
func (d *Detector) SetDialer(process string, dial func(attempt int)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.peers[process]
	if p == nil {
		return
	}
	first := p.dial == nil
	p.dial = dial
	if first && len(p.channels) == 0 {
		p.dialChannel()
	}
}

func (p *peer) mayDial() bool { return p.dial != nil && p.dialIn <= 0 && p.expected() }

func (p *peer) dialChannel() {
	p.dial(p.attempts)
	p.attempts++
	p.dialIn = min(max(p.silent/8, 2), dialPauseTicks)
}

// Attach adds a channel, and returns false if the process has no connections. Exactly one of the two servers passes prunes: it closes
// the older channels when this one works.
func (d *Detector) Attach(process string, c Channel, prunes bool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.peers[process]
	if p == nil || d.stopped {
		return false
	}
	if len(p.channels) == channelsMax {
		oldest := p.channels[0]
		p.closeChannels(func(other *channel) bool { return other == oldest })
	}
	p.channels = append(p.channels, &channel{Channel: c, prunes: prunes})
	p.send(d.options.Clock())
	return true
}

// Detach forgets a channel that has ended.
func (d *Detector) Detach(process string, c Channel) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.peers[process]; p != nil {
		p.channels = slices.DeleteFunc(p.channels, func(other *channel) bool { return other.Channel == c })
		p.wake(d.options.Clock())
	}
}

func (p *peer) closeChannels(selects func(*channel) bool) {
	p.channels = slices.DeleteFunc(p.channels, func(c *channel) bool {
		if !selects(c) {
			return false
		}
		c.Close()
		return true
	})
}

// Receive handles a report, which is borrowed. After an error the caller closes the channel.
func (d *Detector) Receive(process string, on Channel, report []byte) error {
	h, entries, err := parseHead(report)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.peers[process]
	if p == nil {
		return nil
	}
	i := slices.IndexFunc(p.channels, func(c *channel) bool { return c.Channel == on })
	if i < 0 {
		return nil
	}
	p.channels[i].silent = 0
	if p.channels[i].prunes {
		for _, older := range p.channels[:i] {
			older.Close()
		}
		p.channels = slices.Delete(p.channels, 0, i)
	}
	p.receive(d.options.Clock(), h, entries)
	return nil
}

// lossyTime is the time for which a line counts as lossy, and within which it must lose packets twice. A partition counts once.
const lossyTime = 15 * time.Second

// NotePacketLoss reports that a channel works, but has needed retransmissions.
func (d *Detector) NotePacketLoss(process string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.options.Clock()
	p := d.peers[process]
	if p == nil || now-p.packetLostAt < Interval/2 {
		return
	}
	if p.packetLostAt != 0 && now-p.packetLostAt < lossyTime {
		p.lossyUntil = now + lossyTime
	}
	p.packetLostAt = now
}
