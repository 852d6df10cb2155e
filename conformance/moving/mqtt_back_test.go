package moving

import (
	"archive/zip"
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// leave disconnects, and waits until the server has handled all packets.
func (d *device) leave() {
	d.t.Helper()
	d.send(0xe0, "")
	if first, err := d.in.ReadByte(); err == nil {
		d.t.Fatalf("unexpected packet %#x", first)
	}
	d.Close()
}

// queueFor creates a session with one queued message, which is also retained.
func queueFor(t *testing.T, s *harness.Server, id, payload string) {
	t.Helper()
	d := dial(t, s, id, false)
	d.subscribe(payload, 2)
	d.leave()
	sender := dial(t, s, "sender-"+payload, false)
	sender.publish(2, 1, payload, payload)
	sender.release()
	sender.leave()
}

func moveMQTT(t *testing.T, from, to *harness.Server, flags []string, status int, wanted ...string) string {
	t.Helper()
	return finish(t, startMigrate(t, login(from, accounts[0]), login(to, accounts[0]), flags...), status, wanted...)
}

func TestMQTTMovesBackAndForth(t *testing.T) {
	t.Parallel()
	for _, origin := range []string{"moved", "native"} {
		t.Run(origin, func(t *testing.T) {
			t.Parallel()
			ours := newMQTTSite(t).start(harness.Peregrine)
			var flags []string
			if origin == "moved" {
				old := newMQTTSite(t).start(harness.Reference)
				queueFor(t, old, "device", "first")
				connect(t, old, accounts[0]).await("$MQTT_rmsgs", 1)
				moveMQTT(t, old, ours, nil, 0)
			} else {
				queueFor(t, ours, "device", "first")
				flags = withoutEndpoint(t)
			}
			s := newMQTTSite(t)
			back := s.start(harness.Reference)
			moveMQTT(t, ours, back, nil, 3, "--accept-loss")
			out := moveMQTT(t, ours, back, append(flags, "--accept-loss"), 0, "NOT COPIED")
			queueFor(t, back, "device", "second") // requires that the session is gone
			if !strings.Contains(out, "clients lose their subscriptions") {
				t.Errorf("the loss of the sessions is not named:\n%s", out)
			}
			c := connect(t, back, accounts[0])
			c.await("$MQTT_rmsgs", 2)
			c.await("$MQTT_msgs", 1)
			c.Close()

			again := newMQTTSite(t).start(harness.Peregrine)
			moveMQTT(t, back, again, withoutEndpoint(t), 0)
			back.Stop()
			s.peregrine(0, "store import")
			for _, server := range []*harness.Server{again, s.start(harness.Peregrine)} {
				d := dial(t, server, "device", true)
				d.receive("2 second second")
				d.subscribe("first", 1)
				d.receive("1 first first")
			}
		})
	}
}

// An archive or a leaf node can give nats-server the streams of Peregrine.
func TestMQTTSessionsOfBothServersAreALoss(t *testing.T) {
	t.Parallel()
	const loss = "sessions of nats-server are not converted"
	s := newMQTTSite(t)
	old := s.start(harness.Reference)
	c := connect(t, old, accounts[0])
	c.stream("$MQTT_peregrine_sess", "")
	queueFor(t, old, "device", "first")
	c.await("$MQTT_rmsgs", 1)
	c.Close()
	ours := newMQTTSite(t).start(harness.Peregrine)
	moveMQTT(t, old, ours, nil, 3, loss)
	moveMQTT(t, old, ours, withoutEndpoint(t), 3, loss)
	moveMQTT(t, old, ours, []string{"--accept-loss"}, 0, "NOT COPIED: $MQTT_sess")
	old.Stop()
	s.peregrine(2, "store import", loss)

	old = s.start(harness.Reference)
	connect(t, old, accounts[0]).api("STREAM.DELETE.$MQTT_peregrine_sess", "")
	old.Stop()
	s.peregrine(0, "store import")
	next := newMQTTSite(t).start(harness.Peregrine)
	moveMQTT(t, s.start(harness.Peregrine), next, nil, 0, "Both sides are equal") // the streams that a conversion leaves are no loss
	dial(t, next, "device", true).receive("2 first first")
}

func TestMQTTPublishesWithoutPubRelArriveOnce(t *testing.T) {
	t.Parallel()
	const count = 20
	s := newMQTTSite(t)
	old := s.start(harness.Reference)
	connect(t, old, accounts[0]).stream("LOG", "")
	reader := dial(t, old, "reader", false)
	reader.subscribe("LOG/small", 1)
	reader.leave()
	id := func(n int) string { return string([]byte{1, byte(count - n)}) }
	sender := dial(t, old, "sender", false)
	for n := range count {
		sender.send(publish|2<<1, counted("LOG/small")+id(n)+text(n, 8))
		sender.expect(pubRec, id(n))
	}
	sender.publish(2, 0, "LOG/large", text(1, 1_000_000))
	old.Stop()
	s.peregrine(0, "store import")

	ours := s.start(harness.Peregrine)
	c := connect(t, ours, accounts[0])
	published, err := c.SubscribeSync("LOG.small")
	harness.Must(t, err)
	harness.Must(t, c.Flush())
	dial(t, ours, "sender", true)
	_, err = published.NextMsg(harness.Patience)
	harness.Must(t, err)
	for range 2 { // the first crash usually interrupts the publishes, and the second one follows the PUBRELs
		ours.Kill()
		ours = s.start(harness.Peregrine)
		sender = dial(t, ours, "sender", true)
		for n := range count {
			sender.send(pubRel, id(n))
			sender.expect(pubComp, id(n))
		}
		sender.release()
	}
	sender.publish(2, 0, "LOG/small", "last")
	reader = dial(t, ours, "reader", true)
	for n := range count {
		reader.receive("1 LOG/small " + text(n, 8))
	}
	reader.receive("1 LOG/small last")
	connect(t, ours, accounts[0]).await("LOG", count+2)
}

var recordUnreleased = flag.Bool("record-unreleased", false, "write the archive of TestSavedMQTTPublishWithoutPubRel")

// The archive has an import with a retained QoS 2 message that awaits its PUBREL. Later releases must publish it, once.
func TestSavedMQTTPublishWithoutPubRel(t *testing.T) {
	t.Parallel()
	const saved = "testdata/mqtt-unreleased.zip"
	if *recordUnreleased {
		writeUnreleased(t, saved)
	}
	archive, err := zip.OpenReader(saved)
	harness.Must(t, err)
	defer archive.Close()
	s := newMQTTSite(t)
	harness.Must(t, os.CopyFS(s.dir, archive))
	ours := s.start(harness.Peregrine)
	sender := dial(t, ours, "sender", true)
	sender.release()
	sender.publish(1, 0, "door", "last")
	reader := dial(t, ours, "reader", true)
	reader.receive("1 door open")
	reader.receive("1 door last")
	late := dial(t, ours, "late", false)
	late.subscribe("door", 1)
	late.receive("1 door open")
}

func writeUnreleased(t *testing.T, saved string) {
	s := newMQTTSite(t)
	old := s.start(harness.Reference)
	reader := dial(t, old, "reader", false)
	reader.subscribe("door", 1)
	reader.leave()
	dial(t, old, "sender", false).publish(2, 1, "door", "open")
	old.Stop()
	s.peregrine(0, "store import")
	harness.Must(t, os.RemoveAll(filepath.Join(s.dir, "jetstream")))
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	harness.Must(t, archive.AddFS(os.DirFS(s.dir)))
	harness.Must(t, archive.Close())
	harness.Must(t, os.WriteFile(saved, out.Bytes(), 0o644))
}
