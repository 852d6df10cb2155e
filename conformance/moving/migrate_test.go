package moving

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

var older = flag.String("source", "", "migrate from this nats-server instead of the reference")

// login returns the URL of a server for an account.
func login(s *harness.Server, account string) string { return "nats://" + account + ":x@" + s.Addr }

// startMigrate starts the command. Its output is the log of the result.
func startMigrate(t *testing.T, from, to string, more ...string) *harness.Server {
	t.Helper()
	run := harness.Run(t, harness.Peregrine, append([]string{"sh", "-c", `exec "$0" "$@" >&2`, harness.Binary(t, harness.Peregrine),
		"migrate", "--from", from, "--to", to, "--quiet", "100ms"}, more...)...)
	run.Signal(noSignal)
	return run
}

// finish checks the exit status of the command, and that its output has the wanted texts.
func finish(t *testing.T, run *harness.Server, status int, wanted ...string) string {
	t.Helper()
	select {
	case <-run.Exited():
	case <-time.After(4 * harness.Patience):
	}
	got, out := run.Exit(), strings.Join(run.Log.Lines(), "\n")
	if got != status {
		t.Fatalf("migrate has status %d, want %d:\n%s", got, status, out)
	}
	for _, text := range wanted {
		if !strings.Contains(out, text) {
			t.Fatalf("migrate does not say %q:\n%s", text, out)
		}
	}
	return out
}

func TestMigrateCopiesEverythingAndOnlyReads(t *testing.T) {
	t.Parallel()
	var old *harness.Server
	if *older == "" {
		old = newSite(t, "").start(harness.Reference)
		fill(t, old)
		fillNewer(t, old)
	} else {
		old = newSite(t, "").startProgram(*older)
		fill(t, old)
	}
	// No message tells where this source is.
	connect(t, old, accounts[1]).api("STREAM.PURGE.SOURCED", "")
	want := report(t, old)
	ours := newSite(t, "").start(harness.Peregrine)
	for _, account := range accounts {
		if out := finish(t, startMigrate(t, login(old, account), login(ours, account), "--quiet", quietFor(account)), 0,
			"Both sides are equal"); strings.Contains(out, "note:") {
			t.Errorf("an exact copy has notes:\n%s", out)
		}
	}
	if again := finish(t, startMigrate(t, login(old, accounts[0]), login(ours, accounts[0]), "--compare-all"), 0,
		"equal already"); strings.Count(again, "copied\n") != strings.Count(again, "(the unacknowledged messages of") {
		t.Errorf("the second run has copied a stream without unacknowledged messages:\n%s", again)
	}
	if after := report(t, old); !maps.Equal(want, after) {
		t.Error("the source has changed")
		same(t, want, after)
	}
	delete(want, "APP/SPENT/once/num_redelivered") // nats-server keeps counting an exhausted message
	same(t, want, report(t, ours))
	same(t, goOn(t, old), goOn(t, ours))
	ours.Stop()
	if ours.Log.Count(`\[(WRN|ERR)\].*JetStream`) > 0 {
		t.Errorf("Peregrine complains:\n%s", ours.Log.Tail(60))
	}
}

// quietFor leaves an older server the time for a heartbeat, by which the command learns the position of a source.
func quietFor(account string) string {
	if *older != "" && account == accounts[1] {
		return "3s"
	}
	return "100ms"
}

const clusterAccounts = `accounts { APP { jetstream: enabled, users: [{user: APP, password: x}] }, log { jetstream: enabled, users: [{user: log, password: x}] }
"$SYS" { users: [{user: admin, password: x}] } }`

// Clients work on the source while the command follows. It is killed once, and interrupted once.
func TestMigrateFollowsIntoACluster(t *testing.T) {
	t.Parallel()
	old := newSite(t, "").start(harness.Reference)
	cluster := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Peregrine, Size: 3, Config: clusterAccounts})
	c, ctx := connect(t, old, accounts[0]), context.Background()
	js, err := jetstream.New(c.Conn)
	harness.Must(t, err)
	bucket, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "KEYS"})
	harness.Must(t, err)
	objects, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "FILES"})
	harness.Must(t, err)
	large := []byte(text(3, 700<<10))
	_, err = objects.PutBytes(ctx, "large", large)
	harness.Must(t, err)
	c.stream("QUEUE", `,"retention":"workqueue","storage":"memory"`)
	c.consumer("QUEUE", "worker", "")
	c.send("QUEUE.x", "not acknowledged")
	c.take("QUEUE", "worker", 1)
	// This message has reached the limit of deliveries, and stays in its queue.
	c.stream("SPENT", `,"retention":"workqueue","storage":"memory"`)
	c.consumer("SPENT", "once", `,"max_deliver":1`)
	c.send("SPENT.x", "refused")
	c.answer(c.take("SPENT", "once", 1)[0], "-NAK")
	c.send("SPENT.x", "taken")
	c.answer(c.take("SPENT", "once", 1)[0], "+ACK")

	steps := 0
	step := func() {
		steps++
		_, err := bucket.PutString(ctx, fmt.Sprint("key", steps*steps%7), fmt.Sprint(steps))
		harness.Must(t, err)
		c.send("QUEUE.x", text(steps, 40))
		c.answer(c.take("QUEUE", "worker", 1)[0], "+ACK")
	}
	c.stream("BUSY", `,"max_msgs":1`)
	from, stop := keepBusy(t, old, "BUSY.x")
	follow := func(quiet string) *harness.Server {
		run := startMigrate(t, from, login(cluster.Servers[0], accounts[0]), "--replicas", "3", "--quiet", quiet)
		harness.Poll(t, "the first copy", func() bool {
			step()
			return run.Log.Count("Caught up|migrate:") > 0
		})
		return run
	}
	follow("1h").Kill()
	run := follow("1h")
	run.Signal(os.Interrupt)
	finish(t, run, 3, "interrupted")
	if names := connect(t, cluster.Servers[1], accounts[0]).names("STREAM.NAMES", "streams"); len(names) > 0 {
		t.Fatalf("the target serves incomplete streams: %v", names)
	}
	run = follow("1s")
	for range 200 {
		step()
	}
	c.await("QUEUE", 1)
	stop()
	run.Await(fmt.Sprintf(`^QUEUE +1 +\S+ B +%d `, steps+1))
	finish(t, run, 0, "Both sides are equal")

	cluster.AwaitHealth(cluster.All()...)
	cluster.Kill(0)
	c = connect(t, cluster.Servers[1], accounts[0])
	js, err = jetstream.New(c.Conn)
	harness.Must(t, err)
	harness.Poll(t, "the last value and the object", func() bool {
		ctx, stop := context.WithTimeout(ctx, 3*time.Second)
		defer stop()
		stream, err := js.Stream(ctx, "KV_KEYS")
		if err != nil || stream.CachedInfo().Config.Replicas != 3 || stream.CachedInfo().State.Msgs != 4 {
			return false
		}
		m, err := stream.GetLastMsgForSubject(ctx, fmt.Sprint("$KV.KEYS.key", steps*steps%7))
		if err != nil || string(m.Data) != fmt.Sprint(steps) || m.Sequence != uint64(steps) {
			return false
		}
		objects, err := js.ObjectStore(ctx, "FILES")
		if err != nil {
			return false
		}
		object, err := objects.Get(ctx, "large")
		if err != nil {
			return false
		}
		defer object.Close()
		content, _ := io.ReadAll(object) // an error leaves it short
		return bytes.Equal(content, large)
	})
	for _, queue := range []string{"QUEUE", "SPENT"} {
		if m := c.api("STREAM.MSG.GET."+queue, `{"last_by_subj":"`+queue+`.x"}`)["message"].(object); number(m["seq"]) != 1 {
			t.Errorf("the last message of %s: %v", queue, m)
		}
	}
}

func TestMigrateGuardsTheTarget(t *testing.T) {
	t.Parallel()
	old, ours := newSite(t, "").start(harness.Reference), newSite(t, "").start(harness.Peregrine)
	from, to := login(old, accounts[0]), login(ours, accounts[0])
	source, target := connect(t, old, accounts[0]), connect(t, ours, accounts[0])
	source.stream("ORDERS", "")
	source.consumer("ORDERS", "worker", "")
	var wait sync.WaitGroup
	for range 4 {
		wait.Go(func() {
			for i := range 500 { // more than the sample has
				source.send("ORDERS.x", text(i, 10))
			}
		})
	}
	wait.Wait()
	finish(t, startMigrate(t, from, to), 0, " 1024 ")

	// The clients had not paused for good.
	source.send("ORDERS.x", "late")
	finish(t, startMigrate(t, from, to, "--compare-all"), 0,
		"replacing the stream of the target (last sequence: 2001 on the source, 2000 on the target)", "1          2001 ")
	source.answer(source.take("ORDERS", "worker", 1)[0], "+ACK")
	finish(t, startMigrate(t, from, to), 0,
		`replacing the stream of the target (consumer "worker", deliveries: 1 on the source, 0 on the target)`)

	// Clients use both sides.
	target.answer(target.take("ORDERS", "worker", 1)[0], "+ACK")
	finish(t, startMigrate(t, from, to), 3, `clients may have used its consumer "worker"`, "--replace")
	source.answer(source.take("ORDERS", "worker", 1)[0], "+ACK")
	target.send("ORDERS.x", "only the target has this")
	source.send("ORDERS.x", "only the source has this")
	finish(t, startMigrate(t, from, to), 2, "DIFFERS: ORDERS")
	source.send("ORDERS.x", "and this")
	finish(t, startMigrate(t, from, to), 3, "clients may have published to it")
	target.await("ORDERS", 2002)
	finish(t, startMigrate(t, from, to, "--replace"), 0)
	target.await("ORDERS", 2003)

	finish(t, startMigrate(t, to, to, "--replace", "--no-placement", "--replicas", "3"), 3, "the same JetStream")
	target.await("ORDERS", 2003)
	finish(t, startMigrate(t, from, to, "--stream", "NONE"), 3, `the source has no stream "NONE"`)
	connect(t, ours, accounts[1]).api("STREAM.CREATE.OTHER", `{"name":"OTHER","subjects":["ORDERS.x"]}`)
	finish(t, startMigrate(t, from, login(ours, accounts[1])), 3, "subjects overlap")
}

func TestMigrateKeepsAndReportsLaterChanges(t *testing.T) {
	t.Parallel()
	old, ours := newSite(t, "").start(harness.Reference), newSite(t, "").start(harness.Peregrine)
	from, to := login(old, accounts[0]), login(ours, accounts[0])
	source, target := connect(t, old, accounts[0]), connect(t, ours, accounts[0])
	for name, more := range map[string]string{"PURGED": "", "EDITED": "", "AGING": `,"max_age":86400000000000,"allow_msg_ttl":true`} {
		source.stream(name, more)
		for i := range 3 {
			source.send(name+".x", text(i, 10))
		}
	}
	finish(t, startMigrate(t, from, to), 0)
	source.api("STREAM.PURGE.PURGED", "")
	finish(t, startMigrate(t, from, to, "--stream", "PURGED"), 3, "messages that the source no longer has", "--replace")
	target.await("PURGED", 3)
	target.api("STREAM.UPDATE.EDITED", `{"name":"EDITED","subjects":["EDITED.>"],"max_msgs":100}`)
	finish(t, startMigrate(t, from, to, "--stream", "EDITED"), 3, "its configuration differs", "--replace")
	target.api("STREAM.MSG.DELETE.AGING", `{"seq":2}`)
	finish(t, startMigrate(t, from, to, "--stream", "AGING"), 3, "it lacks messages", "--replace")
	finish(t, startMigrate(t, from, to, "--replace"), 0)
	source.api("STREAM.PURGE.AGING", "")
	finish(t, startMigrate(t, from, to, "--stream", "AGING"), 3, "messages that the source no longer has")
	source.api("STREAM.DELETE.AGING", "")
	const named = `{"stream_name":"EDITED","config":{"name":%q,"ack_policy":"explicit","inactive_threshold":3600000000000}}`
	source.api("CONSUMER.CREATE.EDITED.first", fmt.Sprintf(named, "first"))
	finish(t, startMigrate(t, from, to), 3, `only the source has the consumer "first"`, "only the target has AGING", "--accept-loss")
	finish(t, startMigrate(t, from, to, "--accept-loss"), 0, "UNVERIFIED: AGING", "check the lines with UNVERIFIED")
	target.api("STREAM.DELETE.AGING", "")
	source.consumer("EDITED", "worker", "")
	job := source.take("EDITED", "worker", 3)[0]
	finish(t, startMigrate(t, from, to), 0)
	source.answer(job, `-NAK {"delay":1}`) // the info of the consumer stays the same
	finish(t, startMigrate(t, from, to), 0, `the consumer "worker" may have changed`)
	target.api("CONSUMER.CREATE.EDITED.second", fmt.Sprintf(named, "second"))
	finish(t, startMigrate(t, from, to), 3, `clients may have used its consumer "second"`)
}

// The source has TLS with client certificates and a key. Its user may only read.
func TestMigrateLogsIn(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	user, err := nkeys.CreateUser(nkeys.AlgEd25519)
	harness.Must(t, err)
	public, _ := user.PublicKey()
	seed, _ := user.Seed()
	old := harness.Start(t, harness.Reference, "-c", harness.File(t, "old.conf", fmt.Sprintf(`jetstream { store_dir: %q }
tls { cert_file: %q, key_file: %q, ca_file: %[2]q, verify: true, timeout: 30 }
authorization { timeout: 30, users: [{user: admin, password: x}, {user: blind, password: x, permissions: {publish: "$JS.API.INFO"}},
  {nkey: %[4]s, permissions: {subscribe: "moving.>", publish: ["$JS.API.INFO", "$JS.API.STREAM.LIST", "$JS.API.STREAM.INFO.*",
    "$JS.API.STREAM.MSG.GET.*", "$JS.API.CONSUMER.LIST.*", "$JS.API.STREAM.SNAPSHOT.*", "$JS.SNAPSHOT.ACK.>"]}}] }`, t.TempDir(), cert, key, public)))
	c := &client{t, harness.Connect(t, old, nats.UserInfo("admin", "x"), nats.RootCAs(cert), nats.ClientCert(cert, key))}
	fillOrders(c)
	to := login(newSite(t, "").start(harness.Peregrine), accounts[0])
	secure := []string{"--from-tlsca", cert, "--from-tlscert", cert, "--from-tlskey", key}
	for url, why := range map[string]string{"tls://admin:hidden@": "Authorization Violation", "tls://admin:hidden\x7f@": "URL is invalid",
		"tls://blind:x@": "Permissions Violation"} {
		if out := finish(t, startMigrate(t, url+old.Addr, to, secure...), 3, why); strings.Contains(out, "hidden") {
			t.Errorf("the output has the password:\n%s", out)
		}
	}
	finish(t, startMigrate(t, "tls://"+old.Addr, to,
		append(secure, "--from-nkey", harness.File(t, "seed", string(seed)), "--from-inbox-prefix", "moving")...), 0, "ORDERS")
}

// The command does this when a stream changes. The new request races with the removal of the abandoned copy.
func TestClusterRestartsAnAbandonedRestore(t *testing.T) {
	t.Parallel()
	c := connect(t, (&trial{t: t, size: 3}).servers(harness.Peregrine, "").Servers[0], accounts[0])
	for i := range 40 {
		subject := c.api("STREAM.RESTORE.S", `{"config":{"name":"S","storage":"file"}}`)["deliver_subject"].(string)
		harness.Must(t, c.PublishRequest(subject, c.NewInbox(), nil))
		for range i % 8 { // varies the order
			harness.Must(t, c.FlushTimeout(harness.Patience))
		}
	}
}
