package detector

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"time"
)

// Each report has a digest of the other servers that its sender reaches. While the digests of two servers differ, their reports list
// these servers. A server is cut from one that a peer hears and that it does not reach itself. That tells a partial partition from a
// server that is down, whether the routes are silent, have been closed or have never existed.

const (
	// cutTicks exceeds the time by which servers differ in noticing that a peer has returned.
	cutTicks = 3
	// startupTime is the age before which a server passes its health check although it has never reached another one. Kubernetes may
	// publish the address of a pod only when that check has passed.
	startupTime = 30 * time.Second
	// A name travels in entries of nameEntryBytes each.
	nameBytesMax, nameEntryBytes = 64, 8
)

// cut is a server that only others reach.
type cut struct {
	name  string
	ticks int
	known bool // this server has had a connection to it
}

// answers reports whether the peer confirms reports, or need not do so.
func (p *peer) answers() bool { return p.last.echo == 0 || p.silent < dialTicks }

func (p *peer) reachable() bool {
	return !p.external && p.answers() && slices.ContainsFunc(p.conns, func(c *Conn) bool { return !c.spec.Lane && c.endedAt == 0 })
}

func (p *peer) heard(now time.Duration) bool {
	return !p.external && p.silent < dialTicks && now-p.lastAt < gapMin
}

// digest leaves the peer out, so it is equal at both ends in a full mesh.
func (p *peer) digest() uint32 {
	if p.external {
		return 0
	}
	if p.reached {
		return p.detector.digest ^ p.id
	}
	return p.detector.digest
}

func (p *peer) disagrees() bool { return p.reached && p.last.echo != 0 && p.last.digest != p.digest() }

// updateDigest wakes all peers after a change, so that they get a report.
func (d *Detector) updateDigest(now time.Duration) {
	before := d.digest
	d.digest = 0
	for _, p := range d.peers {
		p.reached = p.reachable()
		if p.reached {
			d.digest ^= p.id
		}
	}
	if d.digest != before {
		d.wakeAll(now)
	}
}

func (d *Detector) wakeAll(now time.Duration) {
	for _, p := range d.peers {
		p.wake(now)
	}
}

// compareReach runs at each tick. No peer is idle during a comparison.
func (d *Detector) compareReach(now time.Duration) {
	d.updateDigest(now)
	before := d.cuts
	d.cuts = nil
	d.comparing = false
	for _, witness := range d.peers {
		if !witness.disagrees() {
			continue
		}
		if !d.comparing {
			d.comparing = true
			d.cuts = map[uint32]cut{}
		}
		for id, name := range witness.hears {
			was := before[id]
			d.cuts[id] = cut{name: cmp.Or(was.name, d.cuts[id].name, name), ticks: was.ticks + 1, known: was.known}
		}
	}
	if !d.comparing {
		return
	}
	for _, p := range d.peers {
		if p.reached {
			delete(d.cuts, p.id)
		} else if c, listed := d.cuts[p.id]; listed {
			d.cuts[p.id] = cut{name: p.name, ticks: c.ticks, known: true}
		}
	}
	for _, c := range d.cuts {
		if c.ticks == missingTicks {
			d.options.Warnf("This server %s (see %s)", c.describe(), runbook)
		}
	}
	d.wakeAll(now)
}

// appendHeard lists the other servers for a peer. It names those that the peer's own list lacks.
func (p *peer) appendHeard(report []byte, now time.Duration) []byte {
	for _, other := range p.detector.peers {
		if other == p || !other.reached || !other.heard(now) {
			continue
		}
		var name [nameBytesMax]byte
		size := 1
		if _, listed := p.hears[other.id]; !listed && p.last.flags&flagCompares != 0 {
			size = copy(name[:], other.name)
		}
		for at := 0; at < size; at += nameEntryBytes {
			le := binary.LittleEndian
			report = entry{id: other.id, written: le.Uint32(name[at:]), read: le.Uint32(name[at+4:]), flags: flagHeard}.append(report)
		}
	}
	return report
}

func (p *peer) takeHeard(e entry) {
	if p.external || len(p.hears[e.id]) >= nameBytesMax {
		return
	}
	if p.hears == nil {
		p.hears = map[uint32]string{}
	}
	part := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, e.written), e.read)
	p.hears[e.id] += string(bytes.TrimRight(part, "\x00"))
}
