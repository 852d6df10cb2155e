package node

import (
	"fmt"
	"strings"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/memory"
	"peregrine/internal/seams/drive"
	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/internal/vfs"
	"peregrine/jetstream"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/engine"
)

// process is one run of a server. It is the core, the driver and the log of its JetStream.
type process struct {
	*core
	node      *Node
	memory    *memory.Budget
	actors    *virtual.Process
	fs        vfs.FS
	lanes     *lanes
	resident  *Resident      // nil: none
	cluster   *peers.Cluster // nil for a single server
	endpoints [linkKinds]endpoint
	engine    *engine.Engine // nil until it is open

	compared map[*engine.Group]groupIndex

	clockError time.Duration // added to the wall clock
	knowsTime  bool          // it has measured the clocks of a majority of other servers

	serving  bool
	stopping bool
	dead     bool // killed or without power

	// With a sync interval: the end of the committed records at the time sampledAt.
	sample    commitlog.Position
	sampledAt int64
}

var (
	_ drive.Driver   = (*process)(nil)
	_ jetstream.Core = (*process)(nil)
	_ peers.Provider = (*process)(nil)
)

func newProcess(n *Node) *process {
	p := &process{node: n, actors: n.s.NewProcess(n.name, n.delay), compared: map[*engine.Group]groupIndex{}}
	p.actors.SetSkew(n.skew)
	p.core, p.lanes = newCore(p), &lanes{process: p}
	p.endpoints = [...]endpoint{peerLink: p.lanes, routeLink: p.account.routes}
	p.cluster = p.newCluster()
	p.fs = n.disk.mount(p)
	return p
}

// main does what the server does with JetStream, from the start to the end.
func (p *process) main() {
	n := p.node
	n.s.Record(n.name+" start", "")
	n.stopped = false
	defer p.exit()
	o := n.settings.options(n.name)
	o.Backup = n.settings.Repository.backupOf(p)
	p.memory = memory.New(machine.HeapFor(o.MemoryLimit), false)
	p.memory.Exact = true
	p.memory.Pool(memory.Entries).Cap(int64(n.settings.RaftInbox))
	if n.settings.CreditDivisor > 1 {
		p.memory.Pool(memory.DeadLetters).Cap(1) // senders take turns
	}
	js, err := jetstream.Open(o, p, p)
	if err != nil && strings.Contains(err.Error(), "accept-outdated") && !p.dead { // the operator accepts the directory
		if err = vfs.WriteFile(n.disk.mem, "accept-outdated", nil); err == nil {
			js, err = jetstream.Open(o, p, p)
		}
	}
	if err != nil {
		p.unexpected("Open: %v", err)
		p.checkFullStart(err)
		if n.damaged && !p.dead && !n.Troubled(n.s.Now()) { // the operator follows the advice in the error
			n.s.Count("refused directory")
			n.Wipe()
		}
		return
	}
	p.js = js
	if p.cluster != nil {
		js.Administer(systemAccount{p.account}, func(error) {})
	}
	enabled := false
	js.Enable(p.account, jetstream.Unlimited(), func(err error) {
		enabled = true
		if err != nil {
			p.unexpected("Enable: %v", err)
		}
	})
	p.actors.Wait(func() bool { return enabled || p.dead })
	if p.serving = !p.dead; p.serving {
		n.down.end(n.s.Now() + int64(RecoveryTime))
		n.links.redial()
	}
	for !n.s.Wait(time.Hour, func() bool { return p.dead || p.stopping }) {
	}
	if !p.dead {
		n.down.begin(n.s.Now())
		if p.cluster != nil {
			p.cluster.Drain(2*time.Second, true)
		}
		js.Farewell(time.Second)
	}
	p.disconnect()
	err = js.Close()
	n.stopped = err == nil && !p.dead
	if err != nil {
		p.unexpected("Close: %v", err)
	}
}

// exit releases what the process holds, as the operating system does.
func (p *process) exit() {
	p.actors.End()
	switch {
	case p.dead:
	case p.node.disk.shutDown:
		p.node.End(PowerCut)
	default:
		p.followSyncs()
		p.die(closeNotice)
		p.node.disk.replace(false)
	}
}

// die ends the process for the world outside. Other servers hear of it within notice.
func (p *process) die(notice time.Duration) {
	n := p.node
	p.dead = true
	n.ended = n.s.Now()
	n.pausedUntil = 0
	n.ends++
	n.failingDisk.end(n.ended)
	n.down.begin(n.ended)
	n.lastFault = n.ended
	n.links.leave(p, notice)
	p.disconnect()
}

func (p *process) disconnect() {
	p.serving = false
	for _, c := range p.connections() {
		c.Close()
	}
}

// unexpected fails the run, unless a fault explains the error.
func (p *process) unexpected(format string, args ...any) {
	p.log("error", format, args)
	if n := p.node; !p.dead && !n.damaged && !n.Troubled(n.s.Now()) {
		n.s.Fail(virtual.Refused, n.name+": "+format, args...)
	}
}

// syncSlack is the time by which slow disks and processors may delay the sync of an interval.
const syncSlack = 10 * time.Second

// followSyncs moves Node.unsyncedAt forward when the log has synced its records.
func (p *process) followSyncs() {
	n := p.node
	now := p.node.s.Now()
	if p.engine == nil || n.settings.SyncInterval == 0 {
		return
	}
	log := p.engine.Log()
	switch {
	case log.Synced() >= log.Committed():
		n.unsyncedAt = now
		p.sample = 0
		p.sampledAt = now
	case log.Synced() >= p.sample:
		n.unsyncedAt = p.sampledAt
		p.sample = log.Committed()
		p.sampledAt = now
	case now-p.sampledAt > int64(n.settings.SyncInterval+syncSlack) && !n.Troubled(now) && !n.Disturbed(now):
		n.s.Fail(virtual.Stalled, "the log has not synced its records of %v", virtual.Elapsed(p.sampledAt))
	}
}

// Disk implements drive.Driver.
func (p *process) Disk() vfs.FS { return p.fs }

// Now implements drive.Driver.
func (p *process) Now() int64 { return p.actors.Now() }

// Monotonic returns a time that does not jump.
func (p *process) Monotonic() time.Duration { return virtual.Elapsed(p.node.s.Now()) }

// Random implements drive.Driver.
func (p *process) Random() uint64 { return p.node.server.Uint64() }

// Go implements drive.Driver.
func (p *process) Go(f func()) { p.actors.After(0, p.runJob(f)) }

// After implements drive.Driver.
func (p *process) After(d time.Duration, f func()) (stop func()) {
	stopped := false
	p.actors.After(d, func() {
		if !stopped {
			f()
		}
	})
	return func() { stopped = true }
}

// Wait implements drive.Driver.
func (p *process) Wait(done <-chan struct{}) {
	p.actors.Wait(func() bool {
		select {
		case <-done:
			return true
		default:
			return false
		}
	})
}

// OpenEngine implements drive.Driver.
func (p *process) OpenEngine(disk vfs.FS, o engine.Options) (*engine.Engine, *engine.Report, error) {
	n := p.node
	o.Scheduler = p.actors
	o.Random = n.server
	if n.settings.Servers > 1 {
		o.Scheduler = watchedScheduler{p.actors, p.compareReplicas}
	}
	n.settings.shrink(&o)
	if n.plants.Engine != nil {
		n.plants.Engine(&o)
	}
	e, report, err := engine.Open(disk, o)
	if err != nil || p.dead {
		return e, report, err
	}
	p.engine = e
	p.sampledAt = n.s.Now()
	p.followSyncs()
	n.s.Counts["replayed record"] += report.Replayed
	if report.Log.Torn {
		n.s.Count("torn log")
	}
	if len(report.Log.Damages)+len(report.Lacking) > 0 && !n.damaged {
		n.s.Fail(virtual.Lost, "the log is damaged: %+v", report.Log.Damages)
	}
	return e, report, nil
}

// StartEngine implements drive.Driver.
func (p *process) StartEngine(e *engine.Engine, app func(*engine.Shard) engine.App) {
	if plant := p.node.plants.App; plant != nil {
		e.Start(func(s *engine.Shard) engine.App { return plant(app(s)) })
		return
	}
	e.Start(app)
}

func (p *process) log(level, format string, args []any) {
	if !p.dead && p.node.s.Recording() {
		p.node.s.Record(p.node.name+" "+level, fmt.Sprintf(format, args...))
	}
}

// Debugf implements jetstream.Log.
func (p *process) Debugf(format string, args ...any) {
	p.knowsTime = p.knowsTime || strings.Contains(format, "agree on the time")
	p.log("debug", format, args)
	p.noteCapture(format, args)
}

// Noticef implements jetstream.Log.
func (p *process) Noticef(format string, args ...any) {
	if n := p.node; n.limits != (Scarcity{}) && strings.Contains(format, "gives up the changes") {
		n.overwhelmed = true
	}
	p.log("notice", format, args)
}

// Warnf implements jetstream.Log.
func (p *process) Warnf(format string, args ...any) {
	if n := p.node; n.settings.Domain != "" && !p.dead {
		n.warnings = append(n.warnings, fmt.Sprintf(format, args...))
	}
	if n := p.node; n.s.Now() < n.mayBeStuckUntil && strings.Contains(format, "has left its groups") {
		n.s.Count("server that leaves its groups after a long disk call")
		n.overwhelmed = true
	}
	if links := p.node.links; !p.dead && strings.Contains(format, "is offline") && links.mayBeSplit() { // most disks are wiped
		links.offline.noteWarning(fmt.Sprintf(format, args...))
	}
	p.log("warning", format, args)
}

// Errorf implements jetstream.Log. Crashes must not make the server log an error.
func (p *process) Errorf(format string, args ...any) {
	n := p.node
	text := fmt.Sprintf(format, args...)
	if !p.dead {
		n.links.offline.noteError(text)
	}
	switch {
	case p.backupFails(text):
		return
	case n.settings.MemoryLimit > 0 && strings.Contains(text, "has no memory for more"):
		p.log("error", format, args)
		return
	case strings.Contains(text, "directory is outdated") && !p.dead: // the operator follows the advice
		n.s.Count("restart of an outdated server")
		n.endAfter(n.cpu.Duration(10*time.Millisecond, 2*time.Second), virtual.Pick(n.cpu, Kill, Stop))
	}
	p.unexpected(format, args...)
}
