package harness

import (
	"bytes"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Seat names the server under test.
type Seat int

// The two seats.
const (
	Peregrine Seat = iota
	Reference
)

// Seats lists both, the reference first.
var Seats = []Seat{Reference, Peregrine}

func (s Seat) String() string {
	if s == Reference {
		return "reference"
	}
	return "peregrine"
}

// source tells where a seat's binary comes from: the file named by an
// environment variable, or otherwise a package for go build.
type source struct{ env, pkg, module string }

var sources = map[Seat]source{
	Peregrine: {env: "PEREGRINE_BIN", pkg: "./cmd/peregrine", module: ".."},
	Reference: {env: "REFERENCE_BIN", pkg: "github.com/nats-io/nats-server/v2", module: "testdata/reference"},
}

var built = map[Seat]func() (string, error){
	Peregrine: sync.OnceValues(func() (string, error) { return locate(Peregrine.String(), sources[Peregrine]) }),
	Reference: sync.OnceValues(func() (string, error) { return locate(Reference.String(), sources[Reference]) }),
}

// Binary returns the path of the seat's executable. It builds the executable at
// the first use in this process. Later processes benefit from Go's build cache.
func Binary(tb testing.TB, seat Seat) string {
	tb.Helper()
	noteUse(tb, seat.String()) // the caller may run the program without Run
	requireServer(tb)
	path, err := built[seat]()
	if err != nil {
		tb.Fatalf("%s: %v", seat, err)
	}
	return path
}

// requireServer fails the test if PEREGRINE_BIN names something other than a server. Such a binary could otherwise pass a test that
// expects an error. The reference's side fails too, because nothing can be compared with it.
func requireServer(tb testing.TB) {
	tb.Helper()
	if err := checkGivenServer(); err != nil {
		tb.Fatal(err)
	}
}

var checkGivenServer = sync.OnceValue(func() error {
	if os.Getenv(sources[Peregrine].env) == "" {
		return nil
	}
	path, err := built[Peregrine]()
	if err != nil {
		return err
	}
	out, err := exec.Command(path, "-v").Output()
	if err != nil || !bytes.Contains(out, []byte("nats-server: v")) {
		return fmt.Errorf("PEREGRINE_BIN: %s is not a server: -v prints %q, error: %v", path, out, err)
	}
	return nil
})

// IsRaceBuild reports whether GORACE is set and the seat's binary was built with the race
// detector, which needs more memory. The caller then relaxes its memory limit.
func IsRaceBuild(tb testing.TB, seat Seat) bool {
	tb.Helper()
	if os.Getenv("GORACE") == "" {
		return false
	}
	info, err := buildinfo.ReadFile(Binary(tb, seat))
	if err != nil {
		tb.Fatal(err)
	}
	raced := slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
	if raced {
		tb.Log("WEAKENED: the race detector needs memory of its own")
	}
	return raced
}

func locate(name string, src source) (string, error) {
	if path := os.Getenv(src.env); path != "" {
		info, err := os.Stat(path)
		if err != nil {
			return "", fmt.Errorf("%s: %w", src.env, err)
		}
		if info.IsDir() || info.Mode()&0o111 == 0 {
			return "", fmt.Errorf("%s: %s is not an executable", src.env, path)
		}
		return filepath.Abs(path)
	}
	return build(name, src)
}

// build compiles into a folder of the user's cache. It holds a lock, because
// several test processes may run at the same time. The result is copied to a
// file whose name contains its digest, so that a later build never overwrites a
// running executable.
func build(name string, src source) (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	dir, err := cacheDir(root)
	if err != nil {
		return "", err
	}
	unlock, err := lockFile(filepath.Join(dir, "lock"))
	if err != nil {
		return "", err
	}
	defer unlock()

	output := filepath.Join(dir, name+".build")
	// Without a revision: nats-server, built as a dependency, has none to show either.
	cmd := exec.Command("go", "build", "-buildvcs=false", "-o", output, src.pkg)
	cmd.Dir = filepath.Join(root, src.module)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOGC=400") // the compiler makes much garbage
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("go build %s: %w\n%s", src.pkg, err, strings.TrimSpace(log.String()))
	}
	return freeze(dir, name, output)
}

// freeze copies output to dir/name-<digest>, unless that file exists, and
// removes copies that are too old to be in use.
func freeze(dir, name, output string) (string, error) {
	in, err := os.Open(output)
	if err != nil {
		return "", err
	}
	defer in.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, in); err != nil {
		return "", err
	}
	target := filepath.Join(dir, name+"-"+hex.EncodeToString(sum.Sum(nil)[:8]))
	now := time.Now()
	if err := os.Chtimes(target, now, now); err == nil {
		return target, nil
	}
	if _, err := in.Seek(0, io.SeekStart); err != nil {
		return "", err
	}
	if err := copyExecutable(in, target); err != nil {
		return "", err
	}
	return target, prune(filepath.Join(dir, name+"-*"), now.Add(-copyLifetime))
}

// copyLifetime is longer than any test run.
const copyLifetime = 3 * time.Hour

func prune(pattern string, before time.Time) error {
	paths, err := filepath.Glob(pattern)
	if err != nil {
		return err
	}
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil || info.ModTime().After(before) {
			continue
		}
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

func copyExecutable(in io.Reader, target string) error {
	out, err := os.OpenFile(target+".part", os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if closeErr := out.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return err
	}
	return os.Rename(target+".part", target)
}

// moduleRoot returns the folder of this module. It looks in the parents of the working
// directory, which is the folder of the tested package.
func moduleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("module root: %w", err)
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", errors.New("module root: no go.mod above the working directory")
		}
		dir = parent
	}
}

// cacheDir returns a cache folder that belongs to this checkout.
func cacheDir(root string) (string, error) {
	base, err := os.UserCacheDir()
	if err != nil {
		base = os.TempDir()
	}
	sum := sha256.Sum256([]byte(root))
	dir := filepath.Join(base, "peregrine-conformance", hex.EncodeToString(sum[:6]))
	return dir, os.MkdirAll(dir, 0o755)
}
