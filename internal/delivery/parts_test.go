package delivery

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// TestManySubscribersTakeTurns: a message for very many subscriptions is delivered in parts of limited
// size. Every subscription gets every message once and in order, whatever its size and reply subject, and
// the publisher's next line waits for all of them.
func TestManySubscribersTakeTurns(t *testing.T) {
	const subs = 2*partsMin + 100
	s := newHouse(t)
	var readers []*peer
	for i := range 4 { // on both loops
		c := s.connect("A")
		var lines strings.Builder
		for sid := i; sid < subs; sid += 4 {
			fmt.Fprintf(&lines, "SUB many %d\r\n", sid)
		}
		c.send(lines.String())
		c.sync()
		readers = append(readers, c)
	}
	largest := make([]int, len(s.group.Loops()))
	s.onPart(func(d *Dispatcher) bool {
		p := d.parts.queue[0]
		before := p.next
		more := d.deliverPart()
		largest[d.Index] = max(largest[d.Index], p.next-before)
		return more
	})
	last := s.connect("A")
	last.send("SUB last 1\r\n")
	last.sync()
	p := s.connect("A")
	text := func(n int, c string) string { return strings.Repeat(c, n) }
	messages := []struct{ reply, payload string }{
		{"", "one"}, {"", "two"}, {"", "six"}, // a run
		{"answer ", "with a reply"},
		{"", text(3000, "a")}, {"", text(5000, "b")}, {"", text(100_000, "c")},
		{"", "end"},
	}
	for _, m := range messages {
		p.send(fmt.Sprintf("PUB many %s%d\r\n%s\r\n", m.reply, len(m.payload), m.payload))
	}
	p.send("PUB last 0\r\n\r\n")
	last.expect("MSG last 1 0", "")
	p.sync()
	for i, c := range readers {
		next := make([]int, subs) // by sid
		for range len(messages) * ((subs - i + 3) / 4) {
			var sid int
			line := c.line()
			if n, _ := fmt.Sscanf(line, "MSG many %d", &sid); n != 1 || sid%4 != i || next[sid] == len(messages) {
				t.Fatalf("got %q", line)
			}
			m := messages[next[sid]]
			next[sid]++
			if want := fmt.Sprintf("MSG many %d %s%d", sid, m.reply, len(m.payload)); line != want {
				t.Fatalf("got %q, want %q", line, want)
			}
			if payload := c.line(); payload != m.payload {
				t.Fatalf("payload %.20q, want %.20q", payload, m.payload)
			}
		}
		c.sync()
	}
	s.end()
	if n := max(largest[0], largest[1]); n == 0 || n > partMax {
		t.Errorf("the largest part has %d subscriptions", n)
	}
}

// TestPublisherLeavesBetweenParts: a message reaches all of its receivers although its publisher is
// disconnected before the last part.
func TestPublisherLeavesBetweenParts(t *testing.T) {
	const subs = 2 * partsMin
	s := newHouse(t)
	reader := s.connect("A")
	var lines strings.Builder
	for sid := range subs {
		fmt.Fprintf(&lines, "SUB many %d\r\n", sid)
	}
	reader.send(lines.String())
	reader.sync()
	s.onPart(func(d *Dispatcher) bool {
		more := d.deliverPart()
		if more {
			d.parts.queue[0].from.Conn.Abort(nil)
		}
		return more
	})
	for range 2 {
		s.connect("A").send("PUB many 2\r\nhi\r\n")
		for range subs {
			if line := reader.line(); !strings.HasPrefix(line, "MSG many ") {
				t.Fatalf("got %q", line)
			}
			reader.expect("hi")
		}
	}
}

// TestPartsWithOtherReceivers: a message for very many subscriptions is also delivered in parts if a stream and a
// queue group want it. These get each message once and in order.
func TestPartsWithOtherReceivers(t *testing.T) {
	const subs, messages = 2 * partsMin, 5
	s, store := newHouse(t), new(stream)
	if _, err := Listen(s.accounts["A"], "many.*", "", store); err != nil {
		t.Fatal(err)
	}
	reader, worker := s.connect("A"), s.connect("A")
	var lines strings.Builder
	for sid := range subs {
		fmt.Fprintf(&lines, "SUB many.* %d\r\n", sid)
	}
	reader.send(lines.String())
	reader.sync()
	worker.send("SUB many.> workers 1\r\n")
	worker.sync()
	var parted atomic.Int32
	s.onPart(func(d *Dispatcher) bool {
		more := d.deliverPart()
		if !more {
			parted.Add(1)
		} else if len(store.turns[d.Index]) > 0 {
			t.Error("the stream has the message before all subscribers have it")
		}
		return more
	})
	p := s.connect("A")
	var want []string
	for n := range messages {
		p.send(fmt.Sprintf("PUB many.%d answer 1\r\n%[1]d\r\n", n))
		want = append(want, fmt.Sprintf(`many.%d answer "" %[1]d`, n))
	}
	p.sync()
	if stored, _, _ := store.state(); !slices.Equal(stored, want) || parted.Load() != messages {
		t.Errorf("%d messages were delivered in parts, and the stream has %q", parted.Load(), stored)
	}
	for n := range messages {
		worker.expect(fmt.Sprintf("MSG many.%d 1 answer 1", n), fmt.Sprint(n))
		for range subs {
			if line := reader.line(); !strings.HasPrefix(line, fmt.Sprintf("MSG many.%d ", n)) {
				t.Fatalf("got %q for message %d", line, n)
			}
			reader.expect(fmt.Sprint(n))
		}
	}
	worker.sync()
	reader.sync()
}

// onPart makes all loops call part instead of Dispatcher.deliverPart.
func (s *house) onPart(part func(d *Dispatcher) bool) {
	for _, l := range s.group.Loops() {
		done := make(chan bool)
		l.Post(func() {
			d := l.Local.(*Dispatcher)
			d.parts.next, d.parts.part = d.nextPart, func() bool { return part(d) }
			close(done)
		})
		<-done
	}
}
