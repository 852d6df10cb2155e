package leafnodes

import (
	"crypto/sha1"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

func listen(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

// fields returns the content of an INFO line.
func fields(t *testing.T, line string) (out map[string]any) {
	t.Helper()
	if err := json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &out); err != nil {
		t.Fatalf("%q: %v", line, err)
	}
	return out
}

// A stranger at the port for leaf nodes is refused, whatever it says first, and the server works on.
func TestStrangers(t *testing.T) {
	t.Parallel()
	const guarded = "accounts { A { users: [{user: a, password: x}] } }"
	for name, top := range map[string]string{"open": "", "guarded": guarded} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				_, port := startHub(t, seat, settings{hubLeafNodes: "compression: off", hub: top + "\ncluster { name: H, listen: \"127.0.0.1:-1\" }"})
				var out strings.Builder
				for _, first := range []string{
					"LS+ foo\r\n", "LS- foo\r\n", "LMSG foo 0\r\n\r\n", "INFO {}\r\n", "INFO {\"cluster\":\"a b\"}\r\n",
					"-ERR 'Loop detected for leafnode account=\"$G\"'\r\n", "SUB foo 1\r\n",
					"CONNECT {\"lang\":\"go\"}\r\n", "CONNECT {\"gateway\":\"B\"}\r\n", "CONNECT {\"cluster\":\"a b\"}\r\n",
					"CONNECT {\"cluster\":\"H\"}\r\n", "CONNECT {\r\n", "GET / HTTP/1.1\r\n\r\n",
				} {
					p := harness.Dial(t, port)
					p.Next()
					_, _ = io.WriteString(p, first) // the server may close before it has read all
					rest, _ := io.ReadAll(p.In)
					fmt.Fprintf(&out, "%.30q refused: %t\n", first, !strings.Contains(string(rest), "connect_info"))
				}
				p := harness.Dial(t, port)
				p.Next()
				p.Send("CONNECT {}\r\n")
				if line := p.Next(); strings.HasPrefix(line, "INFO") {
					fmt.Fprintln(&out, fields(t, line)["remote_account"])
				} else {
					fmt.Fprintln(&out, line)
				}
				return out.String()
			})
		})
	}
}

// member is a leaf node whose lines the test writes.
type member struct {
	*harness.Peer
	t             *testing.T
	hello, answer map[string]any // what the hub has said before and after the login
	prefix        string         // of subjects that the hub may tell
	marks, infos  int            // counted by told
}

func join(t *testing.T, port, connect string) *member {
	t.Helper()
	m := &member{Peer: harness.Dial(t, port), t: t}
	m.hello = fields(t, m.Next())
	m.Send("CONNECT {\"headers\":true,\"name\":\"leaf\",\"server_id\":\"NX\",\"protocol\":1%s}\r\n", connect)
	m.answer = fields(t, m.Next())
	return m
}

var internal = regexp.MustCompile(`\$SYS|\$JS|\$LDS|_R_|_GR_|\$GR|^INFO|^PONG|_INBOX`)

// told returns the lines since the last call, without those of the servers themselves. nc is a client of the hub.
func (m *member) told(nc *nats.Conn) (all []string) {
	m.t.Helper()
	if m.marks++; m.marks == 1 {
		m.Send("PING\r\n")
		all = m.until("PONG") // from now on, the hub tells each change
	}
	mark := fmt.Sprintf("%smark%d", m.prefix, m.marks)
	sub := harness.Subscribe(m.t, nc, mark, "")
	harness.Flush(m.t, nc)
	if err := sub.Unsubscribe(); err != nil {
		m.t.Fatal(err)
	}
	return append(all, m.until("LS- "+mark)...)
}

// until returns the lines before the last one, without those of the servers themselves.
func (m *member) until(last string) (all []string) {
	m.t.Helper()
	for {
		line := m.Next()
		if line == last {
			return all
		}
		if strings.HasPrefix(line, "INFO") {
			m.infos++
		}
		if !strings.HasPrefix(line, "L") && !strings.HasPrefix(line, "H") && !internal.MatchString(line) {
			m.t.Fatalf("%s after %q", line, all)
		}
		if !strings.Contains(line, m.prefix+"mark") && !internal.MatchString(line) {
			all = append(all, line)
		}
	}
}

// heard waits until the hub has handled all lines so far.
func (m *member) heard() {
	m.t.Helper()
	m.Send("PING\r\n")
	for line := m.Next(); line != "PONG"; line = m.Next() {
		if harness.Ended(line) {
			m.t.Fatal(line)
		}
	}
}

// The lines of a hub: about itself, about interest, and messages.
func TestLines(t *testing.T) {
	t.Parallel()
	const top = "accounts { A { users: [{user: a, password: x}] }, SYS { users: [{user: sys, password: x}] } }\nsystem_account: SYS"
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		hub, port := startHub(t, seat, settings{hubLeafNodes: "compression: off", hub: top})
		nc := harness.Connect(t, hub, nats.UserInfo("a", "x"))
		var subs []*nats.Subscription
		for _, s := range [][2]string{{"plain", ""}, {"plain", ""}, {"work", "q"}, {"work", "q"}, {"work", "r"}, {"work", ""}} {
			subs = append(subs, harness.Subscribe(t, nc, s[0], s[1]))
		}
		harness.Flush(t, nc)
		var out strings.Builder
		for _, user := range []string{"sys", "a"} {
			m := join(t, port, fmt.Sprintf(",\"user\":%q,\"pass\":\"x\"", user))
			for _, about := range []map[string]any{m.hello, m.answer} {
				var names []string
				for name := range about {
					names = append(names, name)
				}
				slices.Sort(names)
				fmt.Fprintln(&out, names, about["auth_required"], about["headers"], about["connect_info"], about["remote_account"], about["acc_is_sys"])
			}
			if user == "sys" {
				m.Close()
				continue
			}
			lines := m.told(nc)
			slices.Sort(lines)
			fmt.Fprintf(&out, "at first %q\n", lines)
			for _, sub := range subs[:4] {
				_ = sub.Unsubscribe()
				harness.Flush(t, nc)
				fmt.Fprintf(&out, "%q\n", m.told(nc))
			}
			// The leaf node tells what it is: the hub does not believe it.
			m.Send("INFO {\"nonce\":\"x\",\"remote_account\":\"SYS\",\"export\":{\"allow\":[\"none\"]},\"import\":{\"allow\":[\"none\"]}}\r\n")
			m.Send("LS+ work\r\nLS+ work r 1\r\nLS+ work s 2\r\n")
			m.heard()
			fmt.Fprintf(&out, "%q\n", m.told(nc))
			for _, line := range []string{"work 3\r\nend\r\n", "work | r 5\r\ngroup\r\n", "work + back r s 5\r\ngroup\r\n",
				"work back 3\r\nend\r\n"} {
				for _, c := range []byte("LMSG " + line) { // each byte comes alone
					m.Send("%c", c)
				}
			}
			m.heard()
			harness.Flush(t, nc)
			for _, sub := range subs[4:] {
				for {
					if n, _, _ := sub.Pending(); n == 0 {
						break
					}
					got, err := sub.NextMsg(harness.Patience)
					if err != nil {
						t.Fatal(err)
					}
					fmt.Fprintf(&out, "%q has %q, reply %q\n", sub.Queue, got.Data, got.Reply)
				}
			}
			fmt.Fprintf(&out, "returns: %q\n", m.told(nc))
			for _, msg := range []*nats.Msg{{Subject: "work", Data: []byte("x")},
				{Subject: "work", Reply: "back", Header: nats.Header{"K": {"v"}}}} {
				if err := nc.PublishMsg(msg); err != nil {
					t.Fatal(err)
				}
			}
			for _, line := range m.told(nc) {
				words := strings.Fields(line)
				slices.Sort(words)
				fmt.Fprintln(&out, words)
			}
		}
		return out.String()
	})
}

// A leaf node that uses subjects without permission loses its link. Acknowledgements need a permission, too, or an open request.
func TestViolations(t *testing.T) {
	t.Parallel()
	const top = `
accounts { A {
  users: [ {user: free, password: x}
    {user: some, password: x, permissions: { publish: ["up.*", "pub.*"], subscribe: ["down.*"] }}
    {user: answers, password: x, permissions: { publish: { deny: ">" }, subscribe: ["ask"], allow_responses: { max: 5, expires: "1m" } }} ]
  mappings: { "pub.mapped": "other.mapped" }
} }`
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		hub, port := startHub(t, seat, settings{hubLeafNodes: "compression: off", hub: top})
		nc := harness.Connect(t, hub, nats.UserInfo("free", "x"))
		all := harness.Subscribe(t, nc, ">", "")
		harness.Subscribe(t, nc, "foo", "")
		harness.Subscribe(t, nc, "up.a", "")
		harness.Flush(t, nc)
		var out strings.Builder
		for _, line := range []string{
			"LMSG up.a 2\r\nhi\r\n", "LMSG pub.mapped 2\r\nhi\r\n", "LMSG blocked 2\r\nhi\r\n", "LMSG $JS.ACK.S.C.1.1.1.1.0 2\r\nhi\r\n",
			"LMSG $JS.ACK.S.C.1.1.1.1.1.0 2\r\nhi\r\n",
			"LMSG _INBOX.x 2\r\nhi\r\n", "HMSG up.a 38 40\r\nNATS/1.0\r\nNats-Trace-Dest: blocked\r\n\r\nhi\r\n", "LS+ down.a\r\n",
			"LS+ blocked\r\n", "LS+ >\r\n",
		} {
			m := join(t, port, `,"user":"some","pass":"x"`)
			m.prefix = "up."
			lines := m.told(nc)
			slices.Sort(lines)
			m.Send("%sPING\r\n", line)
			next := m.Next()
			for strings.HasPrefix(next, "LS") || strings.HasPrefix(next, "INFO") {
				next = m.Next()
			}
			fmt.Fprintf(&out, "%q is told %v: %s\n", line, lines, next)
			m.Close()
			harness.Poll(t, "the leaf node has left", func() bool { return harness.Page(t, hub, "/varz")["leafnodes"] == 0.0 })
		}
		m := join(t, port, `,"user":"answers","pass":"x"`)
		m.Send("LS+ ask\r\n")
		m.heard()
		answer := make(chan error, 1)
		go func() {
			got, err := nc.Request("ask", nil, harness.Patience)
			if err == nil && string(got.Data) != "yes" {
				err = fmt.Errorf("the answer is %q", got.Data)
			}
			answer <- err
		}()
		line := m.Next()
		for !strings.HasPrefix(line, "LMSG ask") {
			line = m.Next()
		}
		m.Send("LMSG %s 3\r\nyes\r\n", strings.Fields(line)[2])
		fmt.Fprintln(&out, "answer:", <-answer)
		m.Send("LMSG other 3\r\nyes\r\nPING\r\n")
		for line = m.Next(); strings.HasPrefix(line, "L"); line = m.Next() {
		}
		fmt.Fprintln(&out, line)
		if err := nc.Publish("end", []byte("end")); err != nil {
			t.Fatal(err)
		}
		for _, got := range harness.Take(t, all) {
			if subject := strings.Fields(got)[0]; !strings.HasPrefix(subject, "_INBOX") {
				fmt.Fprintln(&out, subject)
			}
		}
		hub.Await(`Publish Violation on "blocked"`)
		return out.String()
	})
}

// accept returns the next server that dials.
func accept(t *testing.T, ln net.Listener) *harness.Peer {
	t.Helper()
	c, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return harness.NewPeer(t, c)
}

// A hub that is slow to greet is waited for as long as the configuration says, over WebSocket, too. One that never does is dialled again,
// and so is a server that is no hub.
func TestSlowHub(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		const patient = "\ncompression: off\nfirst_info_timeout: \"1h\"\n"
		plain, web, masked := listen(t), listen(t), listen(t)
		startLeaf(t, seat, "patient", settings{remote: patient}, plain.Addr().String())
		for _, ln := range []net.Listener{web, masked} {
			startLeaf(t, seat, "web", settings{remote: fmt.Sprintf("url: \"ws://%s\"\nws_no_masking: true%s", ln.Addr(), patient)}, "")
		}
		slow := map[string]*harness.Peer{"plain": accept(t, plain), "web": accept(t, web), "masked": accept(t, masked)}

		ln := listen(t)
		hasty := startLeaf(t, seat, "hasty", settings{remote: "compression: off"}, ln.Addr().String())
		if line := accept(t, ln).Next(); !strings.Contains(line, "EOF") { // after the usual time; the others have waited longer
			t.Errorf("%q before INFO", line)
		}
		for hasty.Log.Count(`attempted to connect to wrong port`) == 0 {
			p := accept(t, ln)
			_, _ = io.WriteString(p, "INFO {\"server_id\":\"NH\",\"server_name\":\"h\"}\r\n") // that of a port for clients
			p.End()
		}

		info := "INFO {\"server_id\":\"NH\",\"server_name\":\"h\",\"client_id\":5,\"nonce\":\"abc\",\"headers\":true," +
			"\"leafnode_urls\":[\"127.0.0.1:1\"]}\r\n"
		slow["plain"].Send("%s", info)
		if line := slow["plain"].Next(); !strings.HasPrefix(line, "CONNECT {") {
			t.Errorf("%q instead of CONNECT", line)
		}
		for name, answer := range map[string]string{"web": "Nats-No-Masking: true\r\n", "masked": ""} {
			p := slow[name]
			request, err := http.ReadRequest(p.In)
			if err != nil {
				t.Fatal(err)
			}
			sum := sha1.Sum([]byte(request.Header.Get("Sec-WebSocket-Key") + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
			p.Send("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: %s\r\n%s\r\n",
				base64.StdEncoding.EncodeToString(sum[:]), answer)
			p.Send("%s%s", []byte{0x82, 126, 0, byte(len(info))}, info)
			frame := make([]byte, 2)
			if _, err := io.ReadFull(p.In, frame); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if frame[0] != 0x82 || frame[1]&0x80 != 0 != (name == "masked") {
				t.Errorf("%s: the first frame begins with %x", name, frame)
			}
		}
	})
}

// An address that two servers of a hub advertise is told to leaf nodes once, and stays until both have gone.
func TestSharedAddress(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		a := open(t, seat, "a", plan{cluster: "H", leaf: "compression: off"})
		m, nc := join(t, a.leaf, ""), harness.Connect(t, a.Server)
		shared := listen(t).Addr().String()
		more := plan{cluster: "H", to: []*site{a}, leaf: fmt.Sprintf("advertise: %q", shared)}
		b := open(t, seat, "b", more)
		if line := m.Await("INFO"); !strings.Contains(line, shared) {
			t.Errorf("%s after a server with another address has come", line)
		}
		c := open(t, seat, "c", more)
		remotes := func(n float64) {
			t.Helper()
			harness.Poll(t, fmt.Sprint(n, " other servers"), func() bool { return harness.Page(t, a.Server, "/varz")["remotes"] == n })
		}
		remotes(2)
		b.Stop()
		remotes(1)
		m.infos = 0
		m.told(nc)
		if m.infos > 0 {
			t.Errorf("%d lines although nothing has changed", m.infos)
		}
		c.Stop()
		if line := m.Await("INFO"); strings.Contains(line, shared) {
			t.Errorf("%s after both servers have gone", line)
		}
	})
}

// A leaf node connects again while the hub still has its old link. It does not hear its own interest, which it
// would take for a loop.
func TestReplacedLink(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		_, port := startHub(t, seat, settings{hubLeafNodes: "compression: off"})
		for range 2 {
			m := join(t, port, `,"remote_account":"$G"`)
			m.Send("LS+ $LDS.own\r\nPING\r\n")
			for line := m.Next(); line != "PONG"; line = m.Next() {
				if line == "LS+ $LDS.own" || harness.Ended(line) {
					t.Fatal(line)
				}
			}
		}
	})
}

// The name of a hub's cluster becomes a part of lines to routes.
func TestClusterNameOfAHubHasNoWhitespace(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		for name, accepted := range map[string]bool{"ab": true, "a b": false, "a\tb": false, "a\r\nb": false} {
			ln := listen(t)
			startLeaf(t, seat, "leaf", settings{remote: "\ncompression: off\nfirst_info_timeout: \"1h\"\n"}, ln.Addr().String())
			hub := accept(t, ln)
			hub.Send("INFO {\"server_id\":\"NH\",\"client_id\":5,\"leafnode_urls\":[\"127.0.0.1:1\"],\"cluster\":%q}\r\n", name)
			if line := hub.Next(); strings.HasPrefix(line, "CONNECT") != accepted {
				t.Errorf("the answer to the name %q is %q", name, line)
			}
		}
	})
}
