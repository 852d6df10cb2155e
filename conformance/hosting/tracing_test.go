package hosting

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// trace publishes a message that asks for a trace, and notes what came.
func (p *player) trace(subject, reply, body string, headers ...string) {
	p.t.Helper()
	traces := p.subscribe("", "traces")
	p.send("", subject, reply, body, append(headers, "Nats-Trace-Dest: traces")...)
	text := p.json(p.next(traces).Data)
	p.note("trace of %s %q %q\n%s", subject, body, headers, anyServer.ReplaceAllString(text, "<server>"))
	if err := traces.Unsubscribe(); err != nil {
		p.t.Fatal(err)
	}
}

// headers notes those of a stored message, in order: the client sends them in any.
func (p *player) headers(stream string, seq int) {
	p.t.Helper()
	var answer struct{ Message struct{ Hdrs []byte } }
	m := p.request("", "$JS.API.STREAM.MSG.GET."+stream, fmt.Sprintf(`{"seq":%d}`, seq))
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		p.t.Fatal(err)
	}
	lines := strings.Split(string(answer.Message.Hdrs), "\r\n")
	slices.Sort(lines)
	p.note("headers %q", lines)
}

var anyServer = regexp.MustCompile(`(?s)"server": \{.*?\n   \}|"cid": \d+`)

const only = "Nats-Trace-Only: true"

func TestTracing(t *testing.T) {
	t.Parallel()
	const server = "jetstream { " + room + " }"
	compare(t, []example{
		{"a stream tells that it has stored the message, which asks for no more traces (ADR-41)", func(p *player) {
			p.start(server)
			p.make("", "STREAM.CREATE.S", with(stream, `"subject_transform":{"src":"s.a.*","dest":"s.b.{{wildcard(1)}}"}`))
			p.trace("s.1", "", "hello")
			p.trace("s.a.1", "", "hello", "traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
			answers := p.subscribe("", "answers")
			p.trace("s.1", "answers", "hello", "Other: 1")
			p.note("%s", p.next(answers).Data)
			p.headers("S", 2)
			p.headers("S", 3)
		}},
		{"a message that is only traced is checked, not stored (ADR-41)", func(p *player) {
			p.start(server)
			p.make("", "STREAM.CREATE.S", with(stream, `"max_msg_size":500,"allow_rollup_hdrs":false`))
			p.request("", "s.1", "hello", "Nats-Msg-Id: one")
			answers := p.subscribe("", "answers")
			p.trace("s.1", "answers", "hello", only)
			for _, header := range []string{"Nats-Msg-Id: one", "Nats-Msg-Id: two", "Nats-Expected-Stream: T", "Nats-Expected-Last-Sequence: 9",
				"Nats-Expected-Last-Msg-Id: x", "Nats-Rollup: all", "Nats-Expected-Last-Subject-Sequence: 7"} {
				p.trace("s.1", "answers", "hello", only, header)
			}
			p.trace("s.1", "answers", string(make([]byte, 600)), only)
			p.publish("", "s.1", 1)
			p.api("", "STREAM.INFO.S", "")
			p.make("", "STREAM.UPDATE.S", with(stream, `"sealed":true`))
			p.trace("s.1", "answers", "hello", only)
			p.send("", "answers", "", "the last one")
			for {
				m := p.next(answers)
				p.note("answer %s", m.Data)
				if string(m.Data) == "the last one" {
					break
				}
			}
		}},
		{"nobody wants the message (ADR-41)", func(p *player) {
			p.start(server)
			p.make("", "STREAM.CREATE.S", with(stream, `"retention":"interest"`))
			p.trace("s.1", "", "hello")
			p.trace("s.1", "", "hello", only)
			p.make("", "CONSUMER.CREATE.S.C", durable("C", `"filter_subject":"s.2"`))
			p.trace("s.1", "", "hello")
			p.trace("s.2", "", "hello")
		}},
		{"traces of messages that a stream refuses", func(p *player) {
			p.start(server)
			p.make("", "STREAM.CREATE.S", with(stream, `"max_msg_size":500`))
			p.trace("s.1", "", "hello", "Nats-Expected-Stream: T")
			p.trace("s.1", "", "hello", "Nats-Msg-Id: one")
			p.trace("s.1", "", "hello", "Nats-Msg-Id: one")
			p.trace("s.1", "", string(make([]byte, 600)))
		}},
		{"traces of requests to the API", func(p *player) {
			p.start(server)
			p.make("", "STREAM.CREATE.S", stream)
			p.make("", "CONSUMER.CREATE.S.C", durable("C"))
			p.subscribe("", "answers")
			p.trace("$JS.API.INFO", "answers", "")
			p.trace("$JS.API.INFO", "answers", "", only)
			p.trace("$JS.API.CONSUMER.MSG.NEXT.S.C", "answers", "")
		}},
	})
}
