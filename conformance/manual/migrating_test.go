package manual

import (
	"strings"
	"syscall"
	"testing"

	"peregrine/conformance/harness"
)

const migrating = "docs/migrating.md"

// noSignal only tells the harness that the server may end.
const noSignal = syscall.Signal(0)

// migratingSections are the sections of the page that have commands.
var migratingSections = struct{ server, back, cluster, backup, mirror string }{
	"One server", "Going back", "A cluster without JetStream", "Backup and restore", "A mirror",
}

func TestMigratingHasNoOtherCommands(t *testing.T) {
	s := migratingSections
	tested := Open(t, migrating, s.server, s.back, s.cluster, s.backup, s.mirror)
	if all := Open(t, migrating); len(all.pieces) != len(tested.pieces) {
		t.Errorf("the page has %d commands and files, the tests run %d", len(all.pieces), len(tested.pieces))
	}
}

func expectText(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(got, text) {
			t.Errorf("no %q in:\n%s", text, got)
		}
	}
}

func TestMigratingOneServer(t *testing.T) {
	t.Parallel()
	p := Open(t, migrating, migratingSections.server, migratingSections.back)
	const lastSequence = "nats stream info ORDERS --json | jq .state.last_seq"
	p.Save("nats-server.conf")
	old := p.Launch("nats-server -c nats-server.conf")
	p.Shell("nats stream add ORDERS --subjects orders --defaults && nats req orders first")
	p.Start("-sd trial").Stop()

	// stop runs the signal of the page and its wait.
	stop := func(server *harness.Server, program string) {
		server.Signal(noSignal)
		p.Run(program + " --signal quit")
		p.Run("while kill -0")
		server.Exit()
	}
	stop(old, "nats-server")
	p.RunThrough("config check")
	ours := p.Start("peregrine -c nats-server.conf")
	expectText(t, p.Shell(lastSequence), "1")

	stop(ours, "peregrine")
	old = p.Start("nats-server -c nats-server.conf")
	p.Shell("nats req orders second")
	old.Stop()
	p.Run("--again")
	p.Run("rm -r")
	p.Launch("peregrine -c nats-server.conf")
	expectText(t, p.Shell(lastSequence), "2")
	p.Done()
}

func TestMigratingACluster(t *testing.T) {
	t.Parallel()
	p := Open(t, migrating, migratingSections.cluster)
	for _, port := range []int{4222, 4223, 6222, 6223} {
		p.Port(port)
	}
	p.Write("a.conf", "port: 4222\nhttp_port: 8222\npid_file: a.pid\ncluster { name: c, listen: 127.0.0.1:6222, routes: [nats://127.0.0.1:6223] }\n")
	p.Write("b.conf", "port: 4223\ncluster { name: c, listen: 127.0.0.1:6223, routes: [nats://127.0.0.1:6222] }\n")
	old := p.Launch("nats-server -c a.conf")
	p.Launch("nats-server -c b.conf")
	old.Signal(noSignal)
	p.RunThrough("while kill -0")
	p.Start("peregrine -c a.conf")
	p.Retry("curl", `"remotes": 1`)
	p.Done()
}

func TestMigratingByBackup(t *testing.T) {
	t.Parallel()
	p := Open(t, migrating, migratingSections.backup)
	p.Replace("old:4222", harness.Start(t, harness.Reference, "-js", "-sd", t.TempDir()).Addr)
	p.Replace("new:4222", harness.Start(t, harness.Peregrine, "-js", "-sd", t.TempDir()).Addr)
	p.Shell("nats -s old:4222 stream add CACHE --storage memory --subjects cache --defaults")
	p.Shell("nats -s old:4222 stream add ORDERS --subjects orders --defaults && nats -s old:4222 req orders first")
	p.RunThrough("restore account")
	expectText(t, p.Shell("nats -s new:4222 stream get ORDERS 1 && nats -s new:4222 stream rm ORDERS -f"), "first")
	p.RunRest()
	expectText(t, p.Shell("nats -s new:4222 stream get ORDERS 1"), "first")
	p.Done()
}

func TestMigratingByMirror(t *testing.T) {
	t.Parallel()
	p := Open(t, migrating, migratingSections.mirror)
	p.Save("old.conf", "new.conf")
	p.Launch("nats-server -c old.conf")
	p.Launch("peregrine -c new.conf").Await("Leafnode connection created")
	p.Shell("nats stream add ORDERS --subjects orders --storage memory --max-msgs 7 --max-age 5h --defaults && nats req orders first")
	p.RunThrough("stream add")
	const summary = `nats -s 127.0.0.1:5222 stream info ORDERS --json | jq -c '[.config.max_msgs, .config.max_age, .config.subjects, .state.last_seq]'`
	harness.Poll(t, "the copy", func() bool { return strings.Contains(p.Shell(summary), "[7,18000000000000,null,1]") })
	p.RunRest()
	harness.Poll(t, "a message that crosses the leaf node", func() bool { return strings.Contains(p.Shell("nats req orders second 2>&1 || true"), `"seq":2`) })
	expectText(t, p.Shell(summary), `[7,18000000000000,["orders"],2]`)
	p.Done()
}
