package matrix

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// operator is the client that uses JetStream's API. The publishers go on while it waits.
type operator struct {
	conn     Conn
	inbox    string
	requests int
	unread   []Message
}

const (
	requestTimeout = 2 * time.Second
	patience       = time.Minute
)

func (r *run) newInbox() string {
	r.inboxes++
	return fmt.Sprint("_INBOX.operator", r.inboxes)
}

func (r *run) connectOperator(server int) {
	inbox := r.newInbox() + "."
	r.operator = operator{conn: r.Dial(Direct, server, inbox+"*"), inbox: inbox}
}

// request sends a request, and returns its reply subject.
func (r *run) request(endpoint string, body any) (reply string) {
	o := &r.operator
	o.requests++
	m := Message{Subject: "$JS.API." + endpoint, Reply: fmt.Sprint(o.inbox, o.requests)}
	if body != nil {
		m.Payload, _ = json.Marshal(body) // all bodies are plain data
	}
	o.conn.Publish(m)
	return m.Reply
}

// response waits for the next message to a reply subject, and drops all others.
func (r *run) response(reply string) (m Message, ok bool) {
	o := &r.operator
	for end := r.Now() + requestTimeout; r.Now() < end; r.step() {
		o.unread = append(o.unread, o.conn.Received()...)
		for len(o.unread) > 0 {
			m = o.unread[0]
			o.unread = o.unread[1:]
			if m.Subject == reply {
				return m, true
			}
		}
	}
	return Message{}, false
}

// call repeats a request until it succeeds.
func (r *run) call(endpoint string, body any) Message {
	for end := r.Now() + patience; ; r.pass(100 * time.Millisecond) {
		m, ok := r.response(r.request(endpoint, body))
		if ok {
			if a, _ := r.parseAnswer(m); a.refusal == "" {
				return m
			}
		}
		if r.Now() > end {
			r.Fatalf("%s fails for %v: %v %s", endpoint, patience, m.Header, m.Payload)
		}
	}
}

func (r *run) await(what string, done func() bool) {
	for end := r.Now() + patience; !done(); r.pass(50 * time.Millisecond) {
		if r.Now() > end {
			r.Fatalf("waited %v for %s", patience, what)
		}
	}
}

// awaitRoutes waits until all servers know the subscriptions that the entry servers have so far.
func (r *run) awaitRoutes() {
	for _, entry := range Entries {
		r.awaitInterest(Direct, entry)
	}
}

// awaitInterest waits until messages from all servers reach a new client. No publisher sends meanwhile.
func (r *run) awaitInterest(t Transport, entry int) {
	subject := r.newInbox()
	receiver := r.Dial(t, entry, subject)
	reached := map[string]bool{}
	for end := r.Now() + patience; len(reached) < Servers; {
		for server := range Servers {
			if r.probes[server] == nil || r.probes[server].Closed() {
				r.probes[server] = r.Dial(Direct, server, "")
			}
			r.probes[server].Publish(Message{Subject: subject, Payload: []byte(r.Name(server))})
		}
		r.Sleep(10 * time.Millisecond)
		for _, m := range receiver.Received() {
			reached[string(m.Payload)] = true
		}
		if r.Now() > end {
			r.Fatalf("only %v reach a client of %s with transport %d", reached, r.Name(entry), t)
		}
	}
}

// awaitLeaders waits until the leaders of all streams respond to publishes through an entry server. The streams store none of them.
// A server without a replica may get its connections for JetStream later than its routes.
func (r *run) awaitLeaders(entry int) {
	const wrongStream = `"err_code":10060`
	inbox := r.newInbox()
	conn := r.Dial(Direct, entry, inbox+".*")
	responded := map[string]bool{}
	r.await("the leaders to respond to "+r.Name(entry), func() bool {
		for _, m := range conn.Received() {
			if strings.Contains(string(m.Payload), wrongStream) {
				responded[m.Subject] = true
			}
		}
		for _, s := range r.streams {
			if reply := inbox + "." + s.Name; !responded[reply] {
				header := map[string]string{"Nats-Expected-Stream": "none"}
				conn.Publish(Message{Subject: "in." + s.Name + ".probe", Reply: reply, Header: header})
			}
		}
		return len(responded) == len(r.streams)
	})
}

func (r *run) awaitSources(entry int) {
	r.call(fmt.Sprint("STREAM.INFO.", republishSource, entry), nil)
	r.call(fmt.Sprint("STREAM.INFO.", deadLetterSource, entry), nil)
}
