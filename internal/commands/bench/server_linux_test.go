package bench

import (
	"os"
	"runtime"
	"syscall"
	"testing"
)

// onEndingThread runs f, and returns when the thread that ran it has ended.
func onEndingThread(f func()) {
	thread := make(chan int)
	go func() {
		runtime.LockOSThread()
		if syscall.Gettid() == os.Getpid() { // the runtime never ends the first thread
			defer runtime.UnlockOSThread()
			onEndingThread(f)
			close(thread)
			return
		}
		f()
		thread <- syscall.Gettid()
	}()
	for id := <-thread; id != 0 && syscall.Tgkill(os.Getpid(), id, 0) == nil; {
		runtime.Gosched()
	}
}

// giveWay ends whichever thread it gets.
func TestServerOutlivesTheThreadOfItsCaller(t *testing.T) {
	var p *process
	var err error
	c := fakeCommand(t)
	onEndingThread(func() { p, err = c.start(t.Context()) })
	if err != nil {
		t.Fatal(err)
	}
	p.stop()
	if signal := p.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal(); signal != syscall.SIGTERM {
		t.Errorf("the server has ended by the signal %q, and not by its stop", signal)
	}
}
