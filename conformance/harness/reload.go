package harness

import (
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// Reload replaces text in the configuration file of a server, which then reads it.
func Reload(t *testing.T, s *Server, from, to string) {
	t.Helper()
	text, err := os.ReadFile(s.ConfigFile())
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), from) {
		t.Fatalf("no %q in\n%s", from, text)
	}
	if err := os.WriteFile(s.ConfigFile(), []byte(strings.Replace(string(text), from, to, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	const done = `Reloaded server configuration|Failed to reload server configuration`
	before := s.Log.Count(done)
	s.Signal(syscall.SIGHUP)
	s.AwaitCount(done, before+1)
}

var refusedOption = regexp.MustCompile(`(config reload not supported for ).*`)

// WithoutRefusedOption cuts the option off the refusals of a reload. nats-server names a field of its Go structs there, and Peregrine
// the key.
func WithoutRefusedOption(text string) string { return refusedOption.ReplaceAllString(text, "$1") }
