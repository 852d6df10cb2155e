package store

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"peregrine/internal/base/fields"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
)

// A replica that catches up changes its stream without a checkpoint, so a crash or a reload returns to the old state. To
// keep its progress, it saves a partial state beside its folder. For the old state, the blocks of the partial state are
// garbage, and stay only as long as the partial state does.
//
//	CatchUp … ─▶ SavePartial … ─▶ crash, Open ─▶ OpenPartial ─▶ CatchUp … ─▶ DropPartial ─▶ checkpoint
//
// The file has the format of a state. Its body begins with three uvarints: the last sequence of the old state, its own last
// sequence, and the owner's label. A release that does not know the file removes the garbage, and OpenPartial then fails.

const partialEnding = ".partial"

// partial is the part of a stream for its partial state.
type partial struct {
	held    bool        // the partial state may be of use, so no garbage is removed
	filed   bool        // its file may exist
	request []byte      // the beginning of the body of a state to save; nil: none
	saving  *checkpoint // its blocks are on disk
}

var errPartial = fmt.Errorf("the partial state does not continue this stream: %w", ErrCorrupt)

// SavePartial requests a partial state. Work returns the jobs for it. base is the last sequence of the last checkpoint.
func (cp *Checkpointer) SavePartial(base Seq, label uint64) {
	if cp != nil && !cp.SavingPartial() {
		p := &cp.partial
		p.held, p.filed = true, true
		p.request = fields.Append(nil, uint64(base), uint64(cp.stream.last), label)
	}
}

// SavingPartial reports whether a requested partial state is not on disk yet.
func (cp *Checkpointer) SavingPartial() bool { return cp != nil && cp.partial.request != nil }

// HasPartial reports whether the stream keeps the files of a partial state.
func (cp *Checkpointer) HasPartial() bool { return cp != nil && cp.partial.held }

// DropPartial gives the partial state up. The next checkpoint removes its files, unless the stream uses them.
func (cp *Checkpointer) DropPartial() {
	if cp.HasPartial() {
		cp.partial = partial{filed: true}
		cp.stream.stale = true
	}
}

// partialJob returns the next of the two jobs that save a partial state.
func (cp *Checkpointer) partialJob() *Job {
	p := &cp.partial
	c := p.saving
	head := slices.Clone(p.request)
	key := cp.stream.key
	if c == nil {
		c = &checkpoint{position: cp.position}
		return cp.blocksJob(c, func() {
			if p.request != nil {
				p.saving = c
			}
		})
	}
	return &Job{
		retry: func() {},
		run: func(j *Job) error {
			d := disk{files: j.files, key: key, codec: j.codec}
			content, err := d.encodeState(append(c.state.append(head), c.head...), 0)
			if err != nil {
				return err
			}
			return vfs.WriteFile(j.files.FS, j.files.Dir+partialEnding, content)
		},
		finish: func(*Job) {
			p.request = nil
			p.saving = nil
		},
	}
}

// removePartial removes the file of a partial state. One that a power cut brings back no longer fits.
func (j *Job) removePartial() error {
	name := j.files.Dir + partialEnding
	for _, name := range []string{name, vfs.Unfinished(name)} {
		if err := j.files.FS.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("store: remove %s: %w", name, err)
		}
	}
	return nil
}

// readPartial returns the label and the state in the file, if that continues a stream with this key and last sequence.
func readPartial(files Files, key Key, base Seq) (label uint64, state []byte, err error) {
	content, err := vfs.ReadFile(files.FS, files.Dir+partialEnding, stateMax)
	if err != nil {
		return 0, nil, err
	}
	d := disk{files: files}
	body, _, err := d.openState(content)
	if err != nil {
		return 0, nil, err
	}
	r := &fields.Reader{Rest: body}
	begun := Seq(r.Number())
	reached := Seq(r.Number())
	label = r.Number()
	if r.Failed() || d.key != key || begun != base || reached <= base {
		return 0, nil, errPartial
	}
	return label, r.Rest, nil
}

// findPartial looks for a partial state while a replica opens.
func (cp *Checkpointer) findPartial() {
	s := cp.stream
	if _, replica := s.options.Log.(groupLog); !replica {
		return
	}
	_, _, err := readPartial(s.files, s.key, s.last)
	if errors.Is(err, fs.ErrNotExist) {
		_, err := s.files.FS.Stat(vfs.Unfinished(s.files.Dir + partialEnding))
		cp.partial.filed = err == nil
	} else {
		cp.partial = partial{held: err == nil, filed: true}
	}
	s.stale = s.stale || (cp.partial.filed && !cp.partial.held)
}

// claimStrays is tidyFolder for a folder with a partial state.
func (cp *Checkpointer) claimStrays() error {
	s := cp.stream
	l := s.blockFiles.newListing(s.blocks, s.nextBlock)
	err := s.blockFiles.claimStrays(l)
	s.nextBlock = l.next
	return err
}

// OpenPartial returns a function that opens the partial state, if that has the label. Any goroutine may call the function
// while this stream has no job. The result takes the place of this stream, and needs the rest of a Pin before its first
// checkpoint. Errors: ErrCorrupt if the state does not fit or a file is damaged, and those of the file system.
func (cp *Checkpointer) OpenPartial(label uint64) func() (*Messages, error) {
	s := cp.stream
	p := newOnDisk(s.options, s.files)
	base := s.last
	identity := s.identity
	nextBlock := s.nextBlock
	p.key = s.key
	p.generation = s.generation
	p.stale = s.stale
	p.checkpoints.partial = cp.partial
	log := s.options.Log
	position := cp.position
	p.options.Log = nil // damage in these files is no damage of the replica
	return func() (*Messages, error) {
		found, state, err := readPartial(p.files, p.key, base)
		if err == nil {
			err = p.checkpoints.decodeState(state)
		}
		if err == nil && (found != label || p.identity != identity) {
			err = errPartial
		}
		if err == nil {
			p.nextBlock = max(p.nextBlock, nextBlock)
			err = p.checkpoints.loadPartial(base)
		}
		if err != nil {
			p.Close()
			return nil, err
		}
		p.options.Log = log
		p.checkpoints.position = position
		p.expiry.ageFrom = p.first
		return p, nil
	}
}

// loadPartial reads the columns of all blocks. It reads the records of the one block to which the old state may have
// written since.
func (cp *Checkpointer) loadPartial(base Seq) error {
	var r Report
	s := cp.stream
	if err := s.setKeys(); err != nil {
		return err
	}
	if err := cp.claimStrays(); err != nil {
		return err
	}
	if err := s.loadBlocks(&r); err != nil || len(r.Damage) > 0 {
		return errors.Join(err, errors.Join(r.Damage...))
	}
	i := s.blocks.indexOf(base)
	if i < 0 {
		return nil
	}
	b := s.blocks[i]
	defer s.blockFiles.closeBlock(b)
	for _, c := range b.chunks {
		if _, err := s.readChunk(nil, b, format.KindRecords, c.place); err != nil {
			return err
		}
	}
	return nil
}
