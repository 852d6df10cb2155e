package jetstream

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// A generator makes scripts at random. Nothing in them depends on how long things take.
type generator struct {
	*rand.Rand
	steps     []string
	fast      int    // number of batches that are stored as they come
	retention string // of stream A; nats-server does not do at once what a change of it asks for
	window    bool   // streams have a duplicate window of their own; a change of it may forget ids there
}

func (g *generator) add(format string, args ...any) {
	g.steps = append(g.steps, fmt.Sprintf(format, args...))
}

// one tells in one of n cases.
func (g *generator) one(n int) bool { return g.IntN(n) == 0 }

func choose[T any](g *generator, of ...T) T { return of[g.IntN(len(of))] }

func (g *generator) stream() string { return choose(g, "A", "A", "A", "B") }

func (g *generator) subject(stream string) string {
	return strings.ToLower(stream) + choose(g, ".1", ".1", ".2", ".3", ".1.x")
}

func (g *generator) filter(stream string) string {
	return strings.ToLower(stream) + choose(g, ".1", ".2", ".*", ".>", ".1.x", ".9")
}

// sequence is one script: it begins with a stream and ends with all that is stored.
func (g *generator) sequence() []string {
	g.window = g.one(8)
	g.retention = choose(g, "limits", "limits", "limits", "interest", "workqueue")
	g.add("listen f.>")
	g.add("create A %s", g.config("A"))
	for range 10 + g.IntN(40) {
		g.step()
	}
	g.add("stored A")
	g.add("stored B")
	g.add("api INFO")
	if g.one(3) {
		g.add("backup A")
		g.add("api STREAM.DELETE.A")
		g.add("restore A")
		g.add("stored A")
	}
	if g.retention == "limits" { // other streams lose what is copied
		g.add("create C %s", choose(g, `{"mirror":{"name":"A"}}`, `{"sources":[{"name":"A"}]}`,
			`{"mirror":{"name":"A","subject_transforms":[{"src":"a.>","dest":"c.>"}]}}`,
			`{"sources":[{"name":"A","subject_transforms":[{"src":"a.>","dest":"c.>"}]}]}`))
		g.add("copied C A")
	}
	return g.steps
}

func (g *generator) step() {
	s := g.stream()
	switch g.IntN(43) {
	case 40, 41:
		g.fast++
		g.add("send %s f.%d.0.%s.1.2.$FI %s", g.subject(s), g.fast, choose(g, "fail", "ok"), g.body())
		g.add("hear f.> 1")
	case 42:
		g.add(`loose api CONSUMER.PAUSE.%s.c {"pause_until":"2090-01-01T00:00:00Z"}`, s)
		g.add("loose api CONSUMER.PAUSE.%s.c", s)
	case 0, 1:
		g.add("create %s %s", s, g.config(s))
	case 2, 3, 4:
		g.add("update %s %s", s, g.config(s))
	case 5:
		g.add("api STREAM.DELETE.%s", s)
	case 6, 7:
		g.add("api STREAM.PURGE.%s %s", s, g.purge(s))
	case 8, 9:
		g.add(`api STREAM.MSG.DELETE.%s {"seq":%d}`, s, g.IntN(15))
	case 10, 11:
		g.add("api STREAM.MSG.GET.%s %s", s, g.get(s))
	case 12:
		g.add("ask $JS.API.DIRECT.GET.%s %s", s, g.get(s))
	case 13:
		g.add("ask $JS.API.DIRECT.GET.%s.%s", s, g.subject(s))
	case 14:
		g.add(`api STREAM.INFO.%s {"deleted_details":true,"subjects_filter":"%s"}`, s, g.filter(s))
	case 15:
		g.add("api %s", choose(g, "INFO", "STREAM.NAMES", "STREAM.LIST"))
	case 16:
		// A consumer keeps its filter: other tests change those.
		g.add(`loose consumer %s %s`, s, choose(g,
			`c {"ack_policy":"explicit"}`, `c {"ack_policy":"explicit","max_ack_pending":2}`,
			`p {"ack_policy":"explicit","priority_policy":"prioritized","priority_groups":["g"]}`,
			`d {"ack_policy":"all","filter_subject":"`+strings.ToLower(s)+`.1"}`,
			`e {"ack_policy":"none","filter_subject":"`+strings.ToLower(s)+`.*"}`))
	case 17, 18:
		g.add(`pull %s.%s`, s, choose(g, `c {"no_wait":true}`, `c {"no_wait":true}`, `d {"no_wait":true}`, `e {"no_wait":true}`,
			`p {"no_wait":true,"group":"g","priority":1}`))
		if g.one(2) {
			g.add("settle")
		}
	case 19:
		g.add("api CONSUMER.DELETE.%s.%s", s, choose(g, "c", "d", "e"))
	case 20, 21, 22:
		g.batch(s)
	default:
		g.headers(s, false)
		g.add("ask %s %s", g.subject(s), g.body())
	}
}

func (g *generator) body() string { return choose(g, "", "x", "hello", "<<y*40>>", "<<z*150>>") }

// batch publishes some messages of an atomic batch, mostly in order.
func (g *generator) batch(s string) {
	id, n := choose(g, "p", "q"), 1+g.IntN(4)
	for i := range n {
		seq, end := i+1, "-"
		if i == n-1 {
			end = choose(g, "1", "1", "1", "eob", "-", "x")
		}
		if g.one(12) {
			seq = g.IntN(5)
		}
		if g.one(3) {
			g.headers(s, true)
		}
		g.add("batch %s %d %s %s %s", id, seq, end, g.subject(s), g.body())
	}
}

// headers adds header lines to the next message, none most of the time. Peregrine answers a duplicate before its other checks, and
// nats-server after them. So an id is repeated only where no other check can fail.
func (g *generator) headers(s string, inBatch bool) {
	var lines [][2]string
	for g.one(2) {
		name, value := g.header(s)
		lines = append(lines, [2]string{name, value})
	}
	for _, line := range lines {
		if line[0] == "Nats-Msg-Id" && (len(lines) > 1 || inBatch || g.refuses()) {
			line[1] = fmt.Sprint("new", len(g.steps))
		}
		g.add("header %s: %s", line[0], line[1])
	}
}

// refuses reports whether a stream may refuse a message without conditions.
func (g *generator) refuses() bool {
	return slices.ContainsFunc(g.steps, func(step string) bool {
		return strings.Contains(step, `"sealed"`) || strings.Contains(step, `"max_msg_size"`)
	})
}

func (g *generator) header(s string) (name, value string) {
	seq := fmt.Sprint(g.IntN(12))
	switch g.IntN(16) {
	case 0, 1, 2:
		return "Nats-Msg-Id", choose(g, "1", "2", "3")
	case 3:
		return "Nats-Expected-Stream", choose(g, s, s, "Z")
	case 4:
		return "Nats-Expected-Last-Sequence", seq
	case 5, 6:
		return "Nats-Expected-Last-Subject-Sequence", seq
	case 7:
		return "Nats-Expected-Last-Subject-Sequence-Subject", g.filter(s)
	case 8:
		return "Nats-Expected-Last-Msg-Id", choose(g, "1", "2", "3")
	case 9, 10:
		return "Nats-Rollup", choose(g, "sub", "sub", "all", "x")
	case 11:
		return "Nats-TTL", choose(g, "1h", "never", "100", "x", "0")
	case 12, 13:
		return "Nats-Incr", choose(g, "1", "2", "-5", "x")
	case 14:
		g.add("header Nats-Schedule-Target: %s", g.subject(s))
		return "Nats-Schedule", choose(g, "@at 2090-01-01T00:00:00Z", "@every 5h", "x")
	default:
		return choose(g, "A", "B"), choose(g, "", "b", "c")
	}
}

func (g *generator) purge(s string) string {
	r := object{}
	if g.one(2) {
		r["filter"] = g.filter(s)
	}
	if g.one(3) {
		r["seq"] = g.IntN(20)
	}
	if g.one(4) {
		r["keep"] = g.IntN(4)
	}
	return text(r)
}

func (g *generator) get(s string) string {
	r := object{}
	for len(r) == 0 || g.one(8) {
		switch g.IntN(5) {
		case 0, 1:
			r["seq"] = g.IntN(15)
		case 2:
			r["last_by_subj"] = g.filter(s)
		case 3:
			r["next_by_subj"] = g.filter(s)
		default:
			r["no_hdr"] = g.one(2)
		}
	}
	return text(r)
}

// config is a configuration of a stream on subjects of its own.
func (g *generator) config(s string) string {
	lower := strings.ToLower(s)
	c := object{"subjects": choose(g, []string{lower + ".>"}, []string{lower + ".>"}, []string{lower + ".*"},
		[]string{lower + ".1", lower + ".2"})}
	if s == "A" { // the same storage and retention, or no update would succeed
		c["storage"], c["retention"] = "file", g.retention
	} else {
		c["storage"], c["retention"] = "memory", "interest"
	}
	maybe := func(name string, n int, value any) {
		if g.one(n) {
			c[name] = value
		}
	}
	maybe("max_msgs", 5, g.IntN(8))
	maybe("max_bytes", 6, 60+g.IntN(600))
	maybe("max_msgs_per_subject", 4, 1+g.IntN(3))
	maybe("max_msg_size", 10, 100)
	maybe("discard", 4, "new")
	maybe("discard_new_per_subject", 8, true)
	maybe("allow_rollup_hdrs", 2, true)
	maybe("deny_delete", 20, true)
	maybe("deny_purge", 20, true)
	maybe("allow_direct", 2, true)
	maybe("allow_msg_ttl", 4, true)
	maybe("allow_msg_counter", 8, true)
	maybe("allow_msg_schedules", 6, true)
	maybe("allow_atomic", 2, true)
	maybe("allow_batched", 2, true)
	maybe("republish", 12, object{"src": lower + ".>", "dest": "out." + lower + ".>"})
	maybe("sealed", 40, true)
	maybe("pedantic", 20, true)
	maybe("first_seq", 12, 5)
	maybe("compression", 10, "s2")
	if g.window {
		c["duplicate_window"] = 60e9
	}
	maybe("metadata", 10, object{"a": "b"})
	maybe("subject_transform", 12, object{"src": lower + ".*", "dest": lower + ".t.{{wildcard(1)}}"})
	avoidDifferences(c)
	return text(c)
}

// avoidDifferences removes the settings with which nats-server refuses a change that makes room, or shrinks a sealed stream.
// It also drops the schedules of an interest stream.
func avoidDifferences(c object) {
	if c["retention"] == "interest" {
		delete(c, "allow_msg_schedules")
	}
	replaces := c["allow_rollup_hdrs"] != nil || c["allow_msg_schedules"] != nil
	history := c["max_msgs_per_subject"] != nil
	if c["discard"] != nil && (replaces || history) {
		delete(c, "max_bytes")
	}
	if c["discard"] != nil && (replaces || (history && c["allow_atomic"] != nil)) {
		delete(c, "max_msgs")
	}
	if c["retention"] != "limits" || history {
		delete(c, "sealed")
	}
}

func text(v object) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return strings.ReplaceAll(string(b), `\u003e`, ">")
}
