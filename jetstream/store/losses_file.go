package store

import (
	"errors"
	"fmt"
	"io/fs"

	"peregrine/internal/base/fields"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store/seqset"
)

// lossesName is the file in which version 0.4 has stored a stream's losses. Open reads it, and the next checkpoint takes its content
// into the state and removes it. The file may be newer than the state, but never older.
const lossesName = "losses"

// decodeFile reads the body of the file, which otherwise has the format of a state. Errors: ErrCorrupt.
// Shape: the set of unnamed losses; uvarints, signed ones zigzag: count, and for each named loss the length of its subject, its
// subject, sequence, time, deadline.
func (l *losses) decodeFile(b []byte) (err error) {
	if l.unnamed, b, err = seqset.Decode(b); err != nil {
		return ErrCorrupt
	}
	r := &fields.Reader{Rest: b}
	for range r.Count(4) {
		subject := string(r.Bytes())
		l.add(subject, loss{seq: Seq(r.UpTo(uint64(firstStale) - 1)), time: r.Signed(), deadline: r.Signed()})
	}
	if !r.Done() {
		return ErrCorrupt
	}
	return nil
}

// readLossesFile reads the file of a stream that has lost messages. If the file is damaged, their subjects count as unknown.
func (d *disk) readLossesFile() error {
	if d.lost.Len() == 0 || d.losses.replica { // the replay finds later losses again
		return nil
	}
	name := d.path(lossesName)
	content, err := vfs.ReadFile(d.files.FS, name, stateMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		content, _, err = (&disk{files: d.files}).openState(content)
	}
	if err == nil {
		err = d.losses.decodeFile(content)
	}
	if isBroken(err) {
		d.files.Logf("store: %s: %v", name, err)
		d.losses = losses{unnamed: d.lost.Clone()}
	} else if err != nil {
		return fmt.Errorf("store: %s: %w", name, err)
	}
	d.losses.filed = true
	d.stale = true
	return nil
}

// removeLossesFile follows a state that has the content of the file.
func (j *Job) removeLossesFile() error {
	name := j.path(lossesName)
	if err := j.files.FS.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("store: remove %s: %w", name, err)
	}
	return j.files.FS.SyncDir(j.files.Dir)
}
