package jetstream

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// A rule is a setting of a stream with a message that the setting concerns. Before that message, the
// stream gets two plain ones on the subjects a and b; the first has the id "first". NAME stands for the
// stream's name, which is also the first token of its subjects.
type rule struct {
	config  string // members of the stream's configuration
	origin  string // members of the configuration of the stream through which the messages come
	second  string // header of the message on b
	subject string // default a
	header  string // lines, separated by semicolons
	payload string
}

const (
	rollups   = `"allow_rollup_hdrs":true`
	lifetimes = `"allow_msg_ttl":true`
	schedules = `"allow_msg_schedules":true`
	late      = "Nats-Schedule: @at 2200-01-01T00:00:00Z;Nats-Schedule-Target: NAME.a"
)

var rules = map[string]rule{
	"plain":              {header: "Own: 1"},
	"rollup subject":     {config: rollups, origin: rollups, header: "Nats-Rollup: sub"},
	"rollup all":         {config: rollups, origin: rollups, header: "Nats-Rollup: all"},
	"rollup in capitals": {config: rollups, origin: rollups, header: "Nats-Rollup: SUB"},
	"rollup not allowed": {origin: rollups, header: "Nats-Rollup: sub"},
	"rollup invalid":     {config: rollups, origin: rollups, header: "Nats-Rollup: some"},
	"rollup when full":   {config: rollups + `,"discard":"new","max_msgs":2`, origin: rollups, subject: "c", header: "Nats-Rollup: sub"},
	"rollup, no delete":  {config: rollups + `,"deny_delete":true`, origin: rollups, header: "Nats-Rollup: sub"},
	"no purge":           {config: `"deny_purge":true`, origin: rollups, header: "Nats-Rollup: all"},
	"ttl":                {config: lifetimes, origin: lifetimes, header: "Nats-TTL: 1h"},
	"ttl never":          {config: lifetimes, origin: lifetimes, header: "Nats-TTL: never"},
	"ttl ends":           {config: lifetimes, origin: lifetimes, header: "Nats-TTL: 1s"},
	"ttl not allowed":    {origin: lifetimes, header: "Nats-TTL: 1h"},
	"ttl below marker":   {config: lifetimes + `,"subject_delete_marker_ttl":7200000000000`, origin: lifetimes, header: "Nats-TTL: 1h"},
	"duplicate":          {config: `"duplicate_window":60000000000`, origin: `"duplicate_window":100000000`, header: "Nats-Msg-Id: first"},
	"expected sequence":  {header: "Nats-Expected-Last-Sequence: 2"},
	"wrong sequence":     {header: "Nats-Expected-Last-Sequence: 1"},
	"expected subject":   {header: "Nats-Expected-Last-Subject-Sequence: 1"},
	"wrong stream":       {header: "Nats-Expected-Stream: other"},
	"wrong id":           {header: "Nats-Expected-Last-Msg-Id: other"},
	"source header":      {header: "Nats-Stream-Source: X 7 > > a"},
	"increment":          {header: "Nats-Incr: +1"},
	"schedule":           {origin: schedules, subject: "s", header: late},
	"end of a schedule":  {config: rollups, origin: schedules, second: late, header: "Nats-Schedule-Next: purge;Nats-Scheduler: NAME.b"},
	"max_msgs":           {config: `"max_msgs":2`},
	"max_bytes":          {config: `"max_bytes":650`, payload: strings.Repeat("x", 500)},
	"per subject":        {config: `"max_msgs_per_subject":1`},
	"discard new":        {config: `"discard":"new","max_msgs":2`},
	"discard by subject": {config: `"discard":"new","discard_new_per_subject":true,"max_msgs_per_subject":1`},
	"max_msg_size":       {config: `"max_msg_size":300`, payload: strings.Repeat("x", 400)},
	"sealed":             {config: `"sealed":true`},
	"transform":          {config: `"subject_transform":{"src":"NAME.a","dest":"NAME.moved"}`},
	"republish":          {config: `"republish":{"src":">","dest":"again.>"}`},
	"no interest":        {config: `"retention":"interest"`},
	"work queue":         {config: `"retention":"workqueue"`},
	"memory":             {config: `"storage":"memory",` + rollups, origin: rollups, header: "Nats-Rollup: sub"},
}

// ways bring the messages of a rule into the stream of a cell.
var ways = map[string]func(c *cell){
	"publish": func(c *cell) { c.direct("", c.rule.header) },
	"atomic": func(c *cell) {
		c.direct(`"allow_atomic":true`, c.rule.header+";Nats-Batch-Id: b;Nats-Batch-Sequence: 1;Nats-Batch-Commit: 1")
	},
	"fast": func(c *cell) {
		c.fast = true
		c.direct(`"allow_batched":true`, c.rule.header)
	},
	"schedule": func(c *cell) {
		header := strings.NewReplacer("Nats-TTL", "Nats-Schedule-TTL", "Nats-Rollup", "Nats-Schedule-Rollup").Replace(c.rule.header)
		if c.rule.subject == "" {
			c.rule.subject, header = "s", header+";Nats-Schedule: @at 2020-01-01T00:00:00Z;Nats-Schedule-Target: NAME.a"
		}
		c.direct(schedules, header)
	},
	"mirror": func(c *cell) { c.copies(`"mirror":{"name":"NAME_O"}`) },
	"source": func(c *cell) { c.copies(`"sources":[{"name":"NAME_O"}]`) },
	"update": func(c *cell) {
		c.fill()
		c.request("STREAM.UPDATE.NAME", config("NAME", ownSubjects, c.rule.config))
		c.again()
	},
	"restore": func(c *cell) {
		c.fill()
		_, archive := backup(c.t, c.nc, c.name)
		c.request("STREAM.DELETE.NAME", "")
		refused := c.restore(archive)
		c.note(refused)
		if refused != "" {
			c.ask("STREAM.DELETE.NAME", "") // nats-server keeps what it has restored so far
			return
		}
		c.again()
	},
}

// restoring keeps a restore apart from all requests that add or remove a stream. A restore in nats-server reads the account's map of
// streams without its lock, and the process dies if that map changes meanwhile.
var restoring sync.RWMutex

// TestWays covers the table of ways into a stream against its rules. In each cell, both servers give
// the same answers and end with the same messages.
func TestWays(t *testing.T) {
	t.Parallel()
	reference, peregrine := begin(t, harness.Reference), begin(t, harness.Peregrine)
	var all sync.WaitGroup
	defer all.Wait()
	for way, run := range ways {
		for title, r := range rules {
			if title == "rollup when full" && (way == "update" || way == "restore") {
				continue // their second rollup replaces the first, which only Peregrine accepts
			}
			all.Go(func() {
				t.Run(way+"/"+title, func(t *testing.T) {
					name := regexp.MustCompile(`\W+`).ReplaceAllString(way+"_"+title, "_")
					want, got := &cell{t: t, nc: reference, name: name, rule: r}, &cell{t: t, nc: peregrine, name: name, rule: r}
					for _, c := range []*cell{want, got} {
						c.republished = harness.Subscribe(t, c.nc, "again."+name+".>", "")
						run(c)
					}
					if way == "schedule" && title == "no interest" { // nats-server removes the schedule before it is due
						harness.Poll(t, "the schedule has fired", func() bool { return strings.Contains(got.outcome(), "Messages:0 First:5 Last:4") })
						return
					}
					if way == "source" && title == "duplicate" { // nats-server drops a message that its origin has stored
						harness.Poll(t, "the third copy", func() bool { return got.state().Last == 3 })
						return
					}
					converge(t, want, got)
				})
			})
		}
	}
}

// ownRefusal turns nats-server's error for a wrong id in a fast batch into that of other publishes. differences.md lists it.
var ownRefusal = strings.NewReplacer(`503,"err_code":10077,"description":"last msgid mismatch: \"other\" vs \"\""`,
	`400,"err_code":10070,"description":"wrong last msg ID: "`)

// converge waits until both cells are equal, and remain so for a while. Nothing announces that a
// copy or a schedule was refused.
func converge(t *testing.T, want, got *cell) {
	const rest = 3 * harness.Quiet
	var last string
	for end := time.Now().Add(*patience); ; time.Sleep(rest) {
		a, b := ownRefusal.Replace(want.outcome()), got.outcome()
		settled := a == b && !strings.Contains(a, "Nats-TTL: 1s")
		switch {
		case settled && a == last:
			return
		case !settled && time.Now().After(end):
			t.Fatalf("outcomes differ, or a message does not expire\nreference:\n%s\nperegrine:\n%s", a, b)
		}
		last = ""
		if settled {
			last = a
		}
	}
}

// cell is one way with one rule on one server.
type cell struct {
	t           *testing.T
	nc          *nats.Conn
	name        string
	rule        rule
	fast        bool
	republished *nats.Subscription
	answers     []string
}

const ownSubjects = `"subjects":["NAME.*"]`

// config joins members to a configuration.
func config(name string, members ...string) string {
	members = slices.DeleteFunc(append(members, `"name":"`+name+`"`), func(m string) bool { return m == "" })
	return "{" + strings.Join(members, ",") + "}"
}

func (c *cell) named(text string) string { return strings.ReplaceAll(text, "NAME", c.name) }
func (c *cell) note(answer string)       { c.answers = append(c.answers, answer) }

func (c *cell) ask(endpoint, body string) []byte {
	c.t.Helper()
	if strings.HasPrefix(endpoint, "STREAM.CREATE.") || strings.HasPrefix(endpoint, "STREAM.DELETE.") {
		restoring.RLock()
		defer restoring.RUnlock()
	}
	m, err := c.nc.Request(c.named("$JS.API."+endpoint), []byte(c.named(body)), harness.Patience)
	if err != nil {
		c.t.Fatalf("%s: %v", endpoint, err)
	}
	return m.Data
}

func (c *cell) restore(archive []byte) (refused string) {
	restoring.Lock()
	defer restoring.Unlock()
	return tryRestore(c.t, c.nc, c.name, c.named(config("NAME", ownSubjects, c.rule.config)), archive)
}

// request notes the error of a request, and reports whether there was none.
func (c *cell) request(endpoint, body string) bool {
	problem := errorOf(c.t, c.ask(endpoint, body))
	c.note(endpoint + " " + problem)
	return problem == ""
}

// errorOf returns the error in an answer of the API, or "".
func errorOf(t *testing.T, body []byte) string {
	t.Helper()
	var answer struct{ Error object }
	if err := json.Unmarshal(body, &answer); err != nil {
		t.Fatalf("%s: %v", body, err)
	}
	if answer.Error == nil {
		return ""
	}
	return fmt.Sprint(answer.Error)
}

// publish notes the answer to a message. The last answer of a fast batch is its acknowledgement.
func (c *cell) publish(subject, header, payload string, fast bool) {
	m := &nats.Msg{Subject: c.name + "." + subject, Reply: c.nc.NewInbox(), Data: []byte(payload), Header: nats.Header{}}
	for line := range strings.SplitSeq(c.named(header), ";") {
		if key, value, ok := strings.Cut(line, ": "); ok {
			m.Header.Add(key, value)
		}
	}
	if fast {
		m.Reply += ".10.fail.1.2.$FI"
	}
	answers := harness.Subscribe(c.t, c.nc, m.Reply, "")
	defer answers.Unsubscribe()
	if err := c.nc.PublishMsg(m); err != nil {
		c.t.Fatal(err)
	}
	for {
		answer, err := answers.NextMsg(*patience)
		if err != nil {
			c.note(err.Error())
			return
		}
		if !strings.Contains(string(answer.Data), `"type":`) {
			c.note(regexp.MustCompile(`"batch":"\w+"`).ReplaceAllString(string(answer.Data), "batch"))
			return
		}
	}
}

// create makes the cell's stream, and calls first. Only an update can seal a stream, which follows then.
func (c *cell) create(first func(), members ...string) bool {
	sealed := strings.Contains(c.rule.config, "sealed")
	whole := config("NAME", append(members, c.rule.config)...)
	if !c.request("STREAM.CREATE.NAME", strings.Replace(whole, `"sealed":true`, `"sealed":false`, 1)) {
		return false
	}
	first()
	if sealed {
		c.request("STREAM.UPDATE.NAME", whole)
	}
	return true
}

func (c *cell) prelude() {
	c.publish("a", "Nats-Msg-Id: first", "one", false)
	c.publish("b", c.rule.second, "two", false)
}

func (c *cell) probe(header string) {
	subject := c.rule.subject
	if subject == "" {
		subject = "a"
	}
	c.publish(subject, header, c.rule.payload, c.fast)
}

// forgetID waits until the stream in front has forgotten the first message's id.
func (c *cell) forgetID() {
	if strings.Contains(c.rule.origin, "duplicate_window") {
		time.Sleep(time.Second) // nats-server forgets ids by a timer, and nothing shows that but a publish
	}
}

func (c *cell) direct(members, header string) {
	if c.create(c.prelude, ownSubjects, members) {
		c.probe(header)
	}
}

// copies publishes to an origin. The stream has the first messages before the last one may remove them.
func (c *cell) copies(members string) {
	c.request("STREAM.CREATE.NAME_O", config("NAME_O", ownSubjects, c.rule.origin))
	created := c.create(func() {
		c.prelude()
		if !poll.Within(harness.Patience, harness.Quiet, func() bool { return c.state().Last >= 2 }) {
			c.t.Fatal("nothing is copied")
		}
	}, members)
	if created {
		c.forgetID()
		c.probe(c.rule.header)
	}
}

// fill gives the stream all messages without the rule.
func (c *cell) fill() {
	c.request("STREAM.CREATE.NAME", config("NAME", ownSubjects, c.rule.origin))
	c.prelude()
	c.forgetID()
	c.probe(c.rule.header)
}

// again shows whether the rule holds from now on.
func (c *cell) again() {
	if !strings.Contains(c.rule.origin, "duplicate_window") { // it would be a race whether the first id is forgotten
		c.probe(c.rule.header)
	}
}

type cellState struct {
	Messages int
	First    int `json:"first_seq"`
	Last     int `json:"last_seq"`
}

func (c *cell) state() cellState {
	var info struct{ State cellState }
	if err := json.Unmarshal(c.ask("STREAM.INFO.NAME", ""), &info); err != nil {
		c.t.Fatal(err)
	}
	return info.State
}

// outcome has all answers, the stream's messages, and the number of republished ones.
func (c *cell) outcome() string {
	st := c.state()
	republished, _, _ := c.republished.Pending()
	text := fmt.Sprintf("%s\n%+v, republished %d\n", strings.Join(c.answers, "\n"), st, republished)
	for seq := max(st.First, 1); seq <= st.Last; seq++ {
		var answer struct {
			Message *struct {
				Subject    string
				Hdrs, Data []byte
			}
		}
		if err := json.Unmarshal(c.ask("STREAM.MSG.GET.NAME", fmt.Sprintf(`{"seq":%d}`, seq)), &answer); err != nil {
			c.t.Fatal(err)
		}
		if m := answer.Message; m != nil {
			lines := map[string]bool{} // the client sends them in any order
			for line := range strings.SplitSeq(string(m.Hdrs), "\r\n") {
				lines[withoutIdentity(line)] = true
			}
			text += fmt.Sprintf("%d %s %q %.20q\n", seq, m.Subject, slices.Sorted(maps.Keys(lines)), m.Data)
		}
	}
	return text
}
