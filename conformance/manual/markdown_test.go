package manual

import (
	"fmt"
	"strings"
	"testing"
)

const sample = "# Title\n\n    one   # a comment\n    two \\\n      continued\n\n" +
	"1. An item\n   that goes on:\n\n       three\n\n    still the item\n\n" +
	"## Files\n\n```\n# a.conf\nport: 4222\n\nhttp: 8222\n```\n\nText\n    that is indented\n\n" +
	"```sh\n# only a comment\ncat <<'END'\nfour\nEND\nfive\n```\n"

func TestParse(t *testing.T) {
	check := func(want string, headings ...string) {
		t.Helper()
		var got strings.Builder
		for _, c := range parse(sample, headings) {
			fmt.Fprintf(&got, "%d %s%q; ", c.line, c.file, c.text)
		}
		if got.String() != want {
			t.Errorf("got  %s\nwant %s", &got, want)
		}
	}
	title := `3 "one   # a comment"; 4 "two \\\n  continued"; 10 "three"; `
	files := `17 a.conf"# a.conf\nport: 4222\n\nhttp: 8222\n"; 28 "cat <<'END'\nfour\nEND"; 31 "five"; `
	check(title + files)
	check(title, "Title")
	check(files, "Files")
}

func TestPortsAreReplaced(t *testing.T) {
	p := &Page{t: t, ports: map[int]int{}}
	const text = `port: 4222, http: 8222, listen: "127.0.0.1:6222" -p 5222 ws://host:8080 --count 1000 max_payload: 4096 rsa:2048`
	p.findPorts(text)
	if len(p.ports) != 5 {
		t.Errorf("ports: %v", p.ports)
	}
	want := fmt.Sprintf(`port: %d, http: %d, listen: "127.0.0.1:%d" -p %d ws://host:%d --count 1000 max_payload: 4096 rsa:2048`,
		p.Port(4222), p.Port(8222), p.Port(6222), p.Port(5222), p.Port(8080))
	if got := p.adapt(text); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
