package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
)

// New returns an empty stream whose folder is made later, by the function that FirstState
// returns. Until then the caller must not call Work or Scrub, and the stream exists only in the
// log. To replay these records after a crash, call New again with the same identity.
// Errors: those of Files.Random.
func New(o Options, f Files, identity uint64) (*Messages, error) {
	s := newOnDisk(o, f)
	if err := s.begin(identity); err != nil {
		return nil, err
	}
	state := s.checkpoints.appendState(nil, 0)
	s.checkpoints.initial = state[len(binary.AppendUvarint(nil, identity))+1:]
	s.generation = 1
	s.checkpoints.proven = true
	s.direct.setThresholds()
	return s, nil
}

// FirstState returns a function that makes the folder of a stream from New, with the state that
// the stream had then. A replay of that state begins at position. Any goroutine may call the
// function, and again after an error. The folder above must exist.
func (cp *Checkpointer) FirstState(position uint64) func() error {
	s := cp.stream
	body := binary.AppendUvarint(binary.AppendUvarint(nil, s.identity), position)
	content, err := s.encodeState(append(body, cp.initial...), 1)
	files := s.files
	return func() error {
		if err != nil {
			return err
		}
		return createFolder(files, content)
	}
}

// A Census compares the folder of a stream or consumer with the files that should be there.
// Another program may have removed some.
type Census struct {
	files   Files
	folder  blockFolder
	blocks  []format.File
	states  [2]string
	missing []format.File
	// Stateless means that a copy of the state is missing.
	Stateless bool
}

// Census lists the files that the stream needs now.
func (s *Messages) Census() *Census {
	c := &Census{files: s.files, folder: s.blockFiles.folder, states: [2]string{s.path(stateNames[0]), s.path(stateNames[1])}}
	for _, b := range s.blocks {
		if b.live > 0 && len(b.chunks) > 0 && b.chunks[0].place.Written() && !b.chunks[0].isPending() {
			c.blocks = append(c.blocks, b.key())
		}
	}
	return c
}

// Census lists the files of a consumer, or returns nil if it has none yet.
func (c *ConsumerState) Census() *Census {
	if c.name == "" || c.generation == 0 {
		return nil
	}
	return &Census{files: *c.files, states: c.names()}
}

// Run looks for the files. Any goroutine may call it, also while a job runs.
func (c *Census) Run() {
	gone := func(name string) bool {
		_, err := c.files.FS.Stat(name)
		return errors.Is(err, fs.ErrNotExist)
	}
	c.Stateless = gone(c.states[0]) || gone(c.states[1])
	for _, at := range c.blocks {
		if c.folder.missing(at) {
			c.missing = append(c.missing, at)
		}
	}
}

// Compare returns an error if a census has not found a file with messages that still exist.
func (s *Messages) Compare(c *Census) error {
	if len(c.missing) == 0 {
		return nil
	}
	missing := make(map[format.File]bool, len(c.missing))
	for _, at := range c.missing {
		missing[at] = true
	}
	for _, b := range s.blocks {
		if b.live > 0 && missing[b.key()] {
			return fmt.Errorf("store: %s was removed or moved by another program: %w", s.blockFiles.path(b), fs.ErrNotExist)
		}
	}
	return nil
}

// RecreateState makes the next checkpoint create the files of the state again.
func (cp *Checkpointer) RecreateState() { cp.proven, cp.stream.stale = false, true }

// RecreateState makes the next checkpoint create the consumer's files again.
func (c *ConsumerState) RecreateState() { c.proven, c.stale = false, true }

// createFolder creates the stream's folder. After a crash, either the folder
// exists with both copies of the state, or it does not exist.
func createFolder(f Files, state []byte) error {
	dir := f.Dir + ".new"
	if err := vfs.RemoveAll(f.FS, dir); err != nil {
		return err
	}
	if err := f.FS.MkdirAll(dir); err != nil {
		return err
	}
	if err := writeFirstStates(f.FS, dir, state); err != nil {
		return err
	}
	if err := f.FS.Rename(dir, f.Dir); err != nil {
		return err
	}
	return f.FS.SyncDir(path.Dir(f.Dir))
}

// writeFirstStates writes both copies of the state into a new folder, which nobody reads before it is renamed. All writes precede
// the first sync, so a file system with a journal commits that once. The log's syncs wait behind each such commit.
func writeFirstStates(fsys vfs.FS, dir string, state []byte) (err error) {
	var files []vfs.File
	defer func() {
		for _, f := range files {
			err = cmp.Or(err, f.Close())
		}
	}()
	for _, name := range stateNames {
		f, err := fsys.Open(path.Join(dir, name), vfs.Write|vfs.Create)
		if err != nil {
			return err
		}
		files = append(files, f)
		if _, err := f.WriteAt(state, 0); err != nil {
			return err
		}
	}
	for _, f := range files {
		if err := f.SyncData(); err != nil {
			return err
		}
	}
	return fsys.SyncDir(dir)
}
