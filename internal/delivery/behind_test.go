package delivery

import (
	"strings"
	"testing"
)

// Many receivers that are behind would otherwise hold one copy of a small message each.
func TestReceiversThatAreBehindShareAPage(t *testing.T) {
	const pub, msg = "PUB s 5\r\nhello\r\n", "MSG s 1 5\r\nhello\r\n"
	f := func(name string, backlog, messages, want int) {
		t.Run(name, func(t *testing.T) {
			h := newHouse(t)
			for range 2 {
				p := h.connect("A")
				p.send("SUB s 1\r\n")
				p.sync()
			}
			g, shared := h.newest.Load(), make(chan int, 1)
			l := g.Dispatcher.Loop
			l.Post(func() {
				g.Send([]byte(strings.Repeat("PING\r\n", backlog/6))) // nothing is written before the end of the turn
				_, before := l.Share(1)
				g.Data(g.Conn, []byte(strings.Repeat(pub, messages)), nil)
				_, after := l.Share(1)
				shared <- cap(before) - cap(after) - 1
			})
			if got := recv(t, shared); got != want {
				t.Errorf("%d bytes in the page, want %d", got, want)
			}
		})
	}
	f("in time", 6, 1, 0)
	f("behind", 12<<10, 1, len(msg))
	f("behind with a run", 12<<10, 8, 8*len(msg))
}
