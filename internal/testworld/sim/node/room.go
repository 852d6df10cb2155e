package node

import (
	"strings"
	"time"

	"peregrine/internal/testworld/sim/virtual"
	"peregrine/internal/vfs"
)

// ReserveBytes is the space that a server keeps free on its disk.
const ReserveBytes = reserveBytes

// FillDisk lets another program take the disk for a time. That program leaves a part of the
// server's reserve, in percent.
func (n *Node) FillDisk(left int, d time.Duration) {
	if n.disk.foreign > 0 {
		return
	}
	n.Leave(reserveBytes * int64(left) / 100)
	n.s.After(d, n.FreeDisk)
}

// Leave lets another program take all of the disk but some bytes, until FreeDisk.
func (n *Node) Leave(bytes int64) {
	n.record("disk full")
	n.s.Count("full disk")
	n.disk.foreign = diskBytes - n.disk.used() - bytes
	n.fullDisk.begin(n.s.Now())
	n.lastFault = n.s.Now()
}

// FillAgain lets the program that has filled the disk take the space that has become free.
func (n *Node) FillAgain() {
	if n.disk.foreign > 0 {
		n.Leave(0)
	}
}

// FreeDisk removes the files of the other program.
func (n *Node) FreeDisk() {
	n.record("disk has room")
	n.disk.foreign = 0
	n.fullDisk.end(max(n.s.Now(), n.pausedUntil) + int64(RecoveryTime))
}

// delayDiskRecovery precedes a pause that lasts until a time. A paused server cannot notice that its disk has room again, so the
// pause does not count towards RecoveryTime.
func (n *Node) delayDiskRecovery(until int64) {
	now := n.s.Now()
	added := until - max(now, n.pausedUntil)
	if added > 0 && n.fullDisk.contain(now) && !n.fullDisk.contain(stillOpen) {
		n.fullDisk[len(n.fullDisk)-1].to += added
	}
}

// checkFullStart fails the run if a sound directory that has been in use does not open for lack of space.
func (p *process) checkFullStart(err error) {
	n := p.node
	if vfs.NoRoom(err) && len(n.down) > 1 && !n.damaged && !p.dead {
		n.s.Fail(virtual.Refused, "%s does not start on a full disk: %v", n.name, err)
	}
}

// Free returns the free space of the disk in bytes.
func (n *Node) Free() int64 { return n.disk.free() }

// Used returns the bytes of the server's files whose names begin with a text.
func (n *Node) Used(prefix string) (bytes int64) {
	n.disk.walk(".", func(name string, size int64) {
		if strings.HasPrefix(name, prefix) {
			bytes += size
		}
	})
	return bytes
}
