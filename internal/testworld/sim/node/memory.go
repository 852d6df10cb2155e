package node

import (
	"slices"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/testworld/sim/virtual"
)

// Memory gives JetStream the budget of the process.
func (p *process) Memory() *memory.Budget { return p.memory }

// CheckReservations fails the run unless all reservations for work and output return. The clients must have finished.
func (n *Node) CheckReservations() {
	p := n.process
	for waited := time.Duration(0); p != nil && p.serving && !p.dead; waited += 100 * time.Millisecond {
		left := slices.DeleteFunc(p.memory.Usage(), func(u memory.Usage) bool {
			return u.Bytes == 0 || (u.Bytes > 0 && u.Class != memory.Work && u.Class != memory.Output)
		})
		if len(left) == 0 {
			return
		}
		if waited > virtual.Patience {
			n.s.Abort(virtual.Leaked, "%s: %+v", n.name, left)
		}
		n.s.Sleep(100 * time.Millisecond)
	}
}
