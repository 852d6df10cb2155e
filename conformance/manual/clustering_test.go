package manual

import (
	"fmt"
	"testing"
)

// The first steps with make cluster: a stream survives a killed server, and gets a chosen leader.
func TestMakeCluster(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/clustering.md", "Three servers", "Repair", "Leaders")
	p.Replace("bin/cluster", "built/cluster")
	ports := ""
	for _, fixed := range []int{4222, 4223, 4224, 6222, 6223, 6224, 8222, 8223, 8224} {
		ports += fmt.Sprint(p.Port(fixed), " ")
	}
	p.prelude += fmt.Sprintf("export PORTS=%s\n", quote(ports))
	p.Launch("make cluster")
	for _, command := range []string{"stream add", "orders.new first"} {
		p.Retry(command)
	}
	p.Retry("stream report", "ORDERS", "*")
	p.Run("kill -9")
	p.Retry("orders.new second")
	p.Start("n1.conf")
	p.Retry("8222/healthz")
	p.Retry("server report jetstream", "n1", "n2", "n3")
	p.Write("machine.conf", p.Block("server_name: a"))
	p.Shell("ROUTE_SECRET=s ROUTE_A=nats://a:1 ROUTE_B=nats://b:1 ROUTE_C=nats://c:1 peregrine -t -c machine.conf")

	awaitOutput(t, p.Start("nats sub"), "MESSAGES_LOST")
	p.RetryShell("nats stream cluster step-down ORDERS --preferred n3 --force || true; nats stream info ORDERS --json", `"leader": "n3"`)
	p.Retry("step-down")
	p.Done()
}
