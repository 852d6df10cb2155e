package moving

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/formats/feed"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// withoutEndpoint returns the options of a cutover that has no clients to switch.
func withoutEndpoint(t *testing.T, more ...string) []string {
	return append([]string{"--state", filepath.Join(t.TempDir(), "state"), "--max-pause", "1m", "--close", "true", "--open", "true",
		"--undo", "true"}, more...)
}

func TestCutoverDoesNotTrustASilentServer(t *testing.T) {
	t.Parallel()
	old := harness.StartCluster(t, harness.ClusterOptions{Seat: harness.Reference, Size: 3, Config: clusterAccounts})
	c := connect(t, old.Servers[0], "APP")
	c.stream("LOG", `,"num_replicas":3`)
	c.Close()
	m := withoutRelay(t)
	await, resume := m.stopAt("after close")
	to := login(newSite(t, "").start(harness.Peregrine), "APP")
	run := startMigrate(t, login(old.Servers[0], "APP"), to, withoutEndpoint(t, "--replicas", "1", "--close", m.command("close"))...)
	await()
	defer old.Pause(2)()
	resume(true)
	finish(t, run, 4, "no answer from n2")
}

func TestCutoverDropsOnlyItsOwnCopies(t *testing.T) {
	t.Parallel()
	old, ours := newSite(t, "").start(harness.Reference), newSite(t, "").start(harness.Peregrine)
	fill := func(side *harness.Server) {
		c := connect(t, side, "APP")
		c.stream("LOG", "")
		c.send("LOG.x", side.Addr)
		c.Close()
	}
	from, to := login(old, "APP"), login(ours, "APP")
	flags := withoutEndpoint(t, "--rehearse")
	fill(old)
	finish(t, startMigrate(t, from, to, flags...), 0)
	fill(ours)
	finish(t, startMigrate(t, from, to, flags...), 3, "the target already has LOG")
	finish(t, startMigrate(t, to, to, withoutEndpoint(t, "--replace")...), 3, "the same JetStream")
	connect(t, ours, "APP").await("LOG", 1)
}

func TestCutoverReportsAClientThatBypassesTheEndpoint(t *testing.T) {
	t.Parallel()
	m := newLiveMove(t)
	await, resume := m.stopAt("after open")
	run := m.start()
	await()
	late := connect(t, m.old, "log")
	late.send("LOG.x", "only the source has this")
	late.Close()
	resume(true)
	finish(t, run, 2, "account log", "new messages in LOG")
	finish(t, m.start(), 2, "new messages in LOG")
}

// The jobs come and go while --close runs, so no round can read them.
func TestCutoverKeepsTheIDsOfTheLastJobs(t *testing.T) {
	t.Parallel()
	m := newLiveMove(t)
	c := connect(t, m.old, "APP")
	c.stream("LAST", `,"retention":"workqueue","duplicate_window":3600000000000,"max_msg_size":200`)
	c.consumer("LAST", "worker", "")
	publish := func(c *client, id string, size int) string {
		return outcomeOf(c.Conn, &nats.Msg{Subject: "LAST.x", Header: nats.Header{"Nats-Msg-Id": {id}}, Data: make([]byte, size)})
	}
	await, resume := m.stopAt("before close")
	run := m.start()
	await()
	publish(c, "first", 1)
	reply := c.NewRespInbox()
	inbox := reply[:strings.LastIndexByte(reply, '.')] + ".*"
	harness.Poll(t, "the command's subscription to the inbox", func() bool {
		connections, err := c.Request("$SYS.REQ.ACCOUNT.PING.CONNZ", []byte(`{"subscriptions":true}`), harness.Patience)
		harness.Must(t, err)
		return strings.Count(string(connections.Data), inbox) == 2
	})
	publish(c, "finished", 1)
	publish(c, "refused", 300)
	publish(c, "waiting", 1)
	for _, job := range c.take("LAST", "worker", 2) {
		c.answer(job, "+ACK")
	}
	c.await("LAST", 1)
	c.Close()
	resume(true)
	finish(t, run, 0, "The move is complete")
	target := connect(t, m.ours, "APP")
	for id, want := range map[string]string{"finished": "duplicate of 2", "waiting": "duplicate of 3", "refused": "4"} {
		if got := publish(target, id, 1); got != want {
			t.Errorf("the retry of %q gets %s, want %s", id, got, want)
		}
	}
}

func TestTargetVerifiesAnOpenCopy(t *testing.T) {
	t.Parallel()
	c := connect(t, newSite(t, "").start(harness.Peregrine), "APP")
	check := func(seq store.Seq, payload, want string) {
		t.Helper()
		subject := c.api("STREAM.RESTORE.S", `{"config":{"name":"S","storage":"file"}}`)["deliver_subject"].(string)
		_, err := c.Request(subject, []byte(feed.Hello), harness.Patience)
		harness.Must(t, err)
		records := feed.AppendMessage(nil, &api.StoredMsg{Sequence: 5, Time: time.Unix(0, 7), Subject: "S", Data: []byte("right")})
		records = feed.AppendCheck(records, feed.Check{}.Add(&store.Message{Seq: seq, Time: 7, Subject: []byte("S"), Payload: []byte(payload)}))
		answer, err := c.Request(subject, records, harness.Patience)
		harness.Must(t, err)
		if !strings.Contains(string(answer.Data), want) {
			t.Errorf("%s, want %q", answer.Data, want)
		}
	}
	check(5, "wrong", "message 5 differs")
	for _, missing := range []store.Seq{0, 4, 6, 1<<64 - 1} {
		check(missing, "right", "verifying message")
	}
	check(5, "right", feed.Accepted)
}

// No subscription can be there in time for these PubAcks. A lookup of an id must leave the source as it is.
func TestCutoverLooksUpTheIDsOfUnseenPubAcks(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		old := (&trial{t: t, size: size}).servers(harness.Reference, *older).Servers[0]
		ours := newSite(t, "").start(harness.Peregrine)
		publish := func(side *harness.Server, id string, bytes int) string {
			nc := harness.Connect(t, side, nats.UserInfo("APP", "x"), nats.UseOldRequestStyle())
			defer nc.Close()
			return outcomeOf(nc, &nats.Msg{Subject: "JOBS.x", Header: nats.Header{"Nats-Msg-Id": {id}}, Data: make([]byte, bytes)})
		}
		sides := []*harness.Server{old, ours}
		wanted := "The move is complete"
		var flags []string
		visit(t, old, func(c *client) {
			c.stream("JOBS", fmt.Sprintf(`,"retention":"workqueue","duplicate_window":3600000000000,"max_msg_size":200,"num_replicas":%d`, size))
			c.consumer("JOBS", "worker", "")
			if flags = consentToRetries(c, size); flags != nil {
				sides = sides[:1]
				wanted = `may be stored again: "finished", "refused"`
			}
		})
		work := func(c *client) {
			publish(old, "finished", 1)
			publish(old, "refused", 300)
			c.answer(c.take("JOBS", "worker", 1)[0], "+ACK")
			c.await("JOBS", 0)
		}
		finish(t, cutOverWith(t, old, ours, work, func() {}, flags...), 0, wanted)
		for _, side := range sides {
			for id, want := range map[string]string{"finished": "duplicate of 1", "refused": "2"} {
				if got := publish(side, id, 1); got != want {
					t.Errorf("%d servers: the retry of %q gets %s from %s, want %s", size, id, got, side.Seat, want)
				}
			}
		}
	}
}

func TestCutoverDoesNotOpenATargetThatHasLostACopy(t *testing.T) {
	t.Parallel()
	old, ours := sidesForUses(t)
	from, to := login(old, "APP"), login(ours, "APP")
	flags := withoutEndpoint(t)
	finish(t, startMigrate(t, from, to, append(flags, "--open", "false")...), 5, "--open has failed")
	visit(t, ours, func(c *client) { c.api("STREAM.DELETE.JOBS", "") })
	finish(t, startMigrate(t, from, to, flags...), 5, "--open was not run", "lost the copy of JOBS")
}

func TestCutoverComparesAccountsAndDomains(t *testing.T) {
	t.Parallel()
	old, ours := newSite(t, "domain: hub").start(harness.Reference), newSite(t, "").start(harness.Peregrine)
	swapped := harness.File(t, "accounts.conf", fmt.Sprintf("APP { from: %q, to: %q }\nlog { from: %q, to: %q }",
		login(old, "APP"), login(ours, "log"), login(old, "log"), login(ours, "APP")))
	finish(t, startMigrate(t, "", "", withoutEndpoint(t, "--accounts", swapped)...), 3, "would move to the account")
	finish(t, startMigrate(t, login(old, "APP"), login(ours, "APP"), withoutEndpoint(t)...), 3, `lacks the JetStream domain "hub"`)
}
