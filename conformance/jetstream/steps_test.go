package jetstream

import (
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"peregrine/conformance/harness"
)

var patience = flag.Duration("patience", harness.Patience, "how `long` a step of a script waits")

// A stepper plays the steps of one case and writes down everything that comes back, without
// what differs between two runs. testdata/consumers/README.txt explains the steps.
type stepper struct {
	addr, user string
	wires      map[string]*wire // by account: own and partner
	boxes      map[string]*box
	header     string // of the next publish
	ids        map[string]string
	out        strings.Builder
	patience   time.Duration
	replicas   string // is added to the configuration of the stream, with a leading comma
}

func newStepper(user string) *stepper {
	return &stepper{user: user, patience: *patience, wires: map[string]*wire{}, boxes: map[string]*box{},
		ids: map[string]string{"account": accountHash(user)}}
}

func (s *stepper) close() {
	for _, w := range s.wires {
		_ = w.conn.Close()
	}
	clear(s.wires)
}

// play plays lines on a server, and tells whether all could be played. If not, the outcome ends
// with the reason.
func (s *stepper) play(addr string, lines []string) bool {
	if s.addr != addr {
		s.close()
		s.addr = addr
	}
	for _, line := range lines {
		times := 1
		if n, rest, ok := strings.Cut(line, "* "); ok {
			if count, err := strconv.Atoi(n); err == nil {
				times, line = count, rest
			}
		}
		if times == 1 {
			fmt.Fprintf(&s.out, "> %.300s\n", line)
		} else {
			fmt.Fprintf(&s.out, "> %d* %.300s\n", times, line)
		}
		for i := 1; i <= times; i++ {
			if err := s.step(strings.ReplaceAll(line, "#", strconv.Itoa(i))); err != nil {
				fmt.Fprintf(&s.out, "%s%v\n", broken, err)
				return false
			}
		}
	}
	return true
}

// outcome returns what was written down, without the account, which differs between rounds.
func (s *stepper) outcome() string {
	return strings.NewReplacer(s.user, "<user>", s.ids["account"], "<account>").Replace(s.out.String())
}

// broken begins the last line of a case that could not be played to its end.
const broken = "BROKEN: "

// wire is the connection of an account: "" for that of the case.
func (s *stepper) wire(account string) (*wire, error) {
	if w := s.wires[account]; w != nil {
		return w, nil
	}
	w, err := dialWire(s.addr, s.user+account)
	if err != nil {
		return nil, err
	}
	s.wires[account] = w
	return w, nil
}

// step plays one line.
func (s *stepper) step(line string) error {
	for shown, real := range s.ids {
		line = strings.ReplaceAll(line, "<"+shown+">", real)
	}
	account := ""
	for _, other := range []string{"partner", "guest"} {
		if rest, ok := strings.CutPrefix(line, other+" "); ok {
			account, line = "-"+other, rest
		}
	}
	w, err := s.wire(account)
	if err != nil {
		return err
	}
	verb, rest, _ := strings.Cut(line, " ")
	do := verbs[verb]
	if do == nil {
		return fmt.Errorf("unknown step %q", verb)
	}
	return do(s, w, rest)
}

// cut splits off the first n words.
func cut(text string, n int) []string {
	words := strings.SplitN(text, " ", n+1)
	for len(words) <= n {
		words = append(words, "")
	}
	return words
}

var verbs map[string]func(s *stepper, w *wire, rest string) error

func init() {
	verbs = map[string]func(s *stepper, w *wire, rest string) error{
		"stream": func(s *stepper, w *wire, rest string) error {
			return s.api(w, "STREAM.CREATE.S", `{"name":"S"`+s.replicas+`,`+rest+`}`)
		},
		"consumer": func(s *stepper, w *wire, rest string) error {
			a := cut(rest, 1)
			return s.api(w, "CONSUMER.CREATE.S."+a[0], `{"stream_name":"S","config":`+members("durable_name", a)+`}`)
		},
		"ephemeral": func(s *stepper, w *wire, rest string) error {
			a := cut(rest, 1)
			return s.api(w, "CONSUMER.CREATE.S."+a[0], `{"stream_name":"S","config":`+members("name", a)+`}`)
		},
		"info": func(s *stepper, w *wire, rest string) error { return s.until(w, "CONSUMER.INFO.S."+rest, "") },
		"drained": func(s *stepper, w *wire, rest string) error {
			// Of messages that were delivered as often as allowed, nats-server counts some as
			// delivered again, and moves the floor only with the next acknowledgement.
			return s.quietly(func() error { return s.until(w, "CONSUMER.INFO.S."+rest, `"num_ack_pending":0`) })
		},
		"left": func(s *stepper, w *wire, rest string) error {
			// nats-server counts a new message a little after it has confirmed it.
			a := cut(rest, 1)
			return s.quietly(func() error { return s.until(w, "CONSUMER.INFO.S."+a[0], `"num_pending":`+a[1]+",") })
		},
		"try":  func(s *stepper, _ *wire, rest string) error { _ = s.step(rest); return nil },
		"mute": func(s *stepper, _ *wire, rest string) error { return s.quietly(func() error { return s.step(rest) }) },
		"api": func(s *stepper, w *wire, rest string) error {
			a := cut(rest, 1)
			if a[0] == "STREAM.UPDATE.S" {
				a[1] = strings.Replace(a[1], `"name":"S"`, `"name":"S"`+s.replicas, 1)
			}
			return s.api(w, a[0], a[1])
		},
		"until": func(s *stepper, w *wire, rest string) error {
			a := cut(rest, 1)
			return s.until(w, a[0], a[1])
		},
		"header": func(s *stepper, _ *wire, rest string) error { s.header += rest + "\r\n"; return nil },
		"pub": func(s *stepper, w *wire, rest string) error {
			a := cut(rest, 1)
			answer, err := s.ask(w, a[0], a[1])
			if err == nil && !strings.HasPrefix(answer.body, `{"stream":`) {
				s.show("", answer)
			}
			return err
		},
		"post": func(s *stepper, w *wire, rest string) error {
			a, to := cut(rest, 2), ""
			if a[1] != "-" {
				to = s.box(w, a[1]).subject
			}
			w.publish(a[0], to, s.header, expand(a[2]))
			s.header = ""
			return w.sync()
		},
		"forge": func(_ *stepper, w *wire, rest string) error {
			a := cut(rest, 2)
			w.publish(a[0], a[1], "", a[2])
			return w.sync()
		},
		"sub": func(s *stepper, w *wire, rest string) error {
			a := cut(rest, 2)
			s.boxes[a[0]] = w.subscribe(a[1], a[2])
			return w.sync()
		},
		"unsub": func(s *stepper, w *wire, rest string) error { w.unsubscribe(s.box(w, rest)); return w.sync() },
		"pull": func(s *stepper, w *wire, rest string) error {
			a := cut(rest, 2)
			w.publish("$JS.API.CONSUMER.MSG.NEXT.S."+a[1], s.box(w, a[0]).subject, s.header, a[2])
			s.header = ""
			return w.sync()
		},
		"count": func(s *stepper, w *wire, rest string) error {
			a := cut(rest, 1)
			b := s.box(w, a[0])
			n, err := strconv.Atoi(a[1])
			for end := time.After(s.patience); n > 0 && err == nil; {
				select {
				case f := <-b.frames:
					if !isBeat(&f) {
						b.got = append(b.got, f)
						n--
					}
				case <-end:
					err = fmt.Errorf("%s lacks %d messages", a[0], n)
				}
			}
			return err
		},
		"get":   func(s *stepper, w *wire, rest string) error { return s.get(w, rest, false) },
		"beat":  func(s *stepper, w *wire, rest string) error { return s.get(w, rest, true) },
		"fetch": func(s *stepper, w *wire, rest string) error { return s.fetch(w, cut(rest, 2)) },
		"state": func(s *stepper, w *wire, rest string) error {
			f, err := s.settled(w, rest)
			f.body = uncertain.ReplaceAllString(configuration.ReplaceAllString(f.body, ""), "")
			s.show("", f)
			return err
		},
		"none": func(s *stepper, w *wire, rest string) error { return s.none(w, rest) },
		"ack":  func(s *stepper, w *wire, rest string) error { return s.answer(w, rest, true) },
		"tell": func(s *stepper, w *wire, rest string) error { return s.answer(w, rest, false) },
		"reply": func(s *stepper, w *wire, rest string) error {
			a := cut(rest, 3)
			to, err := s.replyOf(w, a[0], a[1])
			if err != nil {
				return err
			}
			return verbs["post"](s, w, to+" "+a[2]+" "+a[3])
		},
		"wait": func(_ *stepper, _ *wire, rest string) error {
			pause, err := time.ParseDuration(rest)
			time.Sleep(pause)
			return err
		},
		"error": func(s *stepper, w *wire, _ string) error {
			select {
			case text := <-w.errors:
				s.out.WriteString(text + "\n")
				return nil
			case <-time.After(s.patience):
				return fmt.Errorf("no -ERR")
			}
		},
	}
}

// quietly does something whose outcome is not written down.
func (s *stepper) quietly(do func() error) error {
	before := s.out.String()
	err := do()
	s.out.Reset()
	s.out.WriteString(before)
	return err
}

// members is an object with a name and what follows it in the line.
func members(key string, a []string) string {
	text := fmt.Sprintf("{%q:%q", key, a[0])
	if a[1] != "" {
		text += "," + a[1]
	}
	return text + "}"
}

// box finds a box by name, and makes one with a subject of its own if there is none.
func (s *stepper) box(w *wire, name string) *box {
	if s.boxes[name] == nil {
		s.boxes[name] = w.subscribe("I."+name, "")
	}
	return s.boxes[name]
}

// ask sends a request and waits for its answer.
func (s *stepper) ask(w *wire, subject, body string) (frame, error) {
	w.publish(subject, w.answers.subject, s.header, expand(body))
	s.header = ""
	select {
	case f := <-w.answers.frames:
		return f, nil
	case <-time.After(s.patience):
		return frame{}, fmt.Errorf("%s is not answered", subject)
	}
}

func (s *stepper) api(w *wire, endpoint, body string) error {
	f, err := s.ask(w, "$JS.API."+endpoint, body)
	if err == nil {
		s.show("", f)
	}
	return err
}

// until asks an endpoint until the answer has a text.
func (s *stepper) until(w *wire, endpoint, text string) error {
	end := time.Now().Add(s.patience)
	for {
		f, err := s.ask(w, "$JS.API."+endpoint, "")
		switch {
		case err != nil:
			return err
		case strings.Contains(f.body, text):
			f.body = configuration.ReplaceAllString(f.body, "")
			s.show("", f)
			return nil
		case time.Now().After(end):
			return fmt.Errorf("never %s: %s", text, f.body)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// get takes the next messages of a box: rest is its name and their number. Idle heartbeats
// depend on the time; they count only if they are asked for.
func (s *stepper) get(w *wire, rest string, beats bool) error {
	a := cut(rest, 1)
	n, _ := strconv.Atoi(a[1])
	b := s.box(w, a[0])
	end := time.After(s.patience)
	for n = max(n, 1); n > 0; {
		select {
		case f := <-b.frames:
			if strings.HasPrefix(f.header, "NATS/1.0 100 Idle Heartbeat") != beats {
				if beats {
					return fmt.Errorf("%s got %+v, no heartbeat", a[0], f)
				}
				continue
			}
			b.got = append(b.got, f)
			s.show(a[0]+": ", f)
			n--
		case <-end:
			return fmt.Errorf("%s lacks %d messages", a[0], n)
		}
	}
	return nil
}

// fetch asks a consumer for a number of messages and shows what comes, up to a status if there are
// fewer: a has a box, the consumer and the number.
func (s *stepper) fetch(w *wire, a []string) error {
	if _, err := s.settled(w, a[1]); err != nil {
		return err
	}
	b := s.box(w, a[0])
	w.publish("$JS.API.CONSUMER.MSG.NEXT.S."+a[1], b.subject, "", `{"no_wait":true,"expires":50000000,"batch":`+a[2]+`}`)
	n, _ := strconv.Atoi(a[2])
	for end := time.After(s.patience); n > 0; n-- {
		select {
		case f := <-b.frames:
			s.show(a[0]+": ", f)
			if f.reply == "" {
				return nil
			}
			b.got = append(b.got, f)
		case <-end:
			return fmt.Errorf("%s waits for %d messages or a status", a[0], n)
		}
	}
	return nil
}

// settled asks for the state of a consumer until it stays the same: nats-server takes notice of
// new and deleted messages a little later than it confirms them.
func (s *stepper) settled(w *wire, consumer string) (f frame, err error) {
	last := ""
	for same := 0; same < 3; same++ {
		if f, err = s.ask(w, "$JS.API.CONSUMER.INFO.S."+consumer, ""); err != nil {
			return f, err
		}
		if now := moments.ReplaceAllString(clusterMembers.ReplaceAllString(f.body, ""), ""); now != last {
			last, same = now, 0
		}
		time.Sleep(2 * time.Millisecond)
	}
	return f, nil
}

// none shows what comes in a box within a time: nothing, if all is well.
func (s *stepper) none(w *wire, rest string) error {
	a := cut(rest, 1)
	pause, err := time.ParseDuration(a[1])
	if err != nil {
		return err
	}
	b := s.box(w, a[0])
	for end := time.After(pause); ; {
		select {
		case f := <-b.frames:
			if !strings.HasPrefix(f.header, "NATS/1.0 100 Idle Heartbeat") {
				s.show(a[0]+" also: ", f)
			}
		case <-end:
			return nil
		}
	}
}

// answer acknowledges a message: rest is a box, the message's number in it (from the end if
// it is negative) and the text.
func (s *stepper) answer(w *wire, rest string, confirm bool) error {
	a := cut(rest, 2)
	to, err := s.replyOf(w, a[0], a[1])
	if err != nil {
		return err
	}
	if !confirm {
		w.publish(to, "", "", a[2])
		return w.sync()
	}
	f, err := s.ask(w, to, a[2])
	if err == nil {
		s.show("", f)
	}
	return err
}

// accountHash is what the second form of acknowledgement subjects has of an account.
func accountHash(name string) string {
	const digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	sum := sha256.Sum256([]byte(name))
	for i := range sum[:8] {
		sum[i] = digits[sum[i]%62]
	}
	return string(sum[:8])
}

// replyOf is the reply subject of a message that a box got.
func (s *stepper) replyOf(w *wire, box, number string) (string, error) {
	b := s.box(w, box)
	n, err := strconv.Atoi(strings.TrimPrefix(number, "~"))
	switch {
	case number[0] == '~' && len(b.got) > 0:
		n = n%len(b.got) + 1
	case n < 0:
		n += len(b.got) + 1
	}
	if err != nil || n < 1 || n > len(b.got) {
		return "", fmt.Errorf("%s has %d messages, no %q", box, len(b.got), number)
	}
	return b.got[n-1].reply, nil
}

// Numbers and texts that differ between two runs.
var (
	nanoseconds = regexp.MustCompile(`\b1[6-9]\d{17}\b`)
	moments     = regexp.MustCompile(`"` + time.Now().UTC().Format("2006-") + `\d\d-\d\dT[^"]*"`)
	identifier  = regexp.MustCompile(`\b[0-9A-Za-z]{22}\b`)
	remaining   = regexp.MustCompile(`"(pause_remaining|ack_time|rtt)":\d+`)
	versions    = regexp.MustCompile(`"metadata":\{"_nats\.[^}]*\}|"client":\{[^}]*\}`)
	// configuration is that of an asset, without objects but its metadata.
	configuration = regexp.MustCompile(`"created":"[^"]*","config":\{[^{}]*(\{[^{}]*\}[^{}]*)*\},`)
	// uncertain is what nats-server shows differently, depending on what it has looked for before a
	// purge, and of messages that were delivered as often as allowed.
	uncertain = regexp.MustCompile(`"ack_floor":\{[^}]*\},|"num_redelivered":\d+,|"stream_seq":\d+,?`)
	state     = regexp.MustCompile(`,"(delivered|num_ack_pending|state)":`)
	flowReply = regexp.MustCompile(`(\$JS\.FC\.\S+\.)[^. ]+ `)
)

// show writes a message down.
func (s *stepper) show(prefix string, f frame) {
	text := f.subject
	if f.subject == "I.answers" {
		text = ""
	}
	if f.reply != "" {
		text += " ← " + f.reply + " "
	}
	if f.header != "" {
		text += " " + strings.ReplaceAll(strings.TrimSpace(f.header), "\r\n", " | ")
	}
	if len(f.body) > 3000 && !json.Valid([]byte(f.body)) {
		f.body = fmt.Sprintf("%d bytes", len(f.body))
	}
	text = flowReply.ReplaceAllString(text+" "+f.body, "${1}F ")
	text = nanoseconds.ReplaceAllString(text, "T")
	text = moments.ReplaceAllString(text, `"T"`)
	text = remaining.ReplaceAllString(text, `"$1":0`)
	text = versions.ReplaceAllString(text, "…")
	text = state.ReplaceAllString(text, ",\n    \"$1\":")
	text = identifier.ReplaceAllStringFunc(text, s.name)
	s.out.WriteString(prefix + strings.TrimSpace(text) + "\n")
}

// name replaces an identifier by a short one, the same for each time it comes.
func (s *stepper) name(id string) string {
	for shown, real := range s.ids {
		if real == id {
			return shown
		}
	}
	shown := fmt.Sprintf("id%d", len(s.ids))
	s.ids[shown] = id
	return shown
}
