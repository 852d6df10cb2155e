package manual

import (
	"strings"
	"testing"
)

func TestBackupPage(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/backup.md")
	p.Save("peregrine.conf")
	p.Run("backup.key")
	s := p.Start("peregrine -c peregrine.conf")
	p.RunThrough("nats pub")
	const list = "peregrine backup list -c peregrine.conf --json"
	p.RetryShell(list, `"messages": 3`)
	p.RunThrough("backup full")

	// The time in the file has whole seconds.
	const restore = `peregrine backup restore -c peregrine.conf --into "$(mktemp -d)" --json`
	p.RetryShell(restore+` --at "$(date -u +%Y-%m-%dT%H:%M:%SZ)"`, `"messages": 3`)
	p.RunThrough("nats stream rm")
	p.Run("--stream ORDERS --at")
	p.RetryShell(restore+` | grep -c '"messages": 3'`, "2")
	s.Stop()

	p.RunThrough("adopt")
	p.Start("-sd new")
	if got := p.Shell("nats stream get ORDERS 3"); !strings.Contains(got, "order 3") {
		t.Errorf("the restored server has:\n%s", got)
	}
	p.Shell("nats pub --jetstream orders.new later")
	p.RetryShell(list, `"messages": 4`)
	p.Done()
}

func failingBackup(d *drill) {
	d.Write("place", "a file in the way of the folder")
	d.configure("peregrine { backup { to: place, every: 1s } }\n")
	d.startSingle()
	d.servers[1].Await("the upload has failed.*docs/backup.md#when-it-fails")
	d.awaitFinding("The backup ")
	d.Shell("rm place")
	d.servers[1].Await("the upload works again")
	d.RetryShell("peregrine backup list place", "ORDERS")
}
