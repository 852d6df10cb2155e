package node

import (
	"fmt"
	"strings"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/engine"
)

// Scarcity limits the processor and the disk of a machine. Unlike a fault, it makes work wait for earlier work, so more work takes
// longer. A field that is 0 sets no limit. Memory is in Settings.
type Scarcity struct {
	Millicores int64
	Operations int64 // reads and syncs of the disk in a second
	DiskRate   int64 // bytes a second
}

// A whole core needs these times. They are of the order of a real server's.
const (
	stepCost    = 20 * time.Microsecond
	messageCost = 20 * time.Microsecond // also of a frame, and of a call of the disk
	byteCost    = 10 * time.Nanosecond
)

// scarceRead is the number of messages that a loop reads from a client in one turn, while its machine has limits.
const scarceRead = 16

// Limit applies limits from now on. The zero value ends them.
func (n *Node) Limit(l Scarcity) {
	n.record(fmt.Sprintf("limits %+v", l))
	n.limits = l
}

// Compute returns the time that the processor needs for steps, messages and bytes.
func (l Scarcity) Compute(steps, messages, bytes int64) time.Duration {
	if l.Millicores == 0 {
		return 0
	}
	return (time.Duration(steps)*stepCost + time.Duration(messages)*messageCost + time.Duration(bytes)*byteCost) * 1000 /
		time.Duration(l.Millicores)
}

// Transfer returns the time that the disk needs for operations and bytes.
func (l Scarcity) Transfer(operations, bytes int64) (d time.Duration) {
	if l.Operations > 0 {
		d += time.Duration(operations * int64(time.Second) / l.Operations)
	}
	if l.DiskRate > 0 {
		d += time.Duration(bytes * int64(time.Second) / l.DiskRate)
	}
	return d
}

// A resource does one piece of work after the other. Its value is the time at which it has done all.
type resource int64

// use adds work, and returns the time until that is done.
func (r *resource) use(now int64, d time.Duration) time.Duration {
	if d == 0 {
		return 0
	}
	*r = max(*r, resource(now)) + resource(d)
	return time.Duration(int64(*r) - now)
}

// handle charges the processor for a message or a frame. A step takes no time, so the steps after it wait.
func (n *Node) handle(bytes int) {
	if n.processor.use(n.s.Now(), n.limits.Compute(0, 1, int64(bytes))) >= pauseLeast {
		n.overwhelmed = true
	}
}

// pauseLeast is the wait for the processor from which the peers may take a server for down.
const pauseLeast = 500 * time.Millisecond

// stuckTime is the time without progress after which a server leaves its groups, see raft.LivenessOptions.
const stuckTime = 5 * time.Second

// Overwhelmed reports whether scarcity has had the effect of a fault, in one of three ways:
//   - The process has stood still for pauseLeast.
//   - A leader has given up changes whose commit slow followers have delayed by seconds.
//   - The server has left its groups, and a single disk call has taken a fifth of stuckTime. A new segment of the log needs more
//     than five calls in a row, so such a disk cannot make progress in time.
func (n *Node) Overwhelmed() bool { return n.overwhelmed }

// occupy charges the processor and the disk for a call. The caller waits for the disk if it may be suspended.
func (d *disk) occupy(c simfs.Call) {
	n := d.node
	operations := int64(0)
	bytes := int64(0)
	if c.Op == simfs.OpRead || c.Op.Syncs() {
		operations = 1
	}
	if c.Op == simfs.OpRead || writes(c) > 0 {
		bytes = c.Len
	}
	n.handle(int(bytes))
	if c.Op == simfs.OpRead && d.cached(c) {
		return
	}
	n.logTraffic.add(c)
	if wait := d.device.use(n.s.Now(), n.limits.Transfer(operations, bytes)); wait > 0 && n.s.MayBlock() {
		n.s.Count("wait for a scarce disk")
		if wait >= stuckTime/5 {
			n.mayBeStuckUntil = n.s.Now() + int64(wait+stuckTime/2)
		}
		n.s.Sleep(wait)
	}
}

// LogTraffic has the bytes of the commit log that a disk has transferred.
type LogTraffic struct{ Read, Written int64 }

func (t *LogTraffic) add(c simfs.Call) {
	switch {
	case !strings.HasPrefix(c.Name, "log/seg-"):
	case c.Op == simfs.OpRead:
		t.Read += c.Len
	case writes(c) > 0:
		t.Written += c.Len
	}
}

// LogTraffic returns the totals since the node's first start.
func (n *Node) LogTraffic() LogTraffic { return n.logTraffic }

// cached reports whether a read repeats the previous one, which the page cache would answer. Simulated reader goroutines do not wait for
// the disk, so a burst of them for one chunk would otherwise keep the log from writing for seconds.
func (d *disk) cached(read simfs.Call) bool {
	last := d.lastRead
	d.lastRead = read
	return read.Name == last.Name && read.Off == last.Off && read.Len == last.Len
}

// Messages returns the number of messages in the streams of the node, which must be serving. It does not wait for the shards.
func (n *Node) Messages() (count int) {
	for _, shard := range n.process.engine.Shards() {
		shard.Streams(func(st *engine.StreamAsset) {
			if g := st.Group(); g == nil || g.Spec().Group != metaGroup {
				held, _ := st.Messages.Held()
				count += int(held)
			}
		})
	}
	return count
}

// State returns the memory for the state that clients make grow, and its limit. The node must be serving, and only a task may call State.
func (n *Node) State() (bytes, limit int64) {
	s := n.process.js.Survey()
	return s.State, s.StateMax
}
