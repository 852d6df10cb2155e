package moving

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// These tests move state that the source does not report.

func TestMigrateNamesTheEffectsOfEarlierFilters(t *testing.T) {
	t.Parallel()
	for size, doubted := range map[int][]string{1: {"passed", "backlog"}, 3: {"swapped"}} {
		old := (&trial{t: t, size: size}).servers(harness.Reference, "").Servers[0]
		c := connect(t, old, "APP")
		c.stream("LOG", fmt.Sprintf(`,"num_replicas":%d`, size))
		for _, token := range "xbaba" {
			c.send("LOG."+string(token), "")
		}
		c.consumer("LOG", "swapped", `,"filter_subject":"LOG.a"`)
		c.take("LOG", "swapped", 1)
		c.take("LOG", "swapped", 1)
		c.consumer("LOG", "swapped", `,"filter_subject":"LOG.b"`)
		c.consumer("LOG", "plain", `,"filter_subject":"LOG.a"`)
		if size == 1 {
			for name, filter := range map[string]string{"passed": "LOG.a", "backlog": "LOG.x"} {
				c.consumer("LOG", name, `,"filter_subject":"LOG.none"`)
				_, err := c.Request("$JS.API.CONSUMER.MSG.NEXT.LOG."+name, []byte(`{"batch":1,"expires":1000000000}`), harness.Patience)
				harness.Must(t, err)
				c.consumer("LOG", name, fmt.Sprintf(`,"filter_subject":%q`, filter))
			}
			c.pour("LOG", 2000, 1)
		}
		ours := newSite(t, "").start(harness.Peregrine)
		from, to := login(old, "APP"), login(ours, "APP")
		finish(t, startMigrate(t, from, to, "--replicas", "1"), 3, fmt.Sprintf("note: LOG: consumer %q:", doubted[0]), "--accept-loss")
		out := finish(t, startMigrate(t, from, to, "--replicas", "1", "--accept-loss"), 0, "check the lines with UNVERIFIED")
		for _, name := range doubted {
			if !strings.Contains(out, `UNVERIFIED: LOG: consumer "`+name) || strings.Count(out, "UNVERIFIED:") != len(doubted) {
				t.Fatalf("want a line for each of %v:\n%s", doubted, out)
			}
		}
	}
}

// The backlog is too large for the plan to count it.
func TestDoubtOfTheComparisonNeedsConsent(t *testing.T) {
	t.Parallel()
	old := newSite(t, "").start(harness.Reference)
	c := connect(t, old, "APP")
	c.stream("LOG", "")
	c.send("LOG.x", "")
	c.consumer("LOG", "backlog", `,"filter_subject":"LOG.none"`)
	_, err := c.Request("$JS.API.CONSUMER.MSG.NEXT.LOG.backlog", []byte(`{"batch":1,"expires":100000000}`), harness.Patience)
	harness.Must(t, err)
	c.consumer("LOG", "backlog", `,"filter_subject":"LOG.x"`)
	c.pour("LOG", 2000, 1)
	from, to := login(old, "APP"), login(newSite(t, "").start(harness.Peregrine), "APP")
	finish(t, startMigrate(t, from, to), 2, `UNVERIFIED: LOG: consumer "backlog"`, "--accept-loss")
	finish(t, startMigrate(t, from, to, "--accept-loss"), 0, "check the lines with UNVERIFIED")
}

// The new filter matches more messages than are pending, so the copy restarts at the ack floor, and skips the pending one.
func TestMigrateNamesWhatARewoundConsumerMaySkip(t *testing.T) {
	t.Parallel()
	old := (&trial{t: t, size: 3}).servers(harness.Reference, "").Servers[0]
	c := connect(t, old, "APP")
	c.stream("LOG", `,"num_replicas":3`)
	for _, token := range "bba" {
		c.send("LOG."+string(token), "")
	}
	c.consumer("LOG", "swapped", `,"filter_subject":"LOG.a"`)
	c.take("LOG", "swapped", 1)
	c.consumer("LOG", "swapped", `,"filter_subject":"LOG.b"`)
	ours := newSite(t, "").start(harness.Peregrine)
	finish(t, startMigrate(t, login(old, "APP"), login(ours, "APP"), "--replicas", "1", "--accept-loss"), 0,
		`UNVERIFIED: LOG: consumer "swapped": unacknowledged messages that its filter no longer matches`)
}

// rollUpPendingMessage creates the stream LOG with three consumers, and removes their second pending message. It reports whether all
// still count the first one as pending. In nats-server, the rollup races with an internal ack, which also covers the first message.
func rollUpPendingMessage(t *testing.T, c *client, keepsFloor bool) (kept bool) {
	c.stream("LOG", `,"allow_rollup_hdrs":true`)
	for _, token := range []string{"a", "b", "other", "more", "c"} {
		c.send("LOG."+token, "")
	}
	consumers := []struct {
		name, filters string
		matches       int
	}{{"all", `[]`, 5}, {"some", `["LOG.a","LOG.b","LOG.more","LOG.c"]`, 4}, {"few", `["LOG.a","LOG.b","LOG.c"]`, 3}}
	const create = `{"stream_name":"LOG","config":{"durable_name":%q,"ack_policy":"all","ack_wait":3600000000000,"filter_subjects":%s}}`
	for _, consumer := range consumers {
		c.api("CONSUMER.CREATE.LOG."+consumer.name, fmt.Sprintf(create, consumer.name, consumer.filters))
		c.answer(c.take("LOG", consumer.name, consumer.matches)[0], "-NAK")
		c.take("LOG", consumer.name, 1)
	}
	c.send("LOG.b", "", "Nats-Rollup", "sub")
	kept = true
	for _, consumer := range consumers {
		pending := 0
		harness.Poll(t, "the consumer notices the rollup", func() bool {
			info := c.api("CONSUMER.INFO.LOG."+consumer.name, "")
			pending = int(number(info["num_ack_pending"]))
			if keepsFloor {
				return pending < consumer.matches
			}
			return number(info["ack_floor"].(object)["stream_seq"]) == 2
		})
		kept = kept && pending == consumer.matches-1
	}
	return kept
}

// The rollup removes the second pending message. nats-server moves the ack floor past the first one, and still counts that as pending.
// With a filter, the message LOG.other must not be taken for the missing one without a warning. With two such messages, the
// consumer is rewound, but not to below the floor. Since 2.15.4, the floor stays, so there is nothing to doubt.
func TestMigrateNamesPendingMessagesBelowTheAckFloor(t *testing.T) {
	t.Parallel()
	old := newSite(t, "").start(harness.Reference)
	c := connect(t, old, "APP")
	keepsFloor := harness.Since(t, "2.15.4")
	harness.Poll(t, "the first message stays pending", func() bool {
		if rollUpPendingMessage(t, c, keepsFloor) {
			return true
		}
		t.Log("nats-server has acknowledged the first message itself, so the stream is made again")
		c.api("STREAM.DELETE.LOG", "")
		return false
	})
	ours := newSite(t, "").start(harness.Peregrine)
	if keepsFloor {
		if out := finish(t, startMigrate(t, login(old, "APP"), login(ours, "APP")), 0); strings.Contains(out, "UNVERIFIED") {
			t.Fatalf("migrate doubts a correct ack floor:\n%s", out)
		}
		return
	}
	finish(t, startMigrate(t, login(old, "APP"), login(ours, "APP"), "--accept-loss"), 0,
		`UNVERIFIED: LOG: consumer "all": the source counts more`, `UNVERIFIED: LOG: consumer "some": the source counts more`,
		`UNVERIFIED: LOG: consumer "few": the source counts more`)
}

func TestDroppedDuplicateStaysDropped(t *testing.T) {
	t.Parallel()
	sides := []*harness.Server{newSite(t, "").start(harness.Reference), newSite(t, "").start(harness.Peregrine),
		newSite(t, "").start(harness.Reference)}
	c := connect(t, sides[0], "APP")
	const all = `{"name":"ALL","subjects":["ALL.>"],"sources":[{"name":"PART"}],"duplicate_window":%d}`
	c.stream("PART", "")
	c.api("STREAM.CREATE.ALL", fmt.Sprintf(all, int64(3600e9)))
	c.send("PART.x", "first")
	c.await("ALL", 1)
	c.send("ALL.x", "twice", "Nats-Msg-Id", "id")
	c.send("PART.x", "twice", "Nats-Msg-Id", "id")
	// This run waits until the source has handled the duplicate.
	finish(t, startMigrate(t, login(sides[0], "APP"), login(sides[1], "log")), 0)
	c.api("STREAM.UPDATE.ALL", fmt.Sprintf(all, int64(100e6)))
	for i, to := range sides[1:] {
		finish(t, startMigrate(t, login(sides[i], "APP"), login(to, "APP")), 0, "Both sides are equal")
	}
	for _, side := range sides {
		c := connect(t, side, "APP")
		c.send("PART.last", "")
		harness.Poll(t, "the next copy", func() bool { return c.lastSequence("ALL") >= 3 })
		if subject := c.api("STREAM.MSG.GET.ALL", `{"seq":3}`)["message"].(object)["subject"]; subject != "PART.last" {
			t.Errorf("%s has stored %s", side.Seat, subject)
		}
	}
}

func TestGoingBackNamesTheSourcesOfLeafNodes(t *testing.T) {
	t.Parallel()
	address := harness.FreeAddress(t, "127.0.0.1")
	hub := harness.Start(t, harness.Peregrine, "-c", harness.File(t, "hub.conf",
		fmt.Sprintf("jetstream { store_dir: %q, domain: hub }\nleafnodes { listen: %q }\n%s", t.TempDir(), address, clusterAccounts)))
	hub.Await("Server is ready")
	c := connect(t, hub, "APP")
	c.stream("LOG", "")
	c.send("LOG.x", "")
	back := newSite(t, "domain: hub").start(harness.Reference)
	finish(t, startMigrate(t, login(hub, "APP"), login(back, "log"), "--accept-loss"), 0,
		"UNVERIFIED: LOG: nats-server gives the stream a new identity")

	leaf := harness.Connect(t, harness.Start(t, harness.Reference, "-c", harness.File(t, "leaf.conf",
		fmt.Sprintf(`leafnodes { remotes: [{url: "nats://APP:x@%s"}] }`, address))))
	harness.Poll(t, "the leaf connection", func() bool {
		_, err := leaf.Request("$JS.hub.API.INFO", nil, answerTime)
		return err == nil
	})
	finish(t, startMigrate(t, login(hub, "APP"), login(back, "APP")), 3, "copies its messages again (as things stand now)", "--accept-loss")
}

// The message expires after the cut, while the target does not serve its copy yet.
func TestCutoverKeepsTheDeleteMarkerOfAnElapsedTTL(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("servers=", size), func(t *testing.T) {
			t.Parallel()
			old := (&trial{t: t, size: 1}).servers(harness.Reference, "").Servers[0]
			ours := (&trial{t: t, size: size}).servers(harness.Peregrine, "").Servers[0]
			admin := connect(t, old, "admin")
			visit(t, old, func(c *client) {
				c.stream("KV", `,"allow_msg_ttl":true,"max_msgs_per_subject":1,"subject_delete_marker_ttl":3600000000000`)
			})
			put := func(c *client) { c.send("KV.key", "value", "Nats-TTL", "2s") }
			expire := func() {
				harness.Poll(t, "the marker on the source", func() bool {
					return number(monitoredStream(admin, "KV")["state"].(object)["last_seq"]) == 2
				})
			}
			finish(t, cutOverWith(t, old, ours, put, expire, "--replicas", fmt.Sprint(size)), 0)
			c := connect(t, ours, "APP")
			harness.Poll(t, "the marker on the target", func() bool { return c.lastSequence("KV") == 2 })
			c.await("KV", 1)
		})
	}
}
