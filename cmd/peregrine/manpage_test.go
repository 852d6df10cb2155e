package main

import (
	"regexp"
	"strings"
	"testing"

	"peregrine/internal/config"
)

func TestManualPage(t *testing.T) {
	var stdout, stderr strings.Builder
	if status := run([]string{"help", "man"}, &stdout, &stderr); status != 0 || stderr.Len() > 0 {
		t.Fatalf("status %d: %s", status, &stderr)
	}
	page := stdout.String()
	has := func(text string) {
		t.Helper()
		if !strings.Contains(page, text) {
			t.Errorf("the page lacks %q", text)
		}
	}
	for _, o := range options {
		if o.Part == "" {
			has(roff(spellings(o.Names)))
		}
	}
	for name := range commands {
		has(".SS " + name + "\n.nf\n")
	}
	for _, o := range config.Table() {
		has(".TP\n\\fB" + roff(o.Name()))
	}
	has("\\fBmax_payload\\fP (size)\n")
	has("Usage: peregrine config check")
	has(".SS cluster.tls\nThe keys of \\fBtls\\fP.\n")

	request := regexp.MustCompile(`^\.(TH|SH|SS|TP|B|I|BR|IR|RI|br|nf|fi|nh|ad)( |$)`)
	for line := range strings.SplitSeq(page, "\n") {
		if (strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'")) && !request.MatchString(line) {
			t.Errorf("a formatter drops this line: %s", line)
		}
	}
}

func TestRoff(t *testing.T) {
	if got, want := roff(".a -b\n'c' \\n 5 µs."), "\\&.a \\-b\n\\(aqc\\(aq \\en 5 \\[u00B5]s."; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
