package delivery

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"peregrine/account"
	"peregrine/loop"
)

// receiverFunc is a Receiver that takes every message.
type receiverFunc func(d *Dispatcher, m *Message)

func (f receiverFunc) Receive(d *Dispatcher, m *Message, _ *Subscription) bool {
	f(d, m)
	return true
}

// A large payload stays in the read buffer, also if its line is rewritten. Bytes from elsewhere may change, so they are copied.
func TestLargePayloadIsNotCopiedBehindANewLine(t *testing.T) {
	payload := strings.Repeat("x", 5000)
	f := func(name, line string, wantCopy bool, queue func(d *Dispatcher, q *loop.Queue, to *loop.Conn, m *Message)) {
		t.Run(name, func(t *testing.T) {
			h := newHouse(t)
			p := h.connect("A")
			to, copied := h.newest.Load().Conn, make(chan bool, 1)
			_, err := Listen(h.accounts["A"], "s", "", receiverFunc(func(d *Dispatcher, m *Message) {
				q := d.Loop.Queue(to, 0)
				queue(d, q, to, m)
				segments, _ := to.Backlog()
				copied <- segments == 1
			}))
			if err != nil {
				t.Fatal(err)
			}
			p.send(fmt.Sprintf("PUB s %d\r\n%s\r\n", len(payload), payload))
			if got := recv(t, copied); got != wantCopy {
				t.Errorf("copied: %v", got)
			}
			want := line + "\r\n" + payload + "\r\n"
			got := make([]byte, len(want))
			if _, err := io.ReadFull(p.r, got); err != nil || string(got) != want {
				t.Errorf("got %.40q: %v", got, err)
			}
		})
	}
	f("queue group of another server", "RMSG A s | workers 5000", false, func(d *Dispatcher, _ *loop.Queue, to *loop.Conn, m *Message) {
		d.Forward(to, m, &Envelope{Msg: "RMSG A ", Groups: []string{"workers"}, Account: m.From.Account, Kind: account.Routes})
	})
	f("client", "MSG s 1 5000", false, func(d *Dispatcher, q *loop.Queue, _ *loop.Conn, m *Message) {
		d.queueWhole(q, m, "1", false)
	})
	f("not from the input", "MSG s 1 5000", true, func(d *Dispatcher, q *loop.Queue, _ *loop.Conn, m *Message) {
		m.Payload = []byte(payload)
		d.queueWhole(q, m, "1", false)
		clear(m.Payload)
	})
}
