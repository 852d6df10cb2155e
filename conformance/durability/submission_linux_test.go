package durability

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"peregrine/conformance/harness"
	"peregrine/internal/base/machine/aio"
	"peregrine/internal/base/machine/cpus"
	"peregrine/loop/uring"
)

// needAsyncWrites skips the test if the kernel or the file system has no asynchronous direct writes.
func needAsyncWrites(t *testing.T) {
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "probe"), os.O_CREATE|os.O_RDWR|unix.O_DIRECT, 0o600)
	if err == nil {
		defer f.Close()
		err = aio.Check(f.Fd())
	}
	if err != nil {
		t.Skipf("no asynchronous writes in the temporary folder: %v", err)
	}
}

// A frozen file system blocks the submission of a write, on the thread that the loops share with the log.
func TestClientsAreServedWhileASubmissionBlocks(t *testing.T) {
	needAsyncWrites(t)
	allowed, err := cpus.Allowed()
	harness.Must(t, err)
	first := strconv.Itoa(allowed[0])
	last := strconv.Itoa(allowed[len(allowed)-1])
	layouts := map[string][]string{
		"default":      nil,
		"pinned":       {"--pin-cpus", first},
		"polling":      {"--pin-cpus", first, "--busy-poll", "always"},
		"pinned shard": {"--pin-cpus", first, "--pin-shards", last, "--busy-poll", "5ms"},
	}
	for _, engine := range []string{"epoll", "io_uring"} {
		for name, flags := range layouts {
			t.Run(engine+"/"+name, func(t *testing.T) {
				if engine == "io_uring" {
					needRing(t)
				}
				serveWhileASubmissionBlocks(t, append(flags, "--engine", engine))
			})
		}
	}
}

// needRing skips the test if the machine has no io_uring.
func needRing(t *testing.T) {
	e, err := uring.New()
	if err != nil {
		t.Skipf("this machine refuses the engine: %v", err)
	}
	harness.Must(t, e.Close())
}

func serveWhileASubmissionBlocks(t *testing.T, flags []string) {
	disk := newSyncs(t)
	server := []string{harness.Binary(t, harness.Peregrine), "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", t.TempDir()}
	s := harness.Run(t, harness.Peregrine, slices.Concat([]string{"env", launcherSubmits + "=1"}, disk.launcher(t), server, flags)...)
	next(t, s, 1)
	if s.Log.Count("writes small batches asynchronously") == 0 {
		t.Fatalf("the server does not write asynchronously:\n%s", s.Log.Tail(20))
	}
	nc := open(t, s)
	harness.Must(t, api(nc, "STREAM.CREATE.S", object{"name": "S"}, nil))

	blocked, thawed, acknowledged := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	thaw, block := sync.OnceFunc(func() { close(thawed) }), sync.OnceFunc(func() { close(blocked); <-thawed })
	defer thaw()
	disk.before.Store(new(func(call int32) {
		if call == unix.SYS_IO_SUBMIT {
			block()
		}
	}))
	for waits := false; !waits; { // right after its start, the server may count as loaded and submit nothing
		go func() { acknowledged <- ask(nc, "S", []byte("a"), nil) }()
		select {
		case err := <-acknowledged:
			harness.Must(t, err)
		case <-blocked:
			waits = true
		}
	}

	other := open(t, s)
	inbox, err := other.SubscribeSync("inbox")
	harness.Must(t, err)
	harness.Must(t, other.PublishRequest("S", "inbox", nil))
	for range 100 {
		harness.Must(t, other.Publish("inbox", []byte("core")))
		m, err := inbox.NextMsg(harness.Patience)
		harness.Must(t, err)
		if string(m.Data) != "core" {
			t.Fatalf("an answer before the write: %s", m.Data)
		}
	}
	thaw()
	harness.Must(t, <-acknowledged)
	_, err = inbox.NextMsg(harness.Patience)
	harness.Must(t, err)
	if status := s.Stop(); status != 0 {
		t.Errorf("exit status %d", status)
	}
}
