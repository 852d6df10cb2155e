package scarce

import (
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// An event happens during the flood.
type event string

const (
	nothing   event = "flood alone"
	crash     event = "crash in a flood"
	stepDowns event = "step-downs in a flood"
)

// plan has what a seed chooses.
type plan struct {
	Limits      node.Scarcity
	Limited     int  // number of servers with the limits
	NewSubjects bool // each message has its own subject, and memory is scarce
	Streams     int
	Publishers  int
	Window      int           // open publishes of one publisher
	Size        int           // bytes of a message
	Flood       time.Duration // unless it has sent messagesMax before
	Event       event
}

// messagesMax bounds the real time of a run.
const messagesMax = 4000

// drawPlan makes at least one resource scarce, and adapts the settings.
func drawPlan(r virtual.Random, settings *node.Settings) plan {
	p := plan{
		Limited:    virtual.Pick(r, 1, settings.Servers, settings.Servers, settings.Servers),
		Streams:    virtual.Pick(r, 1, 3, 10, 30),
		Publishers: r.Between(2, 6),
		Window:     virtual.Pick(r, 20, 100, 400),
		Size:       virtual.Pick(r, 50, 500, 4000),
		Flood:      r.Duration(2*time.Second, 12*time.Second),
		Event:      virtual.Pick(r, nothing, nothing, crash, crash, stepDowns),
	}
	if settings.Servers == 1 && p.Event == stepDowns {
		p.Event = nothing
	}
	const cpu, disk, memory = 1, 2, 4
	scarce := r.Between(1, cpu|disk|memory)
	if scarce&cpu != 0 {
		p.Limits.Millicores = virtual.Pick[int64](r, 20, 40, 100)
	}
	if scarce&disk != 0 {
		p.Limits.Operations = virtual.Pick[int64](r, 50, 100, 300)
		p.Limits.DiskRate = virtual.Pick[int64](r, 1e6, 3e6, 10e6)
		// The scrubber reads each chunk separately, and the simulation runs it every few seconds. Small chunks would spend the disk on that.
		settings.Chunk = 0
	}
	if p.NewSubjects = scarce&memory != 0; p.NewSubjects {
		settings.MemoryLimit = virtual.Pick[int64](r, 256<<10, 512<<10)
		settings.Memory = virtual.Pick[int64](r, 256<<10, 2<<20)
	}
	// A log of a few small segments would spend the disk on checkpoints alone.
	settings.SyncInterval = 0
	settings.Segment = 128 << 10
	settings.LogSegments = virtual.Pick[int64](r, 16, 64)
	return p
}

// slack is the factor by which a recovery may exceed the estimate.
const slack = 2

// backlog counts messages.
type backlog struct {
	Unstored int // by the replica that lags most
	Replayed int // by a server that has crashed
	Unread   int
}

// allowance returns the time in which the cluster has to be healthy (C1). The estimate is for the busiest server: a leader that sends each
// message to all others, and writes it to its log and to a block.
func (p *plan) allowance(b backlog, settings *node.Settings) time.Duration {
	streams := int64(p.Streams)
	servers := int64(settings.Servers)
	unread := int64(b.Unread)
	messages := int64(b.Unstored + b.Replayed)
	size := int64(p.Size + recordBytes)
	segments := messages * size / settings.Segment
	checkpoints := streams * (1 + 2*segments/settings.LogSegments) // all streams make one for each half of the log
	operations := messages/8 + 4*segments + 8*checkpoints + unread/4
	estimate := p.Limits.Compute(2*messages+unread+100*checkpoints, 4*(messages+unread)+50*checkpoints, (messages*(servers+3)+2*unread)*size) +
		p.Limits.Transfer(operations, (3*messages+unread)*size)
	return node.RecoveryTime + slack*estimate
}

// recordBytes is what a message takes beside its payload.
const recordBytes = 60
