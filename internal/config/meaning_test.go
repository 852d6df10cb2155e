package config

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/corpus"
)

// fileWith returns a file that sets one option of the table.
func fileWith(path, value string) string {
	key, inner, nested := strings.Cut(path, ".")
	if !nested {
		return key + ": " + value + "\n"
	}
	switch key, isList := strings.CutSuffix(key, "[]"); {
	case key == "accounts" && isList:
		return "accounts { A {\n" + fileWith(inner, value) + "} }\n"
	case isList:
		return key + ": [{\n" + fileWith(inner, value) + "}]\n"
	}
	return key + " {\n" + fileWith(inner, value) + "}\n"
}

func parseComplete(text string) (*Options, error) {
	o, _, err := Parse(text, "n.conf", memoryFiles(nil))
	if err == nil {
		err = o.Complete()
	}
	return o, err
}

func TestUnquotedMinutesAreMinutes(t *testing.T) {
	outcome := func(row Option, value string) any {
		o, _, err := Parse(fileWith(row.Path, value), "n.conf", memoryFiles(nil))
		if err != nil {
			return err.Error()
		}
		got, _ := row.Get(o)
		return got
	}
	minutes := 0
	for _, row := range Table() {
		if !strings.Contains(row.Type, kindDuration) || strings.HasPrefix(row.Type, "list") {
			continue
		}
		got, want := outcome(row, "3m"), outcome(row, `"3m"`)
		if got != want {
			t.Errorf("%s: 3m is %v, and in quotes %v", row.Path, got, want)
		}
		if got == 3*time.Minute {
			minutes++
		}
		if _, _, err := Parse(fileWith(row.Path, "3M"), "n.conf", memoryFiles(nil)); err == nil {
			t.Errorf("%s accepts 3M", row.Path)
		}
	}
	if minutes < 25 {
		t.Errorf("only %d options have become three minutes", minutes)
	}
}

func TestValuesAreNotLost(t *testing.T) {
	o, err := parseComplete("authorization { token: 123ebb }\nwebsocket { port: -1, no_tls: true, authorization { timeout: 10s } }")
	if err != nil {
		t.Fatal(err)
	}
	if token, timeout := o.Authorization.Token, o.WebSocket.Authorization.Timeout; token != "123ebb" || timeout != 10*time.Second {
		t.Errorf("the token is %q, and the timeout %v", token, timeout)
	}
	for text, want := range map[string]string{
		`max_payload: "2MB"`:                                 "max_payload: expected integer, got string: leave the quotes out",
		`jetstream { max_file: "10GB" }`:                     "leave the quotes out",
		`accounts { A { jetstream { max_file: "1GB" } } }`:   "leave the quotes out",
		`max_payload: 1kbb`:                                  "expected integer",
		`jetstream { max_file: 16EB }`:                       "out of the range",
		`jetstream { max_file: "16777216T" }`:                "too big",
		`authorization { user: u, password: [a, b] }`:        "password: expected string, got list",
		`peregrine { stop_timeout: 1M }`:                     "stop_timeout: M is not a unit of time",
		`mqtt { port: -1, authorization { timeout: soon } }`: "invalid duration",
	} {
		if _, err := parseComplete(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestErrorsShowNoGoText(t *testing.T) {
	values := []string{"x", `"x:y"`, "5", "-5", "1.5", "true", "[]", "[5 ]", "[x]", "[{}]", "{}", "{ a: [x] }", "2020-01-01T00:00:00Z"}
	for _, row := range Table() {
		for _, value := range values {
			text := fileWith(row.Path, value)
			if _, err := parseComplete(text); err != nil && corpus.GoText.MatchString(err.Error()) {
				t.Errorf("%s: %s: %v", row.Path, value, err)
			}
		}
	}
}

func TestRefusedReloadsNameKeys(t *testing.T) {
	named := regexp.MustCompile(`^config reload not supported for [a-z][a-z0-9_.\[\]]*[: ]`)
	refusals := 0
	for _, row := range Table() {
		for _, values := range [][2]string{{"true", "false"}, {"5000", "6000"}, {"50s", "55s"}, {"a", "b"}} {
			old, oldErr := parseComplete(fileWith(row.Path, values[0]))
			next, nextErr := parseComplete(fileWith(row.Path, values[1]))
			if oldErr != nil || nextErr != nil {
				continue
			}
			if _, err := Diff(old, next); err != nil {
				refusals++
				if !named.MatchString(err.Error()) || corpus.GoText.MatchString(err.Error()) {
					t.Errorf("%s: %v", row.Path, err)
				}
			}
		}
	}
	if refusals < 50 {
		t.Errorf("only %d reloads were refused", refusals)
	}
}
