package server

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"peregrine/account"
)

// untilPong sends text and a PING. It returns the lines before the PONG.
func (c *client) untilPong(text string) (lines []string) {
	c.t.Helper()
	c.send(text + "PING\r\n")
	for line := c.line(); line != "PONG"; line = c.line() {
		lines = append(lines, line)
	}
	return lines
}

// requests returns n requests to a few subjects below prefix. Their payloads and the ends of their reply subjects count from 0.
func requests(prefix string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "PUB %s.%d in.%d 4\r\n%04d\r\n", prefix, i%7, i, i)
	}
	return b.String()
}

// Each message of a series reaches one member of a queue group, also if a member ends in between. The shares are even, and a
// connection with several members gets its messages in order.
func TestSeriesToQueueGroup(t *testing.T) {
	s, _ := startServer(t, func(o *Options) { o.Loops = 1 })
	pub, workers := connect(t, s), connect(t, s)
	workers.untilPong("SUB jobs.* q a\r\nSUB jobs.* q b\r\nSUB jobs.* q c\r\nSUB jobs.* q brief\r\nUNSUB brief 45\r\n")
	const count = 3045
	if lines := pub.untilPong("SUB in.* 1\r\n" + requests("jobs", count)); lines != nil {
		t.Fatalf("the publisher got %q", lines)
	}
	shares := map[string]int{}
	for i := range count {
		shares[strings.Fields(workers.line())[2]]++
		workers.expect(fmt.Sprintf("%04d", i))
	}
	workers.sync()
	if min(shares["a"], shares["b"], shares["c"]) < 800 || shares["brief"] != 45 { // 1000 each, with a standard deviation of 26
		t.Errorf("the shares are %v", shares)
	}
}

// Exactly the requests of a series that nobody takes get "no responders".
func TestSeriesWithoutResponders(t *testing.T) {
	for _, group := range []string{"", "q "} {
		s, _ := startServer(t, func(o *Options) { o.Loops = 1 })
		pub, service := connect(t, s), connect(t, s)
		const taken, count = 77, 300
		service.untilPong(fmt.Sprintf("SUB ask.* %s1\r\nUNSUB 1 %d\r\n", group, taken))
		next := taken
		for _, line := range pub.untilPong("SUB in.* 1\r\n" + requests("ask", count)) {
			if strings.HasPrefix(line, "HMSG") {
				if reply := strings.Fields(line)[1]; reply != "in."+strconv.Itoa(next) {
					t.Fatalf("group %q: a status on %s, want one for request %d", group, reply, next)
				}
				next++
			}
		}
		if next != count {
			t.Errorf("group %q: the statuses end before request %d", group, next)
		}
	}
}

// A series checks each subject and reply subject, also if another user has just published there.
func TestSeriesKeepPermissions(t *testing.T) {
	allowing := func(subjects ...string) *account.Permissions {
		return &account.Permissions{Publish: &account.SubjectPermission{Allow: subjects}}
	}
	users := withUsers(t, account.Contents{Users: []*account.User{
		{Name: "narrow", Password: "x", Permissions: allowing("open.*", "_GR_.>")},
		{Name: "wide", Password: "x", Permissions: allowing("open.*", "closed.*")},
	}})
	s, _ := startServer(t, func(o *Options) {
		users(o)
		o.Loops = 1
	})
	narrow, wide := dialRaw(t, s).as("narrow"), dialRaw(t, s).as("wide")
	for _, refused := range []string{"closed.1", "open.1 _R_.reply", "open.1 $JS.API.INFO", "_GR_.a.b"} {
		wide.untilPong(requests("closed", 50))
		const rounds = 20
		lines := narrow.untilPong(strings.Repeat(requests("open", 50)+"PUB "+refused+" 0\r\n\r\n", rounds))
		if len(lines) != rounds || !strings.Contains(lines[0], "Permissions Violation") {
			t.Errorf("%d publishes to %q got %q", rounds, refused, lines)
		}
	}
}

// Each request of a series allows its receiver one answer.
func TestSeriesAllowAnswers(t *testing.T) {
	s := permitted(t, &account.Permissions{
		Publish:   &account.SubjectPermission{Deny: []string{">"}},
		Responses: &account.ResponsePermission{MaxMsgs: 1, Expires: clientTimeout},
	})
	service, pub := dialRaw(t, s).as("me"), dialRaw(t, s).as("any")
	service.untilPong("SUB ask.* 1\r\n")
	const count = 200
	pub.untilPong(requests("ask", count))
	var answers strings.Builder
	for i := range count {
		service.line()
		service.line()
		fmt.Fprintf(&answers, "PUB in.%d 0\r\n\r\n", i)
	}
	if refused := service.untilPong(answers.String()); refused != nil {
		t.Errorf("the first answers got %q", refused)
	}
	if refused := service.untilPong(answers.String()); len(refused) != count {
		t.Errorf("%d of %d second answers are refused", len(refused), count)
	}
}

// A series ends before a message that asks for a trace.
func TestTracesWithinASeries(t *testing.T) {
	s, _ := startServer(t, nil)
	pub, traces := connect(t, s), connect(t, s)
	traces.untilPong("SUB traces 1\r\n")
	const rounds = 20
	pub.untilPong(strings.Repeat(requests("x", 50)+hpub("x.1", "Nats-Trace-Dest", "traces", "hi"), rounds))
	for range rounds {
		traces.line()
		if report := traces.line(); !strings.Contains(report, `"subj":"x.1"`) {
			t.Fatalf("got %q, want a trace", report)
		}
	}
}
