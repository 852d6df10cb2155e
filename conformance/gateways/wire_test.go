package gateways

import (
	"fmt"
	"net"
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

// caller is a server of the cluster B that has dialled, and whose lines the test writes.
type caller struct {
	*harness.Peer
	t     *testing.T
	early []string // lines that have been read before they were asked for
	news  []string // lines about the addresses of the cluster, after the first one
	marks int
}

func call(t *testing.T, n *node, own string) *caller {
	t.Helper()
	c, err := net.DialTimeout("tcp", n.gateway, harness.Patience)
	if err != nil {
		t.Fatal(err)
	}
	v := &caller{Peer: harness.NewPeer(t, c), t: t}
	v.Next()
	v.Send("CONNECT {\"name\":\"NX\",\"gateway\":\"B\"}\r\n")
	v.Send("INFO {\"server_id\":\"NX\",\"server_name\":\"x\",\"version\":\"2.15.4\",\"proto\":1,\"headers\":true,\"gateway\":\"B\","+
		"\"gateway_urls\":[%q],\"gateway_url\":%[1]q,\"gateway_nrp\":true,\"gateway_iom\":true}\r\n", own)
	for !strings.Contains(v.note(), `"gateway_cmd":3,"gateway_cmd_payload":"JEc="`) { // the interest of the account $G is complete
	}
	return v
}

func (v *caller) note() string {
	v.t.Helper()
	line := v.Next()
	if harness.Ended(line) {
		v.t.Fatalf("%s after %q", line, v.early)
	}
	v.early = append(v.early, line)
	if strings.Contains(line, `"gateway_urls":`) && !strings.Contains(line, `"gateway_cmd":`) {
		v.news = append(v.news, line)
	}
	return line
}

var internal = regexp.MustCompile(`\$SYS|\$JS|\$NRG|_R_|^PONG|_INBOX|^INFO`)

// told returns the lines since the last call, without those of the servers themselves. nc is a client of the cluster.
func (v *caller) told(nc *nats.Conn) (all []string) {
	v.t.Helper()
	// The end of short interest may overtake the end of other interest that comes over a route. The second time, it cannot.
	for range 2 {
		all = append(all, v.until(nc)...)
	}
	return all
}

// until returns the lines up to the end of an interest of its own.
func (v *caller) until(nc *nats.Conn) (all []string) {
	v.t.Helper()
	v.marks++
	mark := fmt.Sprintf("mark%d", v.marks)
	sub := harness.Subscribe(v.t, nc, mark, "")
	harness.Flush(v.t, nc)
	if err := sub.Unsubscribe(); err != nil {
		v.t.Fatal(err)
	}
	for {
		if len(v.early) == 0 {
			v.note()
		}
		line := v.early[0]
		v.early = v.early[1:]
		if line == "RS- $G "+mark {
			return all
		}
		if !strings.HasPrefix(line, "R") && !internal.MatchString(line) {
			v.t.Fatalf("%s after %q", line, all)
		}
		if !strings.Contains(line, " mark") && !internal.MatchString(line) {
			all = append(all, line)
		}
	}
}

// A cluster tells another one its interest: groups first, once for all their members, and plain subjects once. A server that has dialled
// and tells interest loses its link; so does one that was dialled and sends messages.
func TestLines(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		n := start(t, seat, "A", "a", settings{})
		other := start(t, seat, "A", "other", settings{}, n)
		nc, far := connect(t, n), connect(t, other)
		var subs []*nats.Subscription
		for _, s := range [][2]string{{"plain", ""}, {"work", "q"}, {"work", "r"}} {
			for _, c := range []*nats.Conn{nc, nc, far} {
				subs = append(subs, harness.Subscribe(t, c, s[0], s[1]))
			}
		}
		harness.Heard(t, nc, far)
		own := listen(t).Addr().String()
		v := call(t, n, own)
		lines := v.told(nc)
		slices.Sort(lines)
		var out strings.Builder
		fmt.Fprintf(&out, "%q\n", lines)
		again := call(t, other, own) // each server of the cluster tells the same
		lines = again.told(far)
		slices.Sort(lines)
		fmt.Fprintf(&out, "%q\n", lines)
		again.Close()
		for i, sub := range subs {
			_ = sub.Unsubscribe()
			fmt.Fprintf(&out, "%s %s: %q\n", sub.Subject, sub.Queue, v.told([]*nats.Conn{nc, nc, far}[i%3]))
		}
		// Nobody wants this message. The other cluster sends it all the same, and is not told to stop.
		v.Send("RMSG $G nobody 2\r\nhi\r\n")
		fmt.Fprintf(&out, "%q\n", v.told(nc))
		for _, line := range []string{"RS+ $G foo\r\n", "RS- $G foo\r\n", "A+ $G\r\n", "A- $G\r\n", "LS+ foo\r\n"} {
			v := call(t, n, own)
			v.told(nc)
			v.Send("%s", line)
			text := v.Next()
			for strings.HasPrefix(text, "RS") || strings.HasPrefix(text, "INFO") {
				text = v.Next()
			}
			if strings.Contains(text, "connection reset") {
				text = "EOF"
			}
			fmt.Fprintf(&out, "%q: %s\n", line, text)
		}
		return out.String()
	})
}

// An answer to a subject that begins to exist with the request comes back, and everybody who listens to that subject at the service's
// cluster has it once. A message with a wrong subject does no harm.
func TestAnswers(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		var out strings.Builder
		for _, way := range [][2]*node{{a, b}, {b, a}} {
			asker, service, curious := connect(t, way[0]), connect(t, way[1]), connect(t, way[1])
			all, same := harness.Subscribe(t, curious, ">", ""), harness.Subscribe(t, curious, "answers.*", "")
			if _, err := service.Subscribe("ask", func(m *nats.Msg) {
				if strings.HasPrefix(m.Reply, "_GR_") {
					t.Errorf("the service sees the reply subject %q", m.Reply)
				}
				_ = m.Respond([]byte("yes"))
			}); err != nil {
				t.Fatal(err)
			}
			harness.Heard(t, asker, service)
			harness.Heard(t, asker, curious)
			c, err := net.Dial("tcp", way[0].Addr)
			if err != nil {
				t.Fatal(err)
			}
			raw := harness.NewPeer(t, c)
			raw.Connect()
			raw.Send("PUB answers..wrong 2\r\nhi\r\n")
			raw.Flush()
			for _, subject := range []string{"answers.one", "answers.two"} {
				inbox := harness.Subscribe(t, asker, subject, "")
				if err := asker.PublishRequest("ask", subject, []byte("?")); err != nil {
					t.Fatal(err)
				}
				m, err := inbox.NextMsg(harness.Patience)
				if err != nil {
					t.Fatal(err)
				}
				fmt.Fprintf(&out, "%s %q\n", m.Subject, m.Data)
			}
			harness.Flush(t, service) // otherwise another client's message may overtake the last answer
			if err := asker.Publish("answers.end", []byte("end")); err != nil {
				t.Fatal(err)
			}
			got := harness.Take(t, all)
			slices.Sort(got) // the messages have two publishers, so they have no order
			fmt.Fprintln(&out, slices.DeleteFunc(got, func(s string) bool {
				return strings.HasPrefix(s, "probe") || strings.HasPrefix(s, "_INBOX")
			}))
			fmt.Fprintln(&out, harness.Take(t, same))
			asker.Close()
			service.Close()
			curious.Close()
		}
		return out.String()
	})
}

// accept returns a server of the cluster B that has been dialled, and whose lines the test writes.
func accept(t *testing.T, ln net.Listener) *harness.Peer {
	t.Helper()
	c, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	far := harness.NewPeer(t, c)
	far.Send("INFO {\"server_id\":\"NX\",\"server_name\":\"x\",\"version\":\"2.15.4\",\"proto\":1,\"headers\":true,\"gateway\":\"B\","+
		"\"gateway_urls\":[%q],\"gateway_url\":%[1]q,\"gateway_nrp\":true,\"gateway_iom\":true}\r\n", ln.Addr())
	far.Await("INFO")
	return far
}

// The subject for the answer to a request names this server while other clusters may not know the inbox. That of an old inbox crosses as it
// is. Nothing else crosses. A server that was dialled and sends a message loses its link.
func TestReplySubjects(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		ln := listen(t)
		n := start(t, seat, "A", "a", settings{}, &node{cluster: "B", gateway: ln.Addr().String()})
		far := accept(t, ln)
		far.Send("INFO {\"gateway\":\"B\",\"gateway_cmd\":2,\"gateway_cmd_payload\":\"JEc=\"}\r\nRS+ $G ask\r\n" +
			"INFO {\"gateway\":\"B\",\"gateway_cmd\":3,\"gateway_cmd_payload\":\"JEc=\"}\r\nPING\r\n")
		far.Await("PONG")
		nc := connect(t, n)
		harness.Subscribe(t, nc, "inbox", "")
		reply := func() string {
			for _, subject := range []string{"nobody", "ask"} {
				if err := nc.PublishRequest(subject, "inbox", nil); err != nil {
					t.Fatal(err)
				}
			}
			for {
				switch line := far.Next(); {
				case strings.HasPrefix(line, "RMSG $G ask"):
					return strings.Fields(line)[3]
				case !internal.MatchString(line):
					t.Fatalf("%q crosses", line)
				}
			}
		}
		if first := reply(); !regexp.MustCompile(`^_GR_\.NUmM6c\.\w{6}\.inbox$`).MatchString(first) { // the hash of the name A
			t.Errorf("the reply subject %q", first)
		}
		harness.Poll(t, "the inbox is old", func() bool { return reply() == "inbox" })
		far.Send("RMSG $G inbox 2\r\nhi\r\n")
		far.End()
		n.Await(`Gateway connection closed: Protocol Violation`)
	})
}

// A link to another cluster that takes its output too late is counted by the server that sends. It works again later.
func TestSlowGateway(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs[:2] {
		t.Run(seats[0].String(), func(t *testing.T) {
			t.Parallel()
			s := settings{gateway: "write_deadline: \"2s\""}
			b := start(t, seats[1], "B", "b", settings{})
			wire := harness.NewWire(t, b.gateway, false)
			a := start(t, seats[0], "A", "a", s, &node{cluster: "B", gateway: wire.Addr})
			awaitLinks(t, a, "B")
			harness.Slow(t, wire, a.Server, b.Server, "gateways")
		})
	}
}

// A server tells its interest from the start. So more than a thousand unwanted subjects get no answer, and change no mode.
func TestUnwantedSubjects(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		n := start(t, seat, "A", "a", settings{})
		v := call(t, n, listen(t).Addr().String())
		for i := range 1100 {
			v.Send("RMSG $G unwanted.%d 0\r\n\r\n", i)
		}
		v.Send("PING\r\n")
		for line := v.note(); line != "PONG"; line = v.note() {
			if strings.Contains(line, "unwanted") || strings.HasPrefix(line, "A-") || strings.Contains(line, `"gateway_cmd_payload":"JEc="`) {
				t.Fatal(line)
			}
		}
		page := fmt.Sprint(harness.Page(t, n.Server, "/gatewayz?acc_name=$G")["inbound_gateways"])
		if !strings.Contains(page, "interest_mode:Interest-Only") || strings.Contains(page, "no_interest_count") {
			t.Error(page)
		}
	})
}
