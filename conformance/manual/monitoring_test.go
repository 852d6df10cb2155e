package manual

import "testing"

func TestMonitoringPage(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/monitoring.md")
	p.Start("bin/peregrine").Await(`Dashboard at http://127\.0\.0\.1:\d+/dashboard/$`)
	p.RetryShell(p.command("peregrine status").text+" || test $? = 1", "answering") // the machine's own disk may be nearly full
	p.RunRest()
}
