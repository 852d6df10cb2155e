package mqtt

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/conformance/harness"
)

// patience bounds the wait for one packet.
var patience = func() time.Duration {
	if d, err := time.ParseDuration(os.Getenv("MQTT_PATIENCE")); err == nil {
		return d
	}
	return harness.Patience
}()

// server is a running server with an MQTT listener.
type server struct {
	*harness.Server
	mqtt      string // address
	mosquitto bool
}

func (s *server) ours() bool { return s.Seat == harness.Peregrine }

// configuration returns a configuration with JetStream and MQTT. block goes into the mqtt block, and rest after it.
func configuration(block, rest string) string {
	return fmt.Sprintf("http: \"127.0.0.1:-1\"\njetstream { store_dir: STORE }\nmqtt {\nlisten: \"127.0.0.1:-1\"\n%s\n}\n%s\n", block, rest)
}

func start(t *testing.T, seat harness.Seat, block, rest string) *server {
	t.Helper()
	return startFile(t, seat, harness.File(t, "server.conf", configuration(block, rest)))
}

func startFile(t *testing.T, seat harness.Seat, path string) *server {
	t.Helper()
	s := harness.Start(t, seat, "-c", path)
	return &server{Server: s, mqtt: s.Await(`Listening for MQTT clients on \w+://(\S+)$`)[1]}
}

// again starts a server that has ended with the same configuration and data.
func (s *server) again(t *testing.T) *server {
	t.Helper()
	return startFile(t, s.Seat, s.ConfigFile())
}

// program returns the path of a program of a Debian package.
func program(t *testing.T, name, pkg string) string {
	t.Helper()
	for _, try := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(try); err == nil {
			return path
		}
	}
	t.Fatalf("this test needs %s: install it (on Debian: apt-get install %s)", name, pkg)
	return ""
}

// startMosquitto adds the lines of more to the configuration.
func startMosquitto(t *testing.T, more ...string) *server {
	t.Helper()
	addr := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: harness.FreePort(t)} // mosquitto cannot choose a port itself
	// As root, mosquitto would change its user, and then it would not end with a test process that is killed.
	text := fmt.Sprintf("listener %d %s\nallow_anonymous true\nset_tcp_nodelay true\nmax_inflight_messages 1024\nuser root\n",
		addr.Port, addr.IP)
	s := harness.Run(t, harness.Reference, program(t, "mosquitto", "mosquitto"), "-c",
		harness.File(t, "mosquitto.conf", text+strings.Join(more, "\n")+"\n"))
	s.Await(`mosquitto version \S+ running`)
	return &server{Server: s, mqtt: addr.String(), mosquitto: true}
}

// stage is a server as one test sees it, in one version.
type stage struct {
	*server
	t       *testing.T
	version byte
	prefix  string
}

var prefixes atomic.Int64

// on returns a stage whose topics and client ids no other stage has.
func (s *server) on(t *testing.T, version byte) *stage {
	return &stage{s, t, version, fmt.Sprintf("t%dx", prefixes.Add(1))}
}

// plain returns a stage without a prefix.
func (s *server) plain(t *testing.T, version byte) *stage { return &stage{s, t, version, ""} }

// at returns the stage with another server.
func (x stage) at(s *server) *stage {
	x.server = s
	return &x
}

func (x *stage) dial() *client {
	x.t.Helper()
	conn, err := net.Dial("tcp", x.mqtt)
	if err != nil {
		x.t.Fatal(err)
	}
	return x.over(conn)
}

func (x *stage) over(conn net.Conn) *client {
	x.t.Cleanup(func() { conn.Close() })
	return &client{t: x.t, conn: conn, in: bufio.NewReader(conn), version: x.version, prefix: x.prefix, stage: x}
}

// try sends a CONNECT and expects these answers.
func (x *stage) try(l login, want ...string) *client {
	x.t.Helper()
	return x.dial().login(l, want...)
}

func (c *client) login(l login, want ...string) *client {
	c.t.Helper()
	c.user = login{user: l.user, password: l.password}
	c.send(c.connectPacket(l))
	c.connAck = c.expect(want...)
	return c
}

// connect connects a client whose session is new.
func (x *stage) connect(l login) *client {
	x.t.Helper()
	return x.try(l, "CONNACK 00")
}

// clean connects a client with a clean session.
func (x *stage) clean(id string) *client {
	x.t.Helper()
	return x.connect(login{id: id})
}

// kept connects a client with a new kept session.
func (x *stage) kept(id string) *client {
	x.t.Helper()
	return x.connect(login{id: id, keep: true})
}

func (x *stage) resume(id string) *client {
	x.t.Helper()
	return x.try(login{id: id, keep: true}, "CONNACK 00 present")
}

// closed expects the end of a connection. In version 5, Peregrine sends this packet first; the standard lets other servers leave it out.
func (x *stage) closed(c *client, last string) {
	x.t.Helper()
	switch {
	case x.ours() && c.version == 5:
		c.expect(last, "EOF")
	case x.mosquitto:
		if p := c.read(); p.text != "EOF" {
			if !strings.HasPrefix(p.text, "DISCONNECT") && (!strings.HasPrefix(p.text, "CONNACK") || strings.HasPrefix(p.text, "CONNACK 00")) {
				x.t.Fatalf("got %q, want the end of the connection", p.text)
			}
			c.expect("EOF")
		}
	default:
		c.expect("EOF")
	}
}

// bothVersions runs f for 3.1.1 and for 5.
func bothVersions(t *testing.T, f func(t *testing.T, version byte)) {
	t.Run("3.1.1", func(t *testing.T) { f(t, 4) })
	t.Run("5", func(t *testing.T) { f(t, 5) })
}

// script is a test that shares its server with all other scripts.
type script struct {
	name string
	only byte // the version; 0: both
	// These name the way in which another server differs, so that it does not play the script.
	notNATS, notMosquitto string
	notCluster            string // likewise for a server of a cluster
	play                  func(x *stage)
}

var scripts []script

func add(all ...script) bool {
	scripts = append(scripts, all...)
	return true
}

func TestScripts(t *testing.T) {
	t.Parallel()
	ours, reference, mosquitto := start(t, harness.Peregrine, "", ""), start(t, harness.Reference, "", ""), startMosquitto(t)
	for _, s := range scripts {
		for _, seat := range []struct {
			name    string
			server  *server
			version byte
			differs string
		}{{"peregrine-3.1.1", ours, 4, ""}, {"peregrine-5", ours, 5, ""}, {"nats-server", reference, 4, s.notNATS},
			{"mosquitto", mosquitto, 5, s.notMosquitto}} {
			if seat.differs == "" && (s.only == 0 || s.only == seat.version) {
				t.Run(s.name+"/"+seat.name, func(t *testing.T) {
					t.Parallel()
					s.play(seat.server.on(t, seat.version))
				})
			}
		}
	}
}
