package harness

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

// OnlyReference declares that a subtest talks to no Peregrine of its parent tests. A failure of the subtest then counts
// as one of nats-server, unless the subtest starts a Peregrine itself.
func OnlyReference(tb testing.TB) { noteUse(tb, "only-reference") }

// noteUse appends the line "package test use" to the file that SERVERS_USED names, if it is set. The runner
// tools/testrun reads there which failed tests had no Peregrine in them.
func noteUse(tb testing.TB, use string) {
	path := os.Getenv("SERVERS_USED")
	build, ok := debug.ReadBuildInfo()
	if path == "" || !ok {
		return
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		_, err = fmt.Fprintln(f, strings.TrimSuffix(build.Path, ".test"), tb.Name(), use)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		tb.Errorf("SERVERS_USED: %v", err)
	}
}
