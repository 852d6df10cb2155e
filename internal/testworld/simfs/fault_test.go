package simfs

import (
	"math/rand/v2"
	"testing"

	"peregrine/internal/vfs"
)

// A crash inside a call that syncs comes before the sync, which is made up for when the
// work goes on.
func TestCrashOfCopyInCall(t *testing.T) {
	mem := NewMem()
	kept := func() string {
		b, _ := vfs.ReadFile(mem.Clone().Crash(rand.New(rand.NewPCG(1, 1)), CrashOptions{}), "f", 10)
		return string(b)
	}
	var within []string
	fsys := NewFaulty(mem, func(c Call) Fault {
		return Fault{Crash: true, After: func() error { within = append(within, kept()); return nil }}
	})
	f, err := fsys.Open("f", vfs.Write|vfs.Create)
	if err != nil {
		t.Fatal(err)
	}
	steps := []func() error{
		func() error { return fsys.SyncDir(".") },
		func() error { return f.WriteSync([]byte("one"), 0) },
		func() error { _, err := f.WriteAt([]byte("two"), 0); return err },
		f.SyncData,
	}
	for i, want := range []string{"", "one", "one", "two"} {
		before := kept()
		if err := steps[i](); err != nil {
			t.Fatal(err)
		}
		if got := within[len(within)-1]; got != before || kept() != want {
			t.Errorf("step %d: %q within, %q before, %q after, want %q", i, got, before, kept(), want)
		}
	}
}
