package manual

import (
	"cmp"
	"fmt"
)

// awaitFinding waits until peregrine status prints a text on each running server of the drill.
func (d *drill) awaitFinding(text string) {
	d.t.Helper()
	for _, s := range d.servers {
		select {
		case <-s.Exited():
		default:
			monitor := cmp.Or(s.Monitor, "127.0.0.1:8222") // the harness does not know that of a server in a volume
			d.RetryShell(fmt.Sprintf("peregrine status %s || test $? = 1", monitor), text)
		}
	}
}
