package moving

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

func (s *site) has(name string) bool {
	_, err := os.Stat(filepath.Join(s.dir, name))
	return err == nil
}

// refusedStart expects that Peregrine does not start, and says why.
func (s *site) refusedStart(pattern string) {
	s.t.Helper()
	server := harness.Launch(s.t, harness.Peregrine, "-c", s.config, "-a", "127.0.0.1", "-p", "-1")
	if status := server.Exit(); status != 1 || server.Log.Count(pattern) == 0 {
		s.t.Fatalf("status %d, want 1 and %q:\n%s", status, pattern, server.Log.Tail(20))
	}
}

// TestThereAndBackAgain follows an operator who moves, goes back, writes more and moves again.
func TestThereAndBackAgain(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	old := s.start(harness.Reference)
	s.peregrine(4, "store import", fmt.Sprintf("in use by process %d", old.PID())) // it has no file open
	c := connect(t, old, accounts[0])
	c.stream("ORDERS", "")
	c.stream("OTHER", "")
	c.send("ORDERS.x", "first")
	s.peregrine(4, "store import --dry-run", "stop nats-server first")
	old.Stop()

	before := s.files(".")
	s.refusedStart("nats-server.*nothing was changed.*`peregrine store import -c FILE`")
	s.peregrine(1, "config check", "peregrine store import -c FILE")
	s.peregrine(0, "store import --dry-run", "Dry run", "streams: 2, consumers: 0, messages: 1")
	if s.files(".") != before {
		t.Fatal("the store_dir has changed without an import")
	}

	s.peregrine(0, "store import", "streams: 2, consumers: 0, messages: 1", "in memory have no files")
	before = s.files(".")
	s.peregrine(0, "store import", "Nothing to do")
	s.peregrine(0, "config check", ".conf: ")
	if s.files(".") != before {
		t.Fatal("the second import has changed something")
	}
	ours := s.start(harness.Peregrine)
	connect(t, ours, accounts[0]).send("ORDERS.x", "only Peregrine has this")
	s.peregrine(0, "store import", "Nothing to do")
	s.peregrine(4, "store import --again", "stop Peregrine first")
	ours.Stop()

	s.start(harness.Reference).Stop() // a start alone is no change
	s.peregrine(0, "store import", "Nothing to do")
	old = s.start(harness.Reference)
	c = connect(t, old, accounts[0])
	c.send("ORDERS.x", "second")
	c.send("ORDERS.x", "third")
	old.Stop()

	const outdated = `does not have these changes: "APP > ORDERS". ` + "`peregrine store import --again`"
	s.refusedStart(outdated)
	s.peregrine(1, "config check", outdated)
	s.peregrine(3, "store import", outdated)
	s.peregrine(0, "store import --again", "messages: 3", "previous data is in "+filepath.Join(s.dir, "jetstream.peregrine.until-"))

	harness.Must(t, os.RemoveAll(filepath.Join(s.dir, "jetstream")))
	ours = s.start(harness.Peregrine)
	if n := number(connect(t, ours, accounts[0]).state("ORDERS")["messages"]); n != 3 {
		t.Errorf("%d messages without the files of nats-server, want 3:\n%s", n, ours.Log.Tail(30))
	}
}

func TestDamageIsNamed(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	old := s.start(harness.Reference)
	c := connect(t, old, accounts[0])
	c.stream("ORDERS", "")
	c.consumer("ORDERS", "reader", "")
	for i := 1; i <= 9; i++ {
		c.send("ORDERS.x", fmt.Sprint("payload ", i))
	}
	old.Stop()
	block, err := os.ReadFile(s.file("ORDERS/msgs/1.blk"))
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(s.file("ORDERS/msgs/1.blk"), []byte(strings.Replace(string(block), "payload 4", "payload X", 1)), 0o600))
	harness.Must(t, os.WriteFile(s.file("ORDERS/obs/reader/o.dat"), []byte("garbage"), 0o600))
	harness.Must(t, os.WriteFile(s.file("ORDERS/notes\x1b[2J"), nil, 0o600))
	findings := []string{
		"LOST: " + s.file("ORDERS/msgs/1.blk") + ": 47 bytes at offset 141 are no valid record: lost messages: 4\n",
		"LOST: " + s.file("ORDERS/obs/reader/o.dat"), `notes\x1b[2J": unknown`,
	}
	s.peregrine(2, "store import --dry-run", findings...)
	s.peregrine(2, "store import", append(findings, "--accept-loss")...)
	if s.has("jetstream.peregrine") || s.has("jetstream.importing") {
		t.Fatal("a refused import has left a folder")
	}
	s.peregrine(0, "store import --accept-loss", findings...)
	c = connect(t, s.start(harness.Peregrine), accounts[0])
	if msgs := c.fetch("ORDERS", "reader", 10); len(msgs) != 8 || string(msgs[3].Data) != "payload 5" {
		t.Errorf("%d messages, want all but the fourth", len(msgs))
	}
}

func TestClusterMemberWithoutItsMetaStateIsRefused(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	harness.Must(t, os.MkdirAll(filepath.Join(s.dir, "jetstream", "$SYS", "_js_", "_meta_"), 0o755))
	s.refusedStart("`peregrine store import -c FILE`")
	s.peregrine(2, "store import", "LOST: ", "the list of the cluster's streams cannot be read")
}

func TestStoreDirOnTheCommandLine(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	old := harness.Start(t, harness.Reference, "-js", "-sd", s.dir)
	(&client{t, harness.Connect(t, old, nats.NoReconnect())}).stream("ORDERS", "")
	run := func(want string, args ...string) {
		t.Helper()
		out, _ := exec.Command(harness.Binary(t, harness.Peregrine), append([]string{"store", "import"}, args...)...).CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Fatalf("%q does not say %q:\n%s", args, want, out)
		}
	}
	run("in use by process", s.dir)
	old.Stop()
	run("the store_dir is missing")
	run("is empty", "")
	run("is empty", "-c", "", s.dir)
	run("not the store_dir of a nats-server", filepath.Join(s.dir, "typo"))

	// The folder jetstream is a link to another disk, so the new data belongs there too.
	elsewhere := filepath.Join(t.TempDir(), "disk")
	harness.Must(t, os.Rename(filepath.Join(s.dir, "jetstream"), elsewhere))
	harness.Must(t, os.Symlink(elsewhere, filepath.Join(s.dir, "jetstream")))
	run("Move it away before you go back", filepath.Join(s.dir, "jetstream"), "--no-progress")
	run("Nothing to do", s.dir)
	ours := harness.Start(t, harness.Peregrine, "-js", "-sd", s.dir)
	(&client{t, harness.Connect(t, ours)}).state("ORDERS")
	if s.has("jetstream.peregrine") || !s.has("jetstream/jetstream.peregrine") {
		t.Error("the data is not on the disk of nats-server")
	}
}

// fillWith has nats-server store messages of one size in the stream LARGE.
func (s *site) fillWith(msgs, size int) {
	old := s.start(harness.Reference)
	c, payload := connect(s.t, old, accounts[0]), text(1, size)
	c.stream("LARGE", "")
	window := min(2000, 4<<20/size)
	for i := 1; i <= msgs; i++ {
		if i%window == 0 || i == msgs {
			c.send("LARGE.x", payload)
		} else {
			harness.Must(s.t, c.Publish("LARGE.x", []byte(payload)))
		}
	}
	c.await("LARGE", int64(msgs))
	old.Stop()
}

// TestInterruptions stops an import with each signal while it writes messages.
func TestInterruptions(t *testing.T) {
	t.Parallel()
	s := newSite(t, "")
	const msgs = 160
	s.fillWith(msgs, 200<<10)
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		cmd := exec.Command(harness.Binary(t, harness.Peregrine), "store", "import", "-c", s.config)
		harness.Must(t, cmd.Start())
		harness.Poll(t, "a block", func() bool {
			blocks, _ := filepath.Glob(filepath.Join(s.dir, "jetstream.*", "streams", "*", "messages", "*.blk"))
			return len(blocks) > 0
		})
		harness.Must(t, cmd.Process.Signal(signal))
		_ = cmd.Wait()
		if s.has("jetstream.peregrine") { // the import was faster than the signal
			harness.Must(t, os.RemoveAll(filepath.Join(s.dir, "jetstream.peregrine")))
		} else if signal == syscall.SIGINT && (cmd.ProcessState.ExitCode() != 3 || s.has("jetstream.importing")) {
			t.Errorf("after SIGINT: %v; the unfinished folder is there: %v", cmd.ProcessState, s.has("jetstream.importing"))
		}
		s.refusedStart("peregrine store import")
	}
	s.peregrine(0, "store import", fmt.Sprint("messages: ", msgs))
	connect(t, s.start(harness.Peregrine), accounts[0]).await("LARGE", msgs)
}
