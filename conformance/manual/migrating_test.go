package manual

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"peregrine/conformance/harness"
)

const migrating = "docs/migrating.md"

// noSignal only tells the harness that the server may end.
const noSignal = syscall.Signal(0)

// migratingSections are the sections of the page that have commands.
var migratingSections = struct{ server, back, members, never, running, cluster string }{
	"One server", "Going back", "A cluster with JetStream", "A member that never starts", "From a running server",
	"A cluster without JetStream",
}

func TestMigratingHasNoOtherCommands(t *testing.T) {
	s := migratingSections
	tested := Open(t, migrating, cutoverSection, returnSection, s.server, s.back, s.members, s.never, s.running, s.cluster)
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
	p.Write("a.conf",
		"port: 4222\nhttp_port: 8222\npid_file: a.pid\ncluster { name: c, listen: 127.0.0.1:6222, routes: [nats://127.0.0.1:6223] }\n")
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
	p := Open(t, operations, "Backup and restore")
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

func TestMigratingFromARunningServer(t *testing.T) {
	t.Parallel()
	p := Open(t, migrating, migratingSections.running)
	p.Replace("old:4222", harness.Start(t, harness.Reference, "-js", "-sd", t.TempDir()).Addr)
	p.Replace("new:4222", harness.Start(t, harness.Peregrine, "-js", "-sd", t.TempDir()).Addr)
	p.Shell("nats -s old:4222 stream add ORDERS --subjects orders --storage memory --max-msgs 7 --max-age 5h --defaults && nats " +
		"-s old:4222 req orders first")
	p.RunRest()
	expectText(t, p.Shell("nats -s new:4222 req orders second"), `"seq":2`)
	const summary = `nats -s new:4222 stream info ORDERS --json | jq -c '[.config.max_msgs, .config.max_age, .config.subjects, ` +
		`.state.last_seq]'`
	expectText(t, p.Shell(summary), `[7,18000000000000,["orders"],2]`)
	p.Done()
}

// Each member has a page of its own, with its own folder and ports. The disk of the third one is lost.
func TestMigratingAClusterWithJetStream(t *testing.T) {
	t.Parallel()
	var pages []*Page
	var routes []string
	for range 3 {
		p := Open(t, migrating, migratingSections.members, migratingSections.never)
		pages, routes = append(pages, p), append(routes, fmt.Sprint("nats://127.0.0.1:", p.Port(6222)))
	}
	var servers []*harness.Server
	for i, p := range pages {
		p.Write("nats-server.conf",
			fmt.Sprintf("server_name: n%d\nport: 4222\nhttp_port: 8222\npid_file: nats.pid\njetstream { store_dir: data }\n"+
				"cluster { name: c, listen: 127.0.0.1:6222, routes: [%s] }\n", i+1, strings.Join(routes, ", ")))
		servers = append(servers, p.Launch("nats-server -c nats-server.conf"))
	}
	for _, server := range servers {
		server.Await("new metadata leader|Self is new JetStream cluster metadata leader")
	}
	pages[0].RetryShell("nats stream add ORDERS --subjects orders --replicas 3 --defaults")
	pages[0].RetryShell("nats req orders first -H Nats-Msg-Id:1", `"seq":1`)
	for _, p := range pages {
		p.RetryShell("curl -s 127.0.0.1:8222/jsz | jq .messages", "1")
	}
	for i, p := range pages {
		servers[i].Signal(noSignal)
		p.Run("--signal quit")
	}
	for i, p := range pages {
		p.Run("while kill -0")
		servers[i].Exit()
	}
	pages[2].Shell("rm -r data")
	pages[2].Start("peregrine -c")
	for i, p := range pages[:2] {
		p.Run("store import")
		servers[i] = p.Start("peregrine -c")
	}
	servers[0].Await("waits for the imported streams")
	pages[0].Run("--without")
	servers[0].Stop()
	pages[0].Launch("peregrine -c nats-server.conf")
	for _, p := range pages {
		p.Retry("healthcheck")
	}
	pages[0].Done()
	pages[2].RetryShell("nats stream info ORDERS --json | jq -c '[.state.messages, [.cluster.replicas[].current]]'", "[1,[true,true]]")
}

const returnSection = "Going back with the new data"

// TestGoingBack in package moving has the steps for older versions.
func TestMigratingBackWithTheNewData(t *testing.T) {
	t.Parallel()
	p := Open(t, migrating, returnSection)
	p.Replace("new:4222", harness.Start(t, harness.Peregrine, "-js", "-sd", t.TempDir()).Addr)
	p.Replace("back:4222", harness.Start(t, harness.Reference, "-js", "-sd", t.TempDir()).Addr)
	p.Shell("nats -s new:4222 stream add ORDERS --subjects orders --defaults && nats -s new:4222 req orders first")
	p.RunRest()
	expectText(t, p.Shell("nats -s back:4222 req orders second"), `"seq":2`)
	p.Done()
}
