package commitlog

import (
	"syscall"
	"testing"

	"peregrine/internal/testworld/simfs"
)

// A shard that Alone names is not woken. So Alone must name a writer only while an event for it is certain.
func TestAlone(t *testing.T) {
	during := func() error { return nil }
	disk := simfs.NewFaulty(simfs.NewMem(), func(simfs.Call) simfs.Fault { return simfs.Fault{Err: during()} })
	log, _, err := Open(disk, "log", Options{}, Replay{})
	must(t, err)
	a, b := log.NewWriter(nil), log.NewWriter(nil)
	owners := map[*Writer]*Owner{a: a.Owner(1), b: b.Owner(2)}
	add := func(w *Writer) {
		var batch Batch
		batch.Add(owners[w], 1, []byte("record"))
		must(t, w.Append(&batch))
	}
	expect := func(when string, want *Writer) {
		if got := log.Alone(); got != want {
			t.Errorf("%s: writer %p is alone, want %p", when, got, want)
		}
	}
	step := func(f func() error) {
		expect("before a write", nil)
		calls := disk.Calls()
		during = f
		log.Step()
		during = func() error { return nil }
		if disk.Calls() == calls {
			t.Error("nothing was written")
		}
		expect("after a write", nil)
	}
	add(a)
	step(func() error { expect("one writer", a); return nil })
	add(a)
	step(func() error { add(b); expect("the next batch has begun", nil); return nil })
	add(a)
	step(func() error { expect("two writers", nil); return nil })
	add(b)
	step(func() error { expect("a write that fails", b); return syscall.EIO })
	if log.Close() == nil {
		t.Error("the log has not stopped")
	}
}
