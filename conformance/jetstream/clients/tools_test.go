package clients

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// run returns what a command prints.
func run(t *testing.T, dir string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "NO_COLOR=1", "HOME="+dir, "XDG_CONFIG_HOME="+dir, "TZ=UTC")
	out, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		t.Fatalf("%v does not end\n%s", args, out)
	}
	if err != nil {
		out = append(out, "\n"+err.Error()...)
	}
	return string(out)
}

// TestNode compares what a script of nats.js gets from both servers.
func TestNode(t *testing.T) {
	t.Parallel()
	packages := harness.Node(t, "testdata/package.json")
	script, err := os.ReadFile("testdata/client.mjs")
	harness.Must(t, err)
	file := filepath.Join(packages, "client.mjs")
	harness.Must(t, os.WriteFile(file, script, 0o644))
	compare(t, func(t *testing.T, seat harness.Seat) string {
		server, _ := start(t, seat)
		out := run(t, packages, "node", file, server.Addr)
		if !strings.HasSuffix(out, "account 3\n") {
			t.Errorf("the script did not come to its end:\n%s", out)
		}
		t.Log(out)
		return out
	})
}

// commands are given to the nats tool. FILE is a file with some content, BACKUP a folder. Of a command
// after ~ only errors count, because it prints how long things take.
const commands = `
stream add S --subjects s.* --defaults
pub s.1 hello
pub s.2 {{Count}} --count 3
req s.1 hi
stream info S
stream ls
stream report
stream subjects S
stream get S 1
stream get S --last-for s.2
consumer add S c --pull --defaults
consumer next S c --count 2
consumer next S c --no-ack
consumer info S c
consumer report S
consumer ls S
consumer pause S c 1h --force
consumer resume S c --force
kv add B --history 3
kv put B k v1
kv put B k v2
kv create B k v3
kv get B k
kv get B k --raw
kv history B k
kv ls B
kv status B
kv del B k --force
kv ls
object add O
object put O FILE --name file --force
object ls O
object info O file
object get O file --output FILE --force
object del O file --force
account info
stream rmm S 2 --force
stream state S
stream find --subject s.1
stream copy S T --subjects t.*
~ backup stream S BACKUP --no-progress
backup restore stream BACKUP --no-progress
stream rm S --force
~ backup restore stream BACKUP --no-progress
stream get S 1
consumer info S c
stream purge S --force
stream edit S --max-msgs 5 --force
stream seal S --force
pub s.1 late --jetstream
consumer rm S c --force
stream rm S --force
stream info S
consumer next S c --no-ack
kv get B nothing
kv add B --history 3 --storage memory
object get O nothing
stream add bad.name --subjects x --defaults
stream add U --subjects t.1 --defaults
`

// operators are commands that need the system account.
const operators = `
server report jetstream
server report jetstream --account A
server report health
server check jetstream
server check stream --stream S --msgs-critical 1
server check stream --stream NONE
server check consumer --stream S --consumer c --outstanding-ack-critical 1
server check kv --bucket B
`

// passing is what the nats tool prints of times, of this connection and of consumers that end by
// themselves.
var passing = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+)?( \+0000 ` +
	`UTC)?|\d\d:\d\d:\d\d|\b(\d+(\.\d+)?(ns|µs|ms|[smh]))+\b|\bN[A-Z2-7]{55}\b|127\.0\.0\.1:\d+|(Client ID|Consumers): \d+| +│|─+`)

// play runs commands of the nats tool and returns what they print.
func play(t *testing.T, tool, url, commands string) string {
	t.Helper()
	dir := t.TempDir()
	file, backup := filepath.Join(dir, "file"), filepath.Join(dir, "backup")
	harness.Must(t, os.WriteFile(file, []byte("some content"), 0o644))
	var all strings.Builder
	for line := range strings.Lines(strings.TrimSpace(commands)) {
		command, silent := strings.CutPrefix(line, "~ ")
		args := strings.Fields(strings.NewReplacer("FILE", file, "BACKUP", backup).Replace(command))
		out := run(t, dir, append([]string{tool, "--server", url}, args...)...)
		if silent && !strings.Contains(out, "error") {
			continue
		}
		out = passing.ReplaceAllString(strings.NewReplacer(file, "FILE", backup, "BACKUP", "\u00a0", " ").Replace(out), "…")
		all.WriteString("$ nats " + line + "\n" + out + "\n")
	}
	t.Log(all.String())
	return all.String()
}

// TestTool compares what the nats command line tool shows of both servers.
func TestTool(t *testing.T) {
	t.Parallel()
	tool := harness.Tool(t, "github.com/nats-io/natscli/nats")
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		server, _ := start(t, seat)
		return play(t, tool, server.URL(), commands)
	})
}

// TestToolOfOperators compares what the tool shows to operators.
func TestToolOfOperators(t *testing.T) {
	t.Parallel()
	tool := harness.Tool(t, "github.com/nats-io/natscli/nats")
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		server := harness.Start(t, seat, "-c", harness.File(t, "server", `
server_name: one
jetstream { store_dir: "STORE", max_memory_store: 1GB, max_file_store: 1GB }
system_account: SYS
accounts { SYS { users: [{user: sys, password: x}] }, A { users: [{user: a, password: x}], jetstream: enabled } }
`))
		as := func(user string) string { return "nats://" + user + ":x@" + server.Addr }
		return play(t, tool, as("a"), `
stream add S --subjects s.* --defaults
pub s.1 hello --count 3
consumer add S c --pull --defaults
kv add B
`) + play(t, tool, as("sys"), operators) + play(t, tool, as("a"), operators)
	})
}

// TestToolMovesStreams takes a stream with its consumer from each server to each, as docs/migrating.md
// describes.
func TestToolMovesStreams(t *testing.T) {
	t.Parallel()
	tool := harness.Tool(t, "github.com/nats-io/natscli/nats")
	const made = `
stream add S --subjects s.* --defaults
pub s.1 {{Count}} --count 500
stream rmm S 3 --force
consumer add S c --pull --defaults --wait 1h
consumer next S c --count 5
consumer next S c --no-ack
`
	const shown = "stream state S\nstream get S 400\nconsumer info S c\nconsumer next S c"
	for _, from := range harness.Seats {
		for _, to := range harness.Seats {
			t.Run(from.String()+" to "+to.String(), func(t *testing.T) {
				t.Parallel()
				a, _ := start(t, from)
				b, _ := start(t, to)
				backup := filepath.Join(t.TempDir(), "kept")
				play(t, tool, a.URL(), made+"~ backup stream S "+backup+" --no-progress")
				restored := play(t, tool, b.URL(), "backup restore stream "+backup+" --no-progress")
				unknown := regexp.MustCompile(` Last (delivery|Ack): \S+ ago`) // a backup does not have these times
				want, got := unknown.ReplaceAllString(play(t, tool, a.URL(), shown), ""), play(t, tool, b.URL(), shown)
				if want != got {
					t.Errorf("%s\nrestored\n%s\nwas\n%s", restored, got, want)
				}
			})
		}
	}
}
