//go:build unix

package vfs

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Each system has its own fdatasync. This test reads which file a build for another system
// would take.
func TestSyncOfEachSystem(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for system, want := range map[string]string{"darwin": "sync_darwin.go", "linux": "disk_linux.go", "freebsd": "sync_other.go"} {
		context := build.Default
		context.GOOS, context.GOARCH = system, "arm64"
		var found []string
		for _, name := range files {
			if ok, err := context.MatchFile(".", name); err != nil {
				t.Fatal(err)
			} else if !ok || strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for _, d := range file.Decls {
				if f, ok := d.(*ast.FuncDecl); ok && f.Name.Name == "fdatasync" {
					found = append(found, name)
				}
			}
		}
		if !slices.Equal(found, []string{want}) {
			t.Errorf("%s: fdatasync is in %v, want %s", system, found, want)
		}
	}
}

// On macOS, a sync is the command 51 of fcntl. fsync takes its place only where that is missing.
func TestSyncFully(t *testing.T) {
	failure := errors.New("disk failed")
	for _, c := range []struct {
		fcntl, want error
		calls       string
	}{
		{nil, nil, "fcntl 7 51 0"},
		{unix.EIO, unix.EIO, "fcntl 7 51 0"},
		{unix.ENOTSUP, failure, "fcntl 7 51 0, fsync 7"},
		{unix.EINVAL, failure, "fcntl 7 51 0, fsync 7"},
		{unix.ENOTTY, failure, "fcntl 7 51 0, fsync 7"},
	} {
		var calls []string
		err := syncFully(7, func(fd uintptr, command, arg int) (int, error) {
			calls = append(calls, fmt.Sprintf("fcntl %d %d %d", fd, command, arg))
			return -1, c.fcntl
		}, func(fd int) error {
			calls = append(calls, fmt.Sprintf("fsync %d", fd))
			return failure
		})
		if got := strings.Join(calls, ", "); got != c.calls || err != c.want {
			t.Errorf("fcntl says %v: %s, %v", c.fcntl, got, err)
		}
	}
}
