package node

import (
	"strings"
	"time"

	"peregrine/internal/testworld/simfs"
)

// An Ending is a way in which a process ends.
type Ending string

// These are the endings.
const (
	PowerCut Ending = "power cut"
	Kill     Ending = "kill"
	Stop     Ending = "stop"
)

// A Trigger selects a call of the disk: the Nth from now on that matches.
type Trigger struct {
	Nth     int
	Name    string // part of the file's name; "": any
	Changes bool   // only calls that change the disk
	Reads   bool   // only reads
}

// fires counts a call, and reports whether it is the selected one.
func (t *Trigger) fires(c simfs.Call) bool {
	if t.Nth == 0 || (t.Changes && !c.Op.Changes()) || (t.Reads && c.Op != simfs.OpRead) || !strings.Contains(c.Name, t.Name) {
		return false
	}
	t.Nth--
	return t.Nth == 0
}

// End ends the process now. A power cut also hits the disk of a machine without a process.
func (n *Node) End(how Ending) {
	p := n.process
	if n.disk.shutDown {
		how = PowerCut
	}
	n.record(string(how))
	n.s.Count(string(how))
	if how == Stop {
		if p != nil {
			p.stopping = true
		}
		return
	}
	if p != nil && !p.dead {
		p.followSyncs()
		p.die(map[Ending]time.Duration{PowerCut: silenceNotice, Kill: closeNotice}[how])
	}
	if how == PowerCut && n.settings.SyncInterval > 0 {
		n.voided = append(n.voided, period{n.unsyncedAt, n.s.Now()})
	}
	n.disk.replace(how == PowerCut)
}

// EndAt makes a power cut or a kill happen inside a call of the disk. It replaces an earlier trigger.
func (n *Node) EndAt(t Trigger, how Ending) {
	n.disk.endAt = t
	n.disk.ending = how
}

// Outage ends the process, and keeps the next one from starting for a time.
func (n *Node) Outage(how Ending, d time.Duration) {
	n.s.Count("long outage")
	n.downUntil = n.s.Now() + int64(d)
	n.End(how)
}

// EndUntilRestart ends the process, and keeps the next one from starting.
func (n *Node) EndUntilRestart(how Ending) {
	n.keptDown = true
	n.End(how)
}

// Exited reports whether the machine has no process.
func (n *Node) Exited() bool { return n.process == nil }

// Restart lets the next process start after EndUntilRestart.
func (n *Node) Restart() { n.keptDown = false }

// FailAt makes one call fail with an I/O error: a read if the trigger says so, or else a call that changes the disk.
// An operator ends the process some time afterwards.
func (n *Node) FailAt(t Trigger, how Ending, after time.Duration) {
	t.Changes = !t.Reads
	n.disk.failAt = t
	n.disk.failed = func() {
		n.failingDisk.begin(n.s.Now())
		n.lastFault = n.s.Now()
		n.s.After(after/2, n.BreakConnections) // clients give up waiting, and repeat their requests
		n.endAfter(after, how)
	}
}

// endAfter ends the present process after a time, if that still runs.
func (n *Node) endAfter(d time.Duration, how Ending) {
	p := n.process
	n.s.After(d, func() {
		if n.process == p && !p.dead {
			n.End(how)
		}
	})
}

// SlowDisk makes calls of the disk take long, for a time.
func (n *Node) SlowDisk(d time.Duration) {
	n.record("slow disk")
	n.s.Count("slow disk")
	n.disturb(d)
	n.disk.slowUntil = n.s.Now() + int64(d)
}

// SlowProcessors makes loops, shards and all other actors wait long for their steps, for a time.
func (n *Node) SlowProcessors(d time.Duration) {
	n.record("slow processors")
	n.s.Count("slow processors")
	n.disturb(d)
	n.slowUntil = n.s.Now() + int64(d)
}

// Pause stops the process for a time, as SIGSTOP does.
func (n *Node) Pause(d time.Duration) {
	n.record("pause " + d.String())
	n.s.Count("pause")
	n.disturb(d)
	n.delayDiskRecovery(n.s.Now() + int64(d))
	n.pausedUntil = max(n.pausedUntil, n.s.Now()+int64(d))
}

// SkewMax bounds the error of a clock.
const SkewMax = 1500 * time.Millisecond

// SetClock makes the clock of the machine jump to the true time plus skew.
func (n *Node) SetClock(skew time.Duration) {
	n.record("clock " + skew.String())
	n.s.Count("clock jump")
	n.disturb(2 * SkewMax) // the times of messages differ between leaders
	n.skew = skew
}

func (n *Node) record(fault string) { n.s.Record("fault", n.name+" "+fault) }

// BreakConnections closes some of the connections that may break.
func (n *Node) BreakConnections() {
	if n.process == nil {
		return
	}
	for _, c := range n.process.core.connections() {
		if c.fragile && n.network.Percent(50) {
			n.s.Count("broken connection")
			c.Close()
		}
	}
}

// Disarm removes the triggers, and ends slow times.
func (n *Node) Disarm() {
	n.disk.endAt, n.disk.failAt = Trigger{}, Trigger{}
	n.slowUntil, n.disk.slowUntil = 0, 0
}

// Unwell reports whether the server is down, stopping or paused.
func (n *Node) Unwell() bool { return !n.Serving() || n.process.stopping || n.s.Now() <= n.pausedUntil }
