package node

import (
	"slices"
	"strings"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/testworld/sim/virtual"
)

// Memory gives JetStream the budget of the process.
func (p *process) Memory() *memory.Budget { return p.memory }

// Memory returns the budget of the running process.
func (n *Node) Memory() *memory.Budget { return n.process.memory }

// CheckReservations fails the run unless all reservations for work, output and the inboxes of raft return. The clients must have finished.
func (n *Node) CheckReservations() {
	p := n.process
	for waited := time.Duration(0); p != nil && p.serving && !p.dead; waited += 100 * time.Millisecond {
		left := slices.DeleteFunc(p.memory.Usage(), func(u memory.Usage) bool {
			returns := u.Class == memory.Work || u.Class == memory.Output || strings.HasPrefix(u.Use, "raft_")
			return u.Bytes == 0 || (u.Bytes > 0 && !returns)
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
