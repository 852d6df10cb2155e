package manual

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

var (
	promise      = regexp.MustCompile(`(?m)\s# prints: (.+)$`)
	background   = regexp.MustCompile(`\s&(\s+#.*)?$`)
	signalByName = regexp.MustCompile(`-(signal|sl)[ =]+\w+(\s|$)`)
	serverStart  = regexp.MustCompile(`^(\w+=\S* +)*(\S*peregrine( +-| *$| +#)|nats-server\b|make run\b)`)
	wildcard     = regexp.MustCompile(`(Listening for|Starting https? monitor) .*(0\.0\.0\.0|\[::\]):\d+`)
)

// serverScript starts a server on loopback. Sub-commands and signals pass unchanged.
const serverScript = `#!/bin/sh
case "$1" in [!-]*) exec %[1]s "$@" ;; esac
case " $* " in
*" --signal"* | *" -sl"*) exec %[1]s "$@" ;;
*" -c "* | *" --config"*) exec %[1]s -a 127.0.0.1 "$@" ;;
esac
exec %[1]s -a 127.0.0.1 -p %[2]d "$@"
`

// goScript is the Go command for make. It copies the server instead of compiling it.
const goScript = `#!/bin/sh
case "$*" in
build*" ./cmd/peregrine")
	while [ "$1" != -o ]; do shift; done
	mkdir -p "$(dirname "$2")" && rm -f "$2" && exec cp %s "$2"
esac
exec go "$@"
`

// prepareShell creates the programs and the environment of the commands.
func (p *Page) prepareShell() {
	p.t.Helper()
	dir, port := p.t.TempDir(), p.Port(clientPort)
	must := func(err error) {
		p.t.Helper()
		if err != nil {
			p.t.Fatal(err)
		}
	}
	for _, folder := range []string{filepath.Join(dir, "real"), filepath.Join(dir, "tmp"), filepath.Join(p.Dir, "bin")} {
		must(os.Mkdir(folder, 0o755))
	}
	for name, seat := range map[string]harness.Seat{"peregrine": harness.Peregrine, "nats-server": harness.Reference} {
		real := filepath.Join(dir, "real", name) // the process gets the name of this link
		must(os.Symlink(harness.Binary(p.t, seat), real))
		must(os.WriteFile(filepath.Join(dir, name), fmt.Appendf(nil, serverScript, quote(real), port), 0o755))
	}
	must(os.Symlink(filepath.Join(dir, "peregrine"), filepath.Join(p.Dir, "bin", "peregrine")))
	must(os.Symlink(harness.Tool(p.t, "github.com/nats-io/natscli/nats"), filepath.Join(dir, "nats")))
	must(os.WriteFile(filepath.Join(dir, "go-for-make"), fmt.Appendf(nil, goScript, quote(harness.Binary(p.t, harness.Peregrine))), 0o755))
	realMake, err := exec.LookPath("make")
	must(err)
	makeScript := fmt.Sprintf("#!/bin/sh\nexec %s --no-print-directory -C %s GO=%s BIN=%s PORT=%d \"$@\"\n",
		quote(realMake), quote(Root(p.t)), quote(filepath.Join(dir, "go-for-make")), quote(filepath.Join(p.Dir, "built")), port)
	must(os.WriteFile(filepath.Join(dir, "make"), []byte(makeScript), 0o755))
	p.prelude = fmt.Sprintf("set -e -o pipefail\ncd %s\nunset MAKEFLAGS MAKELEVEL STATE_DIRECTORY\n"+
		"export PATH=%[2]s:\"$PATH\" XDG_CONFIG_HOME=%[2]s XDG_STATE_HOME=%[2]s/state TMPDIR=%[2]s/tmp\n"+
		"export NATS_URL=nats://127.0.0.1:%d NO_PROXY='*' no_proxy='*'\n",
		quote(p.Dir), quote(dir), port)
}

func quote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

// Run runs the next command that contains text and returns its output. The test fails unless the command succeeds
// and prints what the page promises.
func (p *Page) Run(text string) string {
	p.t.Helper()
	return p.run(p.command(text))
}

// RunThrough runs all unused commands in their order, up to and including the next one that contains text. It returns
// the output of that command. It saves the files that it passes.
func (p *Page) RunThrough(text string) string {
	p.t.Helper()
	last := p.command(text)
	for _, c := range p.pieces {
		if c == last {
			break
		}
		if !c.used {
			p.use(c)
		}
	}
	return p.run(last)
}

// RunRest runs all unused commands and saves all unused files, in their order.
func (p *Page) RunRest() {
	p.t.Helper()
	for _, c := range p.pieces {
		if !c.used {
			p.use(c)
		}
	}
}

func (p *Page) use(c *piece) {
	p.t.Helper()
	c.used = true
	if c.file != "" {
		p.Write(c.file, c.text)
		return
	}
	p.run(c)
}

func (p *Page) run(c *piece) string {
	p.t.Helper()
	output, err := p.try(c.text)
	if err != nil {
		p.t.Fatalf("%s:%d: %s\n%v\n%s", p.path, c.line, p.adapt(c.text), err, output)
	}
	if strings.HasPrefix(c.text, "cd ") || strings.HasPrefix(c.text, "export ") {
		p.prelude += p.adapt(c.text) + "\n"
	}
	return output
}

// Retry is Run for a command that a reader repeats until it succeeds. The output must also contain each text of want.
func (p *Page) Retry(text string, want ...string) string {
	p.t.Helper()
	return p.retry(p.command(text), want)
}

// RetryShell is Retry for a command of the test.
func (p *Page) RetryShell(command string, want ...string) string {
	p.t.Helper()
	return p.retry(&piece{text: command}, want)
}

func (p *Page) retry(c *piece, want []string) string {
	p.t.Helper()
	return p.repeat(c, func() (string, error) { return p.try(c.text, want...) })
}

// repeat calls attempt until it succeeds, and returns its output.
func (p *Page) repeat(c *piece, attempt func() (string, error)) string {
	p.t.Helper()
	var output string
	err := poll.Retry(harness.Patience, 200*time.Millisecond, func() (err error) {
		output, err = attempt()
		return err
	})
	if err != nil {
		p.t.Fatalf("%s:%d: %s\n%v\n%s", p.path, c.line, p.adapt(c.text), err, output)
	}
	return output
}

// Fails runs the next command that contains text and returns its output. The test fails if the command succeeds.
func (p *Page) Fails(text string) string {
	p.t.Helper()
	c := p.command(text)
	output, err := p.execute(c.text)
	if err == nil {
		p.t.Fatalf("%s:%d: %s\nsucceeds:\n%s", p.path, c.line, p.adapt(c.text), output)
	}
	if err := p.checkOutput(c.text, output); err != nil {
		p.t.Fatalf("%s:%d: %s\n%v\n%s", p.path, c.line, p.adapt(c.text), err, output)
	}
	return output
}

// Shell is Run for a command of the test, with the same replacements as a command of the page.
func (p *Page) Shell(command string) string {
	p.t.Helper()
	return p.run(&piece{text: command})
}

func (p *Page) try(command string, want ...string) (string, error) {
	p.t.Helper()
	output, err := p.execute(command)
	if err == nil {
		err = p.checkOutput(command, output, want...)
	}
	return output, err
}

// checkOutput returns an error if output lacks the text that command promises or a text of want.
func (p *Page) checkOutput(command, output string, want ...string) error {
	if match := promise.FindStringSubmatch(p.adapt(command)); match != nil {
		want = append([]string{match[1]}, want...)
	}
	for _, text := range want {
		if !strings.Contains(output, text) {
			return fmt.Errorf("the output lacks %q", text)
		}
	}
	return nil
}

// execute runs a command until it ends, and returns its standard output and standard error.
func (p *Page) execute(command string) (string, error) {
	p.t.Helper()
	if signalByName.MatchString(command) {
		p.t.Fatalf("%s: a signal needs a process id or a pid file: %s", p.path, command)
	}
	if background.MatchString(command) {
		p.t.Fatalf("%s: this command needs Start: %s", p.path, command)
	}
	// Builds on a busy machine take longer than a server may.
	ctx, cancel := context.WithTimeout(p.t.Context(), 5*harness.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", p.prelude+p.adapt(command))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	output, err := cmd.CombinedOutput()
	return string(output), err
}

// Start starts the next command that contains text, as a reader does in another terminal or with "&". If the command
// is a server, Start returns when its standard error says that it is ready. The process ends with the test. If it ends
// earlier, the test must call its Exit or Stop.
func (p *Page) Start(text string) *harness.Server {
	p.t.Helper()
	return p.Launch(p.command(text).text)
}

// Launch is Start for a command of the test.
func (p *Page) Launch(command string) *harness.Server {
	p.t.Helper()
	seat := harness.Peregrine
	if strings.HasPrefix(command, "nats-server") {
		seat = harness.Reference
	}
	s := harness.Run(p.t, seat, "bash", "-c", p.prelude+"exec env "+p.adapt(background.ReplaceAllString(command, "")))
	if strings.HasPrefix(command, "make ") {
		// make passes this signal on to its child. The harness would kill only make.
		p.t.Cleanup(func() { s.Signal(syscall.SIGTERM); s.Exit() })
	}
	if !serverStart.MatchString(command) {
		return s
	}
	s.Addr = s.Await(`Listening for client connections on (\S+:\d+)$`)[1]
	s.Await(`Server is ready$`)
	if match, ok := s.Log.Await(`Starting http monitor on (\S+:\d+)$`, 0); ok {
		s.Monitor = match[1]
	}
	for _, line := range s.Log.Lines() {
		if wildcard.MatchString(line) {
			p.t.Fatalf("%s: %s does not listen on loopback only: %s", p.path, command, line)
		}
	}
	return s
}
