package simfs

import (
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync/atomic"

	"peregrine/internal/base/machine"
	"peregrine/internal/vfs"
)

// Op names a call of FS or File.
type Op uint8

// These are the calls that a Hook receives.
const (
	OpOpen Op = iota
	OpRemove
	OpRename
	OpMkdir
	OpList
	OpStat
	OpSyncDir
	OpLock
	OpSpace
	OpRead
	OpWrite
	OpWriteSync
	OpSyncData
	OpSync
	OpAllocate
	OpTruncate
	OpSize
	OpMap
	OpClose
)

var opNames = [...]string{"open", "remove", "rename", "mkdir", "list", "stat", "syncdir", "lock", "space",
	"read", "write", "writesync", "syncdata", "sync", "allocate", "truncate", "size", "map", "close"}

// String returns the name of the call in lower case.
func (o Op) String() string { return opNames[o] }

// Syncs reports whether the call makes something durable.
func (o Op) Syncs() bool {
	return o == OpSyncDir || o == OpWriteSync || o == OpSyncData || o == OpSync
}

// Changes reports whether the call can change files or names.
func (o Op) Changes() bool {
	return o <= OpMkdir || o == OpLock || (o >= OpWrite && o <= OpTruncate) || o == OpSyncDir
}

// A Call describes one call before it reaches the file system below.
type Call struct {
	Number int64 // 1, 2, 3… per Faulty
	Op     Op
	Name   string // file, directory, or source of a rename
	Off    int64
	Len    int64 // bytes
}

// Site returns the place in the code that made the call, as "file.go:line". It
// skips this package and vfs. Site works only inside a Hook, and is slow.
func (c Call) Site() string {
	var pcs [32]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(1, pcs[:])])
	below := false // the first frames belong to the hook itself
	for {
		frame, more := frames.Next()
		inFS := strings.Contains(frame.File, "/vfs/") || strings.Contains(frame.File, "/simfs/")
		own := inFS && !strings.HasSuffix(frame.File, "_test.go")
		if below && !own {
			return fmt.Sprintf("%s:%d", frame.File[strings.LastIndexByte(frame.File, '/')+1:], frame.Line)
		}
		below = below || strings.HasSuffix(frame.Function, "(*Faulty).do")
		if !more {
			return ""
		}
	}
}

// A Fault changes the effect of a call. The zero value executes the call
// normally.
type Fault struct {
	// Err is returned, and the call is not executed. If a sync fails in this
	// way, no later sync makes its data durable.
	Err error
	// Short, with Err on a write or read, transfers that many bytes before the
	// error.
	Short int64
	// Skip returns success without executing the call: a lost write. WriteSync
	// still writes, but does not sync.
	Skip bool
	// Shift adds that many bytes to the offset of a write: a misdirected write.
	Shift int64
	// After runs after the call. If it returns an error, the call returns that.
	// To crash inside a call, set Crash and crash in After.
	After func() error
	// Crash makes After run before the call's sync. The sync happens only if
	// After returns nil; then the work continues as if there had been no crash.
	Crash bool
}

// A Hook decides about each call before it is executed, on the goroutine that
// makes the call. It may block, which simulates a slow disk.
type Hook func(Call) Fault

// Faulty passes calls to another file system, with the faults that its hook
// returns.
type Faulty struct {
	below vfs.FS
	hook  Hook
	calls atomic.Int64
}

// NewFaulty returns a file system over below. hook may be nil.
func NewFaulty(below vfs.FS, hook Hook) *Faulty { return &Faulty{below: below, hook: hook} }

// Calls returns the number of calls so far.
func (f *Faulty) Calls() int64 { return f.calls.Load() }

// FailAt returns a hook that fails call number n with err and lets all others
// pass.
func FailAt(n int64, err error) Hook {
	return func(c Call) Fault {
		if c.Number == n {
			return Fault{Err: err}
		}
		return Fault{}
	}
}

// do asks the hook about one call. run executes the call. lose, which may be
// nil, marks the data of a failed sync as lost.
func (f *Faulty) do(c Call, run func(Fault) error, lose func()) error {
	c.Number = f.calls.Add(1)
	if f.hook == nil {
		return run(Fault{})
	}
	fault := f.hook(c)
	if fault.Err != nil {
		if fault.Short > 0 {
			_ = run(fault)
		}
		if c.Op.Syncs() && lose != nil {
			lose()
		}
		err := fmt.Errorf("vfs: %s %s: %w", c.Op, c.Name, fault.Err)
		if c.Op.Syncs() {
			err = vfs.SyncFailed(err)
		}
		return err
	}
	skip := fault.Skip || (fault.Crash && c.Op.Syncs())
	if !skip || c.Op == OpWriteSync {
		if err := run(fault); err != nil {
			return err
		}
	}
	if fault.After == nil {
		return nil
	}
	err := fault.After()
	if err == nil && skip && !fault.Skip {
		fault.Crash = false
		return run(fault)
	}
	return err
}

// Open implements vfs.FS.
func (f *Faulty) Open(name string, flag vfs.Flag) (file vfs.File, err error) {
	err = f.do(Call{Op: OpOpen, Name: name}, func(Fault) error {
		file, err = f.below.Open(name, flag)
		return err
	}, nil)
	if err != nil || file == nil {
		return nil, orEIO(err)
	}
	return &faultyFile{File: file, fs: f}, nil
}

// orEIO returns err, or EIO if err is nil. Calls that return a value cannot be
// skipped, so Skip makes them fail.
func orEIO(err error) error {
	if err == nil {
		return fmt.Errorf("vfs: skipped: %w", machine.ErrIO)
	}
	return err
}

// Remove implements vfs.FS.
func (f *Faulty) Remove(name string) error {
	return f.do(Call{Op: OpRemove, Name: name}, func(Fault) error { return f.below.Remove(name) }, nil)
}

// Rename implements vfs.FS.
func (f *Faulty) Rename(from, to string) error {
	return f.do(Call{Op: OpRename, Name: from}, func(Fault) error { return f.below.Rename(from, to) }, nil)
}

// MkdirAll implements vfs.FS.
func (f *Faulty) MkdirAll(dir string) error {
	return f.do(Call{Op: OpMkdir, Name: dir}, func(Fault) error { return f.below.MkdirAll(dir) }, nil)
}

// List implements vfs.FS.
func (f *Faulty) List(dir string) (entries []vfs.Entry, err error) {
	err = f.do(Call{Op: OpList, Name: dir}, func(Fault) error {
		entries, err = f.below.List(dir)
		return err
	}, nil)
	if err != nil {
		return nil, err
	}
	return entries, nil
}

// Stat implements vfs.FS.
func (f *Faulty) Stat(name string) (entry vfs.Entry, err error) {
	err = f.do(Call{Op: OpStat, Name: name}, func(Fault) error {
		entry, err = f.below.Stat(name)
		return err
	}, nil)
	return entry, err
}

// SyncDir implements vfs.FS.
func (f *Faulty) SyncDir(dir string) error {
	return f.do(Call{Op: OpSyncDir, Name: dir}, func(Fault) error { return f.below.SyncDir(dir) }, func() {
		if m, ok := f.below.(*Mem); ok {
			m.loseDir(dir)
		}
	})
}

// Lock implements vfs.FS.
func (f *Faulty) Lock(name string) (lock io.Closer, err error) {
	err = f.do(Call{Op: OpLock, Name: name}, func(Fault) error {
		lock, err = f.below.Lock(name)
		return err
	}, nil)
	if err != nil || lock == nil {
		return nil, orEIO(err)
	}
	return lock, nil
}

// Space implements vfs.FS.
func (f *Faulty) Space() (space vfs.Space, err error) {
	err = f.do(Call{Op: OpSpace, Name: "."}, func(Fault) error {
		space, err = f.below.Space()
		return err
	}, nil)
	return space, err
}

// Root implements vfs.FS. The file system is not a directory of the operating system.
func (*Faulty) Root() string { return "" }

// Stamp implements vfs.FS.
func (*Faulty) Stamp(string) vfs.Stamp { return vfs.Stamp{} }
