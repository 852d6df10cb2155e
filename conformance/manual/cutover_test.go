package manual

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

const cutoverSection = "While the clients run"

func TestMigratingWhileClientsRun(t *testing.T) {
	t.Parallel()
	p := Open(t, migrating, cutoverSection)
	start := func(seat harness.Seat) *harness.Server {
		return harness.Start(t, seat, "-js", "-sd", t.TempDir(), "-c", harness.File(t, "server.conf", `accounts {
			SHOP { jetstream: enabled, users: [{user: shop, password: secret}] }
			BILLING { jetstream: enabled, users: [{user: billing, password: secret}] }
			"$SYS" { users: [{user: admin, password: secret}] } }`))
	}
	old := start(harness.Reference)
	p.Replace("old:4222", old.Addr)
	p.Replace("new:4222", start(harness.Peregrine).Addr)
	p.Replace("bind *", "bind 127.0.0.1")
	p.Save("haproxy.cfg", "accounts.conf")
	p.Shell("cp " + quote(filepath.Join(Root(t), "packaging/haproxy-switch")) + " .")
	p.Shell(`export PATH="$PATH:/usr/sbin"`)
	p.Start("haproxy -db")
	const nats = "nats --user shop --password secret "
	p.RetryShell(nats + "stream add ORDERS --subjects orders --defaults")
	p.Shell(nats + "req orders first")
	p.RunRest()
	old.Stop()
	expectText(t, p.Shell(nats+"req orders second"), `"seq":2`)
	p.Done()
}

// The test runs the command of the init container, with a configuration in the chart's form.
func TestMigratingTheHelmChart(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/kubernetes.md", "Test coverage") // package kubernetes runs the commands of this page
	p.Write("nats.conf", `{"jetstream": {"max_file_store": 100Mi, "max_memory_store": 0, "store_dir": "data"},`+"\n"+
		`"port": 4222, "server_name": $SERVER_NAME`+"\n}")
	p.Shell("export SERVER_NAME=nats-0")
	server := p.Launch("nats-server -c nats.conf")
	p.Shell("nats stream add ORDERS --subjects orders --defaults && nats req orders first")
	args := regexp.MustCompile(`/args, value: \[(.*)\]`).FindStringSubmatch(read(t, filepath.Join(Root(t), "packaging/helm-import.yaml")))[1]
	for seq := 2; seq <= 3; seq++ { // it runs at each start of the pod
		server.Stop()
		p.Shell("peregrine " + strings.NewReplacer(",", "", "/etc/nats-config/", "").Replace(args))
		server = p.Launch("peregrine -c nats.conf")
		expectText(t, p.Shell("nats req orders next"), fmt.Sprint(`"seq":`, seq))
	}
}
