package harness

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

var tools sync.Map // func() (string, error) by package

// Tool builds a command of the repository, or one that testdata/tools/go.mod lists, and returns the path of its executable.
func Tool(tb testing.TB, pkg string) string {
	tb.Helper()
	requireServer(tb)
	once, _ := tools.LoadOrStore(pkg, sync.OnceValues(func() (string, error) {
		module := "testdata/tools"
		switch {
		case strings.HasPrefix(pkg, "peregrine/conformance/reference/"):
			module = sources[Reference].module
		case strings.HasPrefix(pkg, "peregrine/"):
			module = "."
		}
		return build(path.Base(strings.TrimSuffix(pkg, "/v2")), source{pkg: pkg, module: module})
	}))
	file, err := once.(func() (string, error))()
	if err != nil {
		tb.Fatalf("%s: %v", pkg, err)
	}
	return file
}

// Node returns a folder with the npm packages that a package.json and its lock file list, installing them at the
// first use on this machine. Scripts of Node.js find the packages if they are in that folder.
func Node(tb testing.TB, packages string) string {
	tb.Helper()
	requireServer(tb)
	dir, err := install(packages)
	if err != nil {
		tb.Fatalf("%s: %v", packages, err)
	}
	return dir
}

func install(packages string) (string, error) {
	list, err := os.ReadFile(packages)
	if err != nil {
		return "", err
	}
	lock, err := os.ReadFile(filepath.Join(filepath.Dir(packages), "package-lock.json"))
	if err != nil {
		return "", err
	}
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	cache, err := cacheDir(root)
	if err != nil {
		return "", err
	}
	unlock, err := lockFile(filepath.Join(cache, "node.lock"))
	if err != nil {
		return "", err
	}
	defer unlock()
	sum := sha256.Sum256(append(list, lock...))
	dir := filepath.Join(cache, "node-"+hex.EncodeToString(sum[:8]))
	if _, err := os.Stat(filepath.Join(dir, "installed")); err == nil {
		return dir, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(dir, "package.json"), list, 0o644); err != nil {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(dir, "package-lock.json"), lock, 0o644); err != nil {
		return "", err
	}
	cmd := exec.Command("npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts", "--loglevel=error")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("npm ci, which needs Node.js: %w\n%s", err, out)
	}
	return dir, os.WriteFile(filepath.Join(dir, "installed"), nil, 0o644)
}

// Nats runs the command nats with a server until it ends, and returns what it prints.
func Nats(t *testing.T, s *Server, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, Tool(t, "github.com/nats-io/natscli/nats"), append([]string{"--server", s.URL()}, args...)...)
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+t.TempDir())
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("nats %v: %v\n%s", args, err, out)
	}
	return string(out)
}
