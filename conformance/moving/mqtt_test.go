package moving

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// device is a client of MQTT 3.1.1 with a persistent session. The test writes each packet, so that it can stop in the
// middle of a handshake.
type device struct {
	t *testing.T
	net.Conn
	in *bufio.Reader
}

// First bytes of packets.
const (
	connAck, publish, pubAck, pubRec, pubRel, pubComp = 0x20, 0x30, 0x40, 0x50, 0x62, 0x70
	subscribe, subAck                                 = 0x82, 0x90
)

func counted(text string) string {
	return string(binary.BigEndian.AppendUint16(nil, uint16(len(text)))) + text
}

func dial(t *testing.T, s *harness.Server, id string, present bool) *device {
	t.Helper()
	conn, err := net.Dial("tcp", s.Await(`Listening for MQTT clients on mqtt://(\S+)`)[1])
	harness.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	harness.Must(t, conn.SetDeadline(time.Now().Add(harness.Patience)))
	d := &device{t, conn, bufio.NewReader(conn)}
	d.send(0x10, counted("MQTT")+"\x04\xc0\x00\x00"+counted(id)+counted(accounts[0])+counted("x"))
	d.expect(connAck, map[bool]string{false: "\x00\x00", true: "\x01\x00"}[present])
	return d
}

func (d *device) send(first byte, body string) {
	_, err := d.Write(append(binary.AppendUvarint([]byte{first}, uint64(len(body))), body...))
	harness.Must(d.t, err)
}

func (d *device) next() (first byte, body string) {
	d.t.Helper()
	first, err := d.in.ReadByte()
	harness.Must(d.t, err)
	n, err := binary.ReadUvarint(d.in)
	harness.Must(d.t, err)
	b := make([]byte, n)
	_, err = io.ReadFull(d.in, b)
	harness.Must(d.t, err)
	return first, string(b)
}

func (d *device) expect(first byte, body string) {
	d.t.Helper()
	if got, text := d.next(); got != first || text != body {
		d.t.Fatalf("packet %#x %q, want %#x %q", got, text, first, body)
	}
}

func (d *device) subscribe(filter string, qos byte) {
	d.t.Helper()
	d.send(subscribe, "\x00\x01"+counted(filter)+string(qos))
	d.expect(subAck, "\x00\x01"+string(qos))
}

// publish sends a message of QoS 1, or the first packet of one of QoS 2, with the packet id 7.
func (d *device) publish(qos, retain byte, topic, payload string) {
	d.t.Helper()
	d.send(publish|qos<<1|retain, counted(topic)+"\x00\x07"+payload)
	d.expect([]byte{1: pubAck, 2: pubRec}[qos], "\x00\x07")
}

func (d *device) release() {
	d.t.Helper()
	d.send(pubRel, "\x00\x07")
	d.expect(pubComp, "\x00\x07")
}

// receive expects a message as "QoS topic payload", and returns its packet id.
func (d *device) receive(want string) (id string) {
	d.t.Helper()
	first, body := d.next()
	if first&0xf0 != publish || first&6 == 0 {
		d.t.Fatalf("packet %#x %q, want %s", first, body, want)
	}
	end := 2 + int(binary.BigEndian.Uint16([]byte(body)))
	if got := fmt.Sprint(first>>1&3, " ", body[2:end], " ", body[end+2:]); got != want {
		d.t.Fatalf("message %q, want %q", got, want)
	}
	return body[end : end+2]
}

func TestMQTTSessionsAndRetainedMessages(t *testing.T) {
	t.Parallel()
	testMQTTMove(t, func(s *site, old *harness.Server) *harness.Server {
		old.Stop()
		s.peregrine(0, "store import", "MQTT sessions: 3")
		return s.start(harness.Peregrine)
	})
}

func TestMigrateMovesMQTTSessions(t *testing.T) {
	t.Parallel()
	var from, to string
	testMQTTMove(t, func(_ *site, old *harness.Server) *harness.Server {
		ours := newMQTTSite(t).start(harness.Peregrine)
		from, to = login(old, accounts[0]), login(ours, accounts[0])
		for range 2 { // the second run replaces the unused sessions
			finish(t, startMigrate(t, from, to), 0, "MQTT sessions: 3")
		}
		return ours
	})
	finish(t, startMigrate(t, from, to), 3, "--replace")
}

func TestCutoverMovesMQTTSessions(t *testing.T) {
	t.Parallel()
	testMQTTMove(t, func(_ *site, old *harness.Server) *harness.Server {
		ours := newMQTTSite(t).start(harness.Peregrine)
		flags := withoutEndpoint(t)
		for _, rehearse := range []string{"--rehearse", "--rehearse=false"} {
			finish(t, startMigrate(t, login(old, accounts[0]), login(ours, accounts[0]), append(flags, rehearse)...), 0, "MQTT sessions: 3")
		}
		return ours
	})
}

func newMQTTSite(t *testing.T) *site {
	s := newSite(t, "")
	text, err := os.ReadFile(s.config)
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(s.config, append(text, "server_name: one\nmqtt { host: 127.0.0.1, port: -1 }\n"...), 0o644))
	return s
}

// testMQTTMove leaves sessions in the middle of their handshakes, and continues them on the server that move returns.
func testMQTTMove(t *testing.T, move func(s *site, old *harness.Server) *harness.Server) {
	s := newMQTTSite(t)
	old := s.start(harness.Reference)
	sender, away, slow := dial(t, old, "sender", false), dial(t, old, "away", false), dial(t, old, "slow", false)
	away.subscribe("house/#", 1)
	away.subscribe("/v1.0/+/level", 2)
	away.subscribe("news", 0)
	slow.subscribe("orders", 2)
	sender.publish(1, 0, "house/door", "acknowledged")
	away.send(pubAck, away.receive("1 house/door acknowledged"))
	sender.publish(1, 0, "house/door", "not acknowledged")
	away.receive("1 house/door not acknowledged")
	away.Close()
	sender.publish(1, 1, "house", "retained")
	sender.publish(2, 0, "/v1.0/tank/level", "queued")
	sender.release()
	sender.publish(2, 0, "orders", "received, not completed")
	sender.release()
	halfway := slow.receive("2 orders received, not completed")
	slow.send(pubRec, halfway)
	slow.expect(pubRel, halfway)
	sender.publish(2, 1, "orders", "not released")
	c := connect(t, old, accounts[0])
	c.await("$MQTT_msgs", 3)
	c.Close()
	sender.Close()
	slow.Close()

	ours := move(s, old)
	sender = dial(t, ours, "sender", true)
	sender.publish(2, 1, "orders", "not released") // a repetition is not delivered again
	sender.release()
	sender.publish(1, 0, "house/window", "new")
	sender.publish(1, 0, "orders", "new")

	away = dial(t, ours, "away", true)
	for _, want := range []string{"1 house/door not acknowledged", "1 house retained", "2 /v1.0/tank/level queued", "1 house/window new"} {
		away.receive(want)
	}
	sender.send(publish, counted("news")+"today")
	away.expect(publish, counted("news")+"today")

	slow = dial(t, ours, "slow", true)
	slow.expect(pubRel, halfway)
	slow.send(pubComp, halfway)
	slow.receive("2 orders not released")
	slow.receive("1 orders new")

	newcomer := dial(t, ours, "newcomer", false)
	newcomer.subscribe("house", 1)
	newcomer.receive("1 house retained")
	newcomer.subscribe("orders", 2)
	newcomer.receive("2 orders not released")
	if lines := slices.DeleteFunc(ours.Log.Lines(), func(l string) bool { return !strings.Contains(l, "[WRN] MQTT") }); len(lines) > 0 {
		t.Errorf("Peregrine complains: %q", lines)
	}
}
