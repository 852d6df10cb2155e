package delivery

import (
	"fmt"
	"testing"
	"time"
)

func TestReturnSubjects(t *testing.T) {
	prefix := ReturnPrefix("A", "NSERVER")
	cluster, server, reply, ok := CutReturn(append(prefix, "_INBOX.x"...))
	if !ok || string(cluster) != "NUmM6c" || string(server) != NodeHash("NSERVER") || string(reply) != "_INBOX.x" {
		t.Errorf("%q %q %q %t", cluster, server, reply, ok)
	}
	for _, s := range []string{"", "_GR_.", "_GR_.abcdef.ghijkl.", "_GR_.abcde.fghijkl.x", "_GR_.abcdef.ghijk.lx", "_INBOX.abcdef.ghijkl.x"} {
		if _, _, _, ok := CutReturn([]byte(s)); ok {
			t.Errorf("%q leads back to a cluster", s)
		}
	}
}

// Requests are forgotten after a while, and the oldest ones if there are too many.
func TestReturnTable(t *testing.T) {
	h := newHouse(t)
	table := &returnTable{hub: h.hub, life: time.Hour}
	at := int64(time.Second)
	for i := range returnsMax + 10 {
		table.add(fmt.Append(nil, "in.", i), fmt.Append(nil, "whole.", i), at)
	}
	if _, ok := table.find([]byte("in.9"), at); ok {
		t.Error("the oldest request is there although there are too many")
	}
	if e, ok := table.find([]byte("in.10"), at); !ok || string(e.whole) != "whole.10" {
		t.Errorf("%q, %t", e.whole, ok)
	}
	if n := h.hub.returning.Load(); n != returnsMax {
		t.Errorf("%d requests count", n)
	}
	if _, ok := table.take([]byte("in.10"), at); !ok {
		t.Error("a request cannot be taken")
	}
	if _, ok := table.take([]byte("in.10"), at); ok {
		t.Error("a request can be taken twice")
	}
	if _, ok := table.find([]byte("in.11"), at+int64(table.life)); ok {
		t.Error("an old request is still there")
	}
	for len(table.order) > 0 {
		table.drop()
	}
	if n := h.hub.returning.Load(); n != 0 || len(table.whole) != 0 {
		t.Errorf("%d requests count and %d are kept in an empty table", n, len(table.whole))
	}
}

func TestIsRecent(t *testing.T) {
	const day = 24 * 60 * 60 * 1000
	now := uint32(40 * day)
	for _, c := range []struct {
		began uint32
		want  bool
	}{{now, true}, {now - 1999, true}, {now - 2000, false}, {now + 5, true}, {now - day, false}, {now - 30*day, false}} {
		if got := isRecent(c.began, now); got != c.want {
			t.Errorf("%d ms ago: %t", int64(now)-int64(c.began), got)
		}
	}
}
