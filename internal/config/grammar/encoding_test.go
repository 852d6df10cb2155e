package grammar

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// inUTF16 returns text as UTF-16 in the given order, with a byte order mark or
// without.
func inUTF16(text string, order binary.AppendByteOrder, mark bool) string {
	if mark {
		text = "\uFEFF" + text
	}
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

// TestEncodings reads one configuration in the forms in which editors save it.
func TestEncodings(t *testing.T) {
	const text = "port: 4222\r\nname: \"café 🐦\"\r\n"
	const want = `port=4222@1:0 name="café 🐦"@2:1`
	for form, src := range map[string]string{
		"UTF-8":                       text,
		"UTF-8 with a mark":           "\uFEFF" + text,
		"UTF-16LE":                    inUTF16(text, binary.LittleEndian, true),
		"UTF-16BE":                    inUTF16(text, binary.BigEndian, true),
		"UTF-16LE without a mark":     inUTF16(text, binary.LittleEndian, false),
		"UTF-16BE without a mark":     inUTF16(text, binary.BigEndian, false),
		"two files joined, two marks": "\uFEFFport: 4222\r\n\uFEFFname: \"café 🐦\"\r\n",
	} {
		got, err := Parse(src, "", Options{})
		// A mark inside the text takes three bytes of its line.
		if err != nil || strings.ReplaceAll(tree(got), "@2:4", "@2:1") != want {
			t.Errorf("%s: %s, %v", form, tree(got), err)
		}
	}
	for src, want := range map[string]string{
		"\xff\xfe\x00\x00p\x00\x00\x00": "f.conf: the file is in UTF-32, save it as UTF-8",
		"\xff\xfep\x00o":                "f.conf: the file is in UTF-16 and ends within a character, save it as UTF-8",
	} {
		if _, err := Parse(src, "f.conf", Options{}); err == nil || err.Error() != want {
			t.Errorf("%q: %v", src, err)
		}
	}
}

// TestWideBlanks: spaces from web pages separate like others, and stay within text.
func TestWideBlanks(t *testing.T) {
	for src, want := range map[string]string{
		"name:\u00a0\"shop\"":                    `name="shop"`,
		"name\u00a0: \"shop\"\u00a0":             `name="shop"`,
		"\u00a0\u00a0name:\u2003shop\u00a0\nb 1": `name="shop" b=1`,
		"port:\u00a04222\u00a0\nb 1":             `port=4222 b=1`,
		"port: 4222\u00a0# comment":              `port=4222`,
		"size: 4kb\u00a0\u200b":                  `size=4096`,
		"on: true\u00a0; b 1":                    `on=true b=1`,
		"a {\u00a0b:\u00a01\u00a0}":              `a={b=1}`,
		"a [\u00a0x\u00a0,\u00a02\u00a0]":        `a=["x" 2]`,
		"name: big\u00a0shop":                    `name="big\u00a0shop"`,
		"name: 4\u00a0you":                       `name="4\u00a0you"`,
		"name: \"\u00a0\"":                       `name="\u00a0"`,
		"include\u00a0x.conf\u00a0\nb 1":         `c=1 b=1`,
		"name: a\u200b":                          `name="a"`,
	} {
		got, err := Parse(src, "", files{"x.conf": "c 1"}.options())
		if err != nil || strings.Join(strings.Fields(withoutPlaces(tree(got))), " ") != strings.Join(strings.Fields(want), " ") {
			t.Errorf("%q: %s, %v", src, tree(got), err)
		}
	}
}

// withoutPlaces removes "@line:column" from a tree.
func withoutPlaces(tree string) string {
	var b strings.Builder
	for i, part := range strings.Split(tree, "@") {
		if i > 0 {
			part = strings.TrimLeft(part, "0123456789:")
		}
		b.WriteString(part)
	}
	return b.String()
}

// TestAdvice: what is accepted and probably not meant is told, once each.
func TestAdvice(t *testing.T) {
	for _, c := range []struct{ src, want string }{
		{"a 1\nb 2", ""},
		{"m { a 1 }\nm { b 2 }", `f.conf:2:1: "m" replaces the block of the same name at f.conf:1:0: the earlier block has no effect`},
		{"m { a 1 }\ninclude more", `more:2:1: "m" replaces the block of the same name at f.conf:1:0: the earlier block has no effect`},
		{"include more\ninclude more", ""},
		{"m {}\nm { b 2 }", ""},
		{"l [1 ,2 ]\nl [3 ]", `f.conf:2:1: "l" replaces the block of the same name at f.conf:1:0: the earlier block has no effect`},
		{"x { m { a 1 }, m { b 2 } }", `f.conf:1:15: "m" replaces the block of the same name at f.conf:1:4: the earlier block has no effect`},
		{"port 1\nport 2", `f.conf:2:1: "port" is set twice: the value in line 1 has no effect`},
		{"port 1\nport 1", ""},
		{"include port\nport 2", ""},
		{"password caf\xe9", "f.conf:1:12: the file is not in UTF-8: clients send other bytes for this character, save the file as UTF-8"},
		{"password \"abc\u200b\"", "f.conf:1:10: the value contains the invisible character U+200B"},
		{"password abc\u200b\nname \"می\u200cخواهم\"", ""},
		{"name “shop”", "f.conf:1:5: the quote “ is part of the value: quotes of configurations are \" and '"},
	} {
		var told []string
		o := files{"more": "# more\nm { b 1 }", "port": "port 1"}.options()
		o.Advise = func(pos Pos, text string) { told = append(told, pos.String()+": "+text) }
		if _, err := Parse(c.src, "f.conf", o); err != nil || strings.Join(told, "\n") != c.want {
			t.Errorf("%q: %q, %v", c.src, told, err)
		}
	}
}

// TestReadFile: a file without an end is read up to the limit.
func TestReadFile(t *testing.T) {
	if content, err := ReadFile("/dev/zero", 1000); err == nil && len(content) != 1001 {
		t.Errorf("%d bytes", len(content))
	}
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, []byte("12345"), 0o600); err != nil {
		t.Fatal(err)
	}
	for max, want := range map[int]string{3: "1234", 5: "12345", 9: "12345"} {
		if content, err := ReadFile(path, max); err != nil || string(content) != want {
			t.Errorf("%d: %q, %v", max, content, err)
		}
	}
	if _, err := ReadFile(path+"x", 1); !os.IsNotExist(err) {
		t.Error(err)
	}
}
