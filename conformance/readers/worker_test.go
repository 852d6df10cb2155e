package readers

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// worker speaks the client protocol itself, because client libraries discard messages that arrive after an unsubscribe.
type worker struct {
	*harness.Peer
	t        *testing.T
	acks     bool
	ended    map[string]bool // sids whose messages a draining client would ignore
	received *[]delivery
}

// delivery has numbers from the reply subject of a message.
type delivery struct{ count, stream, consumer int }

func connectWorker(t *testing.T, s *harness.Server, user string, acks bool, received *[]delivery) *worker {
	w := &worker{Peer: harness.Dial(t, s.Addr), t: t, acks: acks, ended: map[string]bool{}, received: received}
	w.Connect(fmt.Sprintf(`"headers":true,"user":%q,"pass":"p"`, user))
	w.flush()
	return w
}

// read handles one frame, and returns its fields.
func (w *worker) read() []string {
	w.t.Helper()
	line := w.Next()
	if harness.Ended(line) {
		w.t.Fatalf("after %d messages: %s", len(*w.received), line)
	}
	fields := strings.Fields(line)
	switch {
	case fields[0] == "MSG":
		if _, err := io.CopyN(io.Discard, w.In, int64(number(w.t, fields[len(fields)-1])+2)); err != nil {
			w.t.Fatal(err)
		}
		if !w.ended[fields[2]] {
			w.receive(fields[3])
		}
	case fields[0] == "HMSG" && strings.HasPrefix(fields[3], "$JS.FC.") && len(*w.received) > 0:
		last := (*w.received)[len(*w.received)-1]
		header := fmt.Sprintf("NATS/1.0\r\nNats-Last-Consumer: %d\r\nNats-Last-Stream: %d\r\n\r\n", last.consumer, last.stream)
		w.Send("HPUB %s %d %d\r\n%s\r\n", fields[3], len(header), len(header), header)
	}
	return fields
}

func parseDelivery(t *testing.T, reply string) delivery {
	tokens := strings.Split(reply, ".")
	tokens = tokens[len(tokens)-5:]
	return delivery{count: number(t, tokens[0]), stream: number(t, tokens[1]), consumer: number(t, tokens[2])}
}

func (w *worker) receive(reply string) {
	*w.received = append(*w.received, parseDelivery(w.t, reply))
	if w.acks {
		w.Send("PUB %s 0\r\n\r\n", reply)
	}
}

// flush reads all frames up to the answer to a PING.
func (w *worker) flush() {
	w.t.Helper()
	w.Send("PING\r\n")
	w.await("PONG")
}

func (w *worker) await(verb string) {
	w.t.Helper()
	for w.read()[0] != verb {
	}
}

// awaitMessage reads up to the next message for a subscription.
func (w *worker) awaitMessage(sid string) {
	w.t.Helper()
	for {
		if fields := w.read(); fields[0] == "MSG" && fields[2] == sid {
			return
		}
	}
}

func number(t *testing.T, text string) int {
	t.Helper()
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
