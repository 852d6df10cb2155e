package node

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"peregrine/internal/testworld/sim/virtual"
)

// A Node is a machine with one server.
type Node struct {
	s        *virtual.Scheduler
	name     string
	index    int
	links    *Network
	settings Settings
	plants   Plants
	warnings []string // from its log, if it has a domain
	disk     *disk

	cpu, network, server virtual.Random

	process     *process // nil between two processes
	ends        int      // number of processes that have ended
	pausedUntil int64
	skew        time.Duration
	slowUntil   int64         // end of a time in which actors wait long for a processor
	throttled   time.Duration // its CPU limit
	limits      Scarcity
	overwhelmed bool
	logTraffic  LogTraffic
	processor   resource
	removed     bool  // an operator has taken replicas off it
	damaged     bool  // its disk was wiped or damaged
	downUntil   int64 // no process starts before this time
	stopped     bool  // the last process has closed JetStream without an error
	shutDown    bool  // no further process starts
	keptDown    bool  // no process starts before Restart

	listsMajorityUntil int64 // until then, it expects only a majority of the servers

	mayBeStuckUntil int64 // until this time, a long disk call explains that the server leaves its groups

	ended       int64   // time at which the last process ended
	unsyncedAt  int64   // with a sync interval: answers from this time on may not be on disk
	voided      periods // in which the answers about files were voided by a power cut
	failingDisk periods // from a failed call to the end of its process
	fullDisk    periods
	down        periods // from the end of a process until the next one has recovered
	disturbed   periods // by other faults, with the time to recover
	impaired    periods // those of disturbed in which the fault is this node's own
	lastFault   int64   // time at which the last fault of its own began
}

// periods are closed ranges of time. The last one may still be open.
type periods []period

type period struct{ from, to int64 }

const stillOpen = math.MaxInt64

func (p periods) contain(at int64) bool {
	return slices.ContainsFunc(p, func(p period) bool { return p.from <= at && at <= p.to })
}

// overlap reports whether one of the periods lasts until a time or longer.
func (p periods) overlap(from int64) bool {
	return slices.ContainsFunc(p, func(p period) bool { return from <= p.to })
}

func (p *periods) begin(at int64) {
	if !p.contain(stillOpen) {
		*p = append(*p, period{at, stillOpen})
	}
}

func (p periods) end(at int64) {
	if p.contain(stillOpen) {
		p[len(p)-1].to = at
	}
}

// Start adds a node with an empty disk, whose server is starting.
func (links *Network) Start(settings Settings, plants Plants) *Node {
	s := links.s
	name := cmp.Or(settings.Name, fmt.Sprintf("n%d", len(links.nodes)+1))
	n := &Node{
		s: s, name: name, index: len(links.nodes), links: links, settings: settings, plants: plants, unsyncedAt: s.Now(),
		cpu: s.Random(name + " cpu"), network: s.Random(name + " network"), server: s.Random(name + " server"),
	}
	n.drawLanes()
	n.disk = newDisk(n)
	n.down.begin(s.Now())
	links.nodes = append(links.nodes, n)
	s.Spawn(name, n.supervise)
	return n
}

// supervise runs one process after the other.
func (n *Node) supervise() {
	for !n.shutDown {
		n.process = newProcess(n)
		n.process.main()
		n.process = nil
		n.s.Sleep(max(n.cpu.Duration(time.Millisecond, time.Second), time.Duration(n.downUntil-n.s.Now())))
		n.s.Wait(time.Hour, func() bool { return !n.keptDown })
	}
}

// delay returns the time for which an actor waits for a processor.
func (n *Node) delay() time.Duration {
	if wait := n.processor.use(n.s.Now(), n.limits.Compute(1, 0, 0)); wait > 0 {
		n.s.Count("wait for a scarce processor")
		return wait
	}
	if rest := max(n.pausedUntil-n.s.Now(), int64(n.throttledFor())); rest > 0 {
		return time.Duration(rest) + n.cpu.Duration(time.Microsecond, 100*time.Microsecond)
	}
	if n.s.Now() < n.slowUntil && n.cpu.Percent(10) {
		return n.cpu.Duration(100*time.Microsecond, 50*time.Millisecond)
	}
	return n.cpu.Duration(time.Microsecond, 100*time.Microsecond)
}

// Name returns the name of the server.
func (n *Node) Name() string { return n.name }

// Serving reports whether clients can connect.
func (n *Node) Serving() bool { return n.process != nil && n.process.serving }

// Stopped reports whether the last process has closed JetStream without an error.
func (n *Node) Stopped() bool { return n.stopped }

// Ends returns the number of processes that have ended.
func (n *Node) Ends() int { return n.ends }

// Steps returns the number of steps of the present process. The node must be serving.
func (n *Node) Steps() int { return n.process.actors.Steps() }

// Files returns the names of the files on the disk.
func (n *Node) Files() (names []string) {
	n.disk.walk(".", func(name string, _ int64) { names = append(names, name) })
	return names
}

// Kept reports whether the server still has to honour an answer that it sent at a time. memory
// means that the answer is about a stream in memory.
func (n *Node) Kept(at int64, memory bool) bool {
	if memory {
		return at > n.ended
	}
	return at > 0 && !n.voided.contain(at)
}

// Failing reports whether a call of the disk had failed at a time, in the process of that time.
// The server may then show data that it could not store.
func (n *Node) Failing(at int64) bool { return n.failingDisk.contain(at) }

// Troubled reports whether the server had a reason to refuse work at a time.
func (n *Node) Troubled(at int64) bool { return n.Failing(at) || n.fullDisk.contain(at) }

// RecoveryTime is the time after the end of a fault within which all work has to go on.
const RecoveryTime = 5 * time.Second

// Disturbed reports whether the node was in a cluster, and was down, paused, slow or cut off at a time, or
// less than RecoveryTime before.
func (n *Node) Disturbed(at int64) bool {
	return n.settings.Servers > 1 && (n.down.contain(at) || n.disturbed.contain(at) || n.Troubled(at))
}

// Impaired reports whether the node has had a fault of its own since a time, or has not recovered from one. A node on
// the larger side of a partition is disturbed, but not impaired.
func (n *Node) Impaired(since int64) bool {
	return n.down.overlap(since) || n.impaired.overlap(since) || n.failingDisk.overlap(since) || n.fullDisk.overlap(since)
}

// LastFault returns the time at which the last fault of the node began.
func (n *Node) LastFault() int64 { return n.lastFault }

// disturb notes a fault of the node that lasts from now on for d.
func (n *Node) disturb(d time.Duration) {
	n.affect(d)
	n.impaired = append(n.impaired, n.disturbed[len(n.disturbed)-1])
	n.lastFault = n.s.Now()
}

// affect notes a fault of other nodes.
func (n *Node) affect(d time.Duration) {
	n.disturbed = append(n.disturbed, period{n.s.Now(), n.s.Now() + int64(d+RecoveryTime)})
}

// ShutDown stops the server for good, and records the content of its disk. Only a task may call it.
func (n *Node) ShutDown() {
	n.shutDown = true
	n.End(Stop)
	if !n.s.Wait(2*virtual.Patience, func() bool { return n.process == nil }) {
		n.s.Abort(virtual.Stalled, "%s does not stop", n.name)
	}
	n.disk.recordContent()
}
