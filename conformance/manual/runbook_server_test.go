package manual

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"peregrine/conformance/harness"
)

func crashedServer(d *drill) {
	d.startSingle()
	d.kill(1)
	d.Run("config check")
	d.startAsWritten()
	d.Retry("healthz", `"ok"`)
	d.expectRecovery()
}

func fullDisk(d *drill) {
	volume := harness.NewVolume(d.t, filepath.Join(d.Dir, "data"), 40<<20)
	s := d.Launch(strings.Join(volume.Enter(), " ") + ` env -C "$PWD" peregrine -c peregrine.conf`)
	s.Await("Server is ready$")
	d.servers[1] = s
	d.createOrders(1)
	d.Shell(`nats request orders "$(printf %100000s)" --count 199`)
	volume.Fill()
	d.awaitLogged("disk-full")
	d.awaitFinding("the disk is almost full")
	d.Retry("healthz")
	expectText(d.t, d.Run("stream report"), "ORDERS")
	d.Run("stream purge")
	d.Retry("healthz")
	d.RetryShell("nats stream info ORDERS --json", `"messages": 10,`)
	d.RetryShell("nats pub --jetstream orders again")
}

func stoppedJetStream(d *drill) {
	d.startSingle()
	d.Shell("mv data elsewhere")
	d.awaitLogged("jetstream-has-stopped")
	d.awaitFinding("stores nothing any more")
	d.RetryShell("nats request orders refused", "10077")
	d.Retry("healthz", "stores nothing any more")
	d.stopAsWritten()
	d.Shell("mv elsewhere data")
	d.startAsWritten()
	d.expectRecovery()
}

func slowConsumer(d *drill) {
	d.configure("max_pending: 1MB\nwrite_deadline: 1s\n")
	d.start(1)
	conn, err := net.Dial("tcp", d.servers[1].Addr)
	if err != nil {
		d.t.Fatal(err)
	}
	defer conn.Close()
	if _, err := fmt.Fprint(conn, "CONNECT {\"name\":\"never-reads\"}\r\nSUB news 1\r\n"); err != nil {
		d.t.Fatal(err)
	}
	d.Retry("sort=pending", "never-reads", `"pending_bytes": 0`)
	harness.Poll(d.t, "a slow consumer", func() bool {
		d.Shell(`nats pub news "$(printf %100000s)" --count 100`)
		return d.servers[1].Log.Count("Slow Consumer Detected") > 0
	})
	d.Retry("state=closed", "never-reads", "Slow Consumer")
	d.awaitFinding("There was a slow consumer")
}

// A dead letter waits for a full target, and takes the only place of its consumer.
func stuckConsumer(d *drill) {
	d.startSingle()
	d.publish("second", 2)
	d.Shell(`nats stream add DLQ --subjects '$DLQ.>' --discard new --max-msgs 1 --defaults && nats pub --jetstream '$DLQ.filler' full`)
	d.Shell("nats consumer add ORDERS billing --pull --max-pending 1 --max-deliver 3 --metadata peregrine.dead_letters=true --defaults")
	d.Shell("nats consumer next ORDERS billing --term")
	d.awaitLogged("dead-letters-wait")
	d.awaitFinding("1 dead letter waits in consumer billing")
	expectText(d.t, d.Run("consumer report"), "billing")
	d.Run("consumer edit")
	d.RetryShell("nats consumer next ORDERS billing", "second")
	d.Run("stream edit DLQ")
	d.RetryShell("nats stream get DLQ 2", "first")
}

func blockedSource(d *drill) {
	d.startSingle()
	d.publish("second", 2)
	d.Write("all.json", `{"name":"ALL","discard":"new","max_msgs":1,"sources":[{"name":"ORDERS"}]}`)
	d.Shell("nats stream add --config all.json")
	d.servers[1].Await("cannot store message 2 .* maximum messages exceeded")
	d.awaitFinding("Stream ALL copies nothing")
	d.Run("stream edit ALL")
	d.RetryShell("nats stream get ALL 2", "second")
}

func connectionLimit(d *drill) {
	d.configure("max_connections: 1\n")
	d.start(1)
	harness.Connect(d.t, d.servers[1])
	d.RetryShell("! nats pub news refused")
	d.servers[1].Await("maximum connections exceeded")
	d.awaitFinding("has reached max_connections")
	d.configure("max_connections: 20\n")
	d.Run("--signal reload")
	d.Retry("varz", `"max_connections": 20`, "max_storage")
	d.RetryShell("nats pub news accepted")
}

func failedReload(d *drill) {
	d.startSingle()
	d.configure("max_payload: much\n")
	d.Shell("peregrine --signal reload=peregrine.pid")
	d.awaitFinding("The last reload of the configuration has failed")
	d.configure("max_payload: 1KB\n")
	d.Run("config check")
	d.Run("--signal reload")
	d.Retry("metrics")
}

// The files have the evidence, and no password.
func bugReport(d *drill) {
	d.configure("authorization { users: [{user: app, password: never-shown}] }\n")
	d.start(1)
	d.RunRest()
	for file, text := range map[string]string{
		"statusz": `"members"`, "varz": `"peregrine"`, "jsz": `"streams"`, "stacksz": "goroutine", "metrics": "peregrine_healthy",
		"latency": `"events"`, "config.txt": "pid_file",
	} {
		expectText(d.t, d.Shell("cat report/"+file), text)
	}
	d.Shell("ls report/*heap* report/*cpu* && ! grep -r never-shown report")
}

func expiringCertificate(d *drill) {
	const issue = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=server -keyout key.pem -out cert.pem -days "
	d.Shell(issue + "1")
	d.configure("tls { cert_file: cert.pem, key_file: key.pem }\n")
	d.start(1)
	expiry := d.command("metrics").text
	before := d.Shell(expiry)
	d.awaitFinding("client connections expires on")
	d.Shell(issue + "90")
	d.Run("--signal reload")
	harness.Poll(d.t, "another time of expiry", func() bool { return d.Shell(expiry) != before })
}

// These entries only read. Their symptoms would need the clock or all CPUs of the machine.
func readingsOfAServer(d *drill) {
	d.startSingle()
	d.Retry("metrics", "loop_busy_seconds", "shard_busy_seconds", "sync_seconds_sum", "sync_seconds_count")
	d.Retry("varz", `Z"`)
}
