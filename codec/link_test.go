package codec

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

// describe shows all parts of a frame that its verb has.
func describe(f *LinkFrame) string {
	names := [...]string{"none", "info", "connect", "ping", "pong", "ok", "err", "msg", "sub", "unsub", "on", "off"}
	out := names[f.Verb]
	add := func(name string, b []byte) {
		if b != nil {
			out += fmt.Sprintf(" %s=%s", name, b)
		}
	}
	switch f.Verb {
	case LinkInfo, LinkConnect, LinkErr:
		add("arg", f.Arg)
	case LinkMsg, LinkSub, LinkUnsub, LinkAccountOn, LinkAccountOff:
		add("origin", f.Origin)
		add("account", f.Account)
		add("subject", f.Subject)
		add("queue", f.Queue)
		if f.Weight != 0 {
			out += fmt.Sprintf(" weight=%d", f.Weight)
		}
	}
	if f.Verb == LinkMsg {
		add("reply", f.Reply)
		for all := f.Groups; len(all) > 0; {
			var name []byte
			name, all = all.Next()
			add("group", name)
		}
		add("header", f.Header())
		add("body", f.Body())
		if f.Tail != nil {
			out += " canonical"
		}
	}
	return out
}

// parseAll offers b to a parser in pieces: first up to each of cuts, then all of it.
func parseAll(p *LinkParser, b []byte, cuts ...int) (out []string) {
	at := 0
	for _, cut := range append(cuts, len(b)) {
		for at < cut {
			var f LinkFrame
			n, err := p.Next(b[at:cut], &f)
			if err != nil {
				return append(out, "error")
			}
			if n == 0 {
				break
			}
			out = append(out, describe(&f))
			at += n
		}
	}
	return out
}

var linkTranscripts = []struct {
	name    string
	parser  LinkParser
	in      string
	want    []string
	refused bool // the last line is an error
}{
	{name: "route", parser: LinkParser{Dialect: Route}, in: "INFO {\"a\":1} \r\nCONNECT {}\r\nPING\r\npong\r\n" +
		"RS+ ACC foo.*\r\nRS+ ACC foo q 3\r\nRS- ACC foo.*\r\nRS- ACC foo q\r\nLS+ LC ACC bar q 2\r\nLS- LC ACC bar q\r\n" +
		"RMSG ACC foo 2\r\nhi\r\nRMSG ACC foo rep.1 2\r\nhi\r\nRMSG ACC foo | q1 q2 2\r\nhi\r\nRMSG ACC foo + rep.2 q1 q2 0\r\n\r\n" +
		"HMSG ACC foo + r q 12 14\r\nNATS/1.0\r\n\r\nhi\r\nHMSG ACC foo r 12 14\r\nNATS/1.0\r\n\r\nhi\r\nLMSG LC ACC up + r.1 q 0 1\r\n" +
		"x\r\nLMSG LC ACC up 0 1\r\nx\r\n" +
		"RMSG ACC  foo\t1\r\nx\r\n-ERR 'Stale Connection'\r\n",
		want: []string{
			`info arg={"a":1}`, "connect arg={}", "ping", "pong",
			"sub account=ACC subject=foo.*", "sub account=ACC subject=foo queue=q weight=3", "unsub account=ACC subject=foo.*",
			"unsub account=ACC subject=foo queue=q",
			"sub origin=LC account=ACC subject=bar queue=q weight=2", "unsub origin=LC account=ACC subject=bar queue=q",
			"msg account=ACC subject=foo body=hi canonical", "msg account=ACC subject=foo reply=rep.1 body=hi canonical",
			"msg account=ACC subject=foo group=q1 group=q2 body=hi", "msg account=ACC subject=foo reply=rep.2 group=q1 group=q2 body=",
			"msg account=ACC subject=foo reply=r group=q header=NATS/1.0\r\n\r\n body=hi",
			"msg account=ACC subject=foo reply=r header=NATS/1.0\r\n\r\n body=hi canonical",
			"msg origin=LC account=ACC subject=up reply=r.1 group=q body=x", "msg origin=LC account=ACC subject=up body=x",
			"msg account=ACC subject=foo body=x", "err arg='Stale Connection'",
		}},
	{name: "route of one account", parser: LinkParser{Dialect: Route, OneAccount: true},
		in:   "RS+ foo q 1\r\nRMSG foo r 1\r\nx\r\nLS+ LC foo\r\n",
		want: []string{"sub subject=foo queue=q weight=1", "msg subject=foo reply=r body=x canonical", "sub origin=LC subject=foo"}},
	{name: "gateway", parser: LinkParser{Dialect: Gateway},
		in: "A+ ACC\r\nA- ACC\r\nRS+ ACC foo q 1\r\nRS- ACC foo\r\nHMSG ACC bar | q 12 13\r\nNATS/1.0\r\n\r\nx\r\n",
		want: []string{"on account=ACC", "off account=ACC", "sub account=ACC subject=foo queue=q weight=1", "unsub account=ACC subject=foo",
			"msg account=ACC subject=bar group=q header=NATS/1.0\r\n\r\n body=x"}},
	{name: "gateway, from a leaf node", parser: LinkParser{Dialect: Gateway}, in: "LMSG _ ACC up + r.1 q 0 1\r\nx\r\n",
		want: []string{"msg origin=_ account=ACC subject=up reply=r.1 group=q body=x"}},
	{name: "leaf node", parser: LinkParser{Dialect: LeafNode},
		in: "LS+ foo\r\nLS+ foo q 2\r\nLS- foo q\r\nLMSG bar + r.3 q 1\r\nx\r\nHMSG bar 12 12\r\nNATS/1.0\r\n\r\n\r\n",
		want: []string{"sub subject=foo", "sub subject=foo queue=q weight=2", "unsub subject=foo queue=q",
			"msg subject=bar reply=r.3 group=q body=x", "msg subject=bar header=NATS/1.0\r\n\r\n body= canonical"}},
	{name: "group without weight", in: "RS+ ACC foo q\r\n", refused: true},
	{name: "weight 0", in: "RS+ ACC foo q 0\r\n", refused: true},
	{name: "wrong sign", in: "RMSG ACC foo * r q 2\r\nhi\r\n", refused: true},
	{name: "header longer than message", in: "HMSG ACC foo 3 2\r\nhi\r\n", refused: true},
	{name: "no size", in: "RMSG ACC foo\r\n", refused: true},
	{name: "size below 0", in: "RMSG ACC foo -1\r\n", refused: true},
	{name: "payload longer than its size", in: "RMSG ACC foo 1\r\nhi\r\n", refused: true},
	{name: "payload without a CR at the end of the input", in: "RMSG ACC foo 1\r\nhi", refused: true},
	{name: "verb of another dialect", parser: LinkParser{Dialect: LeafNode}, in: "RS+ ACC foo\r\n", refused: true},
	{name: "verb of a client", in: "SUB foo 1\r\n", refused: true},
	{name: "wrong verb without an end", in: "GET / HTTP/1.1", refused: true},
	{name: "line without an end", in: "RS+ ACC " + strings.Repeat("a", LinkControlLine+10), refused: true},
	{name: "long line", parser: LinkParser{MaxControlLine: 20}, in: "RS+ ACC " + strings.Repeat("a", 20) + "\r\n", refused: true},
	{name: "payload over the limit", parser: LinkParser{MaxPayload: 10}, in: "RMSG ACC foo 11\r\n", refused: true},
}

func TestLinkTranscripts(t *testing.T) {
	for _, c := range linkTranscripts {
		want := c.want
		if c.refused {
			want = append(want, "error")
		}
		check := func(cuts ...int) {
			p := c.parser
			if got := parseAll(&p, []byte(c.in), cuts...); fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
				t.Errorf("%s, cut at %v:\n%q, want\n%q", c.name, cuts, got, want)
			}
		}
		check()
		for cut := range min(len(c.in), 2000) {
			check(cut)
		}
		each := make([]int, min(len(c.in), 2000))
		for i := range each {
			each[i] = i
		}
		check(each...)
	}
}

// The parser reads the lines of the encoders.
func TestLinkEncoders(t *testing.T) {
	for want, line := range map[string][]byte{
		"RS+ A foo\r\n":        AppendRouteSub(nil, "", "A", "foo", "", 1),
		"RS+ A foo q 2\r\n":    AppendRouteSub(nil, "", "A", "foo", "q", 2),
		"RS+ foo q 2\r\n":      AppendRouteSub(nil, "", "", "foo", "q", 2),
		"LS+ LC A foo q 2\r\n": AppendRouteSub(nil, "LC", "A", "foo", "q", 2),
		"RS- A foo q\r\n":      AppendRouteUnsub(nil, "", "A", "foo", "q"),
		"LS- LC A foo\r\n":     AppendRouteUnsub(nil, "LC", "A", "foo", ""),
		"LS+ foo q 1\r\n":      AppendLeafSub(nil, "foo", "q", 1),
		"LS- foo\r\n":          AppendLeafUnsub(nil, "foo", ""),
	} {
		if string(line) != want {
			t.Errorf("%q, want %q", line, want)
		}
	}
}

func TestLinkParserAllocatesNothing(t *testing.T) {
	p := LinkParser{Dialect: Route}
	in := []byte("RMSG ACC foo.bar reply 2\r\nhi\r\n")
	var f LinkFrame
	if n := testing.AllocsPerRun(100, func() { _, _ = p.Next(in, &f) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func fuzzLink(f *testing.F, d Dialect) {
	for _, c := range linkTranscripts {
		if c.parser.Dialect == d && len(c.in) < 4096 {
			f.Add([]byte(c.in), uint16(3), c.parser.OneAccount)
		}
	}
	f.Fuzz(func(t *testing.T, in []byte, cut uint16, one bool) {
		whole, cutUp := LinkParser{Dialect: d, OneAccount: one}, LinkParser{Dialect: d, OneAccount: one}
		want := parseAll(&whole, bytes.Clone(in))
		at := int(cut) % (len(in) + 1)
		if got := parseAll(&cutUp, in, at); fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
			t.Errorf("cut at %d: %q, otherwise %q", at, got, want)
		}
	})
}

func FuzzRoute(f *testing.F)    { fuzzLink(f, Route) }
func FuzzGateway(f *testing.F)  { fuzzLink(f, Gateway) }
func FuzzLeafNode(f *testing.F) { fuzzLink(f, LeafNode) }
