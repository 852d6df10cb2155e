package cluster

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

// visitor is a server of the cluster whose lines the test writes. It has no pool of routes.
type visitor struct {
	*harness.Peer
	t     *testing.T
	first string            // what the server has said first
	last  map[string]string // the last verb about each interest
	early []string          // lines that have been read before they were asked for
	marks int
}

// visit connects a server with an id to n. more are further fields of its INFO.
func visit(t *testing.T, n *node, id, more string) *visitor {
	t.Helper()
	c, err := net.DialTimeout("tcp", n.route, harness.Patience)
	if err != nil {
		t.Fatal(err)
	}
	// Others may be told where this server listens.
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	v := &visitor{Peer: harness.NewPeer(t, c), t: t, last: map[string]string{}}
	v.first = v.Next()
	v.Send("CONNECT {\"name\":%q,\"cluster\":\"town\",\"headers\":true}\r\n", id)
	v.Send("INFO {\"server_id\":%q,\"server_name\":%[1]q,\"cluster\":\"town\",\"port\":%d,\"proto\":1,\"headers\":true%s}\r\nPING\r\n",
		id, ln.Addr().(*net.TCPAddr).Port, more)
	for line := ""; line != "PONG"; { // the server has accepted the route
		line = v.Next()
		v.early = append(v.early, line)
		if harness.Ended(line) {
			break
		}
	}
	return v
}

// line returns the next line.
func (v *visitor) line() string {
	if len(v.early) > 0 {
		line := v.early[0]
		v.early = v.early[1:]
		return line
	}
	return v.Next()
}

var internal = regexp.MustCompile(`\$SYS|\$JS|\$NRG|_R_|^INFO|^PONG|_INBOX|^\+OK`)

// told returns the lines since the last call about interest and messages, without those of the servers themselves. nc is a client of the
// other server.
func (v *visitor) told(nc *nats.Conn) (all []string) {
	v.t.Helper()
	v.marks++
	mark := fmt.Sprintf("mark%d", v.marks)
	sub := harness.Subscribe(v.t, nc, mark, "")
	harness.Flush(v.t, nc)
	if err := sub.Unsubscribe(); err != nil {
		v.t.Fatal(err)
	}
	for {
		line := v.line()
		if strings.HasPrefix(line, "RS- ") && strings.HasSuffix(line, mark) {
			return all
		}
		if !strings.HasPrefix(line, "R") && !strings.HasPrefix(line, "H") && !internal.MatchString(line) {
			v.t.Fatalf("%s after %q", line, all)
		}
		verb, about, _ := strings.Cut(line, " ")
		if !strings.Contains(line, " mark") && !internal.MatchString(line) {
			all = append(all, line)
			v.last[about] = verb
		}
	}
}

// next returns the next line that told would return.
func (v *visitor) next() string {
	v.t.Helper()
	for {
		if line := v.line(); !internal.MatchString(line) && !strings.Contains(line, " mark") {
			return line
		}
	}
}

// heard waits until the other server has handled all lines so far.
func (v *visitor) heard() {
	v.t.Helper()
	v.Send("PING\r\n")
	for {
		line := v.Next()
		if line == "PONG" {
			return
		}
		if harness.Ended(line) {
			v.t.Fatal(line)
		}
		v.early = append(v.early, line) // for told
	}
}

// Subscriptions of clients become one line per subject, and one per member of a queue group.
func TestInterestLines(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		n := start(t, seat, "a", settings{})
		v, nc := visit(t, n, "NX", ""), connect(t, n)
		v.told(nc)
		var out strings.Builder
		step := func(what string, lines []string) { fmt.Fprintln(&out, what, lines) }

		var subs []*nats.Subscription
		for range 100 {
			subs = append(subs, harness.Subscribe(t, nc, "plain", ""))
		}
		step("first", v.told(nc))
		for _, sub := range subs[1:] {
			_ = sub.Unsubscribe()
		}
		step("one left", v.told(nc))
		_ = subs[0].Unsubscribe()
		step("last", v.told(nc))

		subs = subs[:0]
		for range 3 {
			subs = append(subs, harness.Subscribe(t, nc, "work", "group"))
			step("joined", v.told(nc))
		}
		for _, sub := range subs {
			_ = sub.Unsubscribe()
			step("left", v.told(nc))
		}

		members, others := connect(t, n), connect(t, n)
		for range 100 {
			harness.Subscribe(t, members, "many", "group")
			harness.Subscribe(t, others, "many", "")
		}
		harness.Flush(t, others)
		harness.Flush(t, members)
		v.Await("RS+ $G many group 100") // the counts in between need not be told
		members.Close()
		others.Close()
		next := func() string {
			for {
				if line := v.next(); !strings.HasPrefix(line, "RS+ ") { // the order of the two clients' subscriptions is open
					return line
				}
			}
		}
		ends := []string{next(), next()}
		slices.Sort(ends)
		step("closed", append(ends, v.told(nc)...))

		for i := range 100 {
			client := connect(t, n)
			sub := harness.Subscribe(t, client, "once", "")
			if err := sub.AutoUnsubscribe(1); err != nil {
				t.Fatal(err)
			}
			if i%2 == 0 {
				if err := client.Publish("once", nil); err != nil {
					t.Fatal(err)
				}
				harness.Flush(t, client)
			}
			client.Close()
		}
		harness.Poll(t, "the clients have left", func() bool { return harness.Page(t, n.Server, "/varz")["connections"] == 1.0 })
		harness.Poll(t, "no interest is left", func() bool {
			v.told(nc)
			return v.last["$G once"] == "RS-"
		})

		c, err := net.Dial("tcp", n.Addr)
		if err != nil {
			t.Fatal(err)
		}
		raw := harness.NewPeer(t, c)
		raw.Connect()
		raw.Send("SUB twice 1\r\nSUB twice 1\r\nUNSUB 1\r\n")
		raw.Flush()
		v.Await("RS+ $G twice")
		v.Await("RS- $G twice") // it may be told after the PONG
		return out.String()
	})
}

// A server that joins is told all interest, whatever the limit for the output of clients is. When it leaves, only its own interest is
// forgotten.
func TestInterestOfNewServers(t *testing.T) {
	t.Parallel()
	const top = "max_payload: 512\nmax_pending: 1024\naccounts { A { users: [{user: a, password: x}] }, B { users: [{user: b, " +
		"password: x}] } }"
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		n := start(t, seat, "a", settings{top: top})
		a, b := connect(t, n, as("a")), connect(t, n, as("b"))
		for i := range 1000 {
			harness.Subscribe(t, a, fmt.Sprint("subject.", i), "")
		}
		for range 3 {
			harness.Subscribe(t, a, "work", "group")
			harness.Subscribe(t, b, "work", "group")
			harness.Subscribe(t, b, "subject.7", "")
		}
		harness.Subscribe(t, b, "work", "other")
		harness.Flush(t, a)
		harness.Flush(t, b)
		x, y := visit(t, n, "NX", ""), visit(t, n, "NY", "")
		// Peregrine sends much interest in parts, and the mark of told may come between them.
		whole := func(v *visitor) (lines []string) {
			for len(v.last) < 1004 {
				line := v.next()
				verb, about, _ := strings.Cut(line, " ")
				lines, v.last[about] = append(lines, line), verb
				if verb != "RS+" {
					t.Fatalf("%s after %d lines", line, len(lines)-1)
				}
			}
			return append(lines, v.told(a)...)
		}
		lines := whole(x)
		whole(y)
		slices.Sort(lines)
		out := fmt.Sprintln(len(lines), slices.Compact(lines), "\n", len(lines))
		x.Send("RS+ A news\r\nRS+ A both\r\n")
		y.Send("RS+ A both\r\n")
		x.heard()
		y.heard()
		x.Close()
		harness.Poll(t, "a server has left", func() bool { return harness.Page(t, n.Server, "/routez")["num_routes"] == 1.0 })
		for _, subject := range []string{"news", "both"} {
			if err := a.Publish(subject, []byte("data")); err != nil {
				t.Fatal(err)
			}
		}
		return out + fmt.Sprint(y.told(a))
	})
}

// Interest ends in the account that the line names, whatever others have the same subject.
func TestInterestByAccount(t *testing.T) {
	t.Parallel()
	var top strings.Builder
	top.WriteString("accounts {\n")
	for i := range 500 {
		fmt.Fprintf(&top, "A%d { users: [{user: a%d, password: x}] }\n", i, i)
	}
	top.WriteString("}\n")
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		n := start(t, seat, "a", settings{top: top.String()})
		v := visit(t, n, "NX", "")
		for i := range 500 {
			v.Send("RS+ A%d foo\r\n", i)
		}
		v.Send("RS- A250 foo\r\n")
		v.heard()
		out := ""
		for _, i := range []int{0, 249, 250, 251, 499} {
			nc := connect(t, n, as(fmt.Sprint("a", i)))
			if err := nc.Publish("foo", fmt.Append(nil, i)); err != nil {
				t.Fatal(err)
			}
			out += fmt.Sprintln(i, v.told(nc))
		}
		return out
	})
}

// A message of another server reaches plain subscribers, and one member of each group that it names. One for another server
// is sent once, without headers if that server does not know them.
func TestMessageLines(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		n := start(t, seat, "a", settings{})
		v, old, nc := visit(t, n, "NX", ""), visit(t, n, "NY", `,"headers":false`), connect(t, n)
		var subs []*nats.Subscription
		for _, group := range []string{"", "", "q1", "q1", "q2"} {
			subs = append(subs, harness.Subscribe(t, nc, "s", group))
		}
		old.Send("RS+ $G s\r\n") // gets no message that came over a route
		old.heard()
		last := harness.Subscribe(t, nc, "last", "")
		v.told(nc)
		old.told(nc)
		var out strings.Builder
		for _, line := range []string{"s 2", "s | q1 2", "s | q1 q2 2", "s + reply q2 2", "s reply 2", "s | q3 2"} {
			v.Send("RMSG $G %s\r\nhi\r\nRMSG $G last 3\r\nend\r\n", line)
			harness.Take(t, last) // it comes after the other message
			counts := map[string]int{}
			for _, sub := range subs {
				for {
					if pending, _, _ := sub.Pending(); pending == 0 {
						break
					}
					m, err := sub.NextMsg(harness.Patience)
					if err != nil {
						t.Fatal(err)
					}
					counts[sub.Queue+" "+m.Reply]++
				}
			}
			fmt.Fprintln(&out, line, counts)
		}
		for _, line := range []string{"m", "m", "*", "m.>", ">", "m one 3", "m two 1", "* one 2"} {
			v.Send("RS+ $G %s\r\n", line)
		}
		old.Send("RS+ $G m\r\n")
		v.heard()
		old.heard()
		for _, m := range []*nats.Msg{
			{Subject: "m", Data: []byte("plain")}, {Subject: "m", Reply: "r", Data: []byte("reply")},
			{Subject: "m", Header: nats.Header{"K": {"v"}}, Data: []byte("header")},
			{Subject: "m", Reply: "r", Header: nats.Header{"K": {"v"}}}, {Subject: "m.x"},
		} {
			if err := nc.PublishMsg(m); err != nil {
				t.Fatal(err)
			}
		}
		for _, line := range v.told(nc) { // the groups may be in any order
			words := strings.Fields(line)
			slices.Sort(words)
			fmt.Fprintln(&out, words)
		}
		fmt.Fprintf(&out, "%q\n", old.told(nc))
		return out.String()
	})
}

// Repeated interest counts once, and a server that repeats its id gets no second route.
func TestRepetitions(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		n := start(t, seat, "a", settings{top: "leafnodes { listen: \"127.0.0.1:-1\" }"})
		v, nc := visit(t, n, "NX", ""), connect(t, n)
		v.told(nc)
		again := visit(t, n, "NX", "")
		again.End()
		v.Send("RS+ $G s\r\nRS+ $G s\r\n")
		v.heard()
		if err := nc.Publish("s", []byte("one")); err != nil {
			t.Fatal(err)
		}
		out := fmt.Sprint(v.told(nc))
		v.Send("RS- $G s\r\n")
		v.heard()
		if err := nc.Publish("s", []byte("two")); err != nil {
			t.Fatal(err)
		}
		return out + fmt.Sprint(v.told(nc))
	})
}
