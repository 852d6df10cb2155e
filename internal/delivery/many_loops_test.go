package delivery

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"peregrine/account"
)

// Receivers with different sids get runs, series and single messages of two publishers whole, and in each publisher's order.
func TestWideFanOutOnManyLoops(t *testing.T) {
	const loops, receivers, limited, limit = 20, 70, 5, 25
	h := newHouseWith(t, loops)
	var subs []*peer
	for i := range receivers {
		p := h.connect("A")
		p.send(fmt.Sprintf("SUB %s %d\r\n", []string{"news.*", "news.>"}[i%2], i*i))
		if i == limited {
			p.send(fmt.Sprintf("UNSUB %d %d\r\n", i*i, limit))
		}
		p.sync()
		subs = append(subs, p)
	}
	type message struct{ subject, payload string }
	sent := map[string][]message{} // by publisher, whose name begins each payload
	texts := map[*peer]string{}
	for _, name := range []string{"a", "b"} {
		var text strings.Builder
		for i := range 200 {
			m := message{"news.run", fmt.Sprintf("%s%0100d", name, i)}
			if i/20%2 == 1 {
				m = message{fmt.Sprint("news.", i%3), fmt.Sprintf("%s%0*d", name, 100+i%7, i)}
			}
			sent[name] = append(sent[name], m)
			fmt.Fprintf(&text, "PUB %s %d\r\n%s\r\n", m.subject, len(m.payload), m.payload)
		}
		texts[h.connect("A")] = text.String()
	}
	for p, text := range texts {
		p.send(text)
	}
	for p := range texts {
		p.sync()
	}
	for i, p := range subs {
		count, next := len(sent["a"])+len(sent["b"]), map[string]int{}
		if i == limited {
			count = limit
		}
		for range count {
			line, payload := p.line(), p.line()
			from := payload[:1]
			m := sent[from][next[from]]
			if want := fmt.Sprintf("MSG %s %d %d", m.subject, i*i, len(m.payload)); line != want || payload != m.payload {
				t.Fatalf("receiver %d: got %q and %q, want %q and %q", i, line, payload, want, m.payload)
			}
			next[from]++
		}
		p.sync()
	}
}

// The publisher's loop copies no line for a receiver of another loop.
func TestWideFanOutIsNotCopied(t *testing.T) {
	const loops, receivers, messages, size = 4, 40, 30, 200
	h := newHouseWith(t, loops)
	var subs []*peer
	var guests []*guest
	for i := range receivers {
		p := h.connect("A")
		p.send(fmt.Sprintf("SUB news %d\r\n", i))
		p.sync()
		subs, guests = append(subs, p), append(guests, h.newest.Load())
	}
	h.connect("A")
	publisher := h.newest.Load()
	for _, step := range []int{0, 1} { // a run, and a series
		var text []byte
		for i := range messages {
			n := size + i%2*step
			text = fmt.Appendf(text, "PUB news %d\r\n%s\r\n", n, strings.Repeat("x", n))
		}
		copied := make(chan int, 1)
		l := publisher.Dispatcher.Loop
		l.Post(func() {
			publisher.lookahead = seriesMax
			publisher.Data(publisher.Conn, text, nil)
			most := 0
			for _, g := range guests {
				if g.Dispatcher.Loop != l {
					most = max(most, l.Queue(g.Conn, 0).Room())
				}
			}
			copied <- most
		})
		// The first message may go alone, in a chunk of the smallest size.
		if room := recv(t, copied); room >= 1<<10 {
			t.Errorf("step %d: a receiver has a chunk with room for %d more bytes", step, room)
		}
		for i, p := range subs {
			length := len(text) + messages*len(fmt.Sprint(" ", i))
			if _, err := io.CopyN(io.Discard, p.r, int64(length)); err != nil {
				t.Fatal(err)
			}
			p.sync()
		}
	}
}

func TestHomeIsNoLinkLoop(t *testing.T) {
	h := NewHub(HubConfig{Loops: 5, LinkLoops: 2})
	for i := range h.dispatchers {
		h.dispatchers[i] = &Dispatcher{Index: i}
	}
	var accounts [5]int
	for i := range 200 {
		accounts[h.Home(account.New[Subscription](account.NewDefinition(fmt.Sprint("A", i)), 5)).Index]++
	}
	if min(accounts[0], accounts[1], accounts[2]) == 0 || accounts[3]+accounts[4] > 0 {
		t.Errorf("accounts by loop: %v", accounts)
	}
}
