package moving

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// tap relays connections to a server. It calls see with the bytes of the client before it passes them on.
func tap(t *testing.T, server *harness.Server, see func([]byte)) (url string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	pass := func(to net.Conn, from io.Reader) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	go func() {
		for {
			front, err := listener.Accept()
			if err != nil {
				return
			}
			back, err := net.Dial("tcp", server.Addr)
			if err != nil {
				front.Close()
				continue
			}
			go pass(front, back)
			go pass(back, io.TeeReader(front, observer(see)))
		}
	}()
	return "nats://APP:x@" + listener.Addr().String()
}

type observer func([]byte)

func (see observer) Write(data []byte) (int, error) {
	see(data)
	return len(data), nil
}

// cutOverWith runs a cutover. It calls last during --close, and afterCut when the command has chosen the final state.
func cutOverWith(t *testing.T, old, ours *harness.Server, last func(*client), afterCut func(), more ...string) *harness.Server {
	reached, resumed := make(chan struct{}), make(chan struct{})
	defer close(resumed)
	var once sync.Once
	to := tap(t, ours, func(data []byte) {
		if bytes.Contains(data, []byte(`"last_ts"`)) { // the end of a feed
			once.Do(func() { close(reached) })
			<-resumed
		}
	})
	m := withoutRelay(t)
	await, resume := m.stopAt("after close")
	run := startMigrate(t, login(old, "APP"), to, append(withoutEndpoint(t, "--replicas", "1", "--close", m.command("close")), more...)...)
	await()
	visit(t, old, last)
	resume(true)
	select {
	case <-reached:
		afterCut()
	case <-run.Exited():
	}
	return run
}

// consentToRetries returns the flags that a replicated work queue needs before nats-server 2.12, which cannot look up message IDs.
func consentToRetries(c *client, replicas int) []string {
	if replicas > 1 && c.ConnectedServerVersion() < "2.12." {
		return []string{"--accept-loss"}
	}
	return nil
}

// monitoredStream returns the details of a stream of APP, without being a client of that account.
func monitoredStream(admin *client, name string) object {
	data := admin.send("$SYS.REQ.SERVER."+admin.ConnectedServerId()+".JSZ", `{"account":"APP","streams":true,"consumer":true}`)["data"]
	for _, stream := range data.(object)["account_details"].([]any)[0].(object)["stream_detail"].([]any) {
		if stream.(object)["name"] == name {
			return stream.(object)
		}
	}
	return nil
}

// With a listener for leaf nodes, nats-server serves a pull request for two seconds after its client has left.
func TestCutoverIgnoresStalePullRequests(t *testing.T) {
	t.Parallel()
	const config = "leafnodes { host: 127.0.0.1, port: -1 }"
	for _, size := range []int{1, 3} {
		// The redeliveries begin with a NAK before the cut, or with a timeout after it.
		for wait, attempts := range map[time.Duration]int{time.Hour: 2, time.Second: 100} {
			t.Run(fmt.Sprintf("servers=%d/ack_wait=%v", size, wait), func(t *testing.T) {
				old := (&trial{t: t, size: size, config: config}).servers(harness.Reference, *older).Servers[0]
				ours := newSite(t, "").start(harness.Peregrine)
				admin := connect(t, old, "admin")
				visit(t, old, func(c *client) {
					c.stream("JOBS", fmt.Sprintf(`,"retention":"workqueue","num_replicas":%d`, size))
					c.consumer("JOBS", "worker", fmt.Sprintf(`,"max_deliver":%d,"ack_wait":%d`, attempts, wait))
					c.send("JOBS.x", "job", "Nats-Msg-Id", "job")
				})
				var pulled time.Time
				var job *nats.Msg
				leave := func(c *client) {
					job = c.take("JOBS", "worker", 1)[0]
					if wait == time.Hour {
						c.answer(job, "-NAK")
					}
					harness.Must(t, c.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.JOBS.worker", "gone", []byte(`{"batch":100,"expires":60000000000}`)))
					c.api("CONSUMER.INFO.JOBS.worker", "")
					pulled = time.Now()
				}
				run := cutOverWith(t, old, ours, leave, func() {
					harness.Poll(t, "a redelivery, or the end of the request", func() bool {
						worker := monitoredStream(admin, "JOBS")["consumer_detail"].([]any)[0].(object)
						return number(worker["delivered"].(object)["consumer_seq"]) > 2 || time.Since(pulled) > 2*time.Second
					})
				}, consentToRetries(admin, size)...)
				finish(t, run, 0, "The move is complete")
				target := connect(t, ours, "APP")
				target.answer(job, "-NAK")
				target.take("JOBS", "worker", 1)
			})
		}
	}
}

// All timers fire on the source after the cut, and on the target as soon as it starts the streams.
func TestCutoverIgnoresTimers(t *testing.T) {
	t.Parallel()
	old := (&trial{t: t, size: 1}).servers(harness.Reference, "").Servers[0]
	ours := newSite(t, "").start(harness.Peregrine)
	admin := connect(t, old, "admin")
	visit(t, old, func(c *client) {
		c.stream("MARKERS", `,"allow_msg_ttl":true,"subject_delete_marker_ttl":3600000000000,"max_msgs_per_subject":1`)
		c.stream("TIMERS", `,"allow_msg_schedules":true,"republish":{"src":"TIMERS.due.*","dest":"ECHO.{{wildcard(1)}}"}`)
		c.stream("ECHO", "")
		c.stream("MERGED", `,"sources":[{"name":"TIMERS","filter_subject":"TIMERS.due.*"}]`)
		c.stream("AGING", `,"max_age":2000000000`)
		c.stream("IDLE", `,"retention":"interest"`)
		c.stream("SPENT", `,"retention":"workqueue"`)
		c.consumer("SPENT", "once", `,"max_deliver":1,"ack_wait":1000000000`)
		c.api("STREAM.CREATE.FAILED", `{"name":"FAILED","subjects":["$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>"]}`)
	})
	arm := func(c *client) {
		c.send("MARKERS.x", "", "Nats-TTL", "2s")
		c.send("TIMERS.plan", "", "Nats-Schedule", "@at "+time.Now().Add(2*time.Second).UTC().Format(time.RFC3339),
			"Nats-Schedule-Target", "TIMERS.due.x")
		c.consumer("IDLE", "idle", `,"inactive_threshold":1000000000`)
		for _, name := range []string{"AGING", "IDLE", "SPENT"} {
			c.send(name+".x", "")
		}
		c.take("SPENT", "once", 1)
	}
	// These are the messages and the last sequence of each stream in the end.
	want := map[string]string{"MARKERS": "1 2", "TIMERS": "1 2", "MERGED": "1 1", "AGING": "0 1", "IDLE": "0 1", "SPENT": "1 1"}
	await := func(stateOf func(name string) object) {
		for name, end := range want {
			harness.Poll(t, "the timer of "+name, func() bool {
				state := stateOf(name)
				return fmt.Sprint(state["messages"], " ", state["last_seq"]) == end
			})
		}
	}
	run := cutOverWith(t, old, ours, arm, func() {
		await(func(name string) object { return monitoredStream(admin, name)["state"].(object) })
	})
	finish(t, run, 0, "The move is complete")
	await(connect(t, ours, "APP").state)
}

func TestCutoverUndoesAfterEachUseSinceTheCut(t *testing.T) {
	t.Parallel()
	for _, name := range harness.Sample(t, slices.Sorted(maps.Keys(usesOfASide)), 4) {
		t.Run(name, func(t *testing.T) {
			old, ours := sidesForUses(t)
			finish(t, cutOverWith(t, old, ours, func(*client) {}, func() { visit(t, old, usesOfASide[name]) }), 4, "the source is in use", name)
		})
	}
}
