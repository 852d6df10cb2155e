package moving

import (
	"fmt"
	"maps"
	"net/http/httptest"
	"slices"
	"testing"

	"peregrine/conformance/harness"
)

// usesOfASide has what a client can do before it leaves again, by the name that the command must report.
var usesOfASide = map[string]func(*client){
	"PLAIN":   func(c *client) { c.send("PLAIN.x", "late") },
	"MARKERS": func(c *client) { c.send("MARKERS.x", "late") },
	"TIMERS":  func(c *client) { c.send("TIMERS.x", "late") },
	"MERGED":  func(c *client) { c.send("MERGED.x", "late") },
	"EVENTS":  func(c *client) { c.send("EVENTS.x", "late") },
	"NEW":     func(c *client) { c.stream("NEW", "") },
	"JOBS":    func(c *client) { c.answer(c.take("JOBS", "worker", 1)[0], "+ACK") },

	"messages were removed":     func(c *client) { c.api("STREAM.PURGE.JOBS", "") },
	"stream was deleted":        func(c *client) { c.api("STREAM.DELETE.TIMERS", "") },
	"configuration has changed": func(c *client) { c.api("STREAM.UPDATE.PLAIN", `{"name":"PLAIN","subjects":["other"]}`) },
	"is new":                    func(c *client) { c.consumer("PLAIN", "new", "") },
	"was updated":               func(c *client) { c.consumer("JOBS", "worker", `,"description":"new"`) },
	"was deleted":               func(c *client) { c.api("CONSUMER.DELETE.JOBS.worker", "") },
	"pusher": func(c *client) {
		job, err := harness.Subscribe(c.t, c.Conn, "pushed", "").NextMsg(harness.Patience)
		harness.Must(c.t, err)
		c.answer(job, "+ACK")
	},
}

// sidesForUses starts a source with the streams of usesOfASide, and an empty target.
func sidesForUses(t *testing.T) (old, ours *harness.Server) {
	old = newSite(t, "").start(harness.Reference)
	c := connect(t, old, "APP")
	defer c.Close()
	c.stream("PLAIN", "")
	c.stream("MARKERS", `,"allow_msg_ttl":true,"subject_delete_marker_ttl":60000000000`)
	c.stream("TIMERS", `,"allow_msg_schedules":true`)
	c.stream("MERGED", `,"sources":[{"name":"PLAIN"}]`)
	c.stream("JOBS", "")
	c.consumer("JOBS", "worker", "")
	c.consumer("JOBS", "pusher", `,"deliver_subject":"pushed"`)
	c.send("JOBS.x", "job")
	c.api("STREAM.CREATE.EVENTS", `{"name":"EVENTS","subjects":["EVENTS.>","$JS.EVENT.ADVISORY.API"]}`)
	return old, newSite(t, "").start(harness.Peregrine)
}

func visit(t *testing.T, side *harness.Server, use func(*client)) {
	c := connect(t, side, "APP")
	defer c.Close()
	use(c)
}

func TestCutoverNoticesEachUseOfTheSource(t *testing.T) {
	t.Parallel()
	for _, name := range harness.Sample(t, slices.Sorted(maps.Keys(usesOfASide)), 3) {
		t.Run(name, func(t *testing.T) {
			old, ours := sidesForUses(t)
			from, to := login(old, "APP"), login(ours, "APP")
			flags := withoutEndpoint(t)
			finish(t, startMigrate(t, from, to, append(flags, "--open", "false")...), 5, "--open has failed")
			visit(t, old, usesOfASide[name])
			finish(t, startMigrate(t, from, to, flags...), 5, "--open was not run", name)
		})
	}
}

func TestCutoverKeepsEachMessageThatOnlyTheTargetHas(t *testing.T) {
	t.Parallel()
	for _, name := range harness.Sample(t, []string{"MARKERS", "TIMERS", "MERGED", "EVENTS"}, 2) {
		t.Run(name, func(t *testing.T) {
			old, ours := sidesForUses(t)
			from, to := login(old, "APP"), login(ours, "APP")
			m := withoutRelay(t)
			flags := withoutEndpoint(t, "--close", m.command("close"))
			await, resume := m.stopAt("after close")
			run := startMigrate(t, from, to, flags...)
			await()
			visit(t, ours, func(c *client) {
				resume(true)
				finish(t, run, 4, "may still have copies")
				usesOfASide[name](c)
			})
			finish(t, startMigrate(t, from, to, flags...), 3, "new messages in "+name)
		})
	}
}

// withoutRelay returns a liveMove that only has commands.
func withoutRelay(t *testing.T) *liveMove {
	m := &liveMove{t: t}
	control := httptest.NewServer(m)
	t.Cleanup(control.Close)
	m.control = control.URL
	return m
}

// A reload of the load balancer can send the clients back.
func TestFinishedCutoverStillChecksTheSource(t *testing.T) {
	t.Parallel()
	old, ours := sidesForUses(t)
	from, to := login(old, "APP"), login(ours, "APP")
	flags := withoutEndpoint(t)
	finish(t, startMigrate(t, from, to, flags...), 0)
	visit(t, old, usesOfASide["PLAIN"])
	finish(t, startMigrate(t, from, to, flags...), 2, "new messages in PLAIN")
}

func TestRefusedCutoverReplacesNothing(t *testing.T) {
	t.Parallel()
	m := newLiveMove(t)
	visit(t, m.ours, func(c *client) {
		c.stream("LOG", "")
		c.send("LOG.x", "only the target has this")
	})
	one := harness.File(t, "one.conf", fmt.Sprintf("APP { from: %q, to: %q }", login(m.old, "APP"), login(m.ours, "APP")))
	finish(t, m.start("--replace", "--accounts", one, "--system", login(m.old, "admin")), 3, "missing from --accounts")
	connect(t, m.ours, "APP").await("LOG", 1)
}

func TestMigrateAgainAfterAConsumerWasReset(t *testing.T) {
	t.Parallel()
	old, ours := newSite(t, "").start(harness.Reference), newSite(t, "").start(harness.Peregrine)
	c := connect(t, old, "APP")
	c.stream("LOG", "")
	c.consumer("LOG", "reader", "")
	c.pour("LOG", 9, 16)
	for _, seq := range []int64{7, 3} {
		c.api("CONSUMER.RESET.LOG.reader", fmt.Sprintf(`{"seq":%d}`, seq))
		finish(t, startMigrate(t, login(old, "APP"), login(ours, "APP")), 0, "Both sides are equal")
		if got := number(connect(t, ours, "APP").api("CONSUMER.INFO.LOG.reader", "")["num_pending"]); got != 10-seq {
			t.Fatalf("%d messages wait after a reset to %d", got, seq)
		}
	}
}

func TestClosedEndpointWaitsForNoBacklog(t *testing.T) {
	t.Parallel()
	const messages = 600
	for servers, size := range map[int]int{1: 16 << 10, 3: 1 << 10} {
		t.Run(fmt.Sprint("servers=", servers), func(t *testing.T) {
			old := (&trial{t: t, size: servers}).servers(harness.Reference, *older).Servers[0]
			visit(t, old, func(c *client) {
				c.stream("LOG", fmt.Sprintf(`,"num_replicas":%d`, servers))
				c.consumer("LOG", "slow", `,"filter_subject":"LOG.x"`)
				c.pour("LOG", messages, size)
				c.take("LOG", "slow", 1)
				inbox := harness.Subscribe(t, c.Conn, c.NewInbox(), "")
				harness.Must(t, c.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.LOG.slow", inbox.Subject, fmt.Append(nil, messages-1)))
				for range messages - 1 {
					_, err := inbox.NextMsg(harness.Patience)
					harness.Must(t, err)
				}
			})
			ours := newSite(t, "").start(harness.Peregrine)
			requests, bytes := trafficWhileClosed(t, old, ours, func(*client) {})
			if requests > messages/3 || bytes > 3<<20 {
				t.Error("the command has read the backlog while the endpoint was closed")
			}
			if got := number(connect(t, ours, "APP").api("CONSUMER.INFO.LOG.slow", "")["num_ack_pending"]); got != messages {
				t.Errorf("%d messages are pending, want %d", got, messages)
			}
		})
	}
}

func TestClosedEndpointWaitsForNoSearchOfABucket(t *testing.T) {
	t.Parallel()
	const updates = 20000
	old := (&trial{t: t, size: 1}).servers(harness.Reference, "").Servers[0]
	ours := newSite(t, "").start(harness.Peregrine)
	visit(t, old, func(c *client) {
		c.stream("KV", `,"max_msgs_per_subject":1,"storage":"memory"`)
		for key := range 100 {
			c.send(fmt.Sprint("KV.", key), "first")
		}
		c.pour("KV", updates, 8)
	})
	if _, bytes := trafficWhileClosed(t, old, ours, func(c *client) { c.send("KV.50", "second") }); bytes > 2*updates {
		t.Error("the command has listed all replaced messages while the endpoint was closed")
	}
	connect(t, ours, "APP").await("KV", 101)
}

// trafficWhileClosed runs a cutover, and counts its traffic with the source between --close and --open. last runs during --close.
func trafficWhileClosed(t *testing.T, old, ours *harness.Server, last func(*client)) (int64, int64) {
	admin := connect(t, old, "admin")
	traffic := func() (requests, bytes int64) {
		data := admin.send("$SYS.REQ.SERVER."+admin.ConnectedServerId()+".CONNZ", "")["data"].(object)
		for _, c := range data["connections"].([]any) {
			requests += number(c.(object)["in_msgs"])
			bytes += number(c.(object)["out_bytes"])
		}
		return requests, bytes
	}
	m := withoutRelay(t)
	awaitClose, resumeClose := m.stopAt("after close")
	run := startMigrate(t, login(old, "APP"), login(ours, "APP"),
		withoutEndpoint(t, "--replicas", "1", "--close", m.command("close"), "--open", m.command("open"))...)
	awaitClose()
	visit(t, old, last)
	requestsBefore, bytesBefore := traffic()
	awaitOpen, resumeOpen := m.stopAt("before open")
	resumeClose(true)
	awaitOpen()
	requests, bytes := traffic()
	resumeOpen(true)
	finish(t, run, 0)
	requests -= requestsBefore
	bytes -= bytesBefore
	t.Logf("%d requests and %d bytes", requests, bytes)
	return requests, bytes
}
