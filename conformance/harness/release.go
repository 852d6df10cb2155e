package harness

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// PreviousRelease is version 0.4.0. A cluster must be able to upgrade from it, and to downgrade to it.
// LAST_RELEASE in the Makefile names the same revision.
const PreviousRelease = "032b0dbf"

// PreviousBinary returns the binary of PreviousRelease: the file that PREVIOUS_BIN names, or else a build from the history of
// this checkout. PREVIOUS_REVISION names another revision. A checkout builds it once. ok is false if git lacks that revision.
func PreviousBinary(tb testing.TB) (path string, ok bool) {
	tb.Helper()
	const env = "PREVIOUS_BIN"
	revision := cmp.Or(os.Getenv("PREVIOUS_REVISION"), PreviousRelease)
	var err error
	if os.Getenv(env) != "" {
		path, err = locate("", source{env: env})
	} else {
		path, err = buildRevision(revision)
	}
	if err != nil {
		tb.Fatalf("release %s: %v", revision, err)
	}
	return path, path != ""
}

// buildRevision returns "" if git does not have the revision.
func buildRevision(revision string) (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	checkout := filepath.Dir(root)
	if exec.Command("git", "-C", checkout, "cat-file", "-e", revision+"^{commit}").Run() != nil {
		return "", nil
	}
	dir, err := cacheDir(root)
	if err != nil {
		return "", err
	}
	unlock, err := lockFile(filepath.Join(dir, "release.lock"))
	if err != nil {
		return "", err
	}
	defer unlock()
	program := filepath.Join(dir, "release."+revision)
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}

	tree, err := os.MkdirTemp("", "peregrine-release")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tree)
	archive := filepath.Join(tree, "source.tar")
	for _, args := range [][]string{
		{"git", "-C", checkout, "archive", "-o", archive, revision},
		{"tar", "-xf", archive},
		{"go", "build", "-buildvcs=false", "-gcflags=peregrine/...=-dwarf=false", "-o", program + ".part", "./cmd/peregrine"},
	} {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir, cmd.Env = tree, append(os.Environ(), "CGO_ENABLED=0", "GOGC=400") // the compiler makes much garbage
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%v: %w\n%s", args, err, out)
		}
	}
	return program, os.Rename(program+".part", program)
}
