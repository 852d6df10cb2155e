package storeimport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"sync"
	"time"

	"peregrine/internal/formats/natsstore"
	"peregrine/internal/formats/storedir"
	"peregrine/internal/vfs"
)

// conversion is one import.
type conversion struct {
	Options
	source     fs.FS        // the folder of nats-server
	sourcePath string       // its name in findings
	disk       vfs.FS       // the folder in which the result gets its name
	unused     func() error // returns ErrInUse if a nats-server has the source
	handOver   func() error // gives the result to the owner of the source
	// countsOnly compares only the number of the written messages, and reads none back. It is for a source that stays.
	countsOnly bool
	resume     Resume
	filling    bool // the folder has a resumeRecord

	plans []*plan
	// These are nil unless the folder is imported as that of a member of a cluster.
	cluster *natsstore.Cluster
	member  *storedir.Member

	skipsNoted sync.Once // for the note on positions that old state files lack

	mu          sync.Mutex // guards the fields below, and the calls of Found and Progress
	report      Report
	done, total int64
}

// Names of lock files: that of an import, and that of a server.
const (
	importLock = "import.lock"
	serverLock = "lock"
)

func (c *conversion) run(ctx context.Context) (err error) {
	if err := c.unused(); err != nil {
		return err
	}
	if c.DryRun {
		return c.convert(ctx)
	}
	if c.Again {
		lock, err := c.lock(path.Join(storedir.Imported, serverLock), "stop Peregrine first")
		if err == nil {
			defer lock.Close()
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return c.building(func() error { return c.convert(ctx) })
}

// building calls build with an empty and locked folder storedir.Importing, and removes that folder after an error. A restore
// may find and leave work in it, see resume.go.
func (c *conversion) building(build func() error) error {
	if err := c.disk.MkdirAll(storedir.Importing); err != nil {
		return err
	}
	lock, err := c.lock(path.Join(storedir.Importing, importLock), "another import is running")
	if err != nil {
		return err
	}
	defer lock.Close()
	err = c.buildOrResume(build)
	if c.resumable(err) {
		return errors.Join(err, ErrResumable)
	}
	if err != nil {
		_ = vfs.RemoveAll(c.disk, storedir.Importing) // the next import clears what stays
	}
	return err
}

func (c *conversion) lock(name, advice string) (io.Closer, error) {
	lock, err := c.disk.Lock(name)
	if errors.Is(err, vfs.ErrLocked) {
		err = fmt.Errorf("%w: %s (%w)", ErrInUse, advice, err)
	}
	return lock, err
}

// clear removes what an interrupted import has left.
func (c *conversion) clear() error {
	entries, err := c.disk.List(storedir.Importing)
	for _, e := range entries {
		if e.Name != importLock && err == nil {
			err = vfs.RemoveAll(c.disk, path.Join(storedir.Importing, e.Name))
		}
	}
	if err != nil {
		return err
	}
	return c.disk.SyncDir(storedir.Importing)
}

func (c *conversion) convert(ctx context.Context) error {
	record := storedir.Record{Time: time.Now().UTC(), Streams: storedir.Survey(c.source)}
	if err := c.plan(ctx); err != nil {
		return err
	}
	noRoom := c.checkRoom()
	if noRoom != nil && !c.DryRun {
		return noRoom
	}
	var err error
	if c.DryRun || c.refusesLoss() { // the operator gets all findings at once
		err = c.rehearse(ctx)
	} else {
		err = c.write(ctx)
	}
	// Changes look like damage, so they are the first thing to report.
	if changed := storedir.Changed(record.Streams, storedir.Survey(c.source)); len(changed) > 0 {
		return fmt.Errorf("%w: the files of stream %q changed during the import: stop nats-server first", ErrInUse, changed[0])
	}
	if err != nil {
		return err
	}
	for _, p := range c.plans {
		c.report.Streams = append(c.report.Streams, p.summary())
		if p.copy != nil {
			p.copy.Progress = uint64(p.result.Last)
			p.copy.Messages = p.result.Msgs
			p.copy.LastTime = p.LastTime
			p.copy.Intact = c.report.Losses == 0
		}
	}
	switch {
	case c.refusesLoss():
		return ErrLoss
	case c.DryRun:
		return noRoom
	}
	if err := errors.Join(ctx.Err(), c.unused()); err != nil {
		return err
	}
	return c.commit(&record)
}

func (c *conversion) refusesLoss() bool { return c.report.Losses > 0 && !c.AcceptLoss }

func (c *conversion) write(ctx context.Context) error {
	target := subFS{c.disk, storedir.Importing}
	if !c.report.Resumed {
		if err := c.create(ctx, target); err != nil {
			return err
		}
		if err := c.beginFilling(target); err != nil {
			return err
		}
	}
	if c.countsOnly {
		c.begin(1)
	} else {
		c.begin(2) // each byte is written and read back
	}
	if err := c.each(ctx, c.plans, func(ctx context.Context, p *plan) error { return c.fill(ctx, target, p) }); err != nil {
		return err
	}
	if err := c.endFilling(target); err != nil {
		return err
	}
	return c.check(target)
}

// commit gives the complete folder its name.
func (c *conversion) commit(record *storedir.Record) error {
	text, err := json.MarshalIndent(record, "", "\t")
	if err == nil {
		err = vfs.WriteFile(c.disk, path.Join(storedir.Importing, storedir.RecordName), append(text, '\n'))
	}
	if err == nil && c.member != nil {
		err = writeMember(subFS{c.disk, storedir.Importing}, c.member)
	}
	if err == nil {
		err = c.handOver()
	}
	if err != nil {
		return err
	}
	if _, err := c.disk.Stat(storedir.Imported); err == nil {
		if !c.Again {
			return fmt.Errorf("%w: another import has finished meanwhile", ErrInUse)
		}
		previous := storedir.Imported + ".until-" + record.Time.Format("20060102-150405.000")
		if err := c.rename(storedir.Imported, previous); err != nil {
			return err
		}
		c.report.Previous = previous
	}
	if err := c.rename(storedir.Importing, storedir.Imported); err != nil {
		return err
	}
	_ = c.disk.Remove(path.Join(storedir.Imported, importLock)) // the file means nothing here
	return nil
}

func (c *conversion) rename(from, to string) error {
	if err := c.disk.Rename(from, to); err != nil {
		return err
	}
	return c.disk.SyncDir(".")
}

// found passes a finding on. Any goroutine may call it.
func (c *conversion) found(f natsstore.Finding) {
	if storedir.Ours(f.Path) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.Loss {
		c.report.Losses++
	}
	f.Path = filepath.Join(c.sourcePath, filepath.FromSlash(f.Path))
	c.Found(f)
}

// begin starts the progress of a step that passes all blocks a number of times.
func (c *conversion) begin(passes int64) {
	c.done, c.total = 0, 0
	for _, p := range c.plans {
		c.total += passes * p.DiskBytes
	}
}

// progress returns a function that counts the bytes of a stream and returns the error of ctx.
func (c *conversion) progress(ctx context.Context, verb string, p *plan) func(bytes int64) error {
	doing := verb + " " + p.title()
	return func(bytes int64) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.done += bytes
		c.Progress(c.done, max(c.total, c.done), doing)
		return ctx.Err()
	}
}

// Small streams mostly wait for syncs, so many run at once. A large one keeps two processors busy and has
// several blocks in memory.
const (
	smallMax   = 16
	largeMax   = 3
	largeBytes = 512 << 10
)

// each calls do for all plans, in parallel, and returns the first error.
func (c *conversion) each(ctx context.Context, plans []*plan, do func(context.Context, *plan) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	small := make(chan *plan, len(plans))
	large := make(chan *plan, len(plans))
	for _, p := range plans {
		if p.opened && p.DiskBytes < largeBytes && p.Bytes < largeBytes {
			small <- p
		} else {
			large <- p
		}
	}
	var group sync.WaitGroup
	for queue, workers := range map[chan *plan]int{small: smallMax, large: largeMax} {
		close(queue)
		for range min(workers, len(queue)) {
			group.Go(func() {
				for p := range queue {
					if ctx.Err() != nil {
						return
					}
					if err := do(ctx, p); err != nil {
						stop(fmt.Errorf("stream %q: %w", p.title(), err))
					}
				}
			})
		}
	}
	group.Wait()
	return context.Cause(ctx)
}

// subFS is a folder of a file system.
type subFS struct {
	vfs.FS
	dir string
}

func (s subFS) in(name string) string { return path.Join(s.dir, name) }

func (s subFS) Open(name string, f vfs.Flag) (vfs.File, error) { return s.FS.Open(s.in(name), f) }
func (s subFS) Remove(name string) error                       { return s.FS.Remove(s.in(name)) }
func (s subFS) Rename(from, to string) error                   { return s.FS.Rename(s.in(from), s.in(to)) }
func (s subFS) MkdirAll(dir string) error                      { return s.FS.MkdirAll(s.in(dir)) }
func (s subFS) List(dir string) ([]vfs.Entry, error)           { return s.FS.List(s.in(dir)) }
func (s subFS) Stat(name string) (vfs.Entry, error)            { return s.FS.Stat(s.in(name)) }
func (s subFS) SyncDir(dir string) error                       { return s.FS.SyncDir(s.in(dir)) }
func (s subFS) Lock(name string) (io.Closer, error)            { return s.FS.Lock(s.in(name)) }
