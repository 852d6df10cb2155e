package harness

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// help contains the help texts of the binaries, by path.
var help sync.Map

// HasFlag reports whether the seat's -h lists the flag, given with one dash.
// For -c, it also checks that the server really reads the file.
func HasFlag(tb testing.TB, seat Seat, flag string) bool {
	tb.Helper()
	path := Binary(tb, seat)
	text, ok := help.Load(path)
	if !ok {
		// Peregrine's help ends with the options that it recognizes but
		// rejects.
		usable, _, _ := strings.Cut(ask(tb, path, "-h"), "that are refused")
		text, _ = help.LoadOrStore(path, usable)
	}
	name := regexp.QuoteMeta(strings.TrimLeft(flag, "-"))
	listed := regexp.MustCompile(`(?m)(^|[\s,])--?` + name + `($|[\s,=])`).MatchString(text.(string))
	if listed && strings.TrimLeft(flag, "-") == "c" {
		missing := filepath.Join(tb.TempDir(), "missing.conf")
		answer := ask(tb, path, "-c", missing)
		return strings.Contains(answer, "no such file or directory") || strings.Contains(answer, "File not found")
	}
	return listed
}

// ask runs the binary to its end and returns what it printed.
func ask(tb testing.TB, path string, args ...string) string {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = append(os.Environ(), "NO_COLOR=1")
	out, err := cmd.CombinedOutput() // the exit code does not matter here
	if ctx.Err() != nil {
		tb.Fatalf("%s %v: %v", path, args, err)
	}
	return string(out)
}
