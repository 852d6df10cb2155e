package operator

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// TestTestReload compares what the servers say of files that another one could be
// replaced by while they run.
func TestTestReload(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before, after string
		args          []string
	}{
		"same":            {"debug: true\n", "debug: true\n", nil},
		"live":            {"debug: true\n", "debug: false\n", nil},
		"restart":         {"debug: true\n", "port: 4333\n", nil},
		"any port":        {"port: -1\n", "debug: true\n", nil},
		"any port twice":  {"port: -1\n", "port: -1\nmax_payload: 5\n", nil},
		"flags":           {"port: 4222\n", "port: 4223\n", []string{"-p", "4333"}},
		"invalid":         {"port: 4222\n", "prot: 4222\n", nil},
		"not together":    {"debug: true\n", "max_payload: 5\nmax_pending: 3\n", nil},
		"warning":         {"debug: true\n", "ping_interval: 10\n", nil},
		"warning of both": {"ping_interval: 10\n", "debug: true\n", nil},
		"limits":          {"max_pending: 3MB\n", "max_pending: 5MB\n", nil},
		"server name":     {"debug: true\n", "server_name: b\n", nil},
		"users":           {"authorization { user: a, password: b }\n", "authorization { user: a, password: c }\n", nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			before, after := configFile(t, c.before), configFile(t, c.after)
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				args := append([]string{"-t", "-c", before, "--test_reload", after}, c.args...)
				code, stdout, stderr := finish(harness.Launch(t, seat, args...))
				return fmt.Sprintf("%d\n%q\n%s", code, stdout, harness.WithoutRefusedOption(strings.Join(stderr, "\n")))
			})
		})
	}
	file := configFile(t, "debug: true\n")
	for name, args := range map[string][]string{
		"without -t":   {"-c", file, "--test_reload", file},
		"without -c":   {"-t", "--test_reload", file},
		"missing file": {"-t", "-c", file, "--test_reload", "/no/such.conf"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				code, stdout, stderr := finish(harness.Launch(t, seat, args...))
				return fmt.Sprint(code, stdout, stderr)
			})
		})
	}
}
