package server

import (
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"peregrine/account"
	"peregrine/sublist/transform"
)

// Messages whose control lines repeat, taken as runs, and others to many subjects,
// taken as series, reach every kind of receiver as if each had come alone: whole, in
// order, as often as allowed.
func TestRunsAreMessages(t *testing.T) {
	for _, change := range []func(o *Options){
		nil,
		func(o *Options) { o.Loops = 1 },
		func(o *Options) { o.MaxPending, o.MaxPayload = 4<<10, 1<<10 }, // always near the limit
	} {
		for seed := range uint64(8) {
			t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { testRuns(t, seed, seed%2 == 1, change) })
		}
	}
}

type runReceiver struct {
	*client
	matches func(subject string) bool
	sid     string
	max     int
	headers bool
	want    strings.Builder
	got     int
}

// testRuns publishes runs of up to 128 messages or, if varied is set, mostly messages that
// differ from the one before.
func testRuns(t *testing.T, seed uint64, varied bool, change func(o *Options)) {
	rng := rand.New(rand.NewPCG(seed, 1))
	s, _ := startServer(t, change)
	small := s.options().MaxPending < 1<<20
	pub := connect(t, s)
	all := func(string) bool { return true }
	receivers := []*runReceiver{
		{matches: func(s string) bool { return s == "run.a" }, sid: "1", headers: true},
		{matches: all, sid: "22", headers: true},
		{matches: all, sid: "without.headers", headers: false},
		{matches: func(s string) bool { return s == "run.b" }, sid: "m", max: 50 + rng.IntN(200), headers: true},
		{matches: all, sid: "any", max: 50 + rng.IntN(200), headers: true},
		{matches: func(s string) bool { return s == "run.c" }, sid: "q", headers: true},
	}
	subjects := []string{"run.a", "run.>", "run.*", "run.b", "run.*", "run.c group"}
	for i, r := range receivers {
		r.client = connect(t, s)
		r.send(fmt.Sprintf(`CONNECT {"verbose":false,"headers":%t,"no_responders":false}`+"\r\n", r.headers))
		r.send(fmt.Sprintf("SUB %s %s\r\n", subjects[i], r.sid))
		if r.max > 0 {
			r.send(fmt.Sprintf("UNSUB %s %d\r\n", r.sid, r.max))
		}
		r.sync()
	}
	var in strings.Builder
	line, left, number := "", 0, 0
	messages := 4000
	if small {
		messages = 400
	}
	var subject, reply, payload string
	var header bool
	var size, length int
	flush := func() {
		pub.send(in.String())
		in.Reset()
		pub.sync()
		for _, r := range receivers {
			want := r.want.String()
			r.want.Reset()
			got := make([]byte, len(want))
			if _, err := io.ReadFull(r.r, got); err != nil || string(got) != want {
				t.Fatalf("seed %d: receiver %s, %v: got %.200q, want %.200q", seed, r.sid, err, got, want)
			}
		}
	}
	for range messages {
		if left == 0 {
			left = 1 + rng.IntN(1<<rng.IntN(8))
			subject = []string{"run.a", "run.b", "run.c"}[rng.IntN(3)]
			header = rng.IntN(3) == 0
			if varied {
				left, header = 1, rng.IntN(100) < int(seed/2%2)*50+1
				reply = ""
				if seed >= 4 && rng.IntN(2) == 0 {
					reply = "_INBOX." + strings.Repeat("r", 1+rng.IntN(40)) + " "
				}
				if rng.IntN(50) != 0 {
					if rng.IntN(8) == 0 { // most neighbours have frames of the same shape
						length = rng.IntN(20 << rng.IntN(4))
					}
					subject = "run." + strings.Repeat("x", length) + string(rune('d'+rng.IntN(3)))
				}
			}
			if !varied || rng.IntN(8) == 0 || size == 0 {
				size = 6 + rng.IntN(60)
			}
			payload = strings.Repeat("x", size-6)
			line = fmt.Sprintf("PUB %s %s%d\r\n", subject, reply, size)
			if header {
				line = fmt.Sprintf("HPUB %s %s12 %d\r\n", subject, reply, 12+size)
			}
		}
		left--
		number++
		body := fmt.Sprintf("%06d%s", number, payload)
		in.WriteString(line)
		if header {
			in.WriteString("NATS/1.0\r\n\r\n")
		}
		in.WriteString(body + "\r\n")
		for _, r := range receivers {
			if !r.matches(subject) || r.max > 0 && r.got == r.max {
				continue
			}
			r.got++
			switch {
			case header && r.headers:
				fmt.Fprintf(&r.want, "HMSG %s %s %s12 %d\r\nNATS/1.0\r\n\r\n%s\r\n", subject, r.sid, reply, 12+len(body), body)
			default:
				fmt.Fprintf(&r.want, "MSG %s %s %s%d\r\n%s\r\n", subject, r.sid, reply, len(body), body)
			}
		}
		if small && in.Len() > 512 || in.Len() > 20000+rng.IntN(30000) {
			flush()
		}
	}
	flush()
	for _, r := range receivers {
		r.sync() // and nothing more
	}
}

// A mapped subject is mapped in a series, too, even if the match cache knows it as the destination of another mapping.
func TestSeriesAreMapped(t *testing.T) {
	var definitions []*account.Definition
	for _, name := range modelAccounts {
		definitions = append(definitions, account.NewDefinition(name))
	}
	for _, m := range [][2]string{{"m.old", "m.new"}, {"m.older", "m.old"}} {
		definitions[0].Mappings = append(definitions[0].Mappings,
			account.Mapping{Source: m[0], Destinations: []transform.Destination{{Subject: m[1], Weight: 100}}})
	}
	s, _ := startServer(t, withUsers(t, account.Contents{Accounts: definitions, Users: modelUsers()}))
	c := connectAs(t, s, modelAccounts[0])
	c.send("SUB > 1\r\nPUB m.older 0\r\n\r\nPUB plain 0\r\n\r\nPUB m.old 0\r\n\r\nPUB plain 0\r\n\r\nPING\r\n")
	for _, subject := range []string{"m.old", "plain", "m.new", "plain"} {
		if line, _ := c.line(), c.line(); line != "MSG "+subject+" 1 0" {
			t.Fatalf("got %q, want a message to %s", line, subject)
		}
	}
}

// A pedantic client gets an error for each invalid subject, also in a run, and in a series whose subjects the match cache knows.
func TestRunsOfPedanticClient(t *testing.T) {
	s, _ := startServer(t, nil)
	c := connect(t, s)
	const good, bad = "PUB good 0\r\n\r\n", "PUB bad.* 0\r\n\r\n"
	c.send(`CONNECT {"verbose":false,"pedantic":true}` + "\r\n" + strings.Repeat(bad, 5) + strings.Repeat(good+bad, 100) + "PING\r\n")
	refused := 0
	for c.line() != "PONG" {
		refused++
	}
	if refused != 105 {
		t.Errorf("%d errors for 105 invalid subjects", refused)
	}
}
