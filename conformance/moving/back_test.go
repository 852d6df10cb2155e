package moving

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// expectDeliveries takes all that a consumer has ready. want has the sequence and the count of each delivery.
func (c *client) expectDeliveries(stream, consumer, want string) {
	c.t.Helper()
	var got []string
	for _, m := range append(c.take(stream, consumer, len(strings.Fields(want))), c.fetch(stream, consumer, 100)...) {
		meta, err := m.Metadata()
		harness.Must(c.t, err)
		got = append(got, fmt.Sprintf("%d#%d", meta.Sequence.Stream, meta.NumDelivered))
	}
	if strings.Join(got, " ") != want {
		c.t.Errorf("%s > %s delivers %v, want %s", stream, consumer, got, want)
	}
}

func (c *client) publishMany(stream string, n int) {
	for i := range n {
		c.send(stream+".x", fmt.Sprint(i))
	}
}

// These are the steps of the manual: into an empty 2.15, then the older version on that directory, then its archives into its cluster.
func TestGoingBack(t *testing.T) {
	t.Parallel()
	single := &trial{t: t, size: 1}
	ours, back := single.servers(harness.Peregrine, ""), single.servers(harness.Reference, "")
	c := connect(t, ours.Servers[0], accounts[0])
	c.stream("JOBS", `,"retention":"workqueue"`)
	c.consumer("JOBS", "worker", `,"max_deliver":2`)
	c.publishMany("JOBS", 6)
	for _, verb := range []string{"-NAK", "-NAK", "+ACK"} { // the first job fails for good
		c.answer(c.take("JOBS", "worker", 1)[0], verb)
	}
	held := c.take("JOBS", "worker", 2)
	c.answer(held[1], "+ACK")
	c.stream("LOG", "")
	c.publishMany("LOG", 5)
	for _, name := range []string{"COPY", "DRAINED"} {
		c.api("STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"sources":[{"name":"LOG"}]}`, name))
		c.await(name, 5)
	}
	c.api("STREAM.PURGE.DRAINED", "")
	c.stream("LARGE", "") // it is read from a snapshot
	for i := range 10 {
		c.send("LARGE.x", text(i, 500<<10))
	}
	finish(t, single.migrate(ours, back, "100ms"), 0, "Both sides are equal")

	back.Stop(0)
	startAs(back, harness.Reference, *older)
	ends := []*client{connect(t, back.Servers[0], accounts[0])}
	if *older != "" {
		finish(t, single.migrate(ours, back, "100ms"), 3, "an empty nats-server 2.15")
		cluster := connect(t, (&trial{t: t, size: 3}).servers(harness.Reference, *older).Servers[0], accounts[0])
		for _, name := range []string{"JOBS", "LOG", "COPY", "DRAINED", "LARGE"} {
			copyByArchive(ends[0], cluster, name)
		}
		harness.Poll(t, "the restored consumer", func() bool { return callAPI(cluster.Conn, "CONSUMER.INFO.JOBS.worker", nil, nil) == nil })
		ends = append(ends, cluster)
	}
	for _, c := range ends {
		c.await("LARGE", 10)
		c.answer(held[0], "-NAK")
		c.expectDeliveries("JOBS", "worker", "3#2 5#1 6#1")
		if c.ConnectedServerVersion() >= "2.12." { // older versions may drop failed jobs at any start
			c.await("JOBS", 4)
		}
		c.send("LOG.x", "later")
		for _, name := range []string{"COPY", "DRAINED"} {
			harness.Poll(t, "the new message as number 6 of "+name, func() bool {
				all, _ := messagesOf(c.Conn, name)
				return len(all) > 0 && all[len(all)-1].Seq == 6 && string(all[len(all)-1].Data) == "later"
			})
		}
		if c.ConnectedClusterName() != "" {
			config := c.api("STREAM.INFO.JOBS", "")["config"].(object)
			config["num_replicas"] = 3
			request, _ := json.Marshal(config)
			c.api("STREAM.UPDATE.JOBS", string(request))
		}
	}
}

// 2.10 reports the position 0 for such a consumer. The name makes this a part of `make moving`.
func TestEqualStartOfAnUnusedConsumer(t *testing.T) {
	t.Parallel()
	single := &trial{t: t, size: 1}
	old, ours := single.servers(harness.Reference, *older), single.servers(harness.Peregrine, "")
	c := connect(t, old.Servers[0], accounts[0])
	c.stream("LOG", "")
	c.publishMany("LOG", 5)
	c.consumer("LOG", "reader", `,"deliver_policy":"last"`)
	c.publishMany("LOG", 1)
	finish(t, single.migrate(old, ours, "100ms"), 0, "Both sides are equal")
	connect(t, ours.Servers[0], accounts[0]).expectDeliveries("LOG", "reader", "5#1 6#1")
}

// A cluster of 2.15 never names pending messages.
func TestMigrateDerivesPendingMessagesOrNeedsConsent(t *testing.T) {
	t.Parallel()
	three := &trial{t: t, size: 3}
	old, ours := three.servers(harness.Reference, ""), three.servers(harness.Peregrine, "")
	from, to := login(old.Servers[0], accounts[0]), login(ours.Servers[0], accounts[0])
	source, target := connect(t, old.Servers[0], accounts[0]), connect(t, ours.Servers[0], accounts[0])
	work := func(stream string) []*nats.Msg {
		source.publishMany(stream, 10)
		source.consumer(stream, "c", `,"deliver_policy":"new"`)
		source.publishMany(stream, 4)
		var msgs []*nats.Msg
		for range 4 {
			msgs = append(msgs, source.take(stream, "c", 1)...)
		}
		source.answer(msgs[1], "+ACK")
		source.answer(msgs[3], "+ACK")
		return msgs
	}
	for _, name := range []string{"UNSEEN", "SEEN", "PURGED", "BUSY"} {
		source.stream(name, `,"num_replicas":3,"duplicate_window":3600000000000`)
	}
	work("UNSEEN")
	source.send("PURGED.x", "", "Nats-Msg-Id", "finished")
	busy, stop := keepBusy(t, old.Servers[0], "BUSY.x")
	run := startMigrate(t, busy, to, "--quiet", "2s", "--exclude", "UNSEEN")
	run.Await("Caught up")
	held := work("SEEN")
	source.answer(held[2], "-NAK")
	source.api("STREAM.PURGE.PURGED", "")
	stop()
	finish(t, run, 0, "Both sides are equal")
	target.expectDeliveries("SEEN", "c", "13#2")
	target.answer(held[0], "-NAK")
	target.expectDeliveries("SEEN", "c", "11#2")
	target.api("STREAM.LEADER.STEPDOWN.PURGED", "")
	if ack := target.send("PURGED.x", "", "Nats-Msg-Id", "finished"); ack["duplicate"] != true || number(ack["seq"]) != 1 {
		t.Errorf("the target has forgotten the id of a removed message: %v", ack)
	}

	finish(t, startMigrate(t, from, to, "--stream", "UNSEEN"), 3, "does not name the 2 unacknowledged messages", "--accept-loss")
	for range 2 { // the second run finds the first copy
		out := finish(t, startMigrate(t, from, to, "--stream", "UNSEEN", "--accept-loss"), 0, "NOT COPIED: UNSEEN")
		if strings.Contains(out, "equal") {
			t.Errorf("a copy with a loss is called equal:\n%s", out)
		}
	}
	target.expectDeliveries("UNSEEN", "c", "11#1 12#1 13#1 14#1")
}

// The account has room for one stream, and for a few rounds of its changes.
func TestMigrateFitsIntoTheLimitsOfTheSource(t *testing.T) {
	t.Parallel()
	start := func(seat harness.Seat) *harness.Server {
		return harness.Start(t, seat, "-c", harness.File(t, "server.conf", fmt.Sprintf(`jetstream { store_dir: %q }
accounts { APP { jetstream { max_file: 1MB, max_streams: 1 }, users: [{user: APP, password: x}] } }`, t.TempDir())))
	}
	old, ours := start(harness.Reference), start(harness.Peregrine)
	from, to := login(old, accounts[0]), login(ours, accounts[0])
	c := connect(t, old, accounts[0])
	c.stream("KV", `,"max_msgs_per_subject":1`)
	c.send("KV.constant", "x")
	write := func() {
		for i := range 30 {
			c.send(fmt.Sprint("KV.", i), text(i, 20000))
		}
	}
	write()
	busy, stop := keepBusy(t, old, "KV.tick")
	run := startMigrate(t, busy, to, "--quiet", "2s")
	run.Await("Caught up")
	write()
	stop()
	finish(t, run, 0, "Both sides are equal")
	write()
	finish(t, startMigrate(t, from, to, "--replace"), 0, "Both sides are equal")
	finish(t, startMigrate(t, to, to, "--replace", "--replicas", "3"), 3, "the same JetStream")
	finish(t, startMigrate(t, from, to), 0, "equal already")
}
