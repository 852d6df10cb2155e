package topic

import (
	"slices"
	"strings"
	"testing"

	"peregrine/codec/mqtt"
	"peregrine/sublist"
)

var subjects = map[string]string{
	"foo": "foo", "/": "/./", "//": "/././", "/foo": "/.foo", "//foo": "/./.foo", "foo/": "foo./", "bar//": "bar././",
	"/foo/bar/": "/.foo.bar./",
	"///foo///": "/././.foo./././", "foo//bar": "foo./.bar", "foo///bar": "foo././.bar", ".": "//", "..": "////", "./": "//./",
	".foo.":       "//foo//",
	"foo.bar/baz": "foo//bar.baz", "foo../bar/.": "foo////.bar.//", "//.foo.//": "/././/foo//././", "spBv1.0/x": "spBv1//0.x",
	"a b": "a/20b", " ": "/20", ".20": "//20", "/20": "/.20", "*/>": "/2A./3E", "a*/>b": "a*.>b",
}

func TestNames(t *testing.T) {
	for name, want := range subjects {
		subject, ok := AppendSubject(nil, []byte(name))
		if back, valid := AppendName(nil, subject); !ok || !valid || string(subject) != want || string(back) != name {
			t.Errorf("%q becomes %q (%t) and then %q (%t), want %q", name, subject, ok, back, valid, want)
		}
	}
	for _, name := range []string{"", "+", "a/#", "a+", "a\t", "\r", "\n", "\f", "\x7f", strings.Repeat(".", SubjectMax/2+1)} {
		if _, ok := AppendSubject(nil, []byte(name)); ok {
			t.Errorf("%.20q is accepted", name)
		}
	}
	for _, subject := range []string{"/", "a+", "#", "\xff", "a\x00"} {
		if _, ok := AppendName(nil, []byte(subject)); ok {
			t.Errorf("%q has a topic", subject)
		}
	}
}

func TestFilters(t *testing.T) {
	for text, want := range map[string]string{
		"+": "*", "#": ">", "/+": "/.*", "/#": "/.>", "+/": "*./", "foo/#": "foo.> foo", "foo/+/bar": "foo.*.bar", "foo//#": "foo./.> foo./",
		"foo//+//bar": "foo./.*./.bar", "foo/bar.baz/#": "foo.bar//baz.> foo.bar//baz", "foo/+/": "foo.*./", "foo/>": "foo./3E",
		"*/>/a":          "/2A./3E.a",
		"$share/g h/a/+": "a.* g/20h#mqtt-9919aa164e8d3371", "$share": "$share",
		"": "", "a/#/b": "", "a#": "", "+a": "", "$MQTT/#": "", "$share/g/$MQTT/a": "", "$share/g": "", "$share//a": "", "$share/+/a": "",
	} {
		got := ""
		if f, ok := ParseFilter(text); ok {
			got = strings.TrimSpace(strings.Join(append(f.Subjects(), f.Group), " "))
		}
		if got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

// matches is the rule of the standard.
func matches(filter, name string) bool {
	if name[0] == '$' && (filter[0] == '+' || filter[0] == '#') {
		return false
	}
	levels := strings.Split(name, "/")
	for i, level := range strings.Split(filter, "/") {
		if level == "#" {
			return true
		}
		if i == len(levels) || (level != "+" && level != levels[i]) {
			return false
		}
	}
	return len(levels) == strings.Count(filter, "/")+1
}

// FuzzMatching checks that a topic survives the conversion, and that subjects match exactly where topics do.
func FuzzMatching(f *testing.F) {
	for name := range subjects {
		f.Add("+/#", name)
		f.Add(name, name)
		f.Add("*/>", name)
	}
	f.Fuzz(func(t *testing.T, text, name string) {
		subject, ok := AppendSubject(nil, []byte(name))
		if !ok || !mqtt.ValidText([]byte(name)) {
			return
		}
		if back, _ := AppendName(nil, subject); string(back) != name || !sublist.IsValidPublishSubject(subject) {
			t.Fatalf("%q becomes %q and then %q", name, subject, back)
		}
		filter, ok := ParseFilter(text)
		if ok && !sublist.IsValidSubject(filter.Subject) {
			t.Fatalf("%q becomes %q", text, filter.Subject)
		}
		if !ok || filter.Group != "" {
			return
		}
		got := slices.ContainsFunc(filter.Subjects(), func(p string) bool { return sublist.SubsetMatch(subject, p) && !Hides(p, subject) })
		if got != matches(text, name) {
			t.Fatalf("%q and %q: the subjects %q and %q say %t", text, name, filter.Subjects(), subject, got)
		}
	})
}
