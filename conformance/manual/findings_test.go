package manual

import "fmt"

// awaitFinding waits until peregrine status prints a text on each running server of the drill.
func (d *drill) awaitFinding(text string) {
	d.t.Helper()
	for _, s := range d.servers {
		select {
		case <-s.Exited():
		default:
			d.RetryShell(fmt.Sprintf("peregrine status %s || test $? = 1", s.Monitor), text)
		}
	}
}
