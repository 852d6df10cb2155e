package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// A server is a binary that the conformance harness takes from an environment variable. Otherwise each package would build it.
type server struct{ name, variable, module, pkg string }

var (
	peregrine = server{"peregrine", "PEREGRINE_BIN", "", "./cmd/peregrine"}
	reference = server{"reference", "REFERENCE_BIN", "conformance/testdata/reference", "github.com/nats-io/nats-server/v2"}
)

// retriesMax is the number of tests that a suite may repeat.
const retriesMax = 3

// runSuite replaces the logs of the jobs. A failed test is no error: its log has it.
func (r runner) runSuite(s suite, jobs []job) error {
	began := time.Now()
	fmt.Fprintf(r.out, "== suite %s\n", s.name)
	defer func() { fmt.Fprintf(r.out, "== suite %s took %v\n", s.name, time.Since(began).Round(time.Second)) }()

	var packages, tests []string
	for _, j := range jobs {
		packages = append(packages, importPath(j.folder))
		tests = append(tests, j.tests...)
		if err := os.RemoveAll(r.logFile(s, importPath(j.folder))); err != nil {
			return err
		}
	}
	if r.run != "" {
		s.run = exactly(tests)
	}
	scratch, err := os.MkdirTemp("", "testrun")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	env, err := r.buildServers(s, scratch)
	if err != nil {
		return err
	}
	usedFile := filepath.Join(scratch, "servers-used")
	if err := os.WriteFile(usedFile, nil, 0o600); err != nil {
		return err
	}
	if len(s.servers) > 0 { // a variable that differs in each run would defeat Go's test cache
		env = append(env, "SERVERS_USED="+usedFile)
	}
	if err := r.goTest(s, env, packages...); err != nil {
		return err
	}
	used, err := os.ReadFile(usedFile)
	if err != nil || os.Getenv("STRICT") != "" {
		return err
	}
	return r.retry(s, env, packages, string(used))
}

// retry repeats the tests that nats-server alone has failed.
func (r runner) retry(s suite, env, packages []string, used string) error {
	left := retriesMax
	for _, pkg := range packages {
		tests := excused(readLog(r.logFile(s, pkg)), usesOf(used, pkg))
		if len(tests) == 0 || len(tests) > left {
			continue
		}
		left -= len(tests)
		fmt.Fprintf(r.out, "== only nats-servers took part in the failures of %s: running %v again\n", pkg, tests)
		s.run = exactly(tests)
		if err := r.goTest(s, env, pkg); err != nil {
			return err
		}
	}
	return nil
}

func exactly(tests []string) string { return "^(" + strings.Join(tests, "|") + ")$" }

// buildServers builds the servers that the environment does not name, and returns their variables.
func (r runner) buildServers(s suite, dir string) (env []string, err error) {
	for _, server := range s.servers {
		if os.Getenv(server.variable) != "" {
			continue
		}
		// With this name, a signal that a test sends by name reaches no installed server.
		binary := filepath.Join(dir, server.name+"-tested")
		if err := r.command(server.module, "build", "-buildvcs=false", "-o", binary, server.pkg).Run(); err != nil {
			return nil, fmt.Errorf("go build %s: %w", server.pkg, err)
		}
		env = append(env, server.variable+"="+binary)
	}
	return env, nil
}

func (r runner) command(dir string, args ...string) *exec.Cmd {
	cmd := exec.Command(r.goCommand, args...)
	cmd.Dir = dir
	cmd.Stderr = os.Stderr
	return cmd
}

// goTest runs go test, and appends its events to the logs.
func (r runner) goTest(s suite, env []string, packages ...string) error {
	cmd := r.command(s.module, "test", "-json", "-vet=off", "-run="+s.run, "-skip="+s.skip)
	cmd.Env = append(cmd.Environ(), env...)
	if r.short {
		cmd.Args = append(cmd.Args, "-short", "-timeout=20m")
	} else {
		cmd.Args = append(cmd.Args, "-timeout=60m")
	}
	if len(s.tags) > 0 {
		cmd.Args = append(cmd.Args, "-tags="+strings.Join(s.tags, ","))
	}
	// The compiler is faster with fewer garbage collections. The tests must not inherit these settings.
	if _, err := exec.LookPath("/usr/bin/env"); err == nil {
		cmd.Env = append(cmd.Env, "GOGC=400", "GOMEMLIMIT=2GiB")
		cmd.Args = append(cmd.Args, "-exec=/usr/bin/env -u GOGC -u GOMEMLIMIT")
	}
	cmd.Args = append(cmd.Args, packages...)
	cmd.Args = append(cmd.Args, s.flags...)
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	failed, recordErr := r.record(s, events)
	_, _ = io.Copy(io.Discard, events) // after an error, go test must not block on its output
	if err := cmd.Wait(); err != nil && !failed {
		return errors.Join(recordErr, fmt.Errorf("go test: %w", err))
	}
	return recordErr
}

// record saves the events by package, and prints the result of each package when it ends.
func (r runner) record(s suite, events io.Reader) (failed bool, err error) {
	if err := os.MkdirAll(filepath.Join(r.logs, s.name), 0o755); err != nil {
		return false, err
	}
	lines := bufio.NewScanner(events)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var e event
		if json.Unmarshal(lines.Bytes(), &e) != nil {
			e.Output = lines.Text() + "\n"
		}
		if e.Package == "" { // from the compiler
			fmt.Fprint(r.out, e.Output)
			continue
		}
		name := r.logFile(s, e.Package)
		if err := appendLine(name, lines.Text()); err != nil {
			return failed, err
		}
		if e.Test == "" && e.Action == "pass" {
			fmt.Fprintf(r.out, "ok  \t%s\t%.3fs\n", e.Package, e.Elapsed)
		}
		if e.Test == "" && e.Action == "fail" {
			failed = true
			readLog(name).printFailures(r.out)
		}
	}
	return failed, lines.Err()
}

func appendLine(name, line string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line + "\n")
	return errors.Join(err, f.Close())
}
