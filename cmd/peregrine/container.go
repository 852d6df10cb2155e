package main

import (
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	// Tokens may limit users to certain hours of a time zone, and container images
	// have no time zone files.
	_ "time/tzdata"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/memory"
	"peregrine/internal/config"
)

// containerReserve is the part of a container's memory, in percent, that the
// process must not use: it is for the page cache, sockets and pages that are being
// written.
const containerReserve = 10

// memoryLimits are the limits that the process finds, in bytes.
// machine.NoLimit is none.
type memoryLimits struct {
	environment int64 // GOMEMLIMIT
	container   int64 // or the address space, if that is smaller
}

func findMemoryLimits() memoryLimits {
	l := memoryLimits{environment: debug.SetMemoryLimit(-1), container: min(machine.ContainerMemory(), machine.AddressSpace())}
	if os.Getenv("GOMEMLIMIT") == "off" {
		l.container = machine.NoLimit
	}
	return l
}

// forProcess returns the limit for the process: the configured one, else GOMEMLIMIT.
// If that limit is missing or above the container's, a share of the container's
// memory takes its place, and ofContainer is true.
func (l memoryLimits) forProcess(configured int64) (limit int64, ofContainer bool) {
	if limit = configured; limit <= 0 {
		limit = l.environment
	}
	if limit <= l.container {
		return limit, false
	}
	return l.container - l.container/100*containerReserve, true
}

// limitMemory sets the memory limit of the process. The server derives its budgets from this
// limit, so it must be set before the server takes the options.
func (p *process) limitMemory(o *config.Options) {
	limit, _ := p.memory.forProcess(o.Peregrine.MemoryLimit)
	machine.SetProcessLimit(limit)
	avoidHugePages(p.memory.container)
	machine.AssumeHiddenLimit(o.Peregrine.MemoryLimit > 0)
}

// resizeMemory follows a change of the memory that the container leaves to this process.
func (p *process) resizeMemory(container int64) {
	p.reloading.Lock()
	defer p.reloading.Unlock()
	if os.Getenv("GOMEMLIMIT") != "off" {
		p.memory.container = min(container, machine.AddressSpace())
	}
	p.limitMemory(p.options)
	p.server.ResizeMemory()
	p.tellMemoryLimit()
}

// tellMemoryLimit logs the memory limit if it results from the container's
// memory or the address space.
func (p *process) tellMemoryLimit() {
	limit, ofContainer := p.memory.forProcess(p.options.Peregrine.MemoryLimit)
	switch {
	case !ofContainer:
	case p.memory.container == machine.AddressSpace():
		p.log.Noticef("Memory limit: %d MiB, because this program has addresses of 32 bits", limit>>20)
	default:
		p.log.Noticef("Memory limit: %d MiB, of the container's %d MiB", limit>>20, p.memory.container>>20)
	}
}

// warnOfFixedMemory reports configured numbers of loops and shards that are too large for the container.
func (p *process) warnOfFixedMemory() {
	b := p.server.Memory()
	if fixed := b.Pool(memory.Fixed).Used(); b.Hard() && fixed > b.Heap()/2 {
		p.log.Warnf("Loops and shards can use %d MiB, and the memory budget is %d MiB: set fewer, or the server may be killed under load",
			fixed>>20, b.Heap()>>20)
	}
}

// largestUses lists the live heap and the uses with a 32nd of the budget, in MiB.
func largestUses(b *memory.Budget) string {
	var text strings.Builder
	text.WriteString(fmt.Sprint("live heap ", b.Live()>>20))
	for _, u := range b.Usage() {
		if u.Bytes >= b.Heap()/32 {
			text.WriteString(fmt.Sprintf(", %s %d", u.Use, u.Bytes>>20))
		}
	}
	return text.String()
}
