package delivery

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"peregrine/account"
)

// request reads one request and returns the subject to answer on.
func (p *peer) request() string {
	p.t.Helper()
	f := strings.Fields(p.line())
	if len(f) != 6 || f[0] != "HMSG" || !strings.HasPrefix(f[3], "_R_.") {
		p.t.Fatalf("got %q, want a request", f)
	}
	size := 0
	_, _ = fmt.Sscan(f[5], &size)
	if _, err := io.CopyN(io.Discard, p.r, int64(size)+2); err != nil {
		p.t.Fatal(err)
	}
	return f[3]
}

// Beyond the bound the request that waited longest goes, not the new one.
func TestTooManyRequests(t *testing.T) {
	defA, defB := account.NewDefinition("A"), account.NewDefinition("B")
	defA.Exports = []account.Export{{Service: true, Subject: "work"}}
	defB.Imports = []account.Import{{Service: true, Account: "A", Subject: "work"}}
	h := newHouse(t, defA, defB)
	a, b := ExchangeOf(h.accounts["A"]), ExchangeOf(h.accounts["B"])
	server, asker := h.connect("A"), h.connect("B")
	server.send("SUB work 1\r\n")
	server.sync()
	asker.send("SUB in 1\r\n" + strings.Repeat("PUB work in 0\r\n\r\n", 200))
	for range 200 {
		server.request()
	}
	a.replies.count.Add(repliesMax - 200) // as if there were so many
	asker.send(strings.Repeat("PUB work in 0\r\n\r\n", 200))
	var last string
	for range 200 {
		last = server.request()
	}
	a.replies.count.Add(200 - repliesMax)
	if owed, waiting := a.replies.count.Load(), b.waiting.count.Load(); owed >= 400 || owed < 200 || waiting != owed {
		t.Errorf("%d answers owed, %d waited for, want 200 and those in parts of the table without an older one", owed, waiting)
	}
	server.send("PUB " + last + " 2\r\nok\r\n")
	asker.expect("MSG in 1 2", "ok")
}

func TestOpenRequestsFollowTheMemory(t *testing.T) {
	defA, defB := account.NewDefinition("A"), account.NewDefinition("B")
	defA.Exports = []account.Export{{Service: true, Subject: "work"}}
	defB.Imports = []account.Import{{Service: true, Account: "A", Subject: "work"}}
	h := newHouse(t, defA, defB)
	h.hub.SetOptions(HubOptions{ServerName: "test", SubscriptionBytes: 30_000})
	server, asker := h.connect("A"), h.connect("B")
	server.send("SUB work 1\r\n")
	server.sync()
	asker.send("SUB in 1\r\n" + strings.Repeat("PUB work in 0\r\n\r\n", 400))
	for range 400 {
		server.request()
	}
	if owed := ExchangeOf(h.accounts["A"]).replies.count.Load(); owed < 100 || owed > 100+replyStripes {
		t.Errorf("%d answers are owed", owed)
	}
}
