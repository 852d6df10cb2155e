package durability

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"peregrine/conformance/harness"
	"peregrine/internal/base/machine/aio"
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
	disk := newSyncs(t)
	s := harness.Run(t, harness.Peregrine, append(append([]string{"env", launcherSubmits + "=1"}, disk.launcher(t)...),
		harness.Binary(t, harness.Peregrine), "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", t.TempDir())...)
	next(t, s, 1)
	if s.Log.Count("writes small batches asynchronously") == 0 {
		t.Fatalf("the server does not write asynchronously:\n%s", s.Log.Tail(20))
	}
	nc := open(t, s)
	must(t, api(nc, "STREAM.CREATE.S", object{"name": "S"}, nil))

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
			must(t, err)
		case <-blocked:
			waits = true
		}
	}

	other := open(t, s)
	inbox, err := other.SubscribeSync("inbox")
	must(t, err)
	must(t, other.PublishRequest("S", "inbox", nil))
	for range 100 {
		must(t, other.Publish("inbox", []byte("core")))
		m, err := inbox.NextMsg(harness.Patience)
		must(t, err)
		if string(m.Data) != "core" {
			t.Fatalf("an answer before the write: %s", m.Data)
		}
	}
	thaw()
	must(t, <-acknowledged)
	_, err = inbox.NextMsg(harness.Patience)
	must(t, err)
}
