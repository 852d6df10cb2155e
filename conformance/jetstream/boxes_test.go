package jetstream

import (
	"cmp"
	"strconv"
	"strings"
	"time"
)

// boxStep takes a step that uses a box, or a consumer of the stream S.
func (p *player) boxStep(verb, rest string) {
	a := cut(rest, 2)
	switch verb {
	case "listen":
		p.boxes[cmp.Or(a[1], a[0])] = p.client().subscribe(expand(a[0]), a[2])
		p.client().sync()
	case "leave":
		p.client().unsubscribe(p.box(rest))
		p.client().sync()
	case "post":
		p.post(a[0], a[1], a[2])
	case "request":
		p.post("$JS.API.CONSUMER.MSG.NEXT.S."+a[1], a[0], a[2])
	case "reply":
		box, body, _ := strings.Cut(a[2], " ")
		p.post(p.replyOf(a[0], a[1]), box, body)
	case "confirm":
		p.ask(p.replyOf(a[0], a[1]), expand(a[2]), p.patience)
	case "hear":
		for range p.number(a[1]) {
			p.noteFrom(a[0], p.take(a[0], p.patience))
		}
	case "get", "count":
		p.get(a[0], p.number(cmp.Or(a[1], "1")), verb == "get")
	case "beat":
		f := p.take(rest, p.patience)
		if !isBeat(f) {
			p.t.Fatalf("%s got %+v, no heartbeat", rest, *f)
		}
		p.box(rest).got = append(p.box(rest).got, *f)
		p.noteFrom(rest, f)
	case "none":
		p.none(a[0], p.duration(a[1]))
	case "fetch":
		p.fetch(a[0], a[1], p.number(a[2]))
	case "state":
		f := p.settled(rest)
		f.body = uncertain.ReplaceAllString(configuration.ReplaceAllString(f.body, ""), "")
		p.note("%s", p.steady.message(f))
	case "left": // nats-server counts a new message a little after it has confirmed it
		p.step("quiet until num_pending=" + a[1] + " api CONSUMER.INFO.S." + a[0])
	case "drained":
		// Of messages that were delivered as often as allowed, nats-server counts some as
		// delivered again, and moves the floor only with the next acknowledgement.
		p.step("quiet until num_ack_pending=0 api CONSUMER.INFO.S." + rest)
	default:
		p.t.Fatalf("unknown step %q", verb)
	}
}

// cut splits off the first n words.
func cut(text string, n int) []string {
	words := strings.SplitN(text, " ", n+1)
	for len(words) <= n {
		words = append(words, "")
	}
	return words
}

// box finds a box by name, and makes one with a subject of its own if there is none.
func (p *player) box(name string) *box {
	if p.boxes[name] == nil {
		p.boxes[name] = p.client().subscribe("I."+name, "")
	}
	return p.boxes[name]
}

// post publishes a message whose replies go to a box. The box "-" means no reply subject.
func (p *player) post(subject, box, body string) {
	reply := ""
	if box != "-" {
		reply = p.box(box).subject
	}
	p.client().publishBlock(subject, reply, p.header(), expand(body))
	p.client().sync()
}

// take returns the next message of a box.
func (p *player) take(name string, wait time.Duration) *frame {
	f, err := next(p.box(name), wait)
	if err != nil {
		p.fail("%s gets nothing more", name)
	}
	return f
}

// noteFrom notes a message of a box.
func (p *player) noteFrom(name string, f *frame) {
	if p.steady.ids != nil { // the text has both subjects
		p.note("%s: %s", name, p.steady.message(f))
		return
	}
	text := p.steady.subject(f.subject)
	if f.reply != "" && !strings.HasPrefix(f.reply, "_INBOX.") {
		text += " " + p.steady.subject(f.reply)
	}
	p.note("%s %s", text, p.steady.message(f))
}

// get takes the next n messages of a box. It skips idle heartbeats, which depend on the time.
func (p *player) get(name string, n int, shown bool) {
	b := p.box(name)
	for end := time.Now().Add(p.patience); n > 0; {
		f := p.take(name, time.Until(end))
		if isBeat(f) {
			continue
		}
		b.got = append(b.got, *f)
		n--
		if shown {
			p.noteFrom(name, f)
		}
	}
}

// fetch asks a consumer for n messages and notes what comes, up to a status if there are fewer.
func (p *player) fetch(name, consumer string, n int) {
	p.settled(consumer)
	b := p.box(name)
	request := `{"no_wait":true,"expires":50000000,"batch":` + strconv.Itoa(n) + `}`
	p.client().publish("$JS.API.CONSUMER.MSG.NEXT.S."+consumer, b.subject, "", request)
	for range n {
		f := p.take(name, p.patience)
		p.noteFrom(name, f)
		if f.reply == "" {
			return
		}
		b.got = append(b.got, *f)
	}
}

// settled asks for the state of a consumer until it stays the same: nats-server takes notice of
// new and deleted messages a little later than it confirms them.
func (p *player) settled(consumer string) (f *frame) {
	last := ""
	for same := 0; same < 3; same++ {
		f = p.request("$JS.API.CONSUMER.INFO.S."+consumer, "", "")
		if now := moments.ReplaceAllString(clusterMembers.ReplaceAllString(f.body, ""), ""); now != last {
			last, same = now, 0
		}
		time.Sleep(2 * time.Millisecond)
	}
	return f
}

// none notes what comes in a box within a time: nothing, if all is well.
func (p *player) none(name string, wait time.Duration) {
	for end := time.Now().Add(wait); ; {
		f, err := next(p.box(name), time.Until(end))
		if err != nil {
			return
		}
		if !isBeat(f) {
			p.noteFrom(name+" also", f)
		}
	}
}

// replyOf returns the reply subject of a message that a box has got. A negative number counts from the end.
func (p *player) replyOf(name, number string) string {
	got := p.box(name).got
	n := p.number(strings.TrimPrefix(number, "~"))
	switch {
	case number[0] == '~' && len(got) > 0:
		n = n%len(got) + 1
	case n < 0:
		n += len(got) + 1
	}
	if n < 1 || n > len(got) {
		p.t.Fatalf("%s has %d messages, no %q", name, len(got), number)
	}
	return got[n-1].reply
}
