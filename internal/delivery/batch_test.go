package delivery

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"peregrine/account"
)

// A batch reaches clients of several accounts in order, in every form, and tells whom
// it has reached; then it is used again.
func TestBatch(t *testing.T) {
	h := newHouse(t, newDefinition("A"), newDefinition("B"))
	a, b := h.connect("A"), h.connect("B")
	for _, p := range []*peer{a, b} {
		p.send("SUB x.* 1\r\nSUB large 2\r\n")
		p.sync()
	}
	accA, accB := h.accounts["A"], h.accounts["B"]
	header, large := []byte("NATS/1.0\r\nA: b\r\n\r\n"), bytes.Repeat([]byte("0123456789"), 1000)
	var batch Batch
	for round := range 3 {
		d := h.hub.Dispatchers()[round%2]
		batch.Reset()
		for i := range 1000 {
			batch.Add(&Outgoing{Account: accA, Subject: []byte("x.a"), Reply: []byte("r"), Payload: fmt.Appendf(nil, "%04d", i)})
		}
		batch.Add(&Outgoing{Account: accB, Subject: []byte("x.b"), Header: header, Payload: []byte("hi")})
		batch.Add(&Outgoing{Account: accB, Subject: []byte("x.b"), Reply: []byte("r"), Header: header})
		batch.Add(&Outgoing{Account: accB, Subject: []byte("nobody"), Payload: []byte("hi")})
		batch.Add(&Outgoing{Account: accB, Subject: []byte("large"), Payload: large})
		batch.Add(&Outgoing{Account: accB, Subject: []byte("x.c")})
		done := make(chan bool)
		if !d.Deliver(&batch, func() { close(done) }) {
			t.Fatal("the loop has stopped")
		}
		recv(t, done)
		for i := range batch.Len() {
			if want := i != 1002; batch.Reached(i) != want {
				t.Errorf("message %d reached somebody: %v, want %v", i, !want, want)
			}
		}
		for i := range 1000 {
			a.expect("MSG x.a 1 r 4", fmt.Sprintf("%04d", i))
		}
		b.expect("HMSG x.b 1 18 20", "NATS/1.0", "A: b", "", "hi", "HMSG x.b 1 r 18 18", "NATS/1.0", "A: b", "", "")
		b.expect(fmt.Sprintf("MSG large 2 %d", len(large)), string(large), "MSG x.c 1 0", "")
	}
	if totals := accB.Totals(); totals.OutMsgs != 12 || totals.InMsgs != 0 {
		t.Errorf("B counts %+v", totals)
	}
	h.end()
	if h.hub.Dispatchers()[0].Deliver(&batch, nil) {
		t.Error("a loop that has stopped takes a batch")
	}
}

// Neighbours for one subscription count as single messages: it ends where it has to, and a client
// without headers gets none.
func TestBatchOfNeighbours(t *testing.T) {
	h := newHouse(t)
	a, b := h.connect("A"), h.connect("A")
	a.send("SUB x 1\r\nUNSUB 1 3\r\n")
	a.sync()
	b.send("SUB y 1\r\n")
	b.sync()
	acc := h.accounts["A"]
	var r Receivers
	acc.Interest.Match([]byte("y"), &r)
	r.Plain[0].Client.Headers.Store(false)
	var batch Batch
	for i := range 5 {
		batch.Add(&Outgoing{Account: acc, Subject: []byte("x"), As: []byte("orders"), Reply: []byte("r"), Payload: fmt.Append(nil, i)})
	}
	for i := range 3 {
		batch.Add(&Outgoing{Account: acc, Subject: []byte("y"), Reply: []byte("r"), Header: []byte("NATS/1.0\r\nA: b\r\n\r\n"),
			Payload: fmt.Append(nil, i)})
	}
	done := make(chan bool)
	h.hub.Dispatchers()[0].Deliver(&batch, func() { close(done) })
	recv(t, done)
	for i := range batch.Len() {
		if want := i < 3 || i >= 5; batch.Reached(i) != want {
			t.Errorf("message %d reached somebody: %v, want %v", i, !want, want)
		}
	}
	for i := range 3 {
		a.expect("MSG orders 1 r 1", fmt.Sprint(i))
		b.expect("MSG y 1 r 1", fmt.Sprint(i))
	}
	a.sync()
	b.sync()
}

// With a target, a message goes there and nowhere else.
func TestBatchToOneSubscription(t *testing.T) {
	h := newHouse(t)
	a, b := h.connect("A"), h.connect("A")
	a.send("SUB x 1\r\nSUB x 2\r\n")
	a.sync()
	b.send("SUB x 3\r\n")
	b.sync()
	acc := h.accounts["A"]
	var r Receivers
	acc.Interest.Match([]byte("x"), &r)
	var batch Batch
	for _, sub := range r.Plain {
		if sub.SID == "2" {
			batch.Add(&Outgoing{Account: acc, To: sub, Subject: []byte("x"), Payload: []byte("only")})
		}
	}
	done := make(chan bool)
	h.hub.Dispatchers()[0].Deliver(&batch, func() { close(done) })
	recv(t, done)
	if batch.Len() != 1 || !batch.Reached(0) {
		t.Error("it reached nobody")
	}
	a.expect("MSG x 2 4", "only")
	a.sync()
	b.sync()
}

// A stream's message goes to a subject of the consumer and shows that of the stream: to
// literal and wildcard subscriptions, past permissions, to other accounts.
func TestBatchShowsAnotherSubject(t *testing.T) {
	defA, defB := newDefinition("A"), newDefinition("B")
	defA.Exports = []account.Export{{Service: true, Subject: "next", Response: account.Streamed}}
	defB.Imports = []account.Import{{Service: true, Account: "A", Subject: "next"}}
	h := newHouse(t, defA, defB)
	a, b := h.connect("A"), h.connect("B")
	a.send("SUB in.1 1\r\nSUB in.* 2\r\nSUB next 3\r\n")
	a.sync()
	b.send("SUB in 1\r\nPUB next in 0\r\n\r\n")
	reply := a.request()
	acc, header := h.accounts["A"], []byte("NATS/1.0\r\nA: b\r\n\r\n")
	var batch Batch
	batch.Add(&Outgoing{Account: acc, Subject: []byte("in.1"), As: []byte("orders.new"), Reply: []byte("ack"), Payload: []byte("hi")})
	batch.Add(&Outgoing{Account: acc, Subject: []byte(reply), As: []byte("orders.new"), Payload: []byte("hi")})
	batch.Add(&Outgoing{Account: acc, Subject: []byte(reply), As: []byte("orders.new"), Reply: []byte("$JS.ACK.x"), Header: header})
	done := make(chan bool)
	h.hub.Dispatchers()[1].Deliver(&batch, func() { close(done) })
	recv(t, done)
	got := []string{a.line(), a.line(), a.line(), a.line()}
	slices.Sort(got)
	if want := []string{"MSG orders.new 1 ack 2", "MSG orders.new 2 ack 2", "hi", "hi"}; !slices.Equal(got, want) {
		t.Errorf("A got %q, want %q", got, want)
	}
	b.expect("MSG orders.new 1  2", "hi", "HMSG orders.new 1 $JS.ACK.x 18 18", "NATS/1.0", "A: b", "", "")
}

// A batch costs no allocation for a message.
func TestBatchMemoryFollowsItsMessages(t *testing.T) {
	var batch Batch
	for range 2 {
		for n := 1; n <= 2000; n++ {
			batch.Add(&Outgoing{Subject: []byte("_INBOX.abcdefghijklmnopqrstuv.12345678"), Payload: []byte(`{"stream":"S","seq":1}`)})
			memory := len(batch.first)
			for _, chunk := range batch.chunks {
				memory += cap(chunk.Bytes())
			}
			if memory > n<<10 {
				t.Fatalf("%d acknowledgements take %d bytes", n, memory)
			}
		}
		batch.Reset()
	}
}

func TestBatchAllocatesNothing(t *testing.T) {
	h := newHouse(t)
	acc := h.accounts["A"]
	got := new(counter)
	if _, err := Listen(acc, "x", "", got); err != nil {
		t.Fatal(err)
	}
	var batch Batch
	subject, payload := []byte("x"), []byte(strings.Repeat("p", 100))
	done := make(chan bool, 1)
	round := func() {
		batch.Reset()
		for range 1000 {
			batch.Add(&Outgoing{Account: acc, Subject: subject, Reply: subject, Payload: payload})
		}
		h.hub.Dispatchers()[0].Deliver(&batch, func() { done <- true })
		<-done
	}
	round()
	if n := testing.AllocsPerRun(20, round); n > 20 {
		t.Errorf("%.0f allocations for 1,000 messages", n)
	}
}

// Answers for one inbox keep their own subjects. A subscriber of one of these subjects gets its answer, too.
func TestBatchOfAnswers(t *testing.T) {
	h := newHouse(t)
	a, b := h.connect("A"), h.connect("A")
	a.send("SUB in.a.* 1\r\n")
	a.sync()
	b.send("SUB in.b.* 1\r\nSUB in.a.3 2\r\n")
	b.sync()
	var batch Batch
	for subject := range strings.FieldsSeq("in.a.1 in.a.2 in.a.3 in.a.4 in.a.5 in.a.6.deep in.b.1 in.b.2 in.c.1 in.c.2 in.a.7") {
		batch.Add(&Outgoing{Account: h.accounts["A"], Subject: []byte(subject), Payload: []byte("ok")})
	}
	d, done := h.hub.Dispatchers()[0], make(chan bool)
	d.Loop.Post(func() {
		if n, _ := d.same(batch.items); n != 2 {
			t.Errorf("%d answers are delivered together, want the first two", n)
		}
	})
	d.Deliver(&batch, func() { close(done) })
	recv(t, done)
	for i := range batch.Len() {
		if want := i != 5 && i != 8 && i != 9; batch.Reached(i) != want {
			t.Errorf("message %d reached somebody: %v, want %v", i, !want, want)
		}
	}
	for _, last := range "123457" {
		a.expect(fmt.Sprintf("MSG in.a.%c 1 2", last), "ok")
	}
	b.expect("MSG in.a.3 2 2", "ok", "MSG in.b.1 1 2", "ok", "MSG in.b.2 1 2", "ok")
}

// Messages that the loop adds keep their place among the others, also if the batch needs several tasks.
func TestBatchWithLaterMessages(t *testing.T) {
	h := newHouse(t)
	p, acc := h.connect("A"), h.accounts["A"]
	p.send("SUB x 1\r\n")
	p.sync()
	add := func(b *Batch, from, n int) {
		for i := range n {
			b.Add(&Outgoing{Account: acc, Subject: []byte("x"), Payload: fmt.Appendf(nil, "%04d", from+i)})
		}
	}
	var batch Batch
	for _, parts := range [][]int{{-3}, {1, -1, -2, 1}, {-600, 700, -10, -10, 1, -taskItems}, {2 * taskItems, -1}, {5}} { // below 0: later
		batch.Reset()
		total := 0
		for _, n := range parts {
			from := total
			if n < 0 {
				batch.AddLater(-n, func(b *Batch) { add(b, from, -n) })
			} else {
				add(&batch, from, n)
			}
			total += max(n, -n)
		}
		done := make(chan bool)
		h.hub.Dispatchers()[1].Deliver(&batch, func() { close(done) })
		recv(t, done)
		for i := range total {
			p.expect("MSG x 1 4", fmt.Sprintf("%04d", i))
		}
		p.sync()
	}
}
